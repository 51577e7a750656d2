/** The real backup writer without a cluster: one volume with snapshots in memory, and images from given archives. */
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { generateBackupChunks } from '#src/backups/format/backup.ts';
import { ImageBackups } from '#src/backups/image-backups.ts';
import type { BackupPlaceOpener } from '#src/backups/places/locate.ts';
import type { BackupSettings } from '#src/backups/settings.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import {
  type BackedUpVolumeContent,
  createVolumeBackupService,
  type VolumeBackupService,
} from '#src/backups/volume-backups.ts';
import { BACKUP_PAGE_BYTES, type BackupExtent } from '#src/backups/format/volumes.ts';
import { backupSnapshotTakenAtMs, formatBackupTimestamp } from '#src/backups/format/backup-names.ts';
import type { WrittenBackup } from '#src/backups/write/backup-outcome.ts';
import {
  BACKUP_CHECK_RPC,
  BACKUP_VERIFY_RPC,
  BACKUP_WRITE_RPC,
  type BackupVerifyProgress,
  type BackupCheckResult,
  type BackupWriteRequest,
  serveBackupWriteRequests,
} from '#src/backups/write/writer.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { createRandom } from '#src/drivers/random.ts';
import type { VolumeSnapshotRecord, VolumeView } from '#src/volumes/record.ts';
import { chunked } from '#test/support/image-archives.ts';
import { compression, crypto } from './memory-place.ts';
import { hurriedClock } from './s3-answers.ts';

export const CLUSTER_ID = '0123abcd-0000';
const clusterKey = 'ab'.repeat(32);
const OWN_KEY = { clusterKey, keyId: clusterKeyIdOf(clusterKey) };

/** The pages of a volume. Each is filled with one number. */
export type Pages = Map<number, number>;

export class WriterLab {
  nowMs = Date.UTC(2026, 0, 1);
  readonly pages: Pages = new Map();
  /** How many of the next reads of the volume fail. */
  brokenReads = 0;
  hasVolume = true;
  /** The pages that no copy has intact. */
  readonly lost = new Set<number>();
  /** The cluster's loaded images, by digest. An image without an archive is on no node. */
  readonly archives = new Map<string, Buffer | undefined>();
  readonly snapshots = new Map<string, Pages>();
  readonly released = new Set<string>();
  /** The pages whose changes the volume's marks miss. */
  readonly unmarked = new Set<number>();
  /** The other servers. None of them answers. */
  readonly silentServers: string[] = [];
  readonly #handlers = new Map<string, (from: string, payload: unknown) => Promise<unknown>>();
  readonly request: BackupWriteRequest;
  readonly #volumes: VolumeBackupService;
  readonly #images: ImageBackups;
  #filled: Pages = new Map();
  #installed = Buffer.alloc(0);

  constructor(
    openPlace: BackupPlaceOpener,
    settings: Partial<BackupSettings>,
    credentials?: BackupWriteRequest['credentials'],
  ) {
    this.request = { settings: { schedule: '@daily', timeZone: 'UTC', ...settings }, credentials };
    const onRequest = (method: string, handle: never): void => void this.#handlers.set(method, handle);
    const request = (): Promise<never> => Promise.reject(new Error('no link'));
    const wire = { self: 'a', states: () => [], onRequest, request } as unknown as Peers;
    // Short pauses end at once, and the hours that a backup waits for an upload never do.
    const after: Clock['after'] = (ms, fire) => hurriedClock.after(ms, ms < 60_000 ? fire : () => undefined);
    const clock = { ...hurriedClock, after, wallMs: () => this.nowMs, monotonicMs: () => this.nowMs };
    const common = { wire, peers: wire, openPlace, compression, clusterId: CLUSTER_ID, ownKey: () => OWN_KEY };
    this.#volumes = createVolumeBackupService({
      ...common,
      ports: { crypto, clock, random: createRandom() },
      membership: { status: () => ({ voters: [], votersOutgoing: [], learners: [] }) } as never,
      coverage: () => Promise.resolve({ directories: [], replicated: [], uncovered: [] }),
      content: this.#content(),
      list: () =>
        Promise.resolve(
          this.hasVolume
            ? [{ id: 'pvc-1', claim: 'shop/db', copies: [], snapshots: this.snapshots.size } as unknown as VolumeView]
            : [],
        ),
      remove: () => Promise.resolve(),
    });
    this.#images = new ImageBackups({
      ...common,
      crypto,
      withArchive: async ({ wanted }, take) => {
        const archive = this.archives.get(wanted.digest);
        if (archive === undefined) throw new KontikiError('KUBELET_NO_IMAGE', 'a has no such image', 'never');
        return await take(chunked(archive, 70_001));
      },
      installer: {
        installFrom: async (_image, archive) => void (this.#installed = Buffer.concat(await Array.fromAsync(archive))),
        add: () => Promise.resolve(),
      },
    });
    const facts = { clusterId: CLUSTER_ID, node: 'a', term: 1, voters: ['a'], keys: { clusterKey } };
    serveBackupWriteRequests({
      ...common,
      clock,
      crypto,
      keys: () => [clusterKey],
      placeOf: undefined,
      otherServers: () => this.silentServers,
      volumes: this.#volumes,
      images: this.#images,
      loadedImages: () => Promise.resolve([...this.archives.keys()].map(imageOf)),
      chunks: () => generateBackupChunks(createStore(), { ...facts, takenAtMs: this.nowMs }, () => Promise.resolve()),
    });
  }

  /** Lets time pass, and writes a backup. */
  async backUp(afterMs = 86_400_000): Promise<WrittenBackup> {
    this.nowMs += afterMs;
    return (await this.#handlers.get(BACKUP_WRITE_RPC)!('a', this.request)) as WrittenBackup;
  }

  #requestAbout({ takenAtMs, images }: WrittenBackup): object {
    return { ...this.request, takenAtMs, content: { volumeCount: 1, hasImages: images !== undefined } };
  }

  async check(last: WrittenBackup): Promise<BackupCheckResult> {
    const request = this.#requestAbout(last);
    return (await this.#handlers.get(BACKUP_CHECK_RPC)!('a', request)) as BackupCheckResult;
  }

  /** Returns what the plan of a restore finds in a backup. */
  async plan(place: BackupTarget, takenAtMs: number): Promise<{ hasVolume: boolean; images: string[] }> {
    const stored = storedAt(place, takenAtMs);
    const content = await this.#volumes.contents(stored).find('pvc-1');
    const hasVolume = content !== undefined && content.damage === undefined;
    return { hasVolume, images: [...(await this.#images.open(stored)).digests] };
  }

  async restoreVolume(place: BackupTarget, takenAtMs: number): Promise<Pages> {
    const contents = this.#volumes.contents(storedAt(place, takenAtMs));
    await contents.fill('pvc-1', { id: 'new', bytes: 2 ** 30, copies: 1, shared: false });
    return inOrder(this.#filled);
  }

  /** Restores what is left of the volume, and returns what the restore says is missing. */
  async restoreVolumeInPart(place: BackupTarget, takenAtMs: number): Promise<{ pages: Pages; loss: unknown }> {
    const contents = this.#volumes.contents({ ...storedAt(place, takenAtMs), isPartial: true });
    const loss = await contents.fill('pvc-1', { id: 'new', bytes: 2 ** 30, copies: 1, shared: false });
    return { pages: inOrder(this.#filled), loss };
  }

  /** Reads all files, and returns the result. */
  async verify(last?: WrittenBackup): Promise<BackupVerifyProgress> {
    const request =
      last === undefined ? this.request : { ...this.#requestAbout(last), identity: this.request.identity };
    const progress = (await this.#handlers.get(BACKUP_VERIFY_RPC)!('a', request)) as BackupVerifyProgress;
    while (progress.isDone !== true) await new Promise(setImmediate);
    return progress;
  }

  async restoreImage(place: BackupTarget, takenAtMs: number, digest: string): Promise<Buffer> {
    await (await this.#images.open(storedAt(place, takenAtMs))).install(imageOf(digest));
    return this.#installed;
  }

  #content(): BackedUpVolumeContent {
    const { snapshots, released } = this;
    const recordOf = (id: string): VolumeSnapshotRecord => ({
      id,
      at: new Date(backupSnapshotTakenAtMs(id) ?? 0).toISOString(),
      bytes: 2 ** 30,
      nodes: ['a'],
      ...(released.has(id) && { isReleased: true }),
    });
    return {
      snapshot: (_volume, name) => Promise.resolve((snapshots.set(name, new Map(this.pages)), recordOf(name))),
      snapshotTogether: () => Promise.reject(new Error('the lab has one volume')),
      list: () => Promise.resolve(this.hasVolume ? [...snapshots.keys()].map(recordOf) : []),
      drop: (_volume, name) => Promise.resolve(void snapshots.delete(name)),
      release: (_volume, name) => Promise.resolve(void released.add(name)),
      read: ({ name, since = '' }) => {
        if ((this.brokenReads -= 1) >= 0) throw new KontikiError('VOLUME_LINK', 'the connection has ended', 'later');
        const changed = [...snapshots.get(name)!].filter(
          ([page, value]) => snapshots.get(since)?.get(page) !== value && !(since && this.unmarked.has(page)),
        );
        const pieceOf = ([page, value]: [number, number]): BackupExtent =>
          this.lost.has(page) ? { ...extentOf([page, 0]), isLost: true } : extentOf([page, value]);
        return ReadableStream.from(changed.toSorted(([a], [b]) => a - b).map(pieceOf));
      },
      digests: ({ name, since = '', first, count }) => {
        const digestsOf = (pages: Pages = new Map()): BigUint64Array => {
          const digests = new BigUint64Array(count);
          for (const [page, value] of pages)
            if (page >> 8 >= first && page >> 8 < first + count)
              digests[(page >> 8) - first]! += BigInt((page + 1) * value);
          return digests;
        };
        return Promise.resolve({ now: digestsOf(snapshots.get(name)), before: digestsOf(snapshots.get(since)) });
      },
      fill: async (_volume, content) => {
        this.#filled = new Map();
        for await (const { offset, bytes } of content)
          for (let at = 0; at < bytes.length; at += BACKUP_PAGE_BYTES)
            this.#filled.set((offset + at) / BACKUP_PAGE_BYTES, Buffer.from(bytes.subarray(at, at + 4)).readUInt32LE());
      },
    };
  }
}

const inOrder = (pages: Pages): Pages => new Map([...pages].toSorted(([a], [b]) => a - b));

const imageOf = (digest: string): LoadedImage => ({ name: `app:${digest}`, digest, imageId: digest, loadedAt: '' });

const storedAt = (place: BackupTarget, takenAtMs: number) => ({
  place,
  clusterId: CLUSTER_ID,
  time: formatBackupTimestamp(takenAtMs),
  ...OWN_KEY,
});

const extentOf = ([page, value]: [number, number]): BackupExtent => ({
  offset: page * BACKUP_PAGE_BYTES,
  bytes: new Uint8Array(new Uint32Array(BACKUP_PAGE_BYTES / 4).fill(value).buffer),
});

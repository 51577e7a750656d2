/**
 * A model of a cluster's replicated volumes, as backups see them. A page is one number, which its first four bytes hold;
 * the rest is zeros. The model remembers every snapshot, so that a restore can be compared with it.
 */
import type { CompressionCodec } from '#src/backups/sealed-files.ts';
import type { BackedUpVolumeContent } from '#src/backups/volume-backups.ts';
import { Fault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeSnapshotRecord, VolumeView } from '#src/volumes/record.ts';
import { requireRoomForSnapshot } from '#src/volumes/snapshot-limit.ts';

const PAGE_BYTES = 4096;
const REGION_PAGES = 256;
const CALL_MS = 50;
/** The page in which both claims of a Pod have the number of its last commit. */
export const COMMIT_PAGE = 0;
/** The number of a restored page that is reported as lost. */
export const LOST_PAGE = 0xffff_ffff;

export interface SimVolumeSnapshot {
  record: VolumeSnapshotRecord;
  /** The time of the world, which no clock's jump changes. */
  takenMs: number;
  pages: Uint32Array;
  lost: Set<number>;
}

export interface SimBackedUpVolume {
  readonly id: string;
  claim: string | undefined;
  writer: string;
  pages: Uint32Array;
  /** The pages that no copy has now, and those of which that was ever true. */
  readonly lost: Set<number>;
  readonly everLost: Set<number>;
  isAway: boolean;
  /** True while snapshots can be taken, but not read, as when the link to the uploading node fails. */
  isUnreadable: boolean;
  readonly snapshots: Map<string, SimVolumeSnapshot>;
  /** All snapshots that it ever had, by their `at`. */
  readonly history: Map<string, SimVolumeSnapshot>;
  /** When the newest snapshot that was read to its end was taken; at first, when the volume was created. */
  readMs: number;
}

export class SimBackedUpVolumes {
  readonly all = new Map<string, SimBackedUpVolume>();
  /** Pods with two claims. Each writes a number to its log and then to its data, between any two calls about them. */
  readonly #pods: { log: SimBackedUpVolume; data: SimBackedUpVolume }[] = [];
  readonly #nowMs: () => number;
  /** True for a volume process of an earlier release, which fails on a lost block in either snapshot. */
  readonly #isEarlierRelease: boolean;
  readonly #snapshotsMax: number | undefined;
  #writes = 0;

  constructor(nowMs: () => number, isEarlierRelease: boolean, snapshotsMax?: number) {
    this.#snapshotsMax = snapshotsMax;
    this.#nowMs = nowMs;
    this.#isEarlierRelease = isEarlierRelease;
  }

  get claimed(): SimBackedUpVolume[] {
    return [...this.all.values()].filter(({ claim }) => claim !== undefined);
  }

  /** The claim groups, as volume ids. A Pod ends with either of its claims. */
  get groups(): string[][] {
    return this.#livePods.map(({ log, data }) => [log.id, data.id]);
  }

  get #livePods(): { log: SimBackedUpVolume; data: SimBackedUpVolume }[] {
    return this.#pods.filter(({ log, data }) => log.claim !== undefined && data.claim !== undefined);
  }

  startPod(log: SimBackedUpVolume, data: SimBackedUpVolume): void {
    this.#pods.push({ log, data });
    this.#commit();
  }

  #commit(): void {
    for (const { log, data } of this.#livePods) {
      this.write(log, COMMIT_PAGE);
      data.pages[COMMIT_PAGE] = log.pages[COMMIT_PAGE]!;
      data.lost.delete(COMMIT_PAGE);
    }
  }

  create(writer: string, pages: Uint32Array, claim = `shop/db-${this.all.size}`): SimBackedUpVolume {
    const volume: SimBackedUpVolume = {
      id: `pvc-${this.all.size}`,
      claim,
      writer,
      pages,
      lost: new Set(),
      everLost: new Set(),
      isAway: false,
      isUnreadable: false,
      snapshots: new Map(),
      history: new Map(),
      readMs: this.#nowMs(),
    };
    this.all.set(volume.id, volume);
    return volume;
  }

  write(volume: SimBackedUpVolume, page: number, isZeros = false): void {
    volume.pages[page] = isZeros ? 0 : (this.#writes += 1);
    volume.lost.delete(page);
  }

  /** Loses a block on every copy, and in the snapshots that share it. */
  lose(volume: SimBackedUpVolume, page: number): void {
    if (volume.pages[page] === 0) return;
    volume.lost.add(page);
    volume.everLost.add(page);
    for (const { pages, lost } of volume.snapshots.values()) if (pages[page] === volume.pages[page]) lost.add(page);
  }

  /** A deleted volume is listed until its last snapshot is dropped. */
  views(): VolumeView[] {
    return [...this.all.values()]
      .filter(({ claim, snapshots }) => claim !== undefined || snapshots.size > 0)
      .map(
        ({ id, claim, writer, snapshots }) => ({ id, claim, writer, snapshots: snapshots.size, copies: [] }) as never,
      );
  }

  contentFor(clock: Clock): Omit<BackedUpVolumeContent, 'fill'> {
    const recorded = async (id: string): Promise<SimBackedUpVolume> => {
      await pause(clock, CALL_MS);
      this.#commit();
      const volume = this.all.get(id);
      if (volume !== undefined && (volume.claim !== undefined || volume.snapshots.size > 0)) return volume;
      throw new Fault('VOLUME_UNKNOWN', `there is no volume ${id}`, 'never');
    };
    const read = this.#read.bind(this);
    const cut = (volume: SimBackedUpVolume, name: string): VolumeSnapshotRecord => {
      const snapshots = [...volume.snapshots.values()].map(({ record }) => record);
      if (!volume.snapshots.has(name)) requireRoomForSnapshot({ id: volume.id, snapshots }, name, this.#snapshotsMax);
      const at = new Date(clock.wallMs()).toISOString();
      const snapshot = volume.snapshots.getOrInsertComputed(name, () => ({
        record: { id: name, at, bytes: volume.pages.length * PAGE_BYTES, nodes: [volume.writer] },
        takenMs: this.#nowMs(),
        pages: volume.pages.slice(),
        lost: new Set(volume.lost),
      }));
      volume.history.set(snapshot.record.at, snapshot);
      return snapshot.record;
    };
    return {
      snapshot: async (id, name) => cut(reachable(await recorded(id)), name),
      snapshotTogether: async (ids, name) => {
        const volumes = await Promise.all(ids.map(recorded));
        this.#commit();
        return volumes.map(reachable).map((volume) => cut(volume, name));
      },
      list: async (id) => [...(await recorded(id)).snapshots.values()].map(({ record }) => record),
      drop: async (id, name) => {
        await pause(clock, CALL_MS);
        this.all.get(id)?.snapshots.delete(name);
      },
      release: async (id, name) => {
        const snapshot = (await recorded(id)).snapshots.get(name);
        if (snapshot !== undefined) snapshot.record.isReleased = true;
      },
      async *read(of) {
        yield* read(await recorded(of.volume), of);
      },
    };
  }

  *#read(volume: SimBackedUpVolume, of: Parameters<BackedUpVolumeContent['read']>[0]): Generator<VolumeExtent> {
    const { name, since, reportsLost, regions } = this.#isEarlierRelease ? { name: of.name, since: of.since } : of;
    const older = since === undefined ? undefined : snapshotOf(volume, since);
    const { pages, lost, takenMs, record } = snapshotOf(volume, name);
    if (record.isReleased === true) throw new Fault('VOLUME_CUT', `the snapshot ${name} was released`, 'never');
    if (older !== undefined && older.takenMs > takenMs)
      throw new Fault('VOLUME_CUT', `${volume.id} has no snapshot ${since} that is older than ${name}`, 'never');
    if (volume.isUnreadable) throw new Fault('VOLUME_LINK', `the link to ${volume.id} has ended`, 'later');
    const bytes = new Uint8Array(PAGE_BYTES);
    for (let page = 0; page < pages.length; page += 1) {
      if (pages[page] === (older?.pages[page] ?? 0)) continue;
      if (regions?.includes(Math.floor(page / REGION_PAGES)) === false) continue;
      snapshotOf(reachable(volume), name);
      const isLost = lost.has(page);
      if ((isLost && reportsLost !== true) || (this.#isEarlierRelease && older?.lost.has(page) === true))
        throw new Fault('VOLUME_DAMAGED', `page ${page} of the snapshot ${name} is damaged`, 'later');
      new DataView(bytes.buffer).setUint32(0, isLost ? 0 : pages[page]!, true);
      yield { offset: page * PAGE_BYTES, bytes, ...(isLost && { isLost }) };
    }
    volume.readMs = Math.max(volume.readMs, takenMs);
  }
}

function reachable(volume: SimBackedUpVolume): SimBackedUpVolume {
  if (volume.isAway) throw new Fault('VOLUME_CUT', `no copy of ${volume.id} answers`, 'later');
  return volume;
}

function snapshotOf({ id, snapshots }: SimBackedUpVolume, name: string): SimVolumeSnapshot {
  const snapshot = snapshots.get(name);
  if (snapshot === undefined) throw new Fault('VOLUME_CUT', `the volume ${id} has no snapshot ${name}`, 'never');
  if (snapshot.record.nodes?.length === 0) throw new Fault('VOLUME_CUT_LOST', `the snapshot ${name} is lost`, 'never');
  return snapshot;
}

/** Returns the pages that a restore writes to a new volume. */
export async function collectPages(bytes: number, pieces: AsyncIterable<VolumeExtent>): Promise<Uint32Array> {
  const pages = new Uint32Array(bytes / PAGE_BYTES);
  for await (const piece of pieces) {
    const view = new DataView(piece.bytes.buffer, piece.bytes.byteOffset);
    for (let at = 0; at < piece.bytes.length; at += PAGE_BYTES)
      pages[(piece.offset + at) / PAGE_BYTES] = piece.isLost ? LOST_PAGE : view.getUint32(at, true);
  }
  return pages;
}

const ZEROS = new Uint8Array(PAGE_BYTES - 4);

/** Stores each of the model's pages in four bytes, so that packs of the shipped size cost little. */
export const SIM_PAGE_COMPRESSION: CompressionCodec = {
  async pack(bytes) {
    if (bytes.length % PAGE_BYTES !== 0 || Buffer.compare(bytes.subarray(4, PAGE_BYTES), ZEROS) !== 0) return bytes;
    const packed = new Uint8Array((bytes.length / PAGE_BYTES) * 4);
    for (let at = 0; at < packed.length; at += 1) packed[at] = bytes[(at >> 2) * PAGE_BYTES + (at & 3)]!;
    return packed;
  },
  async unpack(packed) {
    const bytes = new Uint8Array((packed.length / 4) * PAGE_BYTES);
    for (let at = 0; at < packed.length; at += 1) bytes[(at >> 2) * PAGE_BYTES + (at & 3)] = packed[at]!;
    return bytes;
  },
};

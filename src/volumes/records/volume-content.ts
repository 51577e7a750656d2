/**
 * Gives a server access to the content of replicated volumes for its own work, such as backups: it takes, reads and
 * drops snapshots, and fills new volumes.
 * A volume may be on any nodes. This node's volume process does the work, or forwards it to those of other nodes
 * (../process/content.ts).
 */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { SnapshotReadOptions, VolumeExtent, VolumeProcess } from '#src/base/ports/volume-process.ts';
import type { VolumeRecord, VolumeSnapshotRecord } from '#src/volumes/record.ts';
import {
  decodeDigests,
  encodeDigests,
  type RegionDigestRequest,
  type RegionDigests,
} from '#src/volumes/replication/region-digests.ts';
import type { VolumeRecords } from './records.ts';
import type { FileSystemRepairResult, VolumeClusterClient, VolumeClusterRequest } from './messages.ts';

/** How long to wait for the volume process, which starts when the first volume is recorded. */
const READY_MS = 30_000;
const POLL_MS = 250;
const ATTEMPTS_MAX = 5;

/** The regions at the start of an unfinished volume that have their content, and their combined digests, in decimal. */
export interface FilledRegions {
  count: number;
  digest: string;
}

export interface VolumeContentClient {
  /**
   * Takes a crash-consistent snapshot at one moment during the call, with all earlier writes. Repeating a name returns the
   * existing snapshot.
   */
  snapshot(volume: string, name: string): Promise<VolumeSnapshotRecord>;
  /**
   * Takes snapshots of several volumes, which together are crash-consistent for a Pod that writes them. Returns them in
   * the same order.
   * @throws VOLUME_QUESTION if their writer runs a release that cannot do that.
   */
  snapshotTogether(volumes: readonly string[], name: string): Promise<VolumeSnapshotRecord[]>;
  /**
   * Yields the non-zero pieces by offset, at most 1 MiB each. With `since`, an older snapshot, yields what may differ from
   * it, including zeros. A slow reader blocks nothing.
   * @throws VOLUME_CUT_BASE if `since` is a backup's snapshot, and no
   * copy has both; only the whole snapshot can be read then.
   */
  read(of: { volume: string; name: string; since?: string } & SnapshotReadOptions): AsyncIterable<VolumeExtent>;
  /**
   * Returns the digests of up to 1024 regions of a snapshot, and of what `read` with `since` takes them to have been.
   * Undefined if the copy's node runs an earlier release.
   * @throws as `read`.
   */
  digests(of: RegionDigestRequest): Promise<RegionDigests | undefined>;
  /** Returns how many regions in a row have these digests in a volume whose `fill` was interrupted; 0 for any other. */
  countFilledRegions(volume: string, regions: { first: number; digests: BigUint64Array }): Promise<number>;
  /**
   * Creates a volume with this content. Offsets and lengths are multiples of 4096. No Pod gets the volume until the content
   * is durable on all copies. After a failure, call it again with the same id and the entire content, or all of it
   * that follows the regions `kept`.
   */
  fill(
    volume: { id: string; bytes: number; copies: number; node?: string; shared?: boolean },
    content: AsyncIterable<VolumeExtent>,
    kept?: FilledRegions,
  ): Promise<void>;
  drop(volume: string, name: string): Promise<void>;
  /**
   * Frees the data of a backup's snapshot, so that writes no longer save anything for it. It stays listed and serves as
   * `since`, until a newer one is released.
   */
  release(volume: string, name: string): Promise<void>;
  /** @throws VOLUME_MOUNTED. */
  requireUnmounted(volume: string): Promise<void>;
  /** Runs e2fsck on a volume that is not mounted, preferably on `node`. @throws VOLUME_MOUNTED. */
  repair(volume: string, node: string | undefined): Promise<FileSystemRepairResult>;
  /** Lists a volume's snapshots, including unfinished and lost ones, which have no `nodes`. */
  list(volume: string): Promise<VolumeSnapshotRecord[]>;
}

function unlessEarlierRelease(error: unknown): undefined {
  if (!isKontikiError(error, 'VOLUME_QUESTION')) throw error;
}

export function createVolumeContentClient(options: {
  process: VolumeProcess;
  cluster: VolumeClusterClient;
  records: VolumeRecords;
  clock: Clock;
}): VolumeContentClient {
  const { process, cluster, records, clock } = options;

  async function resultOf(asked: object, given?: AsyncIterable<VolumeExtent>): Promise<unknown> {
    const pieces = process.exchange(asked, given);
    for (;;) {
      const next = await pieces.next();
      if (next.done === true) return next.value;
    }
  }

  /** Waits until the volume process is ready, so that no input is consumed before it can be used. */
  async function ready(volume: string): Promise<VolumeRecord> {
    const untilMs = clock.monotonicMs() + READY_MS;
    for (;;) {
      try {
        return (await resultOf({ look: { volume } })) as VolumeRecord;
      } catch (error) {
        if (!(error instanceof KontikiError) || error.retry === 'never' || clock.monotonicMs() > untilMs) throw error;
        await pause(clock, POLL_MS);
      }
    }
  }

  /** Creates a volume, with retries. In a cluster that had no volumes, the volume processes are only just starting. */
  async function create(asked: Extract<VolumeClusterRequest, { create: object }>['create']): Promise<void> {
    const untilMs = clock.monotonicMs() + READY_MS;
    for (;;) {
      try {
        return void (await cluster.ask({ create: asked }));
      } catch (error) {
        if (!isKontikiError(error, 'VOLUME_NO_NODE') || clock.monotonicMs() > untilMs) throw error;
        await pause(clock, POLL_MS);
      }
    }
  }

  /** Replaces a snapshot in the record, if it is there. */
  async function changeSnapshot(
    volume: string,
    name: string,
    to: (snapshot: VolumeSnapshotRecord) => VolumeSnapshotRecord[],
  ): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      const { records: all } = await records.confirmed();
      const record = all.find(({ id }) => id === volume);
      if (record?.snapshots.some(({ id }) => id === name) !== true) return;
      const snapshots = record.snapshots.flatMap((snapshot) => (snapshot.id === name ? to(snapshot) : [snapshot]));
      try {
        await records.change({ id: volume, revision: record.revision ?? 0, to: { ...record, snapshots } });
        return;
      } catch (error) {
        if (!isKontikiError(error, 'VOLUME_CHANGED') || attempt === ATTEMPTS_MAX) throw error;
      }
    }
  }

  /** No Pod writes volumes on two nodes, so each node cuts its own, provided that none of them moves meanwhile. */
  async function snapshotTogether(volumes: readonly string[], name: string): Promise<VolumeSnapshotRecord[]> {
    const before = await Promise.all(volumes.map(ready));
    const first = before.find(({ writer }) => writer !== undefined)?.writer;
    const parts = [...Map.groupBy(before, ({ writer }) => writer ?? first).values()];
    const made = new Map<string, VolumeSnapshotRecord>();
    for (const part of parts) {
      const asked = { makeTogether: { volumes: part.map(({ id }) => id), name } };
      const { snapshots } = (await resultOf(asked)) as { snapshots: VolumeSnapshotRecord[] };
      for (const [at, { id }] of part.entries()) made.set(id, snapshots[at]!);
    }
    for (const { id, writer } of parts.length > 1 ? before : [])
      if ((await ready(id)).writer !== writer)
        throw new KontikiError('VOLUME_CUT', `the volume ${id} has moved while its group was cut`, 'later');
    return volumes.map((id) => made.get(id)!);
  }

  return {
    snapshotTogether,
    async snapshot(volume, name) {
      await ready(volume);
      return (await resultOf({ make: { volume, name } })) as VolumeSnapshotRecord;
    },
    async *read(of) {
      await ready(of.volume);
      yield* process.exchange({ read: of });
    },
    async digests(of) {
      const found = (await resultOf({ digest: of }).catch(unlessEarlierRelease)) as
        | Record<'now' | 'before', string>
        | undefined;
      return found && { now: decodeDigests(found.now), before: decodeDigests(found.before) };
    },
    async countFilledRegions(volume, { first, digests }) {
      const record = (await records.confirmed()).records.find(({ id }) => id === volume);
      if (record?.source === undefined || record.generation === 0) return 0;
      await ready(volume);
      const asked = { countFilled: { volume, first, digests: encodeDigests(digests) } };
      return ((await resultOf(asked).catch(unlessEarlierRelease)) as { count: number } | undefined)?.count ?? 0;
    },
    async fill(volume, content, kept) {
      await create({ ...volume, source: {} });
      await ready(volume.id);
      await resultOf({ fill: { volume: volume.id, kept } }, content);
    },
    async requireUnmounted(volume) {
      await resultOf({ requireUnmounted: { volume } });
    },
    repair: async (volume, node) => (await resultOf({ repair: { volume, node } })) as FileSystemRepairResult,
    drop: (volume, name) => changeSnapshot(volume, name, () => []),
    release: (volume, name) => changeSnapshot(volume, name, (snapshot) => [{ ...snapshot, isReleased: true }]),
    async list(volume) {
      const { records: all } = await records.confirmed();
      const record = all.find(({ id }) => id === volume);
      if (record === undefined) throw new KontikiError('VOLUME_UNKNOWN', `there is no volume ${volume}`, 'never');
      return record.snapshots;
    },
  };
}

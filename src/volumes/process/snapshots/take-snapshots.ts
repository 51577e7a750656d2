/**
 * Takes snapshots of volumes that this process writes: of one, or of several at one moment.
 *
 * Each volume is cut by its own writer, a little earlier or later than the others. So while they are cut, no write or flush
 * of any of them is answered. A write that the Pod begins after another was answered then cannot be in one snapshot unless
 * that other is in its own: the answer came before the first cut. That is all that a power cut guarantees, too.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { VolumeRecord, VolumeSnapshotRecord } from '#src/volumes/record.ts';
import { requireRoomForSnapshot } from '#src/volumes/snapshot-limit.ts';
import type { VolumesProcess } from '../process.ts';
import type { ServedVolume } from '../devices/served-volume.ts';
import type { NewVolumeSnapshotInfo } from './snapshot-heads.ts';

/** How long a Pod waits for its answers at most. A cut takes milliseconds, unless a copy has stopped answering. */
const HOLD_MS_MAX = 15_000;

export const lostVolumeSnapshotError = (volume: string, name: string): KontikiError =>
  new KontikiError(
    'VOLUME_CUT_LOST',
    `the snapshot ${name} of ${volume} is lost: no replica of the volume has it any more`,
    'never',
  );

export const findSnapshotIn = ({ snapshots }: VolumeRecord, name: string): VolumeSnapshotRecord | undefined =>
  snapshots.find(({ id }) => id === name);

const otherSnapshotsIn = ({ snapshots }: VolumeRecord, name: string): VolumeSnapshotRecord[] =>
  snapshots.filter(({ id }) => id !== name);

/** Returns the snapshots in the order of `volumes`. If all have one of this name already, it returns those. */
export async function takeSnapshotsHere(
  process: VolumesProcess,
  volumes: readonly ServedVolume[],
  name: string,
): Promise<VolumeSnapshotRecord[]> {
  try {
    const records = await allOrFirstError(volumes.map(({ id }) => announce(process, id, name)));
    const known = records.map((record) => findSnapshotIn(record, name)!).filter(({ nodes }) => nodes !== undefined);
    if (known.length === volumes.length) return known;
    if (known.length > 0)
      throw new KontikiError(
        'VOLUME_CUT',
        `only some of the volumes have the snapshot ${name} from an earlier try`,
        'later',
      );
    // Flushes first, so that little is left to flush while writes wait for the snapshot.
    await allOrFirstError(volumes.map((served) => process.syncFiles(served.id).then(() => served.flush())));
    const at = new Date(process.clock.wallMs()).toISOString();
    const made = await whileAnswersAreHeld(process, volumes, () =>
      allOrFirstError(volumes.map((served, i) => cut(served, records[i]!, { id: name, at }))),
    );
    await allOrFirstError(volumes.map((served, i) => commit(process, served, made[i]!)));
    return made;
  } catch (error) {
    const withdraw = (now: VolumeRecord): VolumeRecord | undefined => {
      const listed = findSnapshotIn(now, name);
      return listed && listed.nodes === undefined ? { ...now, snapshots: otherSnapshotsIn(now, name) } : undefined;
    };
    // The first error says more. What stays listed is taken again, or removed by whoever asked for it.
    await Promise.allSettled(volumes.map(({ id }) => process.records.change(id, withdraw)));
    throw error;
  }
}

/** Like `Promise.all`, but no work is still running when it fails. */
async function allOrFirstError<T>(works: Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(works);
  return await Promise.all(works);
}

/** Volume copies delete snapshots that the volume record does not list, so the snapshot's name is recorded first. */
async function announce(process: VolumesProcess, volume: string, name: string): Promise<VolumeRecord> {
  const record = await process.records.change(volume, (now) => {
    if (findSnapshotIn(now, name) !== undefined) return undefined;
    requireRoomForSnapshot(now, name);
    const snapshot = { id: name, at: new Date(process.clock.wallMs()).toISOString(), bytes: now.bytes };
    return { ...now, snapshots: [...now.snapshots, snapshot] };
  });
  // The snapshot is lost, and taking it again would reuse its name for different content.
  if (findSnapshotIn(record, name)?.nodes?.length === 0) throw lostVolumeSnapshotError(volume, name);
  return record;
}

async function whileAnswersAreHeld<T>(
  { clock }: VolumesProcess,
  volumes: readonly ServedVolume[],
  work: () => Promise<T>,
): Promise<T> {
  if (volumes.length === 1) return await work();
  const release = (): void => volumes.forEach((served) => served.releaseAnswers());
  let isLate = false;
  const timer = clock.after(HOLD_MS_MAX, () => {
    isLate = true;
    release();
  });
  for (const served of volumes) served.holdAnswers();
  try {
    const result = await work();
    if (!isLate) return result;
    const ids = volumes.map(({ id }) => id).join(', ');
    throw new KontikiError('VOLUME_CUT', `${ids} could not be cut together within ${HOLD_MS_MAX / 1000} s`, 'later');
  } finally {
    timer.cancel();
    release();
  }
}

async function cut(
  served: ServedVolume,
  { revision = 0, bytes }: VolumeRecord,
  snapshot: Pick<VolumeSnapshotRecord, 'id' | 'at'>,
): Promise<VolumeSnapshotRecord> {
  const about: NewVolumeSnapshotInfo = { name: snapshot.id, revision };
  const { nodes, mark } = await served.snapshot(Buffer.from(JSON.stringify(about)));
  if (nodes.length === 0)
    throw new KontikiError('VOLUME_CUT', `no replica of ${served.id} could keep the snapshot`, 'later');
  return { ...snapshot, bytes, nodes, mark };
}

async function commit(process: VolumesProcess, served: ServedVolume, made: VolumeSnapshotRecord): Promise<void> {
  await process.records.change(served.id, (now) => {
    // A newer writer may have taken the snapshot again, and already reported success to its caller.
    if (now.generation !== served.generation)
      throw new KontikiError('VOLUME_CUT', `another writer has the volume ${served.id} by now`, 'later');
    return { ...now, snapshots: [...otherSnapshotsIn(now, made.id), made] };
  });
}

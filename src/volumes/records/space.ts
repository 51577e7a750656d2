/**
 * Accounts for the disk space of replicated volumes. Copies are sparse files, so a disk's free space says little: each
 * copy may still grow to the size of its volume, and its snapshots need space beside it. Pure.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { NodeStorageReport } from './messages.ts';

/**
 * The maximum size of a volume: 8T, rounded up to whole MiB. The marks of all regions must fit into one frame between
 * nodes (../process/links/link-frames.ts), which they do below 8Ti.
 */
export const VOLUME_BYTES_MAX = Math.ceil(8e12 / 2 ** 20) * 2 ** 20;
/** The part of a volume's size that is kept free beside each copy for snapshots, including that of the last backup. */
const SNAPSHOT_SHARE = 0.2;

const gibibytes = (bytes: number): string => `${Math.max(0, bytes / 1024 ** 3).toFixed(1)} GiB`;
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
const storedOn = (node: string, records: readonly VolumeRecord[]): VolumeRecord[] =>
  records.filter(({ copies }) => copies.some((copy) => copy.node === node));

/** Returns the space that the node's copies may still grow into. */
export const unwrittenCopyBytes = (
  node: string,
  records: readonly VolumeRecord[],
  states: NodeStorageReport['states'],
): number => sum(storedOn(node, records).map(({ id, bytes }) => Math.max(0, bytes - (states[id]?.used ?? 0))));

/**
 * Returns the space that remains on a node when all its copies are full. It is computed from the caller's records,
 * because the node may not have learned of the latest volumes and sizes yet.
 */
export const uncommittedBytes = (node: string, records: readonly VolumeRecord[], report: NodeStorageReport): number =>
  report.diskFreeBytes === undefined
    ? report.freeBytes
    : report.diskFreeBytes - unwrittenCopyBytes(node, records, report.states);

/**
 * Returns the capacity that claims may still add on a node, with room for the snapshots of all its copies. Replacing a
 * lost copy and restoring a backup may use that room too, because a copy without it is better than none.
 */
export function claimableBytes(node: string, records: readonly VolumeRecord[], report: NodeStorageReport): number {
  const keptForSnapshots = storedOn(node, records).map(({ id, bytes }) =>
    Math.max(0, bytes * SNAPSHOT_SHARE - sum(Object.values(report.states[id]?.cuts ?? {}))),
  );
  return (uncommittedBytes(node, records, report) - sum(keptForSnapshots)) / (1 + SNAPSHOT_SHARE);
}

/** @throws VOLUME_TOO_LARGE. */
export function checkVolumeSize(bytes: number): void {
  if (bytes > VOLUME_BYTES_MAX)
    throw new KontikiError(
      'VOLUME_TOO_LARGE',
      `the claim asks for ${gibibytes(bytes)}, and a replicated volume has at most 8T (${gibibytes(VOLUME_BYTES_MAX)}): lower spec.resources.requests.storage`,
      'never',
    );
}

/**
 * Checks that every copy of a volume has room for a new size. A volume never shrinks, so a node that does not answer
 * refuses the growth too.
 * @throws VOLUME_TOO_LARGE, VOLUME_ROOM.
 */
export function checkVolumeGrowth(
  record: VolumeRecord,
  bytes: number,
  cluster: { records: readonly VolumeRecord[]; reports: ReadonlyMap<string, NodeStorageReport> },
): void {
  checkVolumeSize(bytes);
  const obstacles = record.copies.flatMap(({ node }) => {
    const report = cluster.reports.get(node);
    if (report === undefined) return [`${node} does not answer`];
    const largest = record.bytes + Math.max(0, claimableBytes(node, cluster.records, report));
    return largest < bytes ? [`${node} has room for ${gibibytes(largest)}`] : [];
  });
  if (obstacles.length > 0)
    throw new KontikiError(
      'VOLUME_ROOM',
      `not every replica can grow to ${gibibytes(bytes)}: ${obstacles.join(', ')}. Lower spec.resources.requests.storage of the claim, or move the replica ('kontiki volume move')`,
      'later',
    );
}

export function noRoomForVolumeError(
  bytes: number,
  nodes: readonly { node: string; freeBytes: number }[],
): KontikiError {
  const free = nodes.map(({ node, freeBytes }) => `${node} has ${gibibytes(freeBytes)}`);
  return new KontikiError('VOLUME_ROOM', `no node has room for ${gibibytes(bytes)}: ${free.join(', ')}`, 'later');
}

/**
 * Decides which nodes get the copies of a volume, which copies may be removed, and what the loss of a node would cost.
 * Pure.
 */
import { KontikiError } from '#src/base/errors.ts';
import {
  isBackupSnapshot,
  currentVolumeCopyMismatch,
  type VolumeRecord,
  type VolumeCopy,
} from '#src/volumes/record.ts';
import { VOLUME_COPIES_MAX } from './lineage.ts';

/** A copy whose node has been unreachable for this long is given up. Its replacement may begin sooner (replacement.ts). */
export const VOLUME_COPY_REPLACE_DELAY_MS = 600_000;

/** A node whose volume process can host copies. */
export interface VolumeCopyCandidateNode {
  node: string;
  /** The free space of its disk, minus what its other copies may still need (space.ts). */
  freeBytes: number;
  zone?: string | undefined;
  isDegraded?: boolean;
}

/**
 * Chooses the best nodes for further copies: first the Pod's node, then one in each zone, then the emptiest disks.
 * Returns fewer than `count` if the other nodes have no space. A degraded machine slows every write, so it is chosen
 * last, and only for a volume that would otherwise have no second copy.
 */
export function chooseNodesForVolumeCopies(
  places: readonly VolumeCopyCandidateNode[],
  wanted: { bytes: number; count: number; first?: string | undefined; taken?: readonly VolumeCopyCandidateNode[] },
): VolumeCopyCandidateNode[] {
  const { bytes, count, first, taken = [] } = wanted;
  const chosen: VolumeCopyCandidateNode[] = [];
  const left = places.filter(
    ({ node, freeBytes }) => freeBytes >= bytes && !taken.some((other) => other.node === node),
  );
  while (chosen.length < count && left.length > 0) {
    const zones = new Set([...taken, ...chosen].map(({ zone }) => zone));
    const cost = ({ node, zone, isDegraded }: VolumeCopyCandidateNode): number => {
      if (isDegraded === true) return 3;
      return node === first ? 0 : zone !== undefined && zones.has(zone) ? 2 : 1;
    };
    left.sort((a, b) => cost(a) - cost(b) || b.freeBytes - a.freeBytes || (a.node < b.node ? -1 : 1));
    if (left[0]!.isDegraded === true && taken.length + chosen.length >= 2) break;
    chosen.push(left.shift()!);
  }
  return chosen;
}

/**
 * Returns a volume's copies after replacing those on lost nodes, or undefined if nothing changes. `awayMs` is 0 for a
 * live node, and Infinity for one that has left the cluster. A copy that may return is kept until it has a replacement.
 */
export function replaceLostVolumeCopies(
  record: VolumeRecord,
  { awayMs, places }: { awayMs: (node: string) => number; places: readonly VolumeCopyCandidateNode[] },
): VolumeCopy[] | undefined {
  const { copies, wanted, writer, bytes } = record;
  const isLost = ({ node }: VolumeCopy): boolean => awayMs(node) >= VOLUME_COPY_REPLACE_DELAY_MS;
  // If only copies on lost nodes have the data, nothing is replaced until one of those nodes returns.
  if (!copies.some((copy) => copy.state === 'whole' && copy.isEmpty !== true && !isLost(copy))) return undefined;
  // An in-sync copy is not removed while there is a writer, because the writer waits for it until the writer itself has
  // marked it as behind.
  const mayGo = (copy: VolumeCopy): boolean => isLost(copy) && (copy.state === 'behind' || writer === undefined);
  const firm = copies.filter((copy) => !mayGo(copy));
  // A lost copy that has the only instance of a snapshot is kept next to its replacement, which fetches the snapshot
  // when that node returns.
  const staying = new Set(firm.map(({ node }) => node));
  const isNeeded = ({ node }: VolumeCopy): boolean =>
    awayMs(node) !== Infinity &&
    record.snapshots.some(
      ({ id, nodes = [] }) => !isBackupSnapshot(id) && nodes.includes(node) && !nodes.some((one) => staying.has(one)),
    );
  const kept = copies.filter((copy) => mayGo(copy) && isNeeded(copy));
  const count = Math.min(wanted, VOLUME_COPIES_MAX - kept.length) - firm.length;
  const taken = copies.map(({ node }) => places.find((place) => place.node === node) ?? { node, freeBytes: 0 });
  const added = chooseNodesForVolumeCopies(places, { bytes, count, taken }).map(({ node }): VolumeCopy => ({
    node,
    state: 'behind',
  }));
  const spare = copies.filter((copy) => mayGo(copy) && awayMs(copy.node) !== Infinity && !kept.includes(copy));
  const needed = [...firm, ...added, ...kept];
  const next = [...needed, ...spare].slice(0, Math.max(wanted, needed.length));
  const isSame = next.length === copies.length && next.every((copy) => copies.includes(copy));
  return isSame ? undefined : next;
}

/**
 * An administrator's command to add a copy on a node ('' for the best one) or to remove one. With `force`, a copy is
 * removed even if snapshots are lost.
 */
export type VolumeCopyCommand = { add: string; remove?: undefined } | { remove: string; force?: boolean };

/**
 * Returns the users' snapshots on a node that no other copy on a reachable node has. Backup snapshots are ignored,
 * because they only make the next backup smaller.
 */
export function snapshotsOnlyOnNode(
  { copies, snapshots }: VolumeRecord,
  node: string,
  isThere: (node: string) => boolean,
): string[] {
  const isOther = (name: string): boolean =>
    name !== node && isThere(name) && copies.some((copy) => copy.node === name);
  return snapshots.flatMap(({ id, nodes = [] }) =>
    !isBackupSnapshot(id) && nodes.includes(node) && !nodes.some(isOther) ? [id] : [],
  );
}

/**
 * Returns the record after adding or removing a copy. `places` lists the nodes that respond.
 * @throws VOLUME_COPIES with the reason.
 */
export function addOrRemoveVolumeCopy(
  record: VolumeRecord,
  order: VolumeCopyCommand,
  places: readonly VolumeCopyCandidateNode[],
): VolumeRecord {
  const { copies, wanted, bytes, snapshots } = record;
  const refuse = (why: string): never => {
    throw new KontikiError('VOLUME_COPIES', why, 'never');
  };
  const here = copies.map(({ node }) => node);
  if (order.remove !== undefined) {
    const { remove } = order;
    if (!here.includes(remove)) refuse(`${remove} has no replica of it; they are on ${here.join(', ')}`);
    const left = copies.filter(({ node }) => node !== remove);
    if (!left.some(({ node, state }) => state === 'whole' && places.some((place) => place.node === node)))
      refuse(`no other node that answers has a whole replica, so the one on ${remove} stays: add another first`);
    const only = snapshotsOnlyOnNode(record, remove, (node) => places.some((place) => place.node === node));
    if (only.length > 0 && order.force !== true)
      refuse(
        `only ${remove} has its snapshot ${only.join(' and ')}: wait until another replica has fetched it, or add --force to lose it`,
      );
    const without = snapshots.map((one) => ({
      ...one,
      ...(one.nodes && { nodes: one.nodes.filter((node) => node !== remove) }),
    }));
    const kept = without.filter(({ id, nodes }) => nodes?.length !== 0 || !isBackupSnapshot(id));
    const { mismatch: _before, ...rest } = record;
    const mismatch = currentVolumeCopyMismatch({ ...record, copies: left });
    // Request a new verification, because the remaining copies may be equal.
    const recheck = mismatch && { mismatch, verifyRequest: (record.verifyRequest ?? 0) + 1 };
    return { ...rest, ...recheck, copies: left, wanted: left.length, snapshots: kept };
  }
  if (currentVolumeCopyMismatch(record) !== undefined)
    refuse(
      "its replicas differ, so a new one might be filled from the wrong one: remove that first, and run 'kontiki volume verify'",
    );
  if (copies.length >= VOLUME_COPIES_MAX)
    refuse(`it has ${copies.length} replicas, which is the limit: remove one first`);
  const { add } = order;
  if (here.includes(add)) refuse(`${add} has a replica of it already`);
  const possible = places.filter(({ node }) => add === '' || node === add);
  if (add !== '' && possible[0]?.isDegraded === true && copies.length >= 2)
    refuse(`${add} is degraded: 'kontiki why node/${add}' says why`);
  const taken = here.map((node) => places.find((place) => place.node === node) ?? { node, freeBytes: 0 });
  const [place] = chooseNodesForVolumeCopies(possible, { bytes, count: 1, taken });
  if (place === undefined)
    return refuse(
      add === '' ? 'no further node has room for a replica' : `${add} does not answer, or has no room for a replica`,
    );
  const next = [...copies, { node: place.node, state: 'behind' as const }];
  return { ...record, copies: next, wanted: Math.max(wanted, next.length) };
}

/** Describes for users what the loss of a node would cost. `isThere` returns whether a node has confirmed its copy. */
export function describeNodeLossCost(record: VolumeRecord, isThere: (node: string) => boolean): string {
  const { copies, wanted } = record;
  if (record.source !== undefined && record.source.volume === undefined)
    return 'a restore has not filled it yet; if that has stopped, repeat it';
  const whole = copies.filter(({ state, isEmpty }) => state === 'whole' && isEmpty !== true);
  if (whole.length === 0)
    return `its data is gone from ${copies.flatMap(({ node, isEmpty }) => (isEmpty === true ? [node] : [])).join(' and ')}`;
  const there = whole.filter(({ node }) => isThere(node));
  if (there.length === 0) return `cannot be used until ${whole.map(({ node }) => node).join(' or ')} is back`;
  if (currentVolumeCopyMismatch(record) !== undefined) return 'its replicas differ, so a failover may damage the data';
  if (there.length === 1)
    return `the loss of ${there[0]!.node} loses the data${wanted === 1 ? ' (it has one replica)' : ''}`;
  return there.length === 2 ? 'any node may be lost' : `any ${there.length - 1} nodes may be lost`;
}

/**
 * Compares the record of a volume with what its copies hold. After `kontiki recover` or a restored snapshot the record can be
 * older than the bytes, and the volume can continue from a copy that lacks writes that another has. Each such start begins an
 * *epoch*, and a lineage says how much of the earlier epochs it contains. So a copy can tell whether overwriting it would
 * lose anything. Pure.
 *
 * Amounts of history are `even` marks (../replication/core.ts): a copy that has a flushed write which another lacks has the
 * higher one.
 */
import { isForBackup, type Lineage, type VolumeCopy, type VolumeRecord } from '#src/volumes/record.ts';
import { firstMark } from '#src/volumes/replication/messages.ts';
import { isInStep, UNKNOWN } from '#src/volumes/replication/proof.ts';
import { SAFEGUARDS, type Safeguards } from '#src/volumes/replication/safeguards.ts';

export const COPIES_MAX = 3;
/** Older epochs are forgotten. A copy from one of them is set aside. */
const EPOCHS_MAX = 32;
/** The lineage of a volume that has never continued from an older state. */
const FIRST: Lineage = { epoch: '', generation: 0, earlier: [] };

/** The state stored in a copy's files. */
export interface CopyFacts {
  bytes: number;
  /** The newest writer that it has accepted. */
  generation: number;
  /** 0: it has never been complete. */
  even: number;
  /** As in its header (../replication/copy.ts). Absent in copies of earlier releases. */
  floor?: number | undefined;
  /** Its files or its node have another identity than when it was last in sync. */
  isMoved?: boolean;
  /** The cluster whose record it last agreed with. Absent in copies of earlier releases. */
  cluster?: string | undefined;
  lineage?: Lineage | undefined;
  shared?: boolean | undefined;
  /** Names of the snapshots that it holds. */
  cuts: string[];
}

/** By node. Nodes that do not answer are missing. */
export type Facts = ReadonlyMap<string, CopyFacts>;

/** The record is from before a recovery or restore, and has not been compared with the copies yet. */
export const isOfEarlierCluster = (record: VolumeRecord, cluster: string | undefined): boolean =>
  cluster !== undefined && (record.cluster ?? cluster) !== cluster;

const epochsOf = ({ epoch, earlier }: Lineage): Lineage['earlier'] => [...earlier, { epoch, even: Infinity }];

/** The epochs whose writes the copy has; for the last one, up to which mark. */
function historyOf({ lineage = FIRST, even }: CopyFacts): Lineage['earlier'] {
  const epochs = epochsOf(lineage);
  const last = epochs.findIndex((one) => even <= one.even);
  return [...epochs.slice(0, last), { epoch: epochs[last]!.epoch, even }];
}

/**
 * False if the copy may have flushed writes that the volume, as the record has it, does not contain: it must be set aside. `record` is of
 * the present cluster.
 */
export function isKnown(facts: CopyFacts, record: VolumeRecord, node: string, safe: Safeguards = SAFEGUARDS): boolean {
  if (facts.even === 0) return true;
  const { lineage = FIRST } = record;
  const epochs = epochsOf(lineage);
  const { epoch } = facts.lineage ?? FIRST;
  const last = historyOf(facts).at(-1)!;
  // Only a comparison or a writer of this epoch can have called it in sync. Earlier releases write copies without recording
  // the epoch.
  if (record.copies.some((copy) => copy.node === node && copy.state === 'whole'))
    return facts.cluster === undefined || epochs.some((one) => one.epoch === last.epoch);
  const isContained = epochs.some((one) => one.epoch === last.epoch && last.even <= one.even);
  // Marks of a future generation would be mistaken for that generation's writes.
  const newest = epoch === lineage.epoch ? record.generation : lineage.generation;
  return safe.isKnown(isContained && facts.generation <= newest);
}

/** True if the copies show that this record, which claims to be of the present cluster or of none, is older than they are. */
export function isOutdated(record: VolumeRecord, facts: Facts, cluster: string): boolean {
  return [...facts].some(([node, copy]) => {
    if (copy.even === 0) return false;
    if (record.cluster === undefined && (copy.cluster ?? cluster) !== cluster) return true;
    const isWhole = record.copies.some((one) => one.node === node && one.state === 'whole');
    return isWhole && (copy.generation > record.generation || copy.bytes > record.bytes);
  });
}

/**
 * The record of an earlier cluster, corrected by the copies: the volume continues from the newest one, with the largest size.
 * Copies that do not answer are marked as behind, and check themselves when they return. Undefined if no answering copy has
 * what the record knows was written.
 */
export function reconciled(
  record: VolumeRecord,
  facts: Facts,
  cluster: string,
  safe: Safeguards = SAFEGUARDS,
): VolumeRecord | undefined {
  const { epoch } = record.lineage ?? FIRST;
  // A volume that is still to be filled is cleared first, whatever its copies have by now.
  const written = record.source === undefined ? [...facts].filter(([, { even }]) => even > 0) : [];
  // Copies from a history that was abandoned before this record come last.
  const isInLine = ([node, copy]: [string, CopyFacts]): number =>
    Number(epochsOf(copy.lineage ?? FIRST).some((one) => one.epoch === epoch) || isKnown(copy, record, node));
  const [newest] = written.toSorted((a, b) => isInLine(b) - isInLine(a) || b[1].even - a[1].even);
  const isCurrent = ([node, { even }]: [string, CopyFacts]): boolean => {
    const copy = record.copies.find((one) => one.node === node);
    return copy?.state === 'whole' || (even >= firstMark(record.generation) && even > (copy?.since ?? 0));
  };
  if (record.formatted === true && !written.some(isCurrent)) return undefined;
  const basis = newest?.[1];
  const isSame = (copy: CopyFacts): boolean =>
    basis === undefined || JSON.stringify(historyOf(copy)) === JSON.stringify(historyOf(basis));
  const whole =
    basis === undefined
      ? record.copies.map(({ node }) => node)
      : written.flatMap(([node, copy]) => (isSame(copy) ? [node] : []));
  const bytes = safe.sizeOf(record.bytes, Math.max(0, ...[...facts.values()].map((copy) => copy.bytes)));
  const generation = Math.max(record.generation, ...[...facts.values()].map((copy) => copy.generation));
  const copies = copiesWith(record, whole);
  return { ...nextEpoch({ ...record, cluster, generation }, basis), bytes, copies };
}

/** The volume continues from a copy that was set aside on this node. The copies in use then have unknown writes, and are set aside in turn. */
export function withSetAside(stored: VolumeRecord, node: string, aside: CopyFacts & { name: string }): VolumeRecord {
  const { mismatch: _ofOtherHistory, ...record } = stored;
  const generation = Math.max(record.generation, aside.generation);
  const [chosen, ...others] = copiesWith(record, [node]);
  return {
    ...nextEpoch({ ...record, generation }, aside),
    bytes: Math.max(record.bytes, aside.bytes),
    copies: [{ ...chosen!, from: aside.name }, ...others],
    // The next backup must not build on the other history.
    snapshots: record.snapshots
      .filter(({ id, nodes }) => !isForBackup(id) && nodes !== undefined)
      .map((snapshot) => ({ ...snapshot, nodes: aside.cuts.includes(snapshot.id) ? [node] : [] })),
  };
}

/** Increments the generation, which fences earlier writers. */
function nextEpoch(record: VolumeRecord, basis: CopyFacts | undefined): VolumeRecord {
  const { cluster = '', revision = 0, generation } = record;
  const earlier = basis === undefined ? [] : historyOf(basis).slice(-EPOCHS_MAX);
  return {
    ...record,
    generation: generation + 1,
    lineage: { epoch: `${cluster}/${revision}`, generation, earlier },
  };
}

/** These are in sync. The record's other copies stay, up to the desired number, and are compared in full. */
function copiesWith(record: VolumeRecord, whole: readonly string[]): VolumeCopy[] {
  const others = record.copies.filter(({ node }) => !whole.includes(node));
  return [
    ...whole.map((node): VolumeCopy => ({ node, state: 'whole' })),
    ...others.map(({ node }): VolumeCopy => ({ node, state: 'behind', since: UNKNOWN })),
  ].slice(0, Math.min(COPIES_MAX, Math.max(record.wanted, whole.length)));
}

/** A record for copies of a volume that was made after the state from which the cluster was restored. It is still to be reconciled. */
export function recordOfFound(id: string, facts: Facts): VolumeRecord {
  const copies = [...facts.keys()].slice(0, COPIES_MAX).map((node): VolumeCopy => ({ node, state: 'whole' }));
  const { bytes, cluster = '', shared } = [...facts.values()][0]!;
  return {
    id,
    bytes,
    wanted: copies.length,
    generation: 0,
    copies,
    snapshots: [],
    cluster,
    formatted: true,
    isFound: true,
    ...(shared === true && { shared }),
  };
}

/**
 * The record corrected by what the nodes found on their disks: an empty or outdated copy is not in sync, and a snapshot is
 * listed where its files are. All `facts` were collected under this revision of the record.
 */
export function audited(record: VolumeRecord, facts: Facts, safe: Safeguards = SAFEGUARDS): VolumeRecord {
  const whole = record.copies.filter(({ state }) => state === 'whole');
  const evenOf = ({ node }: VolumeCopy): number | undefined => facts.get(node)?.even;
  const [newest] = whole
    .flatMap(({ node }) => facts.get(node) ?? [])
    .toSorted((a, b) => b.even - a.even || Number(a.isMoved === true) - Number(b.isMoved === true));
  const isEmpty = (copy: VolumeCopy): boolean =>
    safe.isFoundEmpty(evenOf(copy) === 0 && record.formatted === true && copy.from === undefined);
  // While there is a writer, only it marks copies as behind. The last in-sync ones stay, since their files may be put back.
  const mayDemote = record.writer === undefined && whole.some((copy) => !isEmpty(copy));
  const copies = record.copies.map((copy): VolumeCopy => {
    const own = facts.get(copy.node);
    if (copy.state !== 'whole' || own === undefined) return copy;
    const isProven = own === newest || own.even === 0 || safe.isProven(isInStep(own, newest!));
    if (mayDemote && (isEmpty(copy) || !isProven)) return { node: copy.node, state: 'behind', since: UNKNOWN };
    if (mayDemote && own.even > 0 && own.even < newest!.even)
      return { node: copy.node, state: 'behind', since: own.even };
    const { isEmpty: _before, ...rest } = copy;
    return isEmpty(copy) ? { ...rest, isEmpty: true } : rest;
  });
  const snapshots = record.snapshots.flatMap((snapshot) => {
    if (snapshot.nodes === undefined) return [snapshot];
    const holds = (node: string): boolean =>
      facts.get(node)?.cuts.includes(snapshot.id) ?? snapshot.nodes!.includes(node);
    const named = copies.map(({ node }) => node);
    const nodes = [...new Set([...snapshot.nodes, ...named])].filter((node) => named.includes(node) && holds(node));
    return nodes.length === 0 && isForBackup(snapshot.id) ? [] : [{ ...snapshot, nodes }];
  });
  return { ...record, copies, snapshots };
}

/**
 * Compares the record of a volume with what its copies hold. Pure.
 *
 * After `kontiki recover` or a restored cluster snapshot, the record can be older than the data, and the volume can
 * continue from a copy that lacks writes that another copy has. Each such restart begins an *epoch*, and the lineage
 * records how much of each earlier epoch the volume contains. A copy may be overwritten only if all of its flushed
 * writes are within that lineage. Without epochs, a returning copy from an abandoned history would look like one that
 * is merely behind, and a resync would destroy the only copy of its writes.
 *
 * Amounts of history are measured in `even` marks (../replication/core.ts). A copy that has a flushed write that
 * another lacks has the higher mark.
 */
import { isBackupSnapshot, type VolumeCopy, type VolumeLineage, type VolumeRecord } from '#src/volumes/record.ts';
import { firstSyncMarkOfGeneration } from '#src/volumes/replication/messages.ts';
import { type CopyMarks, isCopyInStepWithSource, UNKNOWN_COPY_SYNC_MARK } from '#src/volumes/replication/proof.ts';
import { VOLUME_SAFEGUARDS } from '#src/volumes/replication/safeguards.ts';

export const VOLUME_COPIES_MAX = 3;
/**
 * The maximum number of epochs in a volume's history (lineage). Older epochs are dropped, and a volume copy from a
 * dropped epoch is set aside.
 */
const EPOCHS_MAX = 32;
/** The initial lineage, for a volume that has never been rolled back to an older state. */
const FIRST: VolumeLineage = { epoch: '', generation: 0, earlier: [] };

/** The state stored in a copy's files. */
export interface VolumeCopyMetadata {
  bytes: number;
  /** The newest writer generation that the copy has accepted. */
  generation: number;
  /** The copy's synced mark, or 0 if the copy has never been complete. Nodes report it under this name. */
  even: number;
  /**
   * The watermark that all in-sync copies had reached when this copy got its own (`floor` in ../replication/copy.ts).
   * Absent in copies of earlier releases.
   */
  floor?: number | undefined;
  /** True if the copy's files or its node have a different identity than when it was last in sync. */
  isMoved?: boolean;
  /**
   * The id of the cluster whose volume record this copy was last found consistent with. Absent in copies of earlier
   * releases.
   */
  cluster?: string | undefined;
  lineage?: VolumeLineage | undefined;
  shared?: boolean | undefined;
  /** The names of the snapshots that the copy holds. */
  cuts: string[];
}

/** The metadata of a volume's copies, keyed by node. Nodes that do not respond are missing. */
export type CopyMetadataByNode = ReadonlyMap<string, VolumeCopyMetadata>;

/**
 * Whether a volume record predates a cluster recovery or restore, and has not been compared with the volume's copies
 * yet.
 */
export const isVolumeFromBeforeRestore = (record: VolumeRecord, cluster: string | undefined): boolean =>
  cluster !== undefined && (record.cluster ?? cluster) !== cluster;

const epochsOf = ({ epoch, earlier }: VolumeLineage): VolumeLineage['earlier'] => [
  ...earlier,
  { epoch, even: Infinity },
];

/** Returns the epochs whose writes a volume copy contains, including how far the copy got in its last epoch. */
function historyOf({ lineage = FIRST, even }: VolumeCopyMetadata): VolumeLineage['earlier'] {
  const epochs = epochsOf(lineage);
  const last = epochs.findIndex((one) => even <= one.even);
  return [...epochs.slice(0, last), { epoch: epochs[last]!.epoch, even }];
}

/**
 * Whether all of a copy's flushed writes are part of the volume's recorded history. If not, the copy must be set aside.
 * `record` must belong to the current cluster.
 */
export function isCopyWithinLineage(facts: VolumeCopyMetadata, record: VolumeRecord, node: string): boolean {
  if (facts.even === 0) return true;
  const { lineage = FIRST } = record;
  const epochs = epochsOf(lineage);
  const { epoch } = facts.lineage ?? FIRST;
  const last = historyOf(facts).at(-1)!;
  // A copy that the record lists as in sync is trusted, because only a comparison or a writer of this epoch can have
  // marked it so. A copy written by an earlier release has no recorded epoch to check.
  if (record.copies.some((copy) => copy.node === node && copy.state === 'whole'))
    return facts.cluster === undefined || epochs.some((one) => one.epoch === last.epoch);
  const isContained = epochs.some((one) => one.epoch === last.epoch && last.even <= one.even);
  // A copy with a higher generation than its epoch has reached is rejected, because its marks would be mistaken for
  // that generation's writes.
  const newest = epoch === lineage.epoch ? record.generation : lineage.generation;
  return VOLUME_SAFEGUARDS.isKnown(isContained && facts.generation <= newest);
}

/** Whether a volume's copies are newer than its record, although the record names the current cluster or no cluster. */
export function isVolumeRecordStale(record: VolumeRecord, facts: CopyMetadataByNode, cluster: string): boolean {
  return [...facts].some(([node, copy]) => {
    if (copy.even === 0) return false;
    if (record.cluster === undefined && (copy.cluster ?? cluster) !== cluster) return true;
    const isWhole = record.copies.some((one) => one.node === node && one.state === 'whole');
    return isWhole && (copy.generation > record.generation || copy.bytes > record.bytes);
  });
}

/**
 * Corrects the record of an earlier cluster from the copies. The volume continues from the newest copy, with the
 * largest size.
 *
 * A volume that held data must never restart from a copy that lacks writes that the record knows about. If no
 * responding copy has them, this returns undefined and the volume waits, because continuing would silently roll it
 * back. Otherwise a new epoch begins with a generation above every reported one, which fences writers from before the
 * restore. Copies that do not respond are marked as behind, and check themselves against the lineage when they return.
 */
export function reconcileRestoredVolumeRecord(
  record: VolumeRecord,
  facts: CopyMetadataByNode,
  cluster: string,
): VolumeRecord | undefined {
  const { epoch } = record.lineage ?? FIRST;
  // A volume that still has to be filled is cleared first, so the current content of its copies is ignored.
  const written = record.source === undefined ? [...facts].filter(([, { even }]) => even > 0) : [];
  // Volume copies from a history that was abandoned before this volume record was written are sorted last.
  const isInLine = ([node, copy]: [string, VolumeCopyMetadata]): number =>
    Number(
      epochsOf(copy.lineage ?? FIRST).some((one) => one.epoch === epoch) || isCopyWithinLineage(copy, record, node),
    );
  const [newest] = written.toSorted((a, b) => isInLine(b) - isInLine(a) || b[1].even - a[1].even);
  const isCurrent = ([node, { even }]: [string, VolumeCopyMetadata]): boolean => {
    const copy = record.copies.find((one) => one.node === node);
    return (
      copy?.state === 'whole' || (even >= firstSyncMarkOfGeneration(record.generation) && even > (copy?.since ?? 0))
    );
  };
  if (record.formatted === true && !written.some(isCurrent)) return undefined;
  const basis = newest?.[1];
  const isSame = (copy: VolumeCopyMetadata): boolean =>
    basis === undefined || JSON.stringify(historyOf(copy)) === JSON.stringify(historyOf(basis));
  const whole =
    basis === undefined
      ? record.copies.map(({ node }) => node)
      : written.flatMap(([node, copy]) => (isSame(copy) ? [node] : []));
  const bytes = VOLUME_SAFEGUARDS.sizeOf(record.bytes, Math.max(0, ...[...facts.values()].map((copy) => copy.bytes)));
  const generation = Math.max(record.generation, ...[...facts.values()].map((copy) => copy.generation));
  const copies = copiesWith(record, whole);
  return { ...nextEpoch({ ...record, cluster, generation }, basis), bytes, copies };
}

/**
 * Makes the volume continue from a copy that was set aside on this node. The copies in use then have writes outside the
 * lineage, and are set aside in turn.
 */
export function continueFromQuarantinedCopy(
  stored: VolumeRecord,
  node: string,
  aside: VolumeCopyMetadata & { name: string },
): VolumeRecord {
  const { mismatch: _ofOtherHistory, ...record } = stored;
  const generation = Math.max(record.generation, aside.generation);
  const [chosen, ...others] = copiesWith(record, [node]);
  return {
    ...nextEpoch({ ...record, generation }, aside),
    bytes: Math.max(record.bytes, aside.bytes),
    copies: [{ ...chosen!, from: aside.name }, ...others],
    // Backup snapshots are dropped, because the next backup must not build on the other history.
    snapshots: record.snapshots
      .filter(({ id, nodes }) => !isBackupSnapshot(id) && nodes !== undefined)
      .map((snapshot) => ({ ...snapshot, nodes: aside.cuts.includes(snapshot.id) ? [node] : [] })),
  };
}

/** Starts a new epoch and increments the generation, which fences earlier writers. */
function nextEpoch(record: VolumeRecord, basis: VolumeCopyMetadata | undefined): VolumeRecord {
  const { cluster = '', revision = 0, generation } = record;
  const earlier = basis === undefined ? [] : historyOf(basis).slice(-EPOCHS_MAX);
  return {
    ...record,
    generation: generation + 1,
    lineage: { epoch: `${cluster}/${revision}`, generation, earlier },
  };
}

/**
 * Builds a copy list in which the nodes in `whole` are in sync. The volume's other copies are kept, up to the desired
 * number, and will be compared in full.
 */
function copiesWith(record: VolumeRecord, whole: readonly string[]): VolumeCopy[] {
  const others = record.copies.filter(({ node }) => !whole.includes(node));
  return [
    ...whole.map((node): VolumeCopy => ({ node, state: 'whole' })),
    ...others.map(({ node }): VolumeCopy => ({ node, state: 'behind', since: UNKNOWN_COPY_SYNC_MARK })),
  ].slice(0, Math.min(VOLUME_COPIES_MAX, Math.max(record.wanted, whole.length)));
}

/**
 * Builds a record for the copies of a volume that was created after the state from which the cluster was restored. The
 * record still has to be reconciled.
 */
export function volumeRecordForOrphanCopies(id: string, facts: CopyMetadataByNode): VolumeRecord {
  const copies = [...facts.keys()].slice(0, VOLUME_COPIES_MAX).map((node): VolumeCopy => ({ node, state: 'whole' }));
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
 * Corrects a record from what the nodes found on their disks. An empty or outdated copy is not in sync, and a snapshot
 * is listed on the nodes that have its files. All `facts` must have been collected under this revision of the record.
 */
export function auditVolumeRecord(record: VolumeRecord, facts: CopyMetadataByNode): VolumeRecord {
  const whole = record.copies.filter(({ state }) => state === 'whole');
  const evenOf = ({ node }: VolumeCopy): number | undefined => facts.get(node)?.even;
  const [newest] = whole
    .flatMap(({ node }) => facts.get(node) ?? [])
    .toSorted((a, b) => b.even - a.even || Number(a.isMoved === true) - Number(b.isMoved === true));
  const isEmpty = (copy: VolumeCopy): boolean =>
    VOLUME_SAFEGUARDS.isFoundEmpty(evenOf(copy) === 0 && record.formatted === true && copy.from === undefined);
  // While there is a writer, only the writer may mark copies as behind, because it decides which copies a flush waits
  // for. The last in-sync copies are never marked as behind, even if their files are missing. The record would
  // otherwise name no copy that has the data, and an administrator may still put the files back. Such copies are only
  // flagged with `isEmpty`.
  const mayDemote = record.writer === undefined && whole.some((copy) => !isEmpty(copy));
  const copies = record.copies.map((copy): VolumeCopy => {
    const own = facts.get(copy.node);
    if (copy.state !== 'whole' || own === undefined) return copy;
    const isProven =
      own === newest ||
      own.even === 0 ||
      VOLUME_SAFEGUARDS.isProven(isCopyInStepWithSource(marksOf(own), marksOf(newest!)));
    if (mayDemote && (isEmpty(copy) || !isProven))
      return { node: copy.node, state: 'behind', since: UNKNOWN_COPY_SYNC_MARK };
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
    return nodes.length === 0 && isBackupSnapshot(snapshot.id) ? [] : [{ ...snapshot, nodes }];
  });
  return { ...record, copies, snapshots };
}

const marksOf = (metadata: VolumeCopyMetadata): CopyMarks => ({ ...metadata, syncedMark: metadata.even });

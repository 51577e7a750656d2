/**
 * Determines what can be trusted in a damaged log: the intact part before the damage and, from the records after it,
 * the newest term and vote and the highest index that may have been acknowledged. It writes nothing.
 * Imports: ports, base, ./format.ts.
 */
import type { HardState, RaftConfiguration, RaftEntry } from '#src/consensus/raft/types.ts';
import { isKontikiError } from '#src/base/errors.ts';
import {
  decodeSegmentHeader,
  decodeWalRecord,
  readWalRecordAt,
  walSectorBytes,
  walSegmentCrcSeed,
  type RawWalRecord,
  type WalRecord,
  type WalSegmentHeader,
  type WalSnapshotRecord,
} from './format.ts';
import { parseRaftSnapshotFileName, walSegmentFileName, walSegmentIdOf } from './names.ts';
import { NewestWalVoteFinder } from './newest-vote.ts';
import {
  isWalTailUnreadable,
  readWalBatch,
  readWalEndMarker,
  replayWalRecord,
  type ReplayedWalState,
} from './recovery.ts';
import { measureSnapshotFile, verifySnapshotFile } from './snapshot-file.ts';
import type { WalContext } from './safeguards.ts';
import { readToleratingBadSectors } from './bad-sectors.ts';

export interface SalvagedWal {
  hardState: HardState;
  /**
   * True if a newer term and vote may be hidden in the damage, so that with `hardState` the node could vote twice in
   * one term.
   */
  isVoteUncertain: boolean;
  /**
   * The newest verified snapshot, or a damaged one if this is the cluster's last copy. Undefined if there is no usable
   * snapshot.
   */
  snapshot: WalSnapshotRecord | undefined;
  isSnapshotDamaged: boolean;
  /** The contiguous entries after the snapshot. */
  entries: RaftEntry[];
  /** The highest index that this node may have acknowledged. */
  repairTo: number;
  /** The newest configuration found anywhere in the log, which shows whether other members can repair this node. */
  configuration: RaftConfiguration | undefined;
}

interface Seen {
  /** The files in the log's directory. */
  names: readonly string[];
  /** The epoch of the last synced batch according to the end marker. */
  notedEpoch: number;
  /** The log up to the damage. */
  log: ReplayedWalState;
  vote: NewestWalVoteFinder;
  /** All snapshot records, the newest last. */
  snapshots: WalSnapshotRecord[];
  highestIndex: number;
  configuration: { epoch: number; value: RaftConfiguration } | undefined;
  /** The epoch of the last intact batch before the damage. */
  soundEpoch: number;
  /**
   * The last crc of the last intact batch, from which the next segment must continue. Undefined before the first
   * segment.
   */
  soundChain: number | undefined;
  /**
   * The id of the newest segment. If an older segment's end is missing, the header of the following segment reveals
   * that.
   */
  newestId: number | undefined;
}

/**
 * Salvages a log; an undamaged log is returned in full. `lastCopy` means that no other copy exists, so a damaged
 * snapshot is better than none.
 */
export async function salvageWal(
  context: WalContext,
  names: readonly string[],
  options: { distrustSnapshots: boolean; lastCopy?: boolean },
): Promise<SalvagedWal> {
  const ids = contiguousIds(names);
  const slot = await readWalEndMarker(context, [...names]);
  const seen: Seen = {
    names,
    notedEpoch: slot.epoch,
    log: { entries: [], snapshot: undefined, hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0 } },
    vote: new NewestWalVoteFinder(),
    snapshots: [],
    highestIndex: 0,
    configuration: undefined,
    soundEpoch: 0,
    soundChain: undefined,
    newestId: ids.at(-1),
  };
  let sound = true;
  for (const id of ids) {
    const ends = ids.includes(id + 1) ? await endOf(context, id) : undefined;
    sound = (await readSegment(context, seen, { id, ends, replay: sound })) && sound;
  }
  const newest = seen.vote.hardState;
  // Damage after the newest hard state may also be in a batch that the end marker does not cover.
  const isVoteUncertain = !seen.vote.isCertain(slot.epoch) || (!sound && (newest?.epoch ?? 0) <= seen.soundEpoch);
  const hardState = newest?.value ?? seen.log.hardState;
  const whole = options.distrustSnapshots ? undefined : await wholeSnapshot(context, names, seen);
  const snapshot = whole ?? (options.lastCopy ? await anySnapshot(context, names, seen) : undefined);
  const first = (snapshot?.meta.index ?? 0) + 1;
  const replayed = seen.log.entries;
  const entries = replayed[0] === undefined || replayed[0].index > first ? [] : replayed;
  const behind = entries.filter(({ index }) => index >= first);
  // Drop these entries if a later snapshot from a leader has replaced them (Raft §7). That is the case if their term is
  // older than that of the snapshot's last entry: that entry is committed, and a member that lacked it could never lead
  // again.
  const kept = (behind[0]?.term ?? 0) < (snapshot?.meta.term ?? 0) ? [] : behind;
  const last = kept.at(-1)?.index ?? snapshot?.meta.index ?? 0;
  return {
    hardState: { ...hardState, commitIndex: Math.min(hardState.commitIndex, last) },
    isVoteUncertain,
    snapshot,
    isSnapshotDamaged:
      snapshot !== undefined && snapshot !== whole && (seen.snapshots.includes(snapshot) || snapshot.sha256 === ''),
    entries: kept,
    repairTo: Math.max(slot.index, seen.highestIndex, hardState.commitIndex),
    configuration: seen.configuration?.value,
  };
}

/**
 * Returns the contiguous run of segment ids that ends at the newest, oldest first. A file before a gap had been
 * released.
 */
function contiguousIds(names: readonly string[]): number[] {
  const ids = new Set(names.map(walSegmentIdOf).filter((id) => id !== undefined));
  const result: number[] = [];
  for (let id = Math.max(0, ...ids); ids.has(id); id -= 1) result.unshift(id);
  return result;
}

/**
 * The position at which a segment ended, according to the header of the next segment. A torn batch may follow this
 * point.
 */
interface End {
  offset: number;
  chain: number;
}

async function endOf(context: WalContext, id: number): Promise<End | undefined> {
  const { bytes } = await readToleratingBadSectors(
    context.disk,
    `${context.directory}/${walSegmentFileName(id + 1)}`,
    walSectorBytes,
  );
  const header = decodeSegmentHeader(bytes);
  if (!isOwn(context, id + 1, header) || header?.previousId !== id) return undefined;
  return { offset: header.previousEnd, chain: header.previousChain };
}

function isOwn(context: WalContext, id: number, header: WalSegmentHeader | undefined): boolean {
  return header?.clusterId === context.clusterId && header.nodeId === context.nodeId && header.segmentId === id;
}

/**
 * Replays a segment's batches up to the first damage, and only inspects the records after it. Returns whether the
 * segment was intact to its end.
 */
async function readSegment(
  context: WalContext,
  seen: Seen,
  { id, ends, replay }: { id: number; ends: End | undefined; replay: boolean },
): Promise<boolean> {
  const { bytes, holes } = await readToleratingBadSectors(
    context.disk,
    `${context.directory}/${walSegmentFileName(id)}`,
  );
  const header = decodeSegmentHeader(bytes);
  const own = isOwn(context, id, header);
  // The seed can be computed without the header, so the records after a damaged header are still readable.
  const seed = walSegmentCrcSeed({ segmentId: id, clusterId: context.clusterId, nodeId: context.nodeId });
  let position = walSectorBytes;
  // Check the link to the previous segment, whose last batch may be damaged without any later record in that segment
  // showing it.
  const follows = seen.soundChain === undefined || header?.previousChain === seen.soundChain;
  let sound = replay && own && follows;
  if (sound && header !== undefined) {
    let chain = header.previousChain;
    const isEnd = (): boolean => position === ends?.offset && chain === ends.chain;
    while (!isEnd()) {
      const batch = readWalBatch(bytes, { position, seed, chain });
      if (batch === undefined) break;
      for (const record of batch.records) {
        const decoded = decodeWalRecord(record);
        if (decoded === undefined) continue;
        replayWalRecord(seen.log, decoded);
        note(seen, decoded, record);
      }
      seen.soundEpoch = batch.epoch;
      chain = batch.chain;
      position = batch.end;
    }
    seen.soundChain = chain;
    // Any batch after this point was torn in an earlier crash, and was discarded at the following start.
    if (isEnd()) return true;
    if (id === seen.newestId && isWalTailUnreadable(bytes, holes, { position, seed, chain })) sound = false;
  }
  const rest = (): Generator<RawWalRecord> => readableRecords(bytes, { position, seed });
  // A segment's first batch is never torn, because it is synced before the file gets its name.
  const isTorn = sound && id === seen.newestId && position > walSectorBytes && isTornTail(seen, rest());
  for (const record of rest()) {
    if (!isTorn) sound = false;
    const decoded = decodeWalRecord(record);
    if (decoded === undefined) continue;
    if (isTorn) noteIndex(seen, decoded);
    else note(seen, decoded, record);
  }
  return sound;
}

function* readableRecords(
  bytes: Uint8Array,
  { position, seed }: { position: number; seed: number },
): Generator<RawWalRecord> {
  for (let offset = position; offset < bytes.length; offset += walSectorBytes) {
    // The records within a batch follow each other without sector alignment.
    for (let record = readWalRecordAt(bytes, offset, seed); record !== undefined;) {
      yield record;
      if (record.last) break;
      record = readWalRecordAt(bytes, record.end, seed);
    }
  }
}

/**
 * Returns true if an ordinary start discards these records after an intact log as a torn write (recovery.ts). Nothing
 * may show that they were synced: no end marker, no later batch, and no file that was deleted because of them.
 */
function isTornTail({ log, names, notedEpoch, soundEpoch }: Seen, rest: Generator<RawWalRecord>): boolean {
  const first = (log.snapshot?.meta.index ?? 0) + 1;
  return (
    notedEpoch <= soundEpoch &&
    rest.every(({ epoch }) => epoch <= soundEpoch + 1) &&
    (log.snapshot === undefined || names.includes(log.snapshot.file)) &&
    (log.entries[0]?.index ?? first) === first &&
    log.hardState.commitIndex < first + log.entries.length
  );
}

function noteIndex(seen: Seen, record: WalRecord): void {
  if (record.type === 'logEnd') seen.highestIndex = Math.max(seen.highestIndex, record.index);
  if (record.type === 'entry') seen.highestIndex = Math.max(seen.highestIndex, record.entry.index);
  if (record.type === 'snapshot') seen.highestIndex = Math.max(seen.highestIndex, record.snapshot.meta.index);
}

function note(seen: Seen, record: WalRecord, found: RawWalRecord): void {
  const { epoch } = found;
  seen.vote.add(found, record.type === 'hardState' ? record.hardState : undefined);
  noteIndex(seen, record);
  if (record.type === 'entry') {
    const { entry } = record;
    if (entry.type === 'configuration' && epoch >= (seen.configuration?.epoch ?? 0)) {
      const value = JSON.parse(new TextDecoder().decode(entry.data)) as RaftConfiguration;
      seen.configuration = { epoch, value };
    }
  } else if (record.type === 'snapshot') {
    seen.snapshots.push(record.snapshot);
    if (epoch >= (seen.configuration?.epoch ?? 0))
      seen.configuration = { epoch, value: record.snapshot.meta.configuration };
  }
}

/** The newest snapshot whose file exists and is intact. */
async function wholeSnapshot(
  context: WalContext,
  names: readonly string[],
  seen: Seen,
): Promise<WalSnapshotRecord | undefined> {
  for (const snapshot of seen.snapshots.toReversed()) {
    if (!names.includes(snapshot.file)) continue;
    try {
      await verifySnapshotFile(context.disk, `${context.directory}/${snapshot.file}`, snapshot);
      return snapshot;
    } catch (error) {
      if (!isKontikiError(error, 'WAL_CORRUPT')) throw error;
    }
  }
  return undefined;
}

/** Returns any snapshot, even if it is damaged or its log record was lost in the damage. */
async function anySnapshot(
  context: WalContext,
  names: readonly string[],
  seen: Seen,
): Promise<WalSnapshotRecord | undefined> {
  const recorded = seen.snapshots.findLast(({ file }) => names.includes(file));
  const file = names.findLast((name) => parseRaftSnapshotFileName(name) !== undefined);
  const id = file === undefined ? undefined : parseRaftSnapshotFileName(file);
  if (recorded !== undefined || file === undefined || id === undefined) return recorded;
  const configuration = seen.configuration?.value ?? { voters: [], votersOutgoing: [], learners: [], addresses: {} };
  const facts = await measureSnapshotFile(context.disk, `${context.directory}/${file}`);
  return { meta: { ...id, configuration, configurationIndex: 0 }, keepsLog: true, file, ...facts };
}

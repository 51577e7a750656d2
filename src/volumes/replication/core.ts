/**
 * The state of a volume's writer: the record, its copies, and the operations in flight. These files modify it:
 * - operations.ts: requests and their order;
 * - copies.ts: connected and excluded copies;
 * - marks.ts: what is in sync;
 * - resync.ts: making the copies of a region equal;
 * - takeover.ts: the phase before the writer serves;
 * - verification.ts: whether in-sync copies are equal.
 *
 * Each file calls only those listed before it. To leave work for a later one it sets `isDue`, and writer.ts runs that
 * work.
 */
import type { VolumeCopy, VolumeRecord } from '#src/volumes/record.ts';
import { createFillPace } from './fill-pace.ts';
import {
  type DiskError,
  firstSyncMarkOfGeneration,
  type MessageToVolumeCopy,
  VOLUME_REGION_BYTES,
  type VolumeCopyHandshake,
} from './messages.ts';
import type { ExpectedCopyState } from './proof.ts';
import type { ResyncPlan } from './resync-plan.ts';
import type { VolumeSafeguards } from './safeguards.ts';

/** The part of the volume record (`src/volumes/record.ts`) that the replication protocol uses. */
export interface WriterVolumeRecord extends Pick<VolumeRecord, 'verifyRequest' | 'verified' | 'mismatch'> {
  bytes: number;
  generation: number;
  writer?: string;
  copies: VolumeCopy[];
  formatted?: boolean;
  revision?: number;
}

export interface VolumeWriterResponse {
  request: number;
  data?: Uint8Array;
  error?: DiskError | 'ended';
  snapshot?: VolumeWriterSnapshotResult;
}

/** The nodes whose copies keep a snapshot, and the snapshot's mark. */
export interface VolumeWriterSnapshotResult {
  nodes: string[];
  mark: number;
}

export interface VolumeWriterOutput<R extends WriterVolumeRecord> {
  messages: { to: string; message: MessageToVolumeCopy }[];
  answers: VolumeWriterResponse[];
  /** Writes whose buffers can be reused. */
  freed: number[];
  /**
   * Writes that were completed without a copy. Its disk or its link may still read their buffers, which must therefore
   * never be reused.
   */
  abandoned: number[];
  /**
   * A change to commit if the volume record still has this revision. Whatever the outcome, the caller passes the newest
   * record to `learn`.
   */
  change?: { revision: number; to: R };
}

/**
 * The writer's state. In `handshake` it waits for the in-sync copies, and in `starting` for its first mark and for the
 * leases of earlier writers.
 */
export type VolumeWriterState = 'handshake' | 'starting' | 'serving' | 'ended';
/** The reason why a writer stopped. `empty` means that the files of all in-sync copies are missing. */
export type VolumeWriterEndReason = 'closed' | 'replaced' | 'lost' | 'unreachable' | 'empty';

export interface VolumeCopyPeer {
  readonly node: string;
  /** The copy's bit in bit sets of copies. */
  readonly bit: number;
  session: number;
  /** The handshake state. `here` means that the copy has accepted this session and accepts writes. */
  link: 'none' | 'greeted' | 'here';
  /** Whether the volume record lists the copy as in sync. */
  isWhole: boolean;
  /**
   * The rejoin state of a resynced copy. From the state `marking` on, all writes wait for the copy. In the state
   * `asked`, the volume record may already list it as in sync.
   */
  joining?: 'marking' | 'ready' | 'asked' | undefined;
  /**
   * The copy's failure, if any. `lost`: it lacks acknowledged writes, or all of its files. `failed`: its disk returned
   * an error.
   */
  trouble?: 'lost' | 'failed' | undefined;
  /** When `trouble` became `failed`. */
  failedMs?: number;
  retryMs: number;
  /** The time since which the copy has left a request unanswered. */
  silentSinceMs?: number | undefined;
  beatMs: number;
  /** The send time of the newest heartbeat that the copy has responded to. */
  confirmedMs: number;
  /** The end of the copy's lease, until which it guarantees that no other writer has started. */
  leaseMs: number;
  welcome?: VolumeCopyHandshake;
  /** The state that the copy must prove at its next handshake. */
  expected?: ExpectedCopyState | undefined;
  /**
   * True if the copy's handshake response (`welcome`) was received after the copy fell behind, while the writer was
   * serving.
   */
  hasReturned?: boolean;
  /** True if the copy has failed to prove its state, and its full comparison has not begun yet. */
  isUnproven?: boolean;
  /** The regions in which the copy may differ. Undefined until it has accepted the writer. */
  todo?: Set<number> | undefined;
  /** The regions that the copy has received since its last sync began, and whether that one still runs (backlog.ts). */
  unsyncedRegions: number;
  isSyncingFill: boolean;
  /** True if the copy's stored checksums may not describe its data, so that the resync must read the data. */
  isComparedInFull?: boolean;
  /** True while the copy is behind, but can correct the source's unverified blocks (takeover.ts). */
  isWitness?: boolean;
  /** True if a handshake of the takeover has shown a flush that this copy may lack. It is then no witness. */
  mayLackFlush?: boolean;
}

export interface ByteRange {
  at: number;
  length: number;
}

/** The resync of one region (resync.ts). */
export interface RegionResync {
  readonly region: number;
  readonly purpose: 'catch-up' | 'repair' | 'verification';
  /** True if stored checksums are enough. */
  readonly isQuick: boolean;
  readonly sides: {
    readonly peer: VolumeCopyPeer;
    readonly session: number;
    checksums?: Uint8Array | undefined;
    hasFailed: boolean;
  }[];
  readonly startedMs: number;
  phase: 'comparing' | 'transferring' | 'confirming';
  /** The `compare` operation. It stays in flight until the resync ends, and so keeps writes out of the region. */
  lock?: VolumeWriterOperation;
  plan?: ResyncPlan;
  /** The operations of this phase that have not begun, and the number of those that have not finished. */
  transfers: VolumeIoRequest[];
  pending: number;
  /** `interrupted`: a copy has left or reconnected. `failed`: a disk has returned an error. */
  failure?: 'interrupted' | 'failed';
}

export interface VolumeIoRequest {
  /**
   * The operation type. All but the first three are the writer's own. A resync begins with `compare`, reads blocks with
   * `fetch`, writes them with `fill`, and confirms hashes with `adopt`. `settle` and `bye` notify the copies.
   */
  readonly type: 'write' | 'read' | 'flush' | 'compare' | 'fetch' | 'fill' | 'adopt' | 'settle' | 'bye';
  readonly at: number;
  readonly length: number;
  data?: Uint8Array | undefined;
  /** For a `write` or `fill` without data: the blocks become lost instead of zeros. */
  readonly isLost?: boolean | undefined;
  readonly request?: number | undefined;
  readonly resync?: RegionResync | undefined;
  /** The copy that a `fetch` reads, and those that get its blocks, a `fill`, an `adopt` or a backlog's `flush`. Bit sets. */
  readonly source?: number | undefined;
  readonly targets?: number | undefined;
}

export interface VolumeWriterOperation extends VolumeIoRequest {
  readonly id: number;
  /**
   * The times when the operation was requested and when it was sent. It may have waited for other operations in
   * between.
   */
  readonly askedMs: number;
  sentMs: number;
  mark: number;
  /** The copies that have not responded yet, as a bit set. */
  waiting: number;
  isAnswered: boolean;
  /** True if another operation waits for this one, and its copies have been prompted with a heartbeat. */
  isHurried?: boolean;
  /** True if the writer has stopped waiting for a copy that may still be carrying out this write. */
  isAbandoned?: boolean;
  /** The copies that could not read this range, as a bit set. */
  failedOn?: number;
  /** True if this read has waited for a repair of its regions, or still does. It waits only once. */
  followsRepair?: boolean;
}

type Without<T> = T extends unknown ? Omit<T, 'generation' | 'session'> : never;

export class VolumeWriterCore {
  readonly node: string;
  readonly safe: VolumeSafeguards;
  record: WriterVolumeRecord;
  state: VolumeWriterState = 'handshake';
  endReason: VolumeWriterEndReason | undefined;
  /** Whether the writer has more work to do before it returns. */
  isDue = false;

  readonly peers = new Map<string, VolumeCopyPeer>();
  /**
   * Bit sets of copies: `counting` holds those that must have every write, and `silent` those that are unresponsive.
   */
  counting = 0;
  silent = 0;
  /**
   * The last session number. It is counted across all copies, including those that leave the record and return, and is
   * unique across writers.
   */
  session: number;

  /** The operations in flight, oldest first. */
  readonly operations = new Map<number, VolumeWriterOperation>();
  /** The operations that wait for the takeover or for overlapping operations, in order. */
  held: VolumeWriterOperation[] = [];
  /** Finished reads whose responses are held back until the writer has a valid lease. */
  unleased: VolumeWriterOperation[] = [];
  /**
   * Flushes that all disks have finished, but that wait for an earlier acknowledged write to reach a disk, or for
   * `durableMarkNeeded`.
   */
  behindWrites: VolumeWriterOperation[] = [];
  /** The number of unanswered requests, and the bytes of write data that copies still need. */
  requests = 0;
  bytes = 0;
  /** The bytes of the writes that all copies have finished since the last tick. */
  finishedBytes = 0;
  nextId = 1;

  /**
   * `mark` is the version number that new writes get. `syncedMark` is the mark below which all regions are equal and
   * durable on all in-sync copies.
   */
  mark: number;
  syncedMark = 0;
  /**
   * The `syncedMark` that is on disk at all copies that must have every write. A flush may be
   * answered only once this value reaches `durableMarkNeeded`.
   */
  durableMark = 0;
  durableMarkNeeded = 0;
  /** The mark of the last write to each region. */
  marks: Float64Array;
  markedMs: number;
  /** Whether anything was written under the current mark. */
  isDirty = false;
  /**
   * The phase of the switch to a new mark. The writer waits for older writes, then for the disks to flush, and then for
   * the copies' acknowledgement.
   */
  markPhase: 'writes' | 'flush' | 'flushed' | 'settle' | 'settled' | undefined;
  /**
   * The snapshot being taken. It contains all writes with a mark below the next one. Once it has begun, other writes
   * wait until the copies have recorded it.
   */
  pendingSnapshot: { request: number; about: Uint8Array; nodes: string[]; hasBegun: boolean } | undefined;
  /** The running resyncs by region, and the duration of the last one. */
  readonly resyncs = new Map<number, RegionResync>();
  lastResyncMs = Infinity;
  readonly fillPace = createFillPace();
  /** The regions with damaged or unverified blocks, each with the copies that have reported damage, as a bit set. */
  readonly toRepair = new Map<number, number>();
  /** The finished resyncs that verification.ts has yet to evaluate. */
  readonly verified: RegionResync[] = [];
  /** Regions that no in-sync copy could read, with the time of the next attempt to copy them. */
  readonly unreadable = new Map<number, number>();
  /** The regions whose last resync has found a block that no copy has. */
  readonly lostRegions = new Set<number>();

  closing: 'asked' | 'bye' | undefined;
  /** Whether Pods run under the lease. They need it even while they send no request. */
  hasPods = false;
  out: VolumeWriterOutput<WriterVolumeRecord> = { messages: [], answers: [], freed: [], abandoned: [] };

  constructor(options: { node: string; record: WriterVolumeRecord; nowMs: number; safeguards: VolumeSafeguards }) {
    const { node, record, nowMs, safeguards } = options;
    this.node = node;
    this.safe = safeguards;
    this.record = record;
    this.mark = this.session = firstSyncMarkOfGeneration(record.generation);
    this.marks = new Float64Array(Math.ceil(record.bytes / VOLUME_REGION_BYTES));
    this.markedMs = nowMs;
  }

  /** Completes the message in place, so it must be a new object. */
  send(peer: VolumeCopyPeer, content: Without<MessageToVolumeCopy>): void {
    const message = content as MessageToVolumeCopy;
    message.generation = this.record.generation;
    message.session = peer.session;
    this.out.messages.push({ to: peer.node, message });
  }

  /** Returns the byte range of a region. The last region may be shorter than the others. */
  rangeOf(region: number): ByteRange {
    const at = region * VOLUME_REGION_BYTES;
    return { at, length: Math.min(VOLUME_REGION_BYTES, this.record.bytes - at) };
  }

  /** Returns a copy's entry in the volume record. */
  entryOf({ node }: VolumeCopyPeer): VolumeCopy {
    return this.record.copies.find((copy) => copy.node === node)!;
  }

  /** Whether the copy is in sync and has the current content of the region. */
  isSource({ isWhole, todo }: VolumeCopyPeer, region: number): boolean {
    return isWhole && todo?.has(region) !== true;
  }

  hasBlockChecksums({ welcome }: VolumeCopyPeer): boolean {
    return welcome?.hasBlockChecksums === true;
  }

  storesLostBlocks({ welcome }: VolumeCopyPeer): boolean {
    return welcome?.storesLostBlocks === true;
  }

  get hasWitness(): boolean {
    for (const { isWitness } of this.peers.values()) if (isWitness === true) return true;
    return false;
  }

  /** Schedules a resync that reads the region on all copies. `reporter` is the copy that has found damage in it. */
  scheduleRepair(region: number, reporter?: VolumeCopyPeer): void {
    if (this.state !== 'serving' || region >= this.marks.length) return;
    this.toRepair.set(region, (this.toRepair.get(region) ?? 0) | (reporter?.bit ?? 0));
    this.isDue = true;
  }

  isGone({ bit, trouble }: VolumeCopyPeer): boolean {
    return trouble !== undefined || (this.silent & bit) !== 0;
  }

  count(): void {
    const before = this.counting;
    this.counting = 0;
    for (const { bit, isWhole, joining } of this.peers.values())
      if (isWhole || (joining !== undefined && this.safe.countsWhileJoining())) this.counting |= bit;
    // A copy was just excluded and may have the current mark. Further flushes must wait for a newer mark, so that the
    // disks show which copies have the flushed writes.
    if ((before & ~this.counting) !== 0) this.durableMarkNeeded = this.syncedMark + 1;
  }
}

/**
 * The state of a volume's writer: the record, its copies, and the operations in flight. These files change it: operations.ts
 * (requests and their order), copies.ts (connected and excluded copies), marks-and-resync.ts (what is in sync, and what each copy
 * lacks), takeover.ts (until it serves), verification.ts (whether in-sync copies are equal). They call each other only in this order; work that an earlier one leaves for a later
 * one sets `isDue`, and writer.ts runs it.
 */
import type { VolumeCopy, VolumeRecord } from '#src/volumes/record.ts';
import { type DiskError, firstMark, REGION_BYTES, type ToCopy, type Welcome } from './messages.ts';
import type { Expected } from './proof.ts';
import type { Safeguards } from './safeguards.ts';

/** The part of the record (`src/volumes/record.ts`) that the protocol uses. */
export interface WriterRecord extends Pick<VolumeRecord, 'verifyRequest' | 'verified' | 'mismatch'> {
  bytes: number;
  generation: number;
  writer?: string;
  copies: VolumeCopy[];
  formatted?: boolean;
  revision?: number;
}

export interface Answer {
  request: number;
  data?: Uint8Array;
  error?: DiskError | 'ended';
  snapshot?: SnapshotAnswer;
}

/** The copies that keep a snapshot, and its mark. */
export interface SnapshotAnswer {
  nodes: string[];
  mark: number;
}

export interface WriterOutput<R extends WriterRecord> {
  messages: { to: string; message: ToCopy }[];
  answers: Answer[];
  /** Writes whose buffers can be freed. */
  freed: number[];
  /** To be stored if the record still has this revision. Whatever the outcome, the newest record is passed to `learn`. */
  change?: { revision: number; to: R };
}

/** `evening` means resyncing the copies. The values are exchanged between releases, so they cannot be renamed. */
export type WriterState = 'greeting' | 'evening' | 'serving' | 'ended';
/** `empty`: the files of all in-sync copies are gone. */
export type EndReason = 'closed' | 'replaced' | 'lost' | 'unreachable' | 'empty';

export interface Peer {
  readonly node: string;
  /** Its bit in the sets of copies. */
  readonly bit: number;
  session: number;
  /** `here`: it has accepted this session and takes writes. */
  link: 'none' | 'greeted' | 'here';
  /** By the record. */
  isWhole: boolean;
  /** For a filled copy: from `marking` on all writes wait for it, and after `asked` the record may call it in sync. */
  joining?: 'marking' | 'ready' | 'asked' | undefined;
  /** `lost`: acknowledged writes, or all files, are missing there. `failed`: its disk refused something. */
  trouble?: 'lost' | 'failed' | undefined;
  retryMs: number;
  /** Since when it has left a request unanswered. */
  silentSinceMs?: number | undefined;
  beatMs: number;
  /** When the newest heartbeat that it has answered was sent. */
  confirmedMs: number;
  /** Until then it guarantees that no other writer has started. */
  leaseMs: number;
  welcome?: Welcome;
  /** What it must show at its next handshake. */
  expected?: Expected | undefined;
  /** `welcome` is from a handshake while the writer served, and after the copy fell behind. */
  hasReturned?: boolean;
  /** It has failed a proof, and its comparison has not begun yet. */
  isUnproven?: boolean;
  /** The regions in which it may differ; undefined until it has accepted the writer. */
  todo?: Set<number> | undefined;
  /** Of those, the regions that are compared first, and for those that were, the ranges that differ. All others are sent whole. */
  readonly toCompare: Set<number>;
  readonly differences: Map<number, ByteRange[]>;
}

export interface ByteRange {
  at: number;
  length: number;
}

/** A request for the checksums of one region on several copies, between the same two writes. */
export interface Comparison {
  readonly purpose: 'resync' | 'verification';
  readonly region: number;
  readonly isQuick: boolean;
  /** For a resync: the source, then the target. */
  readonly sides: { readonly peer: Peer; readonly session: number; checksums?: Uint8Array; hasFailed?: boolean }[];
}

export interface Wanted {
  /**
   * The last four are the writer's own operations: `fill` copies a region, `compare` collects its checksums, and `even` and `bye`
   * notify the copies.
   */
  readonly type: 'write' | 'read' | 'flush' | 'fill' | 'compare' | 'even' | 'bye';
  readonly at: number;
  readonly length: number;
  data?: Uint8Array | undefined;
  readonly request?: number;
  readonly comparison?: Comparison;
  /** Of a `fill` of less than a region: the copy that lacks just this range. */
  readonly target?: Peer;
}

export interface Operation extends Wanted {
  readonly id: number;
  /** When it was requested, and when it was sent; it may have waited for others in between. */
  readonly askedMs: number;
  sentMs: number;
  mark: number;
  /** Copies that have not answered yet. */
  waiting: number;
  isAnswered: boolean;
  /** Another operation waits for it, and its copies have been told. */
  isHurried?: boolean;
}

type Without<T> = T extends unknown ? Omit<T, 'generation' | 'session'> : never;

export class Core {
  readonly node: string;
  readonly safe: Safeguards;
  record: WriterRecord;
  state: WriterState = 'greeting';
  endReason: EndReason | undefined;
  /** The writer has work to do before it returns. */
  isDue = false;

  readonly peers = new Map<string, Peer>();
  /** Copies that must have each write, and copies that are silent, as bits. */
  counting = 0;
  silent = 0;
  /** Counted across all copies, including those that leave the record and return. Unique across writers. */
  session: number;

  /** Under way, the oldest first. */
  readonly operations = new Map<number, Operation>();
  /** In order: they wait for the takeover, or for others that overlap. */
  held: Operation[] = [];
  /** Finished reads that wait for a valid lease. */
  unleased: Operation[] = [];
  /**
   * Flushes that all disks have finished, but that wait for an earlier acknowledged write to reach a disk, or for
   * `durableMarkNeeded`.
   */
  behindWrites: Operation[] = [];
  /** Not answered yet, and the bytes of writes that copies still need. */
  requests = 0;
  bytes = 0;
  nextId = 1;

  /** The mark of new writes, and the one below which all regions are equal and durable on all in-sync copies. */
  mark: number;
  syncedMark = 0;
  /** The `syncedMark` (`even` in messages) that all counting copies have on their disks, and the least with which a flush may be answered. */
  durableMark = 0;
  durableMarkNeeded = 0;
  /** For each region the mark of its last write. */
  marks: Float64Array;
  markedMs: number;
  /** Something was written under this mark. */
  isDirty = false;
  /** What a new mark waits for: older writes, then the disks, then the copies' acknowledgement. */
  markPhase: 'writes' | 'flush' | 'flushed' | 'even' | 'evened' | undefined;
  /**
   * The snapshot being taken. It has all writes with a mark below the next one; other writes wait until the copies know of
   * it.
   */
  pendingSnapshot: { request: number; about: Uint8Array; nodes: string[]; hasBegun: boolean } | undefined;
  /** Regions that are copied to those that lack them. */
  readonly filling = new Set<number>();
  /** Comparisons that have ended, and wait to be evaluated. */
  readonly compared: Record<Comparison['purpose'], Comparison[]> = { resync: [], verification: [] };
  /** Regions that no in-sync copy could read, with the time of the next attempt to copy them. */
  readonly unreadable = new Map<number, number>();

  closing: 'asked' | 'bye' | undefined;
  out: WriterOutput<WriterRecord> = { messages: [], answers: [], freed: [] };

  constructor(options: { node: string; record: WriterRecord; nowMs: number; safeguards: Safeguards }) {
    const { node, record, nowMs, safeguards } = options;
    this.node = node;
    this.safe = safeguards;
    this.record = record;
    this.mark = this.session = firstMark(record.generation);
    this.marks = new Float64Array(Math.ceil(record.bytes / REGION_BYTES));
    this.markedMs = nowMs;
  }

  send(peer: Peer, message: Without<ToCopy>): void {
    const { generation } = this.record;
    this.out.messages.push({ to: peer.node, message: { ...message, generation, session: peer.session } });
  }

  /** The last region may be shorter than the others. */
  rangeOf(region: number): ByteRange {
    const at = region * REGION_BYTES;
    return { at, length: Math.min(REGION_BYTES, this.record.bytes - at) };
  }

  /** The copy's entry in the record. */
  entryOf({ node }: Peer): VolumeCopy {
    return this.record.copies.find((copy) => copy.node === node)!;
  }

  isGone({ bit, trouble }: Peer): boolean {
    return trouble !== undefined || (this.silent & bit) !== 0;
  }

  count(): void {
    const before = this.counting;
    this.counting = 0;
    for (const { bit, isWhole, joining } of this.peers.values())
      if (isWhole || (joining !== undefined && this.safe.countsWhileJoining())) this.counting |= bit;
    // The excluded copy may have the current mark.
    if ((before & ~this.counting) !== 0) this.durableMarkNeeded = this.syncedMark + 1;
  }
}

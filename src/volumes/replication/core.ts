/**
 * What the writer of a volume knows: the record, its copies, and the work under way. The other files change it: operations.ts (requests and
 * their order), copies.ts (who is here, and who is left out), marks.ts (what is equal everywhere, and who lacks what), takeover.ts (until it
 * serves). They call each other in this order only; what an earlier one leaves for a later one is due (`isDue`), and writer.ts sees to it.
 */
import { type DiskError, firstMark, type FromCopy, REGION_BYTES, type ToCopy } from './messages.ts';
import type { Safeguards } from './safeguards.ts';

/** The part of the record (`src/volumes/record.ts`) that decides. */
export interface WriterRecord {
  bytes: number;
  generation: number;
  writer?: string;
  copies: { node: string; state: 'whole' | 'behind'; since?: number }[];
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
  /** Writes whose data nobody needs any more. */
  freed: number[];
  /** To be stored if the record still has this revision. Whatever comes of it, the newest record is given to `learn`. */
  change?: { revision: number; to: R };
}

/** `evening`: it resyncs the copies. Nodes of different releases exchange these words. */
export type WriterState = 'greeting' | 'evening' | 'serving' | 'ended';
/** `empty`: the files of all whole copies are gone. */
export type EndReason = 'closed' | 'replaced' | 'lost' | 'unreachable' | 'empty';

export interface Peer {
  readonly node: string;
  /** Its place in the sets of copies. */
  readonly bit: number;
  session: number;
  /** `here`: it has welcomed this session and takes writes. */
  link: 'none' | 'greeted' | 'here';
  /** By the record. */
  isWhole: boolean;
  /** A copy that has been filled: all writes wait for it from `marking` on, and after `asked` the record may call it whole. */
  joining?: 'marking' | 'ready' | 'asked' | undefined;
  /** `lost`: acknowledged writes, or all files, are missing there. `failed`: its disk refused something. */
  trouble?: 'lost' | 'failed' | undefined;
  retryMs: number;
  /** Since when nothing was heard, although something was asked. */
  silentSinceMs?: number | undefined;
  beatMs: number;
  /** Until then it has promised that no other writer has begun. */
  leaseMs: number;
  welcome?: Extract<FromCopy, { type: 'welcome' }>;
  /** Regions in which it may differ. Undefined: not known before it has welcomed the writer. */
  todo?: Set<number> | undefined;
}

export interface Wanted {
  /** The last three are the writer's own work: `fill` copies a region, `even` and `bye` tell the copies something. */
  readonly type: 'write' | 'read' | 'flush' | 'fill' | 'even' | 'bye';
  readonly at: number;
  readonly length: number;
  data?: Uint8Array | undefined;
  readonly request?: number;
}

export interface Operation extends Wanted {
  readonly id: number;
  /** When it was asked for, and when it was sent: it may have waited for others first. */
  readonly askedMs: number;
  sentMs: number;
  mark: number;
  /** Copies that have not answered yet. */
  waiting: number;
  isAnswered: boolean;
  /** Another one waits for it, and its copies have heard that. */
  isHurried?: boolean;
}

type Without<T> = T extends unknown ? Omit<T, 'generation' | 'session'> : never;

export class Core {
  readonly node: string;
  readonly safe: Safeguards;
  record: WriterRecord;
  state: WriterState = 'greeting';
  endReason: EndReason | undefined;
  /** Something that the writer has to look at before it rests. */
  isDue = false;

  readonly peers = new Map<string, Peer>();
  /** Copies that must have each write, and copies that are silent, as bits. */
  counting = 0;
  silent = 0;
  /** Counted for all copies, also those that leave the record and return. No two writers have the same. */
  session: number;

  /** Under way, the oldest first. */
  readonly operations = new Map<number, Operation>();
  /** In order: they wait for the takeover, or for others that overlap. */
  held: Operation[] = [];
  /** Reads that are done, and wait for the promise that no other writer has begun. */
  unleased: Operation[] = [];
  /** Flushes that all disks have done, while a write that was acknowledged before is still on its way to one, or `durableMarkNeeded` is not reached. */
  behindWrites: Operation[] = [];
  /** Not answered yet, and the bytes of writes that copies still need. */
  requests = 0;
  bytes = 0;
  nextId = 1;

  /** The mark of new writes, and the one below which all regions are equal and durable on all whole copies. */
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
  /** What the beginning of a new mark waits for: older writes, then the disks, then that the copies know of it. */
  markPhase: 'writes' | 'flush' | 'flushed' | 'even' | 'evened' | undefined;
  /** Being made. It has all writes with a mark below the next one that begins, and others wait until the copies know of it. */
  pendingSnapshot: { request: number; about: Uint8Array; nodes: string[]; hasBegun: boolean } | undefined;
  /** Regions that are copied to those that lack them. */
  readonly filling = new Set<number>();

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

  isGone({ bit, trouble }: Peer): boolean {
    return trouble !== undefined || (this.silent & bit) !== 0;
  }

  count(): void {
    const before = this.counting;
    this.counting = 0;
    for (const { bit, isWhole, joining } of this.peers.values())
      if (isWhole || (joining !== undefined && this.safe.countsWhileJoining())) this.counting |= bit;
    // The copy that has left may have the present one.
    if ((before & ~this.counting) !== 0) this.durableMarkNeeded = this.syncedMark + 1;
  }
}

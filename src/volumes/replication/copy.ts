/**
 * One copy of a volume. It obeys the newest writer, and refuses all older ones. The caller performs the disk operations, and
 * reports their results with `finished`.
 */
import { type DiskError, type FromCopy, LEASE_MS, regionsOf, type ToCopy } from './messages.ts';
import { grown } from './snapshot-chain.ts';
import { SAFEGUARDS, type Safeguards } from './safeguards.ts';

/** What a copy keeps on its disk beside the data. */
export interface CopyHead {
  /** The newest writer that it has accepted. */
  generation: number;
  even: number;
  /** The boot of the machine in which all regions were last known to be here. */
  life: string;
  /** Nodes whose writers may still believe that they are the only one. */
  writers: string[];
  /** The `even` mark that all in-sync copies had when this one got its own. Absent after a writer of an earlier release. */
  floor?: number | undefined;
  /** The identity of its files and its node when it was last in sync. Absent in copies of earlier releases. */
  origin?: string | undefined;
}

/**
 * How far a copy has come since its `even` mark (proof.ts). It is written before each response, and never synced: within one boot
 * it is exact, and after a power cut it may be older.
 */
export interface Progress {
  /** The boot in which it was written, or SYNC_FAILED. */
  life: string;
  /** Counts the writes and flushes that it has acknowledged. */
  acknowledged: number;
  /** The last flush that it has finished. */
  flushGeneration: number;
  flushId: number;
}

/** In place of a boot: acknowledged writes may be gone although the machine kept running. It lasts until the next `even` mark. */
const SYNC_FAILED = 'sync failed';

/** Sequential writes find the next region already marked: this many are marked ahead, for small writes and for large ones. */
const AHEAD_SMALL = 4;
const AHEAD_LARGE = 32;
const SMALL_BYTES = 64 * 1024;

/**
 * `note` durably writes the header and the marks of regions. `fresh` regions had no mark and get small writes, so the disk
 * may preallocate them. With `snapshot`, the snapshot is taken first; the result has data if the copy keeps it. `sync` makes
 * all finished writes durable. `rewrite` reads a region and writes it back; one that cannot be read is left alone.
 */
export type DiskWork = { id: number } & (
  | { type: 'note'; head: CopyHead; marks: [region: number, mark: number][]; fresh: number[]; snapshot?: NewSnapshot }
  | { type: 'write'; at: number; data: Uint8Array }
  | { type: 'zero'; at: number; length: number }
  | { type: 'read'; at: number; length: number }
  | { type: 'checksums'; at: number; length: number; isQuick: boolean }
  | { type: 'rewrite'; region: number }
  | { type: 'sync' }
);

/** `about` is the metadata that the copy stores with it. */
export interface NewSnapshot {
  mark: number;
  about: Uint8Array;
}

export interface CopyOutput {
  messages: { to: string; message: FromCopy }[];
  work: DiskWork[];
  /** To be written before the messages are sent. */
  progress?: Progress;
}

type SessionMessage = Exclude<ToCopy, { type: 'hello' | 'beat' }>;
type Noted = Extract<ToCopy, { type: 'hello' | 'write' | 'even' | 'bye' }>;

export class Copy {
  readonly #bootId: string;
  #origin: string | undefined;
  readonly #safe: Safeguards;
  readonly #progress: Progress;
  #head: CopyHead;
  #marks: Float64Array;
  #lost: boolean;
  /**
   * A sync has failed since the last handshake. Linux then marks the pages as clean: they may turn into older data at any time, and the
   * next sync succeeds without them. The error may not have reached the writer, so until a handshake has said `lost` nothing is
   * confirmed, and nothing that was read is sent.
   */
  #isUnreliable = false;
  /** Regions that may be in the page cache only, since a failed sync. They are written again before the next handshake. */
  #toRewrite: number[] = [];
  #session = 0;
  /** The node of the newest writer. */
  #writer = '';
  /** Until when each node's writer may believe that it is the only one. */
  readonly #leases = new Map<string, number>();
  #nextId = 1;
  /** Disk operations in flight, with the messages that they answer. */
  readonly #work = new Map<number, { type: DiskWork['type']; for: ToCopy[]; marks?: [number, number][] }>();
  #writing = 0;
  /** What waits for a note, and for a sync. Each runs one at a time, as a batch for all waiters. */
  #unnoted: Noted[] = [];
  #unsynced: { message: SessionMessage; after: number }[] = [];
  /** Writes that are queued or in flight, numbered in order of arrival. */
  readonly #unwritten = new Map<ToCopy, number>();
  #lastWrite = 0;
  #isNoting = false;
  #isSyncing = false;
  #out: CopyOutput = { messages: [], work: [] };

  /**
   * `stored` is undefined for a new, empty copy. `life` changes whenever unsynced writes may be lost: with each boot of the
   * machine, not with each start of the process. `origin` changes when the files are replaced or the node gets a new identity.
   */
  constructor(options: {
    stored?: { head: CopyHead; marks: Float64Array };
    progress?: Progress | undefined;
    regions: number;
    life: string;
    origin?: string | undefined;
    nowMs: number;
    safeguards?: Safeguards;
  }) {
    const { stored, progress, regions, life, origin, nowMs } = options;
    this.#bootId = life;
    this.#origin = origin;
    this.#progress = { life: '', acknowledged: 0, flushGeneration: 0, flushId: 0, ...(stored && progress) };
    this.#safe = options.safeguards ?? SAFEGUARDS;
    this.#head = stored?.head ?? { generation: 0, even: 0, life, writers: [] };
    if (this.#head.origin === undefined) this.#head = { ...this.#head, origin };
    this.#marks = new Float64Array(Math.max(regions, stored?.marks.length ?? 0));
    if (stored !== undefined) this.#marks.set(stored.marks);
    const isInterrupted = this.#head.life !== life || this.#progress.life === SYNC_FAILED;
    this.#lost = this.#safe.hasLost(isInterrupted && this.#unsettledRegions().length > 0);
    if (this.#progress.life === SYNC_FAILED) this.#toRewrite = this.#unsettledRegions();
    // Leases granted before the restart are forgotten, and the last may have been a moment ago.
    for (const node of this.#head.writers) this.#leases.set(node, nowMs + this.#safe.leaseAfterStartMs(LEASE_MS));
  }

  receive(from: string, message: ToCopy, nowMs: number): void {
    const { generation } = this.#head;
    if (this.#safe.isOld(message.generation, generation)) {
      this.#out.messages.push({ to: from, message: { type: 'refused', generation } });
      return;
    }
    if (message.type === 'hello') {
      const { session } = message;
      if (message.generation > generation || session > this.#session) this.#acceptWriter(from, message, nowMs);
      else if (message.wantsProof === true)
        this.#out.messages.push({ to: from, message: { type: 'refused', generation, session } });
      return;
    }
    if (!this.#isCurrent(message)) return;
    if (message.type === 'beat') {
      this.#leases.set(from, nowMs + LEASE_MS);
      this.#reply({ type: 'beat', session: message.session, sentMs: message.sentMs });
    } else if (message.type === 'read') {
      this.#start({ id: this.#nextId++, type: 'read', at: message.at, length: message.length }, [message]);
    } else if (message.type === 'checksums') {
      const { at, length, isQuick } = message;
      this.#start({ id: this.#nextId++, type: 'checksums', at, length, isQuick }, [message]);
    } else if (message.type === 'flush') {
      this.#unsynced.push({ message, after: this.#lastWrite });
      this.#sync();
    } else {
      if (message.type === 'write') {
        this.#unwritten.set(message, ++this.#lastWrite);
        if (this.#safe.isMarked(this.#isMarked(message))) {
          this.#write(message);
          return;
        }
      }
      this.#unnoted.push(message);
      this.#note();
    }
  }

  /** A disk operation has finished or failed. */
  finished(id: number, result: { data?: Uint8Array; error?: DiskError }, nowMs: number): void {
    const work = this.#work.get(id);
    if (work === undefined) return;
    this.#work.delete(id);
    if (work.type === 'rewrite') {
      this.#rewritten(result.error);
      return;
    }
    const isWrite = work.type === 'write' || work.type === 'zero';
    const isVoid = this.#isUnreliable && !isWrite && work.type !== 'note';
    const { data, error }: typeof result = isVoid ? { error: 'failed' } : result;
    // It is unknown what a failed sync dropped.
    if (error !== undefined && work.type === 'sync') {
      this.#lost = this.#isUnreliable = true;
      this.#toRewrite = this.#unsettledRegions();
      this.#progress.life = SYNC_FAILED;
      this.#out.progress = this.#progress;
      this.#head = { ...this.#head, life: '' };
    }
    if (work.type === 'note') {
      this.#isNoting = false;
      if (error === undefined) for (const [region, mark] of work.marks!) this.#marks[region] = mark;
    }
    if (isWrite) this.#writing -= 1;
    if (work.type === 'sync') this.#isSyncing = false;
    for (const message of work.for) {
      if (isWrite || error !== undefined) this.#unwritten.delete(message);
      if (!this.#isCurrent(message)) continue;
      if (error === undefined && (isWrite || work.type === 'sync')) this.#count(message);
      if (message.type === 'hello') {
        if (error === undefined) this.#welcome(message, nowMs);
      } else if (message.type === 'write' && work.type === 'note' && error === undefined) this.#write(message);
      else if (message.type !== 'beat')
        this.#reply({
          type: 'done',
          session: message.session,
          id: message.id,
          ...(data && { data }),
          ...(error && { error }),
          ...(message.type === 'write' && message.mayWait && { mayWait: true }),
        });
    }
    this.#sync();
    this.#note();
  }

  /** The volume has this many regions now. Writes may arrive before the announcement. */
  grow(regions: number): void {
    this.#marks = grown(this.#marks, regions);
  }

  get head(): CopyHead {
    return this.#head;
  }

  /** Its node may get a new identity while the copy is open. */
  set origin(origin: string) {
    this.#origin = origin;
  }

  /** Whether its files or its node have changed identity since it was last in sync. */
  get isMoved(): boolean {
    return this.#head.even > 0 && this.#head.origin !== this.#origin;
  }

  /** Of all regions. */
  get marks(): Float64Array {
    return this.#marks;
  }

  /** Whether the region was written and has no write in flight, so that its mark identifies its content. */
  isSettled(region: number): boolean {
    const mark = this.#marks[region]!;
    return mark > 0 && mark < this.#head.even && !this.#lost;
  }

  /** A scrub found the region damaged. Without a writer, the next scrub finds it again. */
  damaged(region: number): void {
    if (this.#session > 0) this.#reply({ type: 'damaged', session: this.#session, region });
  }

  take(): CopyOutput {
    const out = this.#out;
    this.#out = { messages: [], work: [] };
    return out;
  }

  #isCurrent({ generation, session }: ToCopy): boolean {
    return this.#safe.isCurrent(generation === this.#head.generation && session === this.#session);
  }

  /** The regions that were written since the `even` mark. */
  #unsettledRegions(): number[] {
    const marks = this.#marks;
    return [...marks.keys()].filter((region) => marks[region]! > 0 && marks[region]! >= this.#head.even);
  }

  /** After an error the handshake is dropped, and the writer's next one starts over. */
  #rewritten(error: DiskError | undefined): void {
    this.#writing -= 1;
    if (error !== undefined) {
      this.#toRewrite = this.#unsettledRegions();
      this.#unnoted = [];
    }
    this.#note();
  }

  #count(message: ToCopy): void {
    const progress = this.#progress;
    if (progress.life !== SYNC_FAILED) progress.life = this.#bootId;
    progress.acknowledged += 1;
    if (message.type === 'flush') {
      progress.flushGeneration = message.generation;
      progress.flushId = message.id;
    }
    this.#out.progress = progress;
  }

  #reply(message: FromCopy): void {
    this.#out.messages.push({ to: this.#writer, message });
  }

  #start(work: DiskWork, messages: ToCopy[], marks?: [number, number][]): void {
    this.#work.set(work.id, { type: work.type, for: messages, ...(marks && { marks }) });
    this.#out.work.push(work);
  }

  #write(message: Extract<ToCopy, { type: 'write' }>): void {
    this.#writing += 1;
    const { at, length, data } = message;
    const id = this.#nextId++;
    this.#start(data === undefined ? { id, type: 'zero', at, length } : { id, type: 'write', at, data }, [message]);
  }

  /**
   * From now on older writers are refused. The response waits for their last writes, which could otherwise land after newer
   * ones.
   */
  #acceptWriter(from: string, message: Extract<ToCopy, { type: 'hello' }>, nowMs: number): void {
    const { generation, session } = message;
    for (const [node, untilMs] of this.#leases) if (untilMs <= nowMs) this.#leases.delete(node);
    this.#head = { ...this.#head, generation, writers: [...new Set([...this.#leases.keys(), from])] };
    this.#session = session;
    this.#writer = from;
    this.#unsynced = [];
    this.#unwritten.clear();
    this.#unnoted = [message];
    this.#note();
  }

  #welcome({ wantsProof }: Extract<ToCopy, { type: 'hello' }>, nowMs: number): void {
    const others = [...this.#leases].filter(([node]) => node !== this.#writer).map(([, untilMs]) => untilMs - nowMs);
    this.#isUnreliable = this.#toRewrite.length > 0;
    const { life, ...progress } = this.#progress;
    const { floor } = this.#head;
    const proof = {
      ...progress,
      ...(floor !== undefined && { floor }),
      isMoved: this.isMoved,
      isRebooted: life !== this.#bootId,
    };
    this.#reply({
      type: 'welcome',
      session: this.#session,
      even: this.#head.even,
      marks: this.#marks.slice(),
      lost: this.#lost,
      busyMs: Math.max(0, ...others),
      ...(wantsProof === true && proof),
    });
  }

  #isMarked({ at, length, mark }: Extract<ToCopy, { type: 'write' }>): boolean {
    const [first, last] = regionsOf(at, length);
    for (let region = first; region <= last; region += 1) if (!(this.#marks[region]! >= mark)) return false;
    return true;
  }

  /** Records on disk which regions are about to change, before they do; otherwise a power cut would leave that unknown. */
  #note(): void {
    if (this.#isNoting || this.#unnoted.length === 0) return;
    if (this.#unnoted[0]!.type === 'hello') {
      if (this.#safe.mustWaitFor(this.#writing) > 0) return;
      const region = this.#toRewrite.pop();
      if (region !== undefined) {
        this.#writing += 1;
        this.#start({ id: this.#nextId++, type: 'rewrite', region }, []);
        return;
      }
    }
    const messages: Noted[] = [];
    for (const message of this.#unnoted.splice(0))
      if (message.type !== 'even' || !this.#isUnreliable) messages.push(message);
      else this.#reply({ type: 'done', session: message.session, id: message.id, error: 'failed' });
    const marks = new Map<number, number>();
    let snapshot: NewSnapshot | undefined;
    const fresh = new Set<number>();
    for (const message of messages) {
      if (message.type === 'even') {
        if (message.data !== undefined) snapshot = { mark: message.even + 1, about: message.data };
        this.#keepHot(message, marks);
        const { even, floor } = message;
        this.#head = { ...this.#head, even, floor, life: this.#bootId, origin: this.#origin };
        this.#lost = false;
        if (this.#progress.life === SYNC_FAILED) {
          this.#progress.life = this.#bootId;
          this.#out.progress = this.#progress;
        }
      } else if (message.type === 'bye') {
        this.#leases.delete(this.#writer);
        this.#head = { ...this.#head, writers: [...this.#leases.keys()] };
      } else if (message.type === 'write') {
        const [first, last] = regionsOf(message.at, message.length);
        this.grow(last + 1);
        const isSmall = message.data !== undefined && message.length < SMALL_BYTES;
        const isNext = first > 0 && this.#marks[first - 1]! >= message.mark;
        const ahead = isNext ? (isSmall ? AHEAD_SMALL : AHEAD_LARGE) : 0;
        const end = Math.min(last + ahead, this.#marks.length - 1);
        for (let region = first; region <= end; region += 1) {
          marks.set(region, Math.max(message.mark, marks.get(region) ?? 0, this.#marks[region]!));
          if (isSmall && this.#marks[region] === 0) fresh.add(region);
        }
      } else if (!this.#lost) this.#head = { ...this.#head, life: this.#bootId };
    }
    this.#isNoting = true;
    const changed = [...marks];
    const work: DiskWork = {
      id: this.#nextId++,
      type: 'note',
      head: this.#head,
      marks: changed,
      fresh: [...fresh],
      ...(snapshot && { snapshot }),
    };
    this.#start(work, messages, changed);
  }

  /** Regions written under the last mark are marked with the new one in advance, before a write has to wait for that. */
  #keepHot({ even, hot }: Extract<ToCopy, { type: 'even' }>, marks: Map<number, number>): void {
    for (let region = 0; region < this.#marks.length && marks.size < hot; region += 1)
      if (this.#marks[region]! >= even - 1 && this.#marks[region]! < even) marks.set(region, even);
  }

  #sync(): void {
    if (this.#isSyncing || this.#unsynced.length === 0) return;
    // They came in order, so the first one that still has to wait ends the search.
    const [oldest = Infinity] = this.#unwritten.values();
    const waiting = this.#unsynced.findIndex(({ after }) => !this.#safe.mustWrite(after < oldest));
    const ready = this.#unsynced.splice(0, waiting === -1 ? this.#unsynced.length : waiting);
    if (ready.length === 0) return;
    const messages = ready.map(({ message }) => message);
    if (!this.#safe.mustSync()) {
      for (const message of messages) {
        this.#count(message);
        this.#reply({ type: 'done', session: message.session, id: message.id });
      }
      return;
    }
    this.#isSyncing = true;
    this.#start({ id: this.#nextId++, type: 'sync' }, messages);
  }
}

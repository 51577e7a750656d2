/**
 * Watch clients, and checks of the six guarantees of a watch: ordered, unique, atomic, reliable, resumable and
 * bookmarkable. They must hold across compaction, snapshot installation and the crash of the serving node.
 */
import type { StoreEvent, Transaction } from '#src/base/store/command.ts';
import type { StoreWatch } from '#src/base/store/view.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { decodeTextValue, type RaftGroupClient } from './clients.ts';
import type { RaftGroupProcess } from './group-state.ts';
import type { SimRaftGroup } from './group.ts';

const queueBytesMax = 64 * 1024;
const resumeMs = 30;
/** The largest number of batches after which a watcher changes to another node. */
const batchesMax = 60;
/** After this time without events a watcher changes to another node. */
const idleMs = 2000;
const bookmarkChance = 0.3;

export interface WatchedEvent {
  key: string;
  revision: number;
  deleted: boolean;
}

/** The events between a list and the next compaction. None of them may be missing, whichever nodes served the watch. */
interface Segment {
  fromRevision: number;
  throughRevision: number;
  events: WatchedEvent[];
  /** The revision of the last event of each delivery. */
  ends: Set<number>;
}

export class RaftGroupWatchClient {
  readonly segments: Segment[] = [];
  readonly name: string;
  readonly #client: RaftGroupClient;
  readonly #range: { from: string; to: string };
  readonly wrong: string[] = [];

  constructor(client: RaftGroupClient, range: { from: string; to: string }) {
    this.#client = client;
    this.name = client.name;
    this.#range = range;
  }

  get throughRevision(): number {
    return this.segments.at(-1)?.throughRevision ?? 0;
  }

  start(): void {
    this.#resume();
  }

  /** The number of the current attempt. Events of older attempts are ignored. */
  #attempt = 0;

  #resume(): void {
    const { group } = this.#client.world;
    const attempt = (this.#attempt += 1);
    const process = this.#client.process();
    if (process === undefined) {
      group.world.after(resumeMs, () => attempt === this.#attempt && this.#resume());
      return;
    }
    process.clock.run(() => {
      if (attempt === this.#attempt) this.#open(process, attempt);
    });
    // A client is not notified that its node has died.
    const sinceMs = group.world.nowMs();
    let seen = this.throughRevision;
    const checkLiveness = (): void => {
      if (attempt !== this.#attempt) return;
      // A client is not notified when its node is removed from the group and stops getting new entries.
      const idle = seen === this.throughRevision && group.world.nowMs() - sinceMs > idleMs;
      seen = this.throughRevision;
      if (process.dead || idle) {
        this.#client.leave();
        this.#resume();
      } else group.world.after(resumeMs * 3, checkLiveness);
    };
    group.world.after(resumeMs * 3, checkLiveness);
  }

  #open(process: RaftGroupProcess & { replica: Replica }, attempt: number): void {
    const view = process.replica.reads.local();
    let segment = this.segments.at(-1);
    if (segment === undefined) {
      segment = { fromRevision: view.revision, throughRevision: view.revision, events: [], ends: new Set() };
      this.segments.push(segment);
    }
    let watch: StoreWatch;
    try {
      watch = view.watch({ ...this.#range, afterRevision: segment.throughRevision, queueBytesMax });
    } catch (error) {
      this.#failed(error);
      return;
    }
    void this.#follow(watch, segment, attempt);
  }

  async #follow(watch: StoreWatch, segment: Segment, attempt: number): Promise<void> {
    const { group } = this.#client.world;
    const { watchPauseMs = 0 } = group.knobs.clients;
    const most = 1 + this.#client.prng.below(batchesMax);
    try {
      for (let batch = 0; batch < most; batch += 1) {
        if (watchPauseMs > 0) await pause(group.world, this.#client.prng.below(watchPauseMs));
        const events = await watch.next();
        if (events === undefined || attempt !== this.#attempt) break;
        this.#take(events, segment);
        segment.ends.add(segment.throughRevision);
        if (this.#client.prng.chance(bookmarkChance))
          segment.throughRevision = Math.max(segment.throughRevision, watch.progress());
      }
      watch.cancel();
    } catch (error) {
      if (attempt === this.#attempt) this.#failed(error);
      return;
    }
    if (attempt !== this.#attempt) return;
    this.#client.leave();
    this.#resume();
  }

  #take(events: readonly StoreEvent[], segment: Segment): void {
    this.#client.world.counts.events += events.length;
    for (const { key, revision, type } of events) {
      // A bookmark guarantees that no event at or below its revision follows it.
      if (revision <= segment.throughRevision)
        this.wrong.push(`${this.name} was past revision ${segment.throughRevision} and got ${revision} of ${key}`);
      segment.events.push({ key, revision, deleted: type === 'delete' });
      segment.throughRevision = Math.max(segment.throughRevision, revision);
    }
  }

  #failed(error: unknown): void {
    const { group } = this.#client.world;
    const attempt = (this.#attempt += 1);
    this.#client.leave();
    if (isKontikiError(error, 'STORE_COMPACTED')) this.#relist();
    else if (!isKontikiError(error)) group.report({ kind: 'watch', message: `${this.name}: ${errorMessageOf(error)}` });
    group.world.after(resumeMs, () => attempt === this.#attempt && this.#resume());
  }

  /** The missed events were compacted, so the client lists again and must get all events after that. */
  #relist(): void {
    const replica = this.#client.process()?.replica;
    if (replica === undefined) return;
    const { revision } = replica.reads.local();
    if (revision <= this.throughRevision) return;
    this.segments.push({ fromRevision: revision, throughRevision: revision, events: [], ends: new Set() });
  }
}

/** The true sequence of events, read from the history of the node that has applied the most entries. */
export class CommittedEventHistory {
  readonly #group: SimRaftGroup;
  /** The events, keyed by revision. */
  readonly #events = new Map<number, WatchedEvent>();
  /** The first and last revision of acknowledged transactions with several writes. */
  readonly #whole = new Map<number, number>();
  readonly contradictions: string[] = [];
  #revision = 0;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  start(): void {
    this.#poll();
  }

  #poll(): void {
    this.collect();
    this.#group.world.after(collectEveryMs, () => this.#poll());
  }

  /** Reads new events from the most advanced node. The other nodes can only be behind it. */
  collect(): void {
    for (const node of this.#group.running()) {
      const { store } = node.process.replica;
      if (store.revision <= this.#revision) continue;
      const from = Math.max(this.#revision, store.compactedRevision);
      const to = store.revision;
      this.#revision = to;
      let watch: StoreWatch;
      try {
        watch = store.watch({ from: '', to: '\uffff', afterRevision: from, queueBytesMax: Number.MAX_SAFE_INTEGER });
      } catch {
        // The events were compacted meanwhile, so they cannot be checked.
        continue;
      }
      void this.#take(watch, to);
    }
  }

  async #take(watch: StoreWatch, to: number): Promise<void> {
    while (watch.progress() < to) {
      const events = await watch.next();
      if (events === undefined) break;
      for (const { key, revision, type, value } of events) {
        this.#events.set(revision, { key, revision, deleted: type === 'delete' });
        if (type === 'put') this.#noteToken(key, revision, decodeTextValue(value) ?? '');
      }
    }
    watch.cancel();
  }

  /** Checks that a text appears only once: only one proposal writes it, and a repeated proposal must take effect once. */
  #noteToken(key: string, revision: number, text: string): void {
    const id = `${key} ${text}`;
    const known = this.#revisionOf.get(id);
    this.#revisionOf.set(id, revision);
    this.#checkRefused(id);
    if (known === undefined || known === revision) return;
    this.#group.report({
      kind: 'doubled',
      message: `${key}=${text} took effect at revisions ${known} and ${revision}`,
    });
  }

  readonly #revisionOf = new Map<string, number>();
  readonly #refused = new Set<string>();

  /**
   * Records a write that was definitively rejected, so that it is caught even if it is overwritten before any read sees
   * it.
   */
  refuse(key: string, text: string): void {
    this.#refused.add(`${key} ${text}`);
    this.#checkRefused(`${key} ${text}`);
  }

  #checkRefused(id: string): void {
    const revision = this.#revisionOf.get(id);
    if (revision !== undefined && this.#refused.has(id))
      this.#group.report({
        kind: 'answer',
        message: `the write ${id} was refused, and took effect at revision ${revision}`,
      });
  }

  /** Checks that an acknowledged transaction has taken effect completely and at these revisions. */
  acknowledge(revisions: readonly number[], transaction: Transaction): void {
    const written = revisions.filter((revision) => revision > 0);
    const first = written[0];
    const last = written.at(-1);
    if (first === undefined || last === undefined) return;
    if (last > first) this.#whole.set(first, last);
    for (const [i, operation] of transaction.operations.entries()) {
      if (operation.type !== 'put' && operation.type !== 'delete') continue;
      const revision = revisions[i];
      if (revision === undefined) continue;
      this.#acknowledged.push({ key: operation.key, revision, deleted: operation.type === 'delete' });
    }
  }

  readonly #acknowledged: WatchedEvent[] = [];

  judge(watcher: RaftGroupWatchClient): string[] {
    const wrong = [...watcher.wrong];
    this.#checkAcknowledged();
    const sorted = [...this.#events.values()].sort((a, b) => a.revision - b.revision);
    for (const { fromRevision, throughRevision, events, ends } of watcher.segments) {
      const got = new Map<number, WatchedEvent>();
      let last = fromRevision;
      for (const event of events) {
        if (event.revision <= last)
          wrong.push(`${watcher.name} got revision ${event.revision} of ${event.key} after revision ${last}`);
        last = Math.max(last, event.revision);
        got.set(event.revision, event);
        const is = this.#events.get(event.revision);
        if (is !== undefined && (is.key !== event.key || is.deleted !== event.deleted))
          wrong.push(`${watcher.name} got ${JSON.stringify(event)}; in truth it was ${JSON.stringify(is)}`);
      }
      for (const { key, revision } of sorted) {
        if (revision <= fromRevision || revision > throughRevision || got.has(revision) || !key.startsWith('d/'))
          continue;
        wrong.push(
          `${watcher.name} watched from ${fromRevision} through ${throughRevision} and never got ${revision} of ${key}`,
        );
      }
      for (const end of ends)
        if (this.#isInside(end))
          wrong.push(`${watcher.name} got a delivery that ended in the middle of a transaction, at ${end}`);
    }
    return wrong;
  }

  #isInside(end: number): boolean {
    // The search for the transaction's first revision is bounded, because a transaction has at most `writesMax` writes.
    for (let first = end; first > end - writesMax && first > 0; first -= 1)
      if ((this.#whole.get(first) ?? 0) > end) return true;
    return false;
  }

  #checkAcknowledged(): void {
    for (const { key, revision, deleted } of this.#acknowledged.splice(0)) {
      const is = this.#events.get(revision);
      if (is !== undefined && (is.key !== key || is.deleted !== deleted))
        this.contradictions.push(`a write of ${key} was acknowledged at revision ${revision}; that was of ${is.key}`);
    }
  }
}

const collectEveryMs = 50;
const writesMax = 8;

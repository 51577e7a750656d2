/**
 * Implements WATCH: first an ADDED event for every existing object, then the matching events in revision order, with
 * bookmarks and a clean end at the timeout. The reader pulls events. A slow reader fills only the store's bounded
 * queue, and the store then ends the watch.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { storedValueByteLength, type StoreEvent } from '#src/base/store/command.ts';
import type { StoreView, StoreWatch } from '#src/base/store/view.ts';
import type { WatchOptions } from '#src/client/client.ts';
import { awaitFreshStoreView, type RegistryCore } from '../core.ts';
import { checkWatchOptions } from './list-options.ts';
import { DerivedRawObject, storedRawObject, type NamedObject, type RawObject } from './raw.ts';
import {
  keyRangeForSelection,
  type ObjectSelection,
  parseObjectSelection,
  readFreshnessOf,
  readStoreRange,
} from './read.ts';
import { resourceExpiredError, revisionTooOldError } from '../refusals.ts';
import { SharedTimeSlicer } from '#src/base/shared-slices.ts';

export type RawWatchEvent =
  /** `previous` is the object before a modification. It is set only if the watch has no selector. */
  | { type: 'ADDED' | 'MODIFIED' | 'DELETED'; object: RawObject; previous?: RawObject }
  | { type: 'BOOKMARK'; revision: number; initialEventsEnd: boolean };

export interface RawWatch {
  /** The next events, at least one; undefined when the watch has ended (timeout, cancel). @throws ApiError 410 Expired. */
  next(): Promise<RawWatchEvent[] | undefined>;
  /** Requests a bookmark event. See `ObjectWatch` in client.ts. */
  requestBookmark(): void;
  cancel(): void;
}

/** The interval between watch bookmarks. Kubernetes sends one about once a minute. */
export const BOOKMARK_INTERVAL_MS = 60_000;
/**
 * How long before a watch's timeout a final bookmark is sent, so that the client's next watch starts where this watch
 * ended.
 */
export const FINAL_BOOKMARK_LEAD_MS = 2_000;
/**
 * The maximum size of a watch's queued events. Beyond it the watch is closed, and the client resumes from its last
 * revision.
 */
export const WATCH_QUEUE_BYTES_MAX = 8 * 1024 * 1024;
/**
 * Initial objects are filtered in batches of this many bytes, so that a large selection does not block the event loop.
 */
const INITIAL_LOT_BYTES = 256 * 1024;
/** The number of watches that are resumed per event-loop turn to filter, encode and write their events. */
export const WATCHES_PER_TURN_MAX = 96;
/** The number of events that are decoded for a selector per event-loop turn. */
const SELECT_LOT_EVENTS = 256;
const SELECT_LOT_BYTES = 1024 * 1024;

interface WatchStart {
  /** Objects that the reader gets as ADDED first. */
  initial: RawObject[];
  /** The revision of the initial objects, or the one that the watch continues from. */
  revision: number;
  endsWithBookmark: boolean;
}

export async function openWatch(core: RegistryCore, kind: ApiKind, options: WatchOptions): Promise<RawWatch> {
  checkWatchOptions(options);
  const selection = parseObjectSelection(kind, options);
  const given = options.resourceVersion ?? '';
  const freshness = readFreshnessOf(given);
  const view = await awaitFreshStoreView(core, freshness);
  const range = keyRangeForSelection(kind, options.namespace, selection);
  // A watch without a revision, at revision 0, or with sendInitialEvents begins with the current objects.
  const fromNow = freshness.type === 'atLeast' && options.sendInitialEvents !== true;
  const start: WatchStart = fromNow
    ? { initial: [], revision: freshness.revision, endsWithBookmark: false }
    : await initialOf(core, view, { kind, range, options });
  const watch = watchStore(view, range, start.revision);
  return new PulledWatch({ core, kind, selection, start, watch, options });
}

async function initialOf(
  core: RegistryCore,
  view: StoreView,
  { kind, range, options }: { kind: ApiKind; range: { from: string; to: string }; options: WatchOptions },
): Promise<WatchStart> {
  if (options.sendInitialEvents === false) return { initial: [], revision: view.revision, endsWithBookmark: false };
  const found = await readStoreRange(core, view, { ...range, limit: 0 });
  return {
    initial: found.items.map((item) => storedRawObject(kind, item.value)),
    revision: found.revision,
    endsWithBookmark: options.sendInitialEvents === true && options.allowBookmarks === true,
  };
}

function watchStore(view: StoreView, range: { from: string; to: string }, afterRevision: number): StoreWatch {
  try {
    return view.watch({ ...range, afterRevision, queueBytesMax: WATCH_QUEUE_BYTES_MAX });
  } catch (error) {
    if (isKontikiError(error, 'STORE_COMPACTED')) throw revisionTooOldError(afterRevision, view.compactedRevision);
    throw error;
  }
}

/**
 * Translates a store event for a selector. An object that starts to match is reported as ADDED, and one that stops
 * matching as DELETED.
 */
export function filterWatchEvent(
  core: RegistryCore,
  kind: ApiKind,
  selection: ObjectSelection,
  event: StoreEvent,
): RawWatchEvent | undefined {
  const object = storedRawObject(kind, event.value);
  const selects = (raw: RawObject): boolean =>
    selection.everything ||
    selection.selects(raw, {
      decode: () => core.decoded.peek(kind, raw.value),
      skim: (value) => core.decoded.skim(value),
    });
  if (event.type === 'delete') return selects(object) ? { type: 'DELETED', object } : undefined;
  const previous = event.previous === undefined ? undefined : storedRawObject(kind, event.previous);
  if (selection.everything)
    return previous === undefined ? { type: 'ADDED', object } : { type: 'MODIFIED', object, previous };
  const matches = selects(object);
  const matched = previous !== undefined && selects(previous);
  if (matches) return { type: matched ? 'MODIFIED' : 'ADDED', object };
  if (!matched) return undefined;
  // The client must remove the object: it gets the last state that matched, with the revision of the change.
  const last = (): NamedObject => {
    const shown = previous.object();
    shown.metadata.resourceVersion = String(event.revision);
    return shown;
  };
  return { type: 'DELETED', object: new DerivedRawObject(object, last) };
}

/**
 * Whether the CustomResourceDefinition has changed since the watch began. The old schema would prune new fields from
 * the events, so the watch ends, as in Kubernetes, and the client resumes from the last event.
 */
function isOutdated({ kinds }: RegistryCore, kind: ApiKind): boolean {
  if (kind.custom === undefined) return false;
  const now = kinds.find(kind)?.custom;
  // When the definition is deleted with all its objects, their DELETED events are still delivered.
  return now !== undefined && !now.terminating && now.definedBy !== kind.custom.definedBy;
}

type Ending = { type: 'over' } | { type: 'failed'; error: unknown };

/**
 * The watch of one reader. Its states are: delivering initial objects → following the store → ended. At most one read
 * of the store is in flight. If a bookmark is delivered first, the events of that read wait in `ready`.
 */
class PulledWatch implements RawWatch {
  readonly #core: RegistryCore;
  readonly #kind: ApiKind;
  readonly #selection: ObjectSelection;
  readonly #start: WatchStart;
  readonly #watch: StoreWatch;
  readonly #bookmarks: boolean;
  readonly #timers: { bookmark: Timer | undefined; timeout: Timer | undefined };
  readonly #deadlineMs: number;
  #lastBookmarkArmed = false;
  #given = 0;
  #endBookmarkDue: boolean;
  #reading = false;
  #ready: StoreEvent[] = [];
  /**
   * The revision of a pending bookmark. It is read in a separate event-loop turn. Otherwise events could have left the
   * store without being in `ready` yet, and a bookmark beyond them would make the client miss them.
   */
  #bookmarkDue: number | undefined;
  /** All events up to this revision have been delivered to the reader or did not match. */
  #processed: number;
  #ending: Ending | undefined;
  /** Whether a bookmark has been requested. The store may still have events to deliver before it. */
  #bookmarkAsked = false;
  #wake: (() => void) | undefined;

  constructor(from: {
    core: RegistryCore;
    kind: ApiKind;
    selection: ObjectSelection;
    start: WatchStart;
    watch: StoreWatch;
    options: WatchOptions;
  }) {
    this.#core = from.core;
    this.#kind = from.kind;
    this.#selection = from.selection;
    this.#start = from.start;
    this.#watch = from.watch;
    this.#bookmarks = from.options.allowBookmarks === true;
    this.#endBookmarkDue = from.start.endsWithBookmark;
    this.#processed = from.start.revision;
    const seconds = from.options.timeoutSeconds;
    this.#deadlineMs =
      seconds === undefined ? Number.POSITIVE_INFINITY : from.core.clock.monotonicMs() + seconds * 1000;
    this.#timers = {
      bookmark: undefined,
      timeout:
        seconds === undefined ? undefined : from.core.clock.after(seconds * 1000, () => this.#end({ type: 'over' })),
    };
    this.#armBookmark();
  }

  async next(): Promise<RawWatchEvent[] | undefined> {
    for (;;) {
      const cut = this.#ending !== undefined && this.#given < this.#start.initial.length;
      if (cut) return undefined;
      if (this.#given < this.#start.initial.length) {
        const lot = await this.#initialLot();
        if (lot.length > 0) return lot;
        continue;
      }
      if (this.#endBookmarkDue) {
        this.#endBookmarkDue = false;
        return [{ type: 'BOOKMARK', revision: this.#start.revision, initialEventsEnd: true }];
      }
      if (this.#ready.length > 0 && isOutdated(this.#core, this.#kind)) {
        this.#end({ type: 'over' });
        return undefined;
      }
      if (this.#ready.length > 0) {
        const events = this.#selectReady();
        if (events.length > 0) return events;
        await new Promise<void>((resolve) => this.#core.clock.soon(resolve));
        continue;
      }
      if (this.#ending !== undefined) return this.#finish(this.#ending);
      if (this.#bookmarkDue !== undefined) {
        const revision = Math.max(this.#bookmarkDue, this.#processed);
        this.#bookmarkDue = undefined;
        // A requested bookmark does not delay the next regular one.
        if (this.#timers.bookmark === undefined) this.#armBookmark();
        return [{ type: 'BOOKMARK', revision, initialEventsEnd: false }];
      }
      await this.#wait();
    }
  }

  requestBookmark(): void {
    if (!this.#bookmarks) return;
    this.#bookmarkAsked = true;
    this.#answerSoon();
  }

  cancel(): void {
    this.#end({ type: 'over' });
  }

  #answerSoon(): void {
    this.#core.clock.soon(() => {
      // The bookmark is sent only while a read is waiting on the store; otherwise the store may have more events to
      // deliver first. The next read that has to wait calls this method again.
      if (!this.#bookmarkAsked || !this.#reading) return;
      this.#bookmarkAsked = false;
      this.#bookmark();
    });
  }

  #bookmark(): void {
    this.#bookmarkDue = this.#watch.progress();
    this.#notify();
  }

  async #initialLot(): Promise<RawWatchEvent[]> {
    const slices = new SharedTimeSlicer(this.#core.clock, INITIAL_LOT_BYTES);
    if (this.#given > 0) await slices.next();
    const { initial } = this.#start;
    const lot: RawWatchEvent[] = [];
    for (let isOver = false; !isOver && this.#given < initial.length;) {
      const object = initial[this.#given++];
      if (object === undefined) break;
      isOver = slices.isOver(storedValueByteLength(object.value));
      if (this.#selection.everything || this.#selection.selects(object, { decode: () => object.object() }))
        lot.push({ type: 'ADDED', object });
    }
    // The initial objects are released once they are delivered, because they would keep old versions in memory.
    if (this.#given >= initial.length) {
      this.#start.initial = [];
      this.#given = 0;
    }
    return lot;
  }

  #selectReady(): RawWatchEvent[] {
    const most = Math.min(this.#ready.length, SELECT_LOT_EVENTS);
    let count = 0;
    for (let bytes = 0; count < most && bytes < SELECT_LOT_BYTES; count++)
      bytes += storedValueByteLength(this.#ready[count]!.value);
    const lot = this.#ready.splice(0, count);
    this.#processed = Math.max(this.#processed, lot.at(-1)?.revision ?? 0);
    const seen: RawWatchEvent[] = [];
    for (const stored of lot) {
      const event = this.#watch.readable === undefined ? stored : this.#watch.readable(stored);
      const selected = event && filterWatchEvent(this.#core, this.#kind, this.#selection, event);
      if (selected !== undefined) seen.push(selected);
    }
    return seen;
  }

  #wait(): Promise<void> {
    const woken = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    this.#read();
    if (this.#bookmarkAsked) this.#answerSoon();
    return woken;
  }

  #read(): void {
    if (this.#reading) return;
    this.#reading = true;
    this.#watch.next().then(
      (events) => {
        this.#reading = false;
        if (events === undefined) {
          this.#end({ type: 'over' });
          return;
        }
        for (const event of events) this.#ready.push(event);
        // Wake-ups are spread over event-loop turns, because thousands of watches may wait for the same event.
        this.#core.turnQueue.take(() => this.#notify());
      },
      (error: unknown) => {
        this.#reading = false;
        this.#end({ type: 'failed', error });
      },
    );
  }

  #armBookmark(): void {
    if (!this.#bookmarks || this.#lastBookmarkArmed) return;
    const leftMs = this.#deadlineMs - this.#core.clock.monotonicMs() - FINAL_BOOKMARK_LEAD_MS;
    this.#lastBookmarkArmed = leftMs <= BOOKMARK_INTERVAL_MS;
    if (leftMs <= 0) return;
    this.#timers.bookmark = this.#core.clock.after(Math.min(leftMs, BOOKMARK_INTERVAL_MS), () => {
      this.#timers.bookmark = undefined;
      this.#bookmark();
    });
  }

  #end(ending: Ending): void {
    if (this.#ending !== undefined) return;
    this.#ending = ending;
    this.#timers.bookmark?.cancel();
    this.#timers.timeout?.cancel();
    this.#watch.cancel();
    this.#notify();
  }

  #finish(ending: Ending): undefined {
    if (ending.type === 'over') return undefined;
    const { error } = ending;
    if (isKontikiError(error, 'STORE_COMPACTED'))
      throw revisionTooOldError(this.#watch.progress(), this.#core.reader.local().compactedRevision);
    if (isKontikiError(error, 'STORE_WATCH_OVERFLOW'))
      throw resourceExpiredError(
        'the watch was too slow: more events waited than its queue holds; list and watch again',
      );
    throw error;
  }

  #notify(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }
}

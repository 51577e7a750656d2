/**
 * An informer, which keeps a live cache of one resource. It does a linearizable list and then a resumable watch, lists
 * again after 410 Expired, and backs off when the API does not respond.
 * Owns: the cached objects, the watch and the retry timer.
 * Imports: base, ports, api, the Client.
 * Read next: cache.ts, through which a node's components share informers.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { backoffMs } from '#src/base/backoff.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Client, ListOptions, ObjectWatch } from './client.ts';
import {
  type ChangeHandler,
  IndexedObjectCache,
  type IndexFunction,
  namespacedCacheKey,
  objectCacheKey,
} from './object-copy.ts';

/** The page size of the initial list. The store can serve such a page without blocking the event loop for long. */
export const LIST_PAGE_OBJECTS = 500;
/**
 * The number of watch events that an informer applies before it yields to other work, which takes a few milliseconds.
 * With a smaller number, writers would outrun the cache.
 */
const CHANGES_A_SLICE = 128;
export const INFORMER_RETRY_MIN_MS = 200;
export const INFORMER_RETRY_MAX_MS = 30_000;
/**
 * The shorter maximum retry delay while there is no leader. The API is not overloaded then, and Pods and the leader's
 * controllers wait for the first list after the election.
 */
const LEADERLESS_RETRY_MAX_MS = 2_000;
/** A watch times out after 5 to 10 minutes and is then resumed, so that a dead connection is noticed. */
export const WATCH_TIMEOUT_MIN_SECONDS = 300;

export interface InformerOptions<T extends KubeObject> {
  namespace?: string;
  labelSelector?: string;
  fieldSelector?: string;
  indices?: Record<string, IndexFunction<T>>;
  /** Allows objects to arrive without managedFields, where omitting them is cheap. */
  isLean?: boolean;
  /** Returns the option of this name for each list and watch. */
  metadataOnly?: () => ListOptions['metadataOnly'];
  /** Returns the part of an object that is kept in memory. It must keep the metadata. */
  keep?: (object: T) => T;
}

export interface InformerSetup<T extends KubeObject> {
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  resource: ResourceRef;
  options?: InformerOptions<T>;
  /** The object cache to fill, if other readers share it. By default the informer has a private cache. */
  cache?: IndexedObjectCache<T>;
}

export interface Informer<T extends KubeObject> {
  readonly resource: ResourceRef;
  /** Starts the list and the watch. Safe to call twice. After stop() it begins again with a list. */
  start(): void;
  /**
   * Cancels the watch and all timers. The cache stays readable; promises from synced() stay pending until the next
   * start.
   */
  stop(): void;
  /**
   * Resolves when the cache holds the result of the first list since the start or, after a gap in the watch history,
   * the result of the relist.
   */
  synced(): Promise<void>;
  isSynced(): boolean;
  /**
   * Resolves when the cache has caught up with the state that this node's store had at the time of the call, so that
   * decisions are not based on older data.
   */
  caughtUp(): Promise<void>;
  /** Returns the revision that the cache has reached, or '' before the first list. */
  resourceVersion(): string;
  /**
   * Returns the object with this name; `namespace` is undefined or '' for cluster-scoped kinds. The object is shared:
   * never modify it.
   */
  get(namespace: string | undefined, name: string): T | undefined;
  /** All objects, in the order in which they were first seen. */
  list(): T[];
  /** Returns the objects under `key` in the index with the name `index`, as given in the options. */
  byIndex(index: string, key: string): T[];
  /** The objects of a namespace that have all of these labels. */
  withLabels(namespace: string, labels: Record<string, string>): T[];
  /**
   * Calls the handler for every change, and at once for every object that is already there. Returns a function that removes it.
   */
  onChange(handler: ChangeHandler<T>): () => void;
}

export function createInformer<T extends KubeObject>(setup: InformerSetup<T>): Informer<T> {
  return new Reflector(setup);
}

/**
 * Returns a function that logs an exception from a change handler. One reader's exception must not end the watch that
 * all readers share.
 */
export function createHandlerErrorLogger({ log, resource: { resource } }: { log: Log; resource: ResourceRef }) {
  return (error: unknown): void => {
    log.scope('informer').error('an informer event handler failed', { resource, error: errorMessageOf(error) });
  };
}

class Reflector<T extends KubeObject> implements Informer<T> {
  readonly resource: ResourceRef;
  readonly #setup: InformerSetup<T>;
  readonly #log: Log;
  readonly #cache: IndexedObjectCache<T>;
  #revision = '';
  #synced = false;
  #waiting: (() => void)[] = [];
  /** The readers that are waiting for the cache to reach a revision. */
  #behind: { revision: number; resolve: () => void }[] = [];
  #watch: ObjectWatch<T> | undefined;
  #retry: Timer | undefined;
  #failures = 0;
  /** Counts starts and stops. A loop that belongs to an earlier run sees the new number and ends. */
  #run = 0;
  #running = false;

  constructor(setup: InformerSetup<T>) {
    this.#setup = setup;
    this.resource = setup.resource;
    this.#log = setup.log.scope('informer');
    this.#cache = setup.cache ?? new IndexedObjectCache(createHandlerErrorLogger(setup));
    for (const keysOf of Object.values(setup.options?.indices ?? {})) this.#cache.addIndex(keysOf);
  }

  start(): void {
    if (this.#running) return;
    this.#running = true;
    this.#run += 1;
    this.#revision = '';
    this.#synced = false;
    this.#failures = 0;
    this.#launch(this.#run);
  }

  stop(): void {
    this.#running = false;
    this.#run += 1;
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#watch?.cancel();
    this.#watch = undefined;
  }

  synced(): Promise<void> {
    if (this.#synced) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  isSynced(): boolean {
    return this.#synced;
  }

  caughtUp(): Promise<void> {
    const revision = this.#setup.client.revision();
    return new Promise((resolve) => {
      this.#behind.push({ revision, resolve });
      this.#reached();
      if (this.#behind.length > 0) this.#watch?.requestBookmark();
    });
  }

  resourceVersion(): string {
    return this.#revision;
  }

  get(namespace: string | undefined, name: string): T | undefined {
    return this.#cache.get(namespacedCacheKey(namespace, name));
  }

  list(): T[] {
    return this.#cache.list();
  }

  byIndex(index: string, key: string): T[] {
    const keysOf = this.#setup.options?.indices?.[index];
    return keysOf === undefined ? [] : this.#cache.byIndex(keysOf, key);
  }

  withLabels(namespace: string, labels: Record<string, string>): T[] {
    return this.#cache.withLabels(namespace, labels);
  }

  onChange(handler: ChangeHandler<T>): () => void {
    return this.#cache.onChange(handler);
  }

  #launch(run: number): void {
    this.#listAndWatch(run).catch((error: unknown) => {
      if (run !== this.#run) return;
      this.#later(run, error);
    });
  }

  async #listAndWatch(run: number): Promise<void> {
    if (this.#revision === '') await this.#relist(run);
    let expiredMs = Number.NEGATIVE_INFINITY;
    while (run === this.#run) {
      const ended = await this.#follow(run);
      if (ended !== 'expired' || run !== this.#run) continue;
      // Mark the cache as unsynced, so that a reader that starts now does not begin with a state known to be stale.
      this.#synced = false;
      // Pause if the history is compacted faster than it can be listed, to avoid a busy loop.
      const nowMs = this.#setup.clock.monotonicMs();
      if (nowMs - expiredMs < INFORMER_RETRY_MAX_MS) await this.#pause(INFORMER_RETRY_MIN_MS);
      expiredMs = nowMs;
      if (run === this.#run) await this.#relist(run);
    }
  }

  async #relist(run: number): Promise<void> {
    const { client, options } = this.#setup;
    const fresh = new Map<string, T>();
    let revision = '';
    let next: string | undefined;
    do {
      const page = await client.list<T>(this.resource, {
        ...selectionOf(options),
        limit: LIST_PAGE_OBJECTS,
        ...(next === undefined ? {} : { continue: next }),
      });
      if (run !== this.#run) return;
      for (const object of page.items) fresh.set(objectCacheKey(object), options?.keep?.(object) ?? object);
      revision = page.metadata.resourceVersion ?? '';
      next = page.metadata.continue === '' ? undefined : page.metadata.continue;
    } while (next !== undefined);

    let taken = 0;
    const isSliceOver = (): boolean => {
      taken += 1;
      return taken % CHANGES_A_SLICE === 0;
    };
    const others = (): Promise<void> => new Promise((resolve) => this.#setup.clock.soon(resolve));
    for (const object of fresh.values()) {
      this.#cache.put(object);
      if (isSliceOver()) await others();
      if (run !== this.#run) return;
    }
    // Apply removals last; otherwise a reader that runs in between would see neither the old objects nor their
    // replacements.
    for (const [key] of this.#cache.entries()) {
      if (fresh.has(key)) continue;
      this.#cache.drop(key);
      if (isSliceOver()) await others();
      if (run !== this.#run) return;
    }
    this.#revision = revision;
    this.#failures = 0;
    if (this.#synced) return;
    this.#synced = true;
    this.#reached();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }

  #reached(): void {
    if (this.#behind.length === 0 || !this.#synced) return;
    const revision = Number(this.#revision);
    const there = this.#behind.filter((one) => one.revision <= revision);
    this.#behind = this.#behind.filter((one) => one.revision > revision);
    for (const { resolve } of there) resolve();
  }

  async #follow(run: number): Promise<'ended' | 'expired'> {
    const { client, options, random, clock } = this.#setup;
    const startedMs = clock.monotonicMs();
    try {
      const watch = await client.watch<T>(this.resource, {
        ...selectionOf(options),
        resourceVersion: this.#revision,
        allowBookmarks: true,
        timeoutSeconds: WATCH_TIMEOUT_MIN_SECONDS + random.below(WATCH_TIMEOUT_MIN_SECONDS),
      });
      if (run !== this.#run) {
        watch.cancel();
        return 'ended';
      }
      this.#watch = watch;
      if (this.#behind.length > 0) watch.requestBookmark();
      // Yield periodically: one log entry can contain hundreds of changes, and every reader handles each of them.
      let taken = 0;
      for (let event = await watch.next(); event !== undefined; event = await watch.next()) {
        taken += 1;
        if (taken % CHANGES_A_SLICE === 0) await new Promise<void>((resolve) => clock.soon(resolve));
        if (run !== this.#run) return 'ended';
        this.#failures = 0;
        if (event.type === 'BOOKMARK') {
          this.#revision = event.resourceVersion;
          this.#reached();
          continue;
        }
        this.#revision = event.object.metadata?.resourceVersion ?? this.#revision;
        if (event.type === 'DELETED') this.#cache.drop(objectCacheKey(event.object), event.object);
        else this.#cache.put(options?.keep?.(event.object) ?? event.object);
        this.#reached();
      }
    } catch (error) {
      if (isApiError(error) && error.status === 410) {
        this.#log.info('the resourceVersion of a watch is too old; listing again', {
          resource: this.resource.resource,
        });
        return 'expired';
      }
      throw error;
    } finally {
      if (run === this.#run) {
        this.#watch?.cancel();
        this.#watch = undefined;
      }
    }
    // Pause if the server closes watches immediately, to avoid a busy loop.
    if (clock.monotonicMs() - startedMs < INFORMER_RETRY_MIN_MS && run === this.#run)
      await this.#pause(INFORMER_RETRY_MIN_MS);
    return 'ended';
  }

  #pause(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#retry = this.#setup.clock.after(delayMs, resolve);
    });
  }

  #later(run: number, error: unknown): void {
    const isLeaderless = isKontikiError(error, 'REPLICA_NO_LEADER') || isKontikiError(error, 'AGENT_NO_SERVER');
    const maxMs = isLeaderless ? LEADERLESS_RETRY_MAX_MS : INFORMER_RETRY_MAX_MS;
    const baseMs = backoffMs({ firstMs: INFORMER_RETRY_MIN_MS, maxMs }, this.#failures + 1);
    // Stop counting failures at the maximum delay, so that a long election does not lengthen the delay after a later,
    // unrelated failure.
    if (baseMs < maxMs) this.#failures += 1;
    // Add jitter as client-go does: up to the base delay again.
    const delayMs = baseMs + this.#setup.random.below(baseMs);
    // Without a leader every informer of every node would log this several times a minute; the node itself logs it once.
    const level = isLeaderless ? 'debug' : 'warn';
    this.#log[level]('list or watch failed; retrying', {
      resource: this.resource.resource,
      delayMs,
      error: errorMessageOf(error),
    });
    this.#retry = this.#setup.clock.after(delayMs, () => this.#launch(run));
  }
}

function selectionOf<T extends KubeObject>(options: InformerOptions<T> | undefined) {
  return {
    ...(options?.namespace === undefined ? {} : { namespace: options.namespace }),
    ...(options?.labelSelector === undefined ? {} : { labelSelector: options.labelSelector }),
    ...(options?.fieldSelector === undefined ? {} : { fieldSelector: options.fieldSelector }),
    ...(options?.isLean === true ? { isLean: true } : {}),
    ...(options?.metadataOnly === undefined ? {} : { metadataOnly: options.metadataOnly() }),
  };
}

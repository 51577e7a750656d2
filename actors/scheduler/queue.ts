/**
 * The queue of Pods that wait for a node. A Pod is ready (higher priority first), backing off, or unschedulable until a
 * relevant change. The plugins that rejected a Pod decide which changes are relevant (`mayHelp`).
 */
import { backoffMs } from '#src/base/backoff.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { SchedulerPlugin, SchedulingEvent } from './framework.ts';
import type { PodInfo } from './pod-info.ts';

/** The bounds of the back-off of a Pod that found no node. */
export const SCHEDULING_BACKOFF_MIN_MS = 1_000;
export const SCHEDULING_BACKOFF_MAX_MS = 10_000;
/** The time after which an unschedulable Pod is retried even without a change (Kubernetes: 5 minutes). */
export const UNSCHEDULABLE_RETRY_MAX_MS = 300_000;
/**
 * The maximum number of cluster changes that are evaluated individually. A larger number at once is treated as
 * "anything may have changed".
 */
const CHANGES_MAX = 64;

export interface QueuedPod {
  readonly key: string;
  readonly priority: number;
  readonly attempts: number;
}

interface Parked extends QueuedPod {
  pod: PodInfo;
  /** The plugins that rejected the Pod. */
  by: readonly SchedulerPlugin[];
  /** The end of the back-off, in monotonic time. Before it, no cluster change requeues the Pod. */
  notBeforeMs: number;
  /**
   * True if the Pod waits only for its back-off to end, because a relevant cluster change has happened or none is
   * needed.
   */
  isWanted: boolean;
  timer: Timer | undefined;
}

export class SchedulingQueue {
  readonly #clock: Clock;
  readonly #onReady: () => void;
  /** The ready Pods by priority, in the order of their arrival. */
  readonly #ready = new Map<number, Map<string, QueuedPod>>();
  readonly #parked = new Map<string, Parked>();
  /** The parked Pods that wait only for the end of their back-off, keyed by priority. */
  readonly #backingOff = new Map<number, Set<Parked>>();
  #changes: SchedulingEvent[] = [];
  /** The changes since the last `take`, which a Pod that was being scheduled may have missed. */
  #missed: SchedulingEvent[] = [];
  #isLooking = false;

  constructor(clock: Clock, onReady: () => void) {
    this.#clock = clock;
    this.#onReady = onReady;
  }

  get counts(): { active: number; backoff: number; unschedulable: number } {
    let active = 0;
    let backoff = 0;
    for (const waiters of this.#ready.values()) active += waiters.size;
    for (const { isWanted } of this.#parked.values()) if (isWanted) backoff += 1;
    return { active, backoff, unschedulable: this.#parked.size - backoff };
  }

  isParked(key: string): boolean {
    return this.#parked.has(key);
  }

  add(key: string, priority: number, attempts = 0): void {
    this.remove(key);
    const waiters = this.#ready.get(priority) ?? new Map<string, QueuedPod>();
    this.#ready.set(priority, waiters.set(key, { key, priority, attempts }));
    this.#onReady();
  }

  remove(key: string): void {
    const parked = this.#parked.get(key);
    parked?.timer?.cancel();
    this.#parked.delete(key);
    const others = parked && this.#backingOff.get(parked.priority);
    if (parked && others?.delete(parked) && others.size === 0) this.#backingOff.delete(parked.priority);
    for (const [priority, waiters] of this.#ready) {
      if (waiters.delete(key) && waiters.size === 0) this.#ready.delete(priority);
    }
  }

  take(most: number): QueuedPod[] {
    this.#missed = [];
    const taken: QueuedPod[] = [];
    for (const priority of [...this.#ready.keys()].toSorted((a, b) => b - a)) {
      const waiters = this.#ready.get(priority);
      for (const waiter of waiters?.values() ?? []) {
        if (taken.length >= most) return taken;
        taken.push(waiter);
        waiters?.delete(waiter.key);
      }
      this.#ready.delete(priority);
    }
    return taken;
  }

  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** Parks a Pod that found no node. `by` are the plugins that rejected it. */
  park(pod: PodInfo, attempts: number, by: readonly SchedulerPlugin[]): void {
    this.#wait(pod, attempts, by, false);
  }

  /** Retries the Pod after its back-off, because of an error or an operation that is still in progress. */
  backOff(pod: PodInfo, attempts: number): void {
    this.#wait(pod, attempts, [], true);
  }

  /** Makes matching Pods ready without back-off, since the change that they waited for has happened. */
  retryNow(matches: (pod: PodInfo) => boolean): void {
    for (const { pod, key, priority, attempts } of this.#parked.values()) {
      if (matches(pod)) this.add(key, priority, attempts);
    }
  }

  /** Records a cluster change. All changes of one event-loop turn are evaluated together at its end. */
  changed(change: SchedulingEvent): void {
    this.#missed = withOneMore(this.#missed, change);
    if (this.#parked.size === 0) return;
    this.#changes = withOneMore(this.#changes, change);
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#clock.endOfTurn(() => this.#check());
  }

  clear(): void {
    for (const { timer } of this.#parked.values()) timer?.cancel();
    this.#parked.clear();
    this.#backingOff.clear();
    this.#ready.clear();
    this.#changes = [];
    this.#missed = [];
  }

  #check(): void {
    this.#isLooking = false;
    const changes = this.#changes;
    this.#changes = [];
    const nowMs = this.#clock.monotonicMs();
    for (const parked of [...this.#parked.values()]) {
      if (parked.isWanted || !changes.some((change) => mayHelp(parked, change))) continue;
      parked.isWanted = true;
      parked.timer?.cancel();
      if (parked.notBeforeMs <= nowMs) this.#release(parked);
      else this.#after(parked, parked.notBeforeMs - nowMs);
    }
  }

  #wait(pod: PodInfo, attempts: number, by: readonly SchedulerPlugin[], isAgain: boolean): void {
    const { key, priority } = pod;
    const isWanted = isAgain || this.#missed.some((change) => mayHelp({ pod, by }, change));
    this.remove(key);
    const delayMs = backoffMs({ firstMs: SCHEDULING_BACKOFF_MIN_MS, maxMs: SCHEDULING_BACKOFF_MAX_MS }, attempts + 1);
    const notBeforeMs = this.#clock.monotonicMs() + delayMs;
    const parked: Parked = {
      key,
      priority,
      attempts: attempts + 1,
      pod,
      by,
      notBeforeMs,
      isWanted,
      timer: undefined,
    };
    this.#parked.set(key, parked);
    this.#after(parked, isWanted ? delayMs : UNSCHEDULABLE_RETRY_MAX_MS);
  }

  #after(parked: Parked, delayMs: number): void {
    parked.timer = this.#clock.after(delayMs, () => this.#release(parked));
    if (!parked.isWanted || parked.by.length === 0) return;
    const waiters = this.#backingOff.get(parked.priority) ?? new Set<Parked>();
    this.#backingOff.set(parked.priority, waiters.add(parked));
  }

  /**
   * Ends a Pod's back-off, and that of all higher-priority Pods. Otherwise this Pod would take their capacity, only to
   * be preempted a moment later.
   */
  #release(parked: Parked): void {
    const before = [...this.#backingOff].flatMap(([priority, waiters]) =>
      priority > parked.priority ? [...waiters] : [],
    );
    for (const { key, priority, attempts } of [...before, parked]) this.add(key, priority, attempts);
  }
}

function withOneMore(changes: SchedulingEvent[], change: SchedulingEvent): SchedulingEvent[] {
  if (changes.length >= CHANGES_MAX) return [{ type: 'anything' }];
  if (changes[0]?.type !== 'anything') changes.push(change);
  return changes;
}

function mayHelp({ pod, by }: Pick<Parked, 'pod' | 'by'>, change: SchedulingEvent): boolean {
  if (change.type === 'anything' || by.length === 0) return true;
  return by.some((plugin) => plugin.mayHelp?.(pod, change) ?? true);
}

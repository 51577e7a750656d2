/**
 * Reconstructs causality for a latency breakdown: finds the write that triggered an API call, from the records of all
 * nodes. Pure.
 *
 * Controllers and other components ("actors") decide from state and not from messages, so no write names its cause. But
 * each actor of a Deployment reads only a few objects, and acts when one of them changes. The cause of a call is
 * therefore the last of these changes that had reached the actor's node when the call began. The actor's own writes are
 * no causes. If they were, the way of one Pod would turn into the way of another wherever an actor was still busy with
 * that other Pod; they count as waits instead.
 */
import type { RecordedCall, RecordedStep, StepTime } from '#src/base/recorded-steps.ts';

export type WaterfallActor = 'user' | 'Deployment' | 'ReplicaSet' | 'scheduler' | 'kubelet' | 'Service' | 'proxy';

/** All controllers write under one identity, so the controller follows from what is written. */
export function actorOfCall({ caller, resource, operation }: RecordedCall): WaterfallActor {
  if (caller !== 'controllers') return caller;
  if (resource === 'endpointslices') return 'Service';
  return resource === 'pods' || (resource === 'replicasets' && operation === 'status') ? 'ReplicaSet' : 'Deployment';
}

/** Compares two times of one node. */
export const isEarlier = (a: StepTime, b: StepTime): boolean =>
  a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);

export class CausalRecords {
  /** All calls, in the order in which they began. */
  readonly calls: readonly RecordedCall[];
  /** The write that made each revision, in the order of revisions. */
  readonly commits: readonly RecordedCall[];
  readonly #byPod: ReadonlyMap<string | undefined, RecordedCall[]>;
  readonly #byActor: ReadonlyMap<string, RecordedCall[]>;
  readonly #causes = new Map<RecordedCall, RecordedCall | undefined>();
  /** The user's write from which each commit has come. */
  readonly #origins = new Map<RecordedCall, RecordedCall | undefined>();
  readonly #progress: ReadonlySet<RecordedCall>;
  readonly #revisionsWithoutAuthor: readonly number[];
  readonly #arrivals = new Map<number, Map<string, StepTime>>();
  readonly #cacheLagMs: number;

  /** `cacheLagMs` is the time by which the experiment delays the caches of controllers and scheduler. */
  constructor(steps: readonly RecordedStep[], cacheLagMs = 0) {
    this.#cacheLagMs = cacheLagMs;
    this.calls = steps.filter((step) => step.type !== 'arrival').sort((a, b) => a.began.atMs - b.began.atMs);
    const commits = new Map<number, RecordedCall>();
    // A write that changes nothing is answered with the revision of an earlier write, which must stay its author.
    for (const call of this.calls)
      if (call.revision !== undefined && !commits.has(call.revision)) commits.set(call.revision, call);
    this.commits = [...commits].sort(([a], [b]) => a - b).map(([, call]) => call);
    this.#byPod = Map.groupBy(this.commits, ({ podUid }) => podUid);
    this.#byActor = Map.groupBy(this.calls, (call) => `${actorOfCall(call)} ${call.node}`);
    for (const step of steps) {
      if (step.type !== 'arrival') continue;
      const nodes = this.#arrivals.get(step.revision) ?? new Map<string, StepTime>();
      // A node may have several watches of one resource. Its records are in order, so this keeps the first.
      if (!nodes.has(step.node)) nodes.set(step.node, step.at);
      this.#arrivals.set(step.revision, nodes);
    }
    this.#progress = progressAmong(this.commits);
    this.#revisionsWithoutAuthor = [...this.#arrivals.keys()].filter((revision) => !commits.has(revision));
    for (const write of this.commits) {
      const cause = this.#findCause(write);
      this.#causes.set(write, cause);
      this.#origins.set(write, write.caller === 'user' ? write : cause && this.#origins.get(cause));
    }
  }

  /** The time at which the first node had applied a write; undefined if no watch has delivered it. */
  committedMs({ revision = 0 }: RecordedCall): number | undefined {
    const times = [...(this.#arrivals.get(revision)?.values() ?? [])].map(({ atMs }) => atMs);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  /** The time at which the actor of `call` learned of `write`; undefined if it had not when it made the call. */
  arrivalBefore({ revision = 0 }: RecordedCall, call: RecordedCall): StepTime | undefined {
    const at = this.#arrivals.get(revision)?.get(call.node);
    if (at === undefined) return undefined;
    const isLate = this.#cacheLagMs > 0 && (call.caller === 'controllers' || call.caller === 'scheduler');
    // The delay is a timer, whose due time is rounded differently from this sum.
    const seen = isLate ? { ...at, atMs: at.atMs + this.#cacheLagMs - 1e-6 } : at;
    return isEarlier(seen, call.began) ? seen : undefined;
  }

  /** Returns all calls that the actor of this call has made on the same node. */
  callsOfSameActor(call: RecordedCall): readonly RecordedCall[] {
    return this.#byActor.get(`${actorOfCall(call)} ${call.node}`) ?? [];
  }

  /** Returns the write that led to this one; undefined if the records do not show it. */
  #findCause(call: RecordedCall): RecordedCall | undefined {
    const actor = actorOfCall(call);
    const candidates =
      (actor === 'scheduler' || actor === 'kubelet' ? this.#byPod.get(call.podUid) : this.commits) ?? [];
    const hasArrived = (write: RecordedCall): boolean =>
      (isOrderTo(call, write) || this.#progress.has(write)) &&
      isInputOf(call, write) &&
      this.arrivalBefore(write, call) !== undefined;
    const order = candidates.findLast((write) => isOrderTo(call, write) && hasArrived(write));
    if (order === undefined) return undefined;
    // The Pods of an earlier change go on reporting while the next change begins. Such a report may be the last thing
    // that the actor hears, but the actor would have acted without it. Taking it for the cause would time the new Pod
    // from the user's previous write. So only the order and what has come from the same write of the user count.
    const origin = this.#origins.get(order);
    const cause = candidates.findLast((write) => this.#origins.get(write) === origin && hasArrived(write))!;
    const isBetween = (revision: number): boolean => revision > cause.revision! && revision < call.revision!;
    // The true cause may be a write whose record was lost with its node. Its time would then pass for a timer.
    if (this.#revisionsWithoutAuthor.some(isBetween)) return undefined;
    // A ReplicaSet that had reached its size creates a Pod because one was lost, and not because of its last resize.
    const isReplacement =
      call.resource === 'pods' &&
      call.operation === 'create' &&
      candidates.some(
        ({ resource, replicaSet, isReady, revision }) =>
          resource === 'replicasets' && replicaSet === call.replicaSet && isReady === true && isBetween(revision!),
      );
    return isReplacement ? undefined : cause;
  }

  /** Returns the writes that led to `last`, beginning with the user's; undefined if the chain does not reach a user. */
  chainTo(last: RecordedCall): RecordedCall[] | undefined {
    if (this.#origins.get(last) === undefined) return undefined;
    const chain: RecordedCall[] = [];
    // Each cause has a lower revision than its effect, so the chain is finite.
    for (let write: RecordedCall | undefined = last; write !== undefined; write = this.#causes.get(write))
      chain.push(write);
    return chain.reverse();
  }

  /** Returns the calls from the user's write to the first rules that lead to the Pod; undefined if one is missing. */
  chainToTraffic(podUid: string): RecordedCall[] | undefined {
    const ready = this.#byPod.get(podUid)?.find(({ isReady }) => isReady);
    const slice = this.commits.find(({ endpoints }) => endpoints?.[podUid] !== undefined);
    if (ready === undefined || slice === undefined || !this.arrivalBefore(ready, slice)) return undefined;
    // Addresses are used again, so rules count only if they were made after this Pod had entered the slice.
    const [rules] = this.calls
      .filter((call) => call.addresses?.includes(slice.endpoints![podUid]!) === true && this.arrivalBefore(slice, call))
      .sort((a, b) => a.ended.atMs - b.ended.atMs);
    const start = this.chainTo(ready);
    return start && rules && [...start, slice, rules];
  }
}

/**
 * Returns the statuses that let a rollout go on: a Pod has become ready, or a ReplicaSet has other counts. Other statuses
 * wake a controller too, such as that of a terminating Pod. One that arrives while the controller pauses between two runs
 * would pass for the cause of its next write, and add a commit that the rollout has not waited for.
 */
function progressAmong(commits: readonly RecordedCall[]): Set<RecordedCall> {
  const progress = new Set<RecordedCall>();
  const previous = new Map<string | undefined, RecordedCall>();
  for (const write of commits) {
    if (write.operation !== 'status' || write.resource === 'deployments') continue;
    const subject = write.podUid ?? write.replicaSet;
    const before = previous.get(subject);
    const isProgress =
      write.resource === 'pods' ? write.isReady === true && before?.isReady !== true : write.counts !== before?.counts;
    if (isProgress) progress.add(write);
    previous.set(subject, write);
  }
  return progress;
}

/** Returns true if this input says what the actor is to do. Its other inputs report how far that has come. */
const isOrderTo = (call: RecordedCall, write: RecordedCall): boolean =>
  call.caller !== 'controllers' || (write.operation !== 'status' && write.resource !== 'pods');

/** Returns true if `write` is another actor's change of an object that the actor of `call` decides from. */
function isInputOf(call: RecordedCall, write: RecordedCall): boolean {
  const actor = actorOfCall(call);
  if (actorOfCall(write) === actor || write.revision! >= call.revision!) return false;
  switch (actor) {
    case 'Deployment':
      return write.resource === 'deployments' || write.resource === 'replicasets';
    case 'ReplicaSet':
      // Pods are created and deleted because of the ReplicaSet's size. Only its status follows the changes of its Pods.
      return write.replicaSet === call.replicaSet && (write.resource === 'replicasets' || call.operation === 'status');
    case 'scheduler':
    case 'kubelet':
      return write.podUid === call.podUid;
    case 'user':
    case 'Service':
    case 'proxy':
      return false;
  }
}

/** Splits the latency of a causal chain of API calls into consecutive waits, without gaps or overlaps. Pure. */
import { assert } from '#src/base/errors.ts';
import type { RecordedCall, StepTime } from '#src/base/recorded-steps.ts';
import { actorOfCall, type CausalRecords, isEarlier } from './causes.ts';
import type { WaitKind, WaterfallWait } from './waterfall.ts';

/** Real processes read one clock through different offsets, which differ by less than this. */
const CLOCK_ERROR_MS = 5;

const KINDS: Readonly<Record<string, string>> = {
  deployments: 'Deployment',
  replicasets: 'ReplicaSet',
  pods: 'Pod',
  endpointslices: 'EndpointSlice',
  configmaps: 'ConfigMap',
  secrets: 'Secret',
  nodes: 'Node',
  serviceaccounts: 'ServiceAccount',
};
const MACHINE_CALLS: Readonly<Record<string, string>> = {
  token: 'request token',
  volumes: 'write volumes',
  image: 'get image',
  sandbox: 'create sandbox',
  network: 'attach network',
  container: 'create container',
  start: 'start container',
  rules: 'apply rules',
};

/** A wait that ends at `toMs` on the shared clock. It begins where the wait before it ends. */
type WaitEnd = Omit<WaterfallWait, 'fromMs'>;

/**
 * Returns a function that gives the waits from the first call of a chain to the end of its last, or undefined if a record
 * is missing.
 */
export function createWaitDivider(
  records: CausalRecords,
): (chain: readonly RecordedCall[]) => WaterfallWait[] | undefined {
  // The Pods of a rollout share most of their ways, so each step is divided once. One write of a slice has another cause
  // for each of its Pods, which is why both calls are the key.
  const known = new Map<RecordedCall, Map<RecordedCall | undefined, WaitEnd[] | undefined>>();
  return (chain) => {
    const steps = chain.map((call, at) => {
      const cause = chain[at - 1];
      const byCause = known.get(call) ?? new Map<RecordedCall | undefined, WaitEnd[] | undefined>();
      if (!byCause.has(cause)) known.set(call, byCause.set(cause, waitsOfStep(records, call, cause)));
      return byCause.get(cause);
    });
    return steps.every((step) => step !== undefined) ? joinWaits(steps.flat(), chain[0]!.began.atMs) : undefined;
  };
}

/** Returns the waits from the commit of `cause` to the commit or the end of `call`. */
function waitsOfStep(
  records: CausalRecords,
  call: RecordedCall,
  cause: RecordedCall | undefined,
): WaitEnd[] | undefined {
  const who = { actor: actorOfCall(call), node: call.node };
  const toMs = call.type === 'write' ? records.committedMs(call) : call.ended.atMs;
  if (toMs === undefined) return undefined;
  const last: WaitEnd = { ...who, kind: call.type === 'write' ? 'commit' : 'runtime', what: describeCall(call), toMs };
  if (cause === undefined) return [last];
  const arrival = records.arrivalBefore(cause, call);
  assert(arrival !== undefined, `revision ${cause.revision} is a cause on ${call.node}, but has not arrived there`);
  return [
    { ...who, kind: 'link', what: `watch ${KINDS[cause.resource!]}`, toMs: arrival.atMs },
    ...waitsBeforeCall(records, call, arrival).map((wait) => ({ ...who, ...wait })),
    last,
  ];
}

function describeCall({ operation, resource = '', type, revision, isReady }: RecordedCall): string {
  const kind = KINDS[resource];
  if (kind === undefined) return MACHINE_CALLS[operation] ?? operation;
  const status = resource === 'pods' && isReady === true ? 'Pod is ready' : `status of ${kind}`;
  const text = operation === 'status' ? status : `${operation} ${kind}`;
  return type === 'write' && revision === undefined ? `${text} (failed)` : text;
}

/**
 * Divides the time from the arrival of a cause to the actor's call. Each moment goes to the first of the actor's blocking
 * calls that was under way. Of the rest, the time in which the process worked is `work`. An idle process that has its
 * input and makes no call waits for a timer.
 */
function waitsBeforeCall(
  records: CausalRecords,
  call: RecordedCall,
  arrival: StepTime,
): Pick<WaitEnd, 'kind' | 'what' | 'toMs'>[] {
  const blockers = blockersOf(records, call, arrival);
  const times = [arrival, call.began, ...blockers.flatMap(({ from, blocker }) => [from, blocker.ended])]
    .filter((time) => !isEarlier(time, arrival))
    .sort((a, b) => a.atMs - b.atMs || a.order - b.order);
  return times.slice(1).flatMap((to, at): Pick<WaitEnd, 'kind' | 'what' | 'toMs'>[] => {
    const from = times[at]!;
    const found = blockers.find((one) => one.from.atMs <= from.atMs && to.atMs <= one.blocker.ended.atMs);
    if (found !== undefined) return [{ kind: found.kind, what: found.what, toMs: to.atMs }];
    const workMs = Math.min(Math.max(0, to.busyMs - from.busyMs), to.atMs - from.atMs);
    return [
      { kind: 'timer', what: 'timer', toMs: to.atMs - workMs },
      { kind: 'work', what: 'processor', toMs: to.atMs },
    ];
  });
}

interface Blocker {
  blocker: RecordedCall;
  /** The time from which the call has kept the actor waiting. */
  from: StepTime;
  kind: WaitKind;
  what: string;
}

/** Returns the calls that the actor had to finish before `call`, the most specific first. */
function blockersOf(records: CausalRecords, call: RecordedCall, arrival: StepTime): Blocker[] {
  const actor = actorOfCall(call);
  const own = records
    .callsOfSameActor(call)
    .filter(
      (one) =>
        isEarlier(arrival, one.ended) &&
        isEarlier(one.ended, call.began) &&
        (actor !== 'ReplicaSet' || one.replicaSet === call.replicaSet),
    );
  const blocking = (blocker: RecordedCall, notBefore: StepTime): Blocker => {
    const isWhole = isEarlier(notBefore, blocker.began);
    const what = describeCall(blocker);
    if (blocker.type === 'rules') return { blocker, from: blocker.began, kind: 'runtime', what: 'earlier rules' };
    if (blocker.type !== 'write')
      return { blocker, from: blocker.began, kind: blocker.type === 'read' ? 'read' : 'runtime', what };
    // A write that began after the cause had arrived is one more commit on this way. An older one was only in the way.
    if (isWhole) return { blocker, from: blocker.began, kind: 'commit', what };
    return { blocker, from: notBefore, kind: 'queue', what: `behind ${what}` };
  };
  if (actor !== 'kubelet') return own.map((one) => blocking(one, arrival));

  // A kubelet starts Pods and writes statuses side by side. Until the container runs, the Pod waits for its own calls,
  // for reads, and for the engine's work on other Pods. After that it waits only for the writer of statuses.
  const ofPod = own.filter(({ type, podUid }) => type !== 'write' && podUid === call.podUid);
  const started = ofPod.at(-1)?.ended ?? arrival;
  const shared = own.filter((one) => one.type !== 'write' && !ofPod.includes(one) && isEarlier(one.ended, started));
  // Calls for an image or a ConfigMap name no Pod. This Pod's image is the first that is asked for after its sandbox.
  const sandbox = ofPod.find(({ operation }) => operation === 'sandbox')?.ended ?? arrival;
  const image = shared.find(({ operation, began }) => operation === 'image' && isEarlier(sandbox, began));
  const unnamed = shared.filter((one) => one === image || (one.type === 'read' && one.podUid === undefined));
  return [
    ...[...ofPod, ...unnamed].map((one) => blocking(one, arrival)),
    ...shared.map((one) => ({ ...blocking(one, arrival), what: 'other Pods' })),
    ...own
      .filter(({ type, ended }) => type === 'write' && isEarlier(started, ended))
      .map((one) => blocking(one, started)),
  ];
}

/** Drops the waits that took no time, and joins neighbours that are the same. */
function joinWaits(ends: readonly WaitEnd[], beganMs: number): WaterfallWait[] {
  const waits: WaterfallWait[] = [];
  for (const end of ends) {
    const last = waits.at(-1);
    const fromMs = last?.toMs ?? 0;
    const tookMs = end.toMs - beganMs - fromMs;
    assert(tookMs > -CLOCK_ERROR_MS, `the wait '${end.what}' of ${end.actor} ends ${-tookMs} ms before it begins`);
    const toMs = fromMs + Math.max(0, tookMs);
    if (last?.actor === end.actor && last.kind === end.kind && last.what === end.what) last.toMs = toMs;
    else if (tookMs > 1e-3) waits.push({ ...end, fromMs, toMs });
  }
  return waits;
}

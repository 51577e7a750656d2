/**
 * The machine of a Node, as far as its health goes: it may fall silent and come back at any time.
 * After kubernetes/pkg/controller/nodelifecycle and tainteviction, 1.36.
 * Read next: plan.ts, which computes the facts.
 */
import type { Taint } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { type Attempts, setupLifecycle, timer } from '../machine.ts';
import type { Observation } from '../plan.ts';

/** The most Pods that one intent writes; the rest follows when these writes are seen. */
const PODS_MAX = 500;
/** The interval of checks while a node waits for others. */
const RECHECK_MS = 5_000;

export interface PodName {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
}

export type NodeIntent =
  | { readonly kind: 'writeTaints'; readonly taints: readonly Taint[] }
  | { readonly kind: 'markPodsNotReady'; readonly pods: readonly PodName[] }
  | { readonly kind: 'evictPods'; readonly pods: readonly PodName[] }
  /** Removes terminating Pods that no kubelet is left to stop. */
  | { readonly kind: 'removePods'; readonly pods: readonly PodName[] };

export type Readiness = 'True' | 'False' | 'Unknown';

export interface Evictions {
  /** Pods whose tolerations have run out. */
  readonly due: readonly Pod[];
  /** The time until the next is due; undefined if none is going to be. */
  readonly nextMs: number | undefined;
}

/** `status` is set when the node is silent and its conditions do not say so yet. */
export interface NodeFacts extends Observation {
  readonly ready: Readiness;
  /** The rest of its grace time; 0 once it is silent. */
  readonly graceLeftMs: number;
  /** It is silent, and so is every other node. */
  readonly isEveryNodeSilent: boolean;
  /** It is unwell, and its zone's limit does not let it lose its Pods yet. */
  readonly isRateLimited: boolean;
  /** The time until the limit lets it; undefined: not while its zone stays as it is. */
  readonly turnInMs: number | undefined;
  /** Its kubelet has reported that the machine is going down. */
  readonly isShuttingDown: boolean;
  /** It is being deleted, or has the out-of-service taint. */
  readonly isRemoved: boolean;
  /** The taints to write; undefined when the stored ones are right. */
  readonly taints: readonly Taint[] | undefined;
  /** The same for a node that is to keep its Pods: without the NoExecute taint. */
  readonly sparingTaints: readonly Taint[] | undefined;
  /** Pods that count as ready although nobody hears from their node. */
  readonly readyPods: readonly Pod[];
  /** Terminating Pods that no kubelet will stop. */
  readonly lostPods: readonly Pod[];
  /** A function, since the first call starts the clock of each taint. */
  readonly evictions: () => Evictions;
}

export const nodeMachine = setupLifecycle<NodeFacts, NodeIntent>()({
  id: 'node',
  intents: ['writeTaints', 'markPodsNotReady', 'evictPods', 'removePods'],
  guards: {
    hasFallenSilent: ({ event }) => event.facts.status !== undefined,
    isEveryNodeSilent: ({ event }) => event.facts.isEveryNodeSilent,
    isRateLimited: ({ event }) => event.facts.isRateLimited,
    needsTaints: ({ event }) => event.facts.taints !== undefined,
    needsSparingTaints: ({ event }) => event.facts.sparingTaints !== undefined,
    isEvictionNext: ({ context, event }) =>
      wasRefused(context, 'markPodsNotReady') && event.facts.evictions().due.length > 0,
    isRemovalNext: ({ context, event }) =>
      wasRefused(context, 'markPodsNotReady', 'evictPods') && event.facts.lostPods.length > 0,
    hasReadyPods: ({ event }) => event.facts.readyPods.length > 0,
    hasPodsToEvict: ({ event }) => event.facts.evictions().due.length > 0,
    hasLostPods: ({ event }) => event.facts.lostPods.length > 0,
    isReady: ({ event }) => event.facts.ready === 'True',
    isShuttingDown: ({ event }) => event.facts.isShuttingDown,
    reportsNotReady: ({ event }) => event.facts.ready === 'False',
    isHeard: ({ event }) => event.facts.graceLeftMs > 0,
    isRemoved: ({ event }) => event.facts.isRemoved,
  },
  actions: {
    writeTaints: ({ event: { facts } }) => facts.taints && { kind: 'writeTaints', taints: facts.taints },
    writeSparingTaints: ({ event: { facts } }) =>
      facts.sparingTaints && { kind: 'writeTaints', taints: facts.sparingTaints },
    markPodsNotReady: ({ event }) => ({ kind: 'markPodsNotReady', pods: namesOf(event.facts.readyPods) }),
    evictPods: ({ event }) => ({ kind: 'evictPods', pods: namesOf(event.facts.evictions().due) }),
    removePods: ({ event }) => ({ kind: 'removePods', pods: namesOf(event.facts.lostPods) }),
  },
  delays: {
    untilSilent: ({ event: { facts } }) => (facts.graceLeftMs > 0 ? facts.graceLeftMs : undefined),
    untilTurn: ({ event }) => Math.min(event.facts.turnInMs ?? RECHECK_MS, RECHECK_MS),
    untilEviction: ({ event }) => event.facts.evictions().nextMs,
  },
  timers: ['untilSilent'],
  states: {
    observing: {
      always: [
        // Users see the conditions before anything follows from them.
        { guard: 'hasFallenSilent', target: 'silent' },
        { guard: 'isEveryNodeSilent', target: 'suspending', actions: [timer('untilTurn')] },
        { guard: 'isRateLimited', target: 'holding', actions: [timer('untilTurn')] },
        { guard: 'needsTaints', target: 'tainting', actions: ['writeTaints'] },
        { target: 'checkingPods' },
      ],
    },
    // It is probably this leader that is cut off: nothing is evicted, and the Pods are assumed to keep serving.
    suspending: {
      always: [
        { guard: 'needsSparingTaints', target: 'tainting', actions: ['writeSparingTaints'] },
        { guard: 'hasLostPods', target: 'removingPods' },
        { target: 'suspended' },
      ],
    },
    holding: {
      always: [
        { guard: 'needsSparingTaints', target: 'tainting', actions: ['writeSparingTaints'] },
        { target: 'checkingPods' },
      ],
    },
    checkingPods: {
      entry: [timer('untilEviction')],
      always: [
        // The steps take turns after a refusal: a Pod whose update is always refused must not hold up the others.
        { guard: 'isEvictionNext', target: 'evicting' },
        { guard: 'isRemovalNext', target: 'removingPods' },
        { guard: 'hasReadyPods', target: 'markingPods' },
        { guard: 'hasPodsToEvict', target: 'evicting' },
        { guard: 'hasLostPods', target: 'removingPods' },
        { target: 'assessing' },
      ],
    },
    assessing: {
      always: [
        { guard: 'isRateLimited', target: 'held' },
        { guard: 'isReady', target: 'healthy' },
        { guard: 'isShuttingDown', target: 'shuttingDown' },
        { guard: 'reportsNotReady', target: 'notReady' },
        { guard: 'isHeard', target: 'recovering' },
        { guard: 'isRemoved', target: 'removed' },
        { target: 'tainted' },
      ],
    },
    silent: { meta: { formerName: 'marking' }, entry: ['writeStatus'] },
    tainting: { meta: {} },
    markingPods: { meta: {}, entry: ['markPodsNotReady'] },
    evicting: { meta: {}, entry: ['evictPods'] },
    removingPods: { meta: {}, entry: ['removePods'] },
    suspended: { meta: { waitsFor: 'a heartbeat from any node' } },
    held: {
      meta: {
        waitsFor: 'the eviction rate limit of its zone; nothing is evicted while most of its nodes are unreachable',
      },
    },
    healthy: {
      meta: {
        waitsFor: ({ graceLeftMs }) => `its Lease to be renewed within ${Math.ceil(graceLeftMs / 1000)} s`,
        isSettled: true,
      },
    },
    shuttingDown: { meta: { waitsFor: untilEviction, formerName: 'notReady' } },
    notReady: { meta: { waitsFor: untilEviction } },
    recovering: { meta: { waitsFor: 'the kubelet to report Ready' } },
    removed: { meta: { waitsFor: untilEviction, formerName: 'unreachable' } },
    tainted: { meta: { waitsFor: untilEviction, formerName: 'unreachable' } },
  },
});

function wasRefused({ failure }: Attempts, ...kinds: readonly NodeIntent['kind'][]): boolean {
  return kinds.some((kind) => kind === failure?.intent);
}

function namesOf(pods: readonly Pod[]): PodName[] {
  return pods
    .slice(0, PODS_MAX)
    .map(({ metadata: { namespace = '', name = '', uid = '' } }) => ({ namespace, name, uid }));
}

function untilEviction({ evictions }: NodeFacts): string {
  const { nextMs } = evictions();
  if (nextMs === undefined) return 'the node to be ready';
  return `the node to be ready; Pods are evicted in ${Math.ceil(nextMs / 1000)} s`;
}

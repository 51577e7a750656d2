/**
 * The node lifecycle controller, which detects unresponsive nodes and evicts their Pods. The decisions are in life.ts.
 * This file holds the leader's in-memory state about nodes, and silence-meter.ts measures how long each has been
 * unresponsive.
 */
import { createNodeHeartbeatMonitor, type NodeHeartbeatMonitor } from '#actors/node/silence-meter.ts';
import type { ReconcileWakeSource } from '#actors/controllers/wakes.ts';
import { earlyEvictionRules, replacesStatelessAtOnce } from '#actors/node/early-eviction.ts';
import { type NodeIntent, nodeMachine, type PodIdentity } from '#actors/node/life.ts';
import { isNodeOutOfService, type NodeInput, observeNode, podsWithCancelledEviction } from '#actors/node/plan.ts';
import { fencePodVolumes } from '#actors/node/volume-fencing.ts';
import { machineLossOf } from '#src/api/machine-conditions.ts';
import { findCondition, formatTime, isConditionTrue, withCondition } from '#src/api/object.ts';
import { lostMachineGraceMs, nodeGraceMsFromLease } from '#src/api/node-grace.ts';
import type { Node, Taint } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Write } from '#src/client/client.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type Controller, defineStateMachineController } from '#actors/controllers/define-controller.ts';
import { NODE_LEASE_NAMESPACE, BY_NODE_NAME_INDEX, type Informers } from '#actors/controllers/informers.ts';
import { buildDisruptionPatch, buildPodDeletion, failAndDeletePods } from '#actors/controllers/pod-writes.ts';
import { NODES, PODS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { REGION_LABEL, ZONE_LABEL } from '#src/api/well-known.ts';

const HEAD = { apiVersion: 'v1', kind: 'Node' };
const EVICTOR = 'taint-eviction-controller';

export const nodeLifecycleController: Controller = {
  reads: [NODES],
  host(context) {
    const { informers, clock, config } = context;
    const leaseGraceMs = (name: string): number =>
      Math.max(
        nodeGraceMsFromLease(
          informers.leases.get(NODE_LEASE_NAMESPACE, name)?.spec?.leaseDurationSeconds,
          config.nodeMonitorGraceMs,
        ),
        // A short Lease only serves an early move.
        config.movesPodsEarly ? 0 : config.nodeMonitorGraceMs,
      );
    const isLost = (name: string): boolean =>
      isLostBeforeLeaseEnds(informers.nodes.get(undefined, name), leaseGraceMs(name), config);
    const graceMs = (name: string): number =>
      isLost(name) ? lostMachineGraceMs(config.nodeMonitorGraceMs) : leaseGraceMs(name);
    const silence = createNodeHeartbeatMonitor({ ...context, graceMs: leaseGraceMs, isLost });
    // The health of zones goes by the Leases, because healthy nodes renew theirs less often than a lost one's grace period.
    const health = createNodeHealth({ clock, config, graceMs: leaseGraceMs, silence, nodes: informers.nodes });
    const { host, keys } = defineNodeController(context, health, { graceMs, leaseGraceMs }).host(context);
    const start = host.start.bind(host);
    const stop = host.stop.bind(host);
    let isLeading = false;
    host.start = (term) => {
      // Every node gets the full grace period from the start of this leadership.
      health.reset();
      silence.start();
      isLeading = true;
      start(term);
    };
    host.stop = () => {
      isLeading = false;
      silence.stop();
      stop();
    };
    informers.nodes.onChange((type, node, previous) => {
      if (!isLeading || type !== 'MODIFIED' || previous === undefined) return;
      for (const pod of podsWithCancelledEviction(previous, node, () =>
        informers.pods.byIndex(BY_NODE_NAME_INDEX, node.metadata.name ?? ''),
      )) {
        const message = `Cancelling deletion of Pod ${objectCacheKey(pod)}`;
        const note = { type: 'Normal', reason: 'TaintManagerEviction', message } as const;
        context.recorder(EVICTOR).record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, note);
      }
    });
    informers.nodes.onChange((type, node) => {
      if (!isLeading || type === 'MODIFIED') return;
      const name = node.metadata.name ?? '';
      const [reason, what] =
        type === 'ADDED'
          ? ['RegisteredNode', `Registered Node ${name} in Controller`]
          : ['RemovingNode', `Removing Node ${name} from Controller`];
      const message = `Node ${name} event: ${what}`;
      context.recorder('node-controller').record({ ...node, ...HEAD }, { type: 'Normal', reason, message });
    });
    return { host, keys };
  },
};

const isMachineLost = (node: Node | undefined): boolean => machineLossOf(node) !== undefined;

/** Whether the verdict on its machine makes a node unresponsive while its Lease is still valid. */
function isLostBeforeLeaseEnds(
  node: Node | undefined,
  leaseGraceMs: number,
  config: ControllerContext['config'],
): boolean {
  const loss = machineLossOf(node);
  const isCutOff = loss === 'MachineSilent' || loss === 'LargePacketsLost';
  // A node with replicated volumes has a short Lease. It lengthens that before it stops its processes on purpose.
  if (leaseGraceMs < config.nodeMonitorGraceMs) return isCutOff || loss === 'NoAnswer';
  // A node that joined with a longer time keeps it.
  return isCutOff && leaseGraceMs === config.nodeMonitorGraceMs && replacesStatelessAtOnce(config);
}

/** Defines the controller without its measurement of time, which `health` provides. The search has a model of that. */
export function defineNodeController(
  context: ControllerContext,
  health: NodeHealth,
  { graceMs, leaseGraceMs }: Record<'graceMs' | 'leaseGraceMs', (name: string) => number>,
): Controller {
  const { clock, config, informers } = context;
  const onPods = (names: readonly PodIdentity[]): Pod[] =>
    names.flatMap(({ namespace, name, uid }) => {
      const pod = informers.pods.get(namespace, name);
      return pod?.metadata.uid === uid ? [pod] : [];
    });
  const recordEvent = (component: string, type: 'Normal' | 'Warning', reason: string, textOf: (pod: Pod) => string) => {
    const recorder = context.recorder(component);
    return (pod: Pod) =>
      recorder.record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, { type, reason, message: textOf(pod) });
  };

  return defineStateMachineController<Node, NodeInput, NodeIntent>({
    ...HEAD,
    resource: NODES,
    component: 'node-controller',
    wakes: [
      wakesOf(health, graceMs),
      wakeWhenLeaseOfLostExpires(context, (name) => leaseGraceMs(name) - health.silentMs(name)),
    ],
    observe(node, { pods }) {
      const name = node.metadata.name ?? '';
      const silentMs = health.silentMs(name);
      if (isReady(node) && silentMs < graceMs(name)) health.recovered(name);
      else health.unwell.add(name);
      const own = { node, pods: pods.byIndex(BY_NODE_NAME_INDEX, name) };
      const silence = { silentMs, isUnheard: health.isUnheard(name), graceMs: graceMs(name) };
      return {
        ...own,
        ...silence,
        usualGraceMs: config.nodeMonitorGraceMs,
        taintedMs: (taint) => health.taintedMs(node, taint),
        podEvictionMs: config.podEvictionMs,
        ...earlyEvictionRules(context, own, { ...silence, leaseGraceMs: leaseGraceMs(name) }),
        turn: () => health.evictionSlotOf(node),
      };
    },
    facts: observeNode,
    machine: nodeMachine,
    perform: {
      async writeTaints({ taints }, act) {
        const spec = { ...act.object.spec, taints: [...taints] };
        await act.write([{ verb: 'update', resource: NODES, object: { ...act.object, spec } as Node }]);
      },
      async markPodsNotReady({ pods: names }, act) {
        const pods = onPods(names);
        const now = formatTime(clock.wallMs());
        // Use updates, which are conditional on the resourceVersion. If a Pod changes meanwhile, the next reconcile
        // decides again.
        const writes = pods.map((pod): Write => {
          const before = findCondition(pod.status?.conditions, 'Ready');
          const conditions = withCondition(pod.status?.conditions, { ...before, type: 'Ready', status: 'False' }, now);
          const object: Pod = { ...pod, status: { ...pod.status, conditions } };
          return { verb: 'update', resource: PODS, subresource: 'status', object };
        });
        await act.write(writes);
        pods.forEach(recordEvent('node-controller', 'Warning', 'NodeNotReady', () => 'Node is not ready'));
      },
      async evictPods({ pods: names }, act) {
        const pods = onPods(names);
        const why = {
          reason: 'DeletionByTaintManager',
          message: 'Taint manager: deleting due to NoExecute taint',
        };
        // Evict each Pod independently, so that one rejected status write does not block the others. The writes are
        // still batched.
        const evicted = await Promise.allSettled(
          pods.map(async (pod) => {
            // Set the DisruptionTarget condition, which a Job's podFailurePolicy reads.
            await act.write([buildDisruptionPatch(pod, why, clock.wallMs())]);
            await act.write([buildPodDeletion(pod)]);
          }),
        );
        const text = (pod: Pod): string => `Marking for deletion Pod ${objectCacheKey(pod)}`;
        pods
          .filter((_, at) => evicted[at]?.status === 'fulfilled')
          .forEach(recordEvent(EVICTOR, 'Normal', 'TaintManagerEviction', text));
        const refused = evicted.find(({ status }) => status === 'rejected') as PromiseRejectedResult | undefined;
        if (refused !== undefined) throw refused.reason;
      },
      async removePods({ pods }, act) {
        const remove = async (pod: Pod): Promise<void> => {
          // With the out-of-service taint, an administrator vouches that the machine is off.
          if (!isNodeOutOfService(act.object)) await fencePodVolumes(context, pod);
          await failAndDeletePods([pod], act.write);
        };
        // Remove each Pod independently, so that one failure does not block the others.
        const removed = await Promise.allSettled(onPods(pods).map(remove));
        for (const result of removed) if (result.status === 'rejected') throw result.reason;
      },
    },
  });
}

function wakesOf(health: NodeHealth, graceMs: (name: string) => number): ReconcileWakeSource {
  return (informers, wake) => {
    const isStale = (name: string): boolean => health.silentMs(name) >= graceMs(name);
    /** Wakes the unhealthy nodes, since the eviction rate limit may now allow them to proceed. */
    const wakeUnwell = (): void => {
      health.changed();
      for (const name of [...health.unwell]) wake(name);
    };
    const heardFrom = (name: string): void => {
      const wasStale = isStale(name);
      health.heardFrom(name);
      if (!wasStale) return;
      wake(name);
      wakeUnwell();
    };
    informers.leases.onChange((type, lease, previous) => {
      if (lease.metadata.namespace !== NODE_LEASE_NAMESPACE || type === 'DELETED') return;
      if (lease.spec?.renewTime !== previous?.spec?.renewTime) heardFrom(lease.metadata.name ?? '');
      // The pending timer was computed from the previous grace period.
      if (lease.spec?.leaseDurationSeconds !== previous?.spec?.leaseDurationSeconds) wake(lease.metadata.name ?? '');
    });
    informers.nodes.onChange((type, node, previous) => {
      const name = node.metadata.name ?? '';
      health.forgetRemovedTaints(node);
      if (type === 'DELETED') health.forget(name);
      else if (heartbeatOf(node) !== heartbeatOf(previous)) heardFrom(name);
      if (type === 'DELETED' || isReady(node) !== isReady(previous)) wakeUnwell();
    });
    wakeForPods(informers, wake, isStale);
  };
}

/** A lost machine counts as unresponsive already, so its own timer does not wake it for the Pods that had to wait. */
function wakeWhenLeaseOfLostExpires(
  { clock }: ControllerContext,
  leaseLeftMs: (name: string) => number,
): ReconcileWakeSource {
  return (informers, wake) => {
    informers.nodes.onChange(
      informers.whileActive((_, node, previous) => {
        if (!isMachineLost(node) || isMachineLost(previous)) return;
        const name = node.metadata.name ?? '';
        clock.after(Math.max(0, Math.ceil(leaseLeftMs(name))), () => wake(name));
      }),
    );
  };
}

/**
 * Wakes an unresponsive node when a Pod is bound to it or changes there. Healthy nodes need not process every change of
 * their Pods.
 */
function wakeForPods(informers: Informers, wake: (key: string) => void, isStale: (name: string) => boolean): void {
  informers.pods.onChange(
    informers.whileActive((_, pod, previous) => {
      const name = pod.spec?.nodeName ?? '';
      if (name === '' || (previous?.spec?.nodeName === name && !isStale(name))) return;
      const taints = informers.nodes.get(undefined, name)?.spec?.taints ?? [];
      if (isStale(name) || taints.some(({ effect }) => effect === 'NoExecute')) wake(name);
    }),
  );
}

const isReady = (node: Node | undefined): boolean => isConditionTrue(node?.status?.conditions, 'Ready');

/**
 * Returns the heartbeat time of the Ready condition, which only the kubelet writes. When this controller marks the node
 * Unknown, it leaves the time unchanged, or null if there was none.
 */
function heartbeatOf(node: Node | undefined): string {
  return findCondition(node?.status?.conditions, 'Ready')?.lastHeartbeatTime ?? '';
}

/** Zone states are recomputed after this long, or when a node becomes healthy or unhealthy. */
const ZONES_MS = 1_000;
/**
 * The fraction of the grace period after which a node counts as unresponsive when its zone's health is computed. It is
 * below 1 because nodes that fail together reach their deadlines up to one Lease renewal apart.
 */
const DOUBTFUL_SHARE = 0.75;

interface EvictionSlot {
  /** True if all zones are unresponsive. */
  readonly isAloneSilent: boolean;
  /** The time until the node's Pods may be evicted; undefined if they may not while the zone's state is unchanged. */
  readonly waitMs: number | undefined;
}

export interface NodeHealth {
  /** The nodes that were unresponsive or not Ready at their last reconcile. */
  readonly unwell: Set<string>;
  reset(): void;
  forget(name: string): void;
  /** Records that the node's Lease or heartbeat has changed. */
  heardFrom(name: string): void;
  silentMs(name: string): number;
  isUnheard(name: string): boolean;
  /** Forgets the age of each taint that the node has lost, so that it starts at 0 if the taint returns. */
  forgetRemovedTaints(node: Node): void;
  /** Returns the time since this leader first saw the taint on the node. */
  taintedMs(node: Node, taint: Taint): number;
  evictionSlotOf(node: Node): EvictionSlot;
  /** Releases the eviction slot of a node that has recovered. */
  recovered(name: string): void;
  /** Invalidates the cached zone states. */
  changed(): void;
}

/**
 * Creates the leader's in-memory state about nodes: how long each has been unresponsive, how long it has had its
 * taints, and whose Pods may be evicted next. All times are monotonic and start at the leader's election, since it has
 * not seen what happened before.
 */
function createNodeHealth(setup: {
  clock: Clock;
  config: { readonly nodeMonitorGraceMs: number };
  graceMs: (name: string) => number;
  silence: NodeHeartbeatMonitor;
  nodes: { list: () => Node[] };
}): NodeHealth {
  const { clock, config, graceMs, silence, nodes } = setup;
  /** The time at which this leader first saw each taint, keyed by node and then by taint. */
  const seen = new Map<string, Map<string, number>>();
  const turns = new Map<string, number>();
  const unwell = new Set<string>();
  const nextTurnMs = new Map<string, number>();
  let judged: { atMs: number; graceMsMax: number; zones: Map<string, Zone> } | undefined;

  const silentMs = (name: string): number => silence.silentMs(name);

  /**
   * Computes the zone states used for the decision about one node. If that node has a short grace period, the same
   * period is applied to all nodes, because nodes that failed at the same time would otherwise still appear healthy.
   */
  const zones = (judgedName: string): Map<string, Zone> => {
    const nowMs = clock.monotonicMs();
    const graceMsMax = graceMs(judgedName) < config.nodeMonitorGraceMs ? graceMs(judgedName) : Infinity;
    if (judged?.graceMsMax === graceMsMax && nowMs - judged.atMs < ZONES_MS) return judged.zones;
    const byZone = Map.groupBy(nodes.list(), zoneNameOf);
    const isWell = ({ metadata: { name = '' }, status }: Node): boolean =>
      isConditionTrue(status?.conditions, 'Ready') &&
      silentMs(name) < Math.min(graceMs(name), graceMsMax) * DOUBTFUL_SHARE;
    judged = {
      atMs: nowMs,
      graceMsMax,
      zones: new Map([...byZone].map(([name, all]) => [name, computeZoneHealth(all.map(isWell))])),
    };
    return judged.zones;
  };

  return {
    unwell,
    reset() {
      unwell.clear();
      seen.clear();
      turns.clear();
      nextTurnMs.clear();
      judged = undefined;
    },
    forget(name) {
      unwell.delete(name);
      silence.forget(name);
      seen.delete(name);
      turns.delete(name);
    },
    heardFrom: (name) => silence.heardFrom(name),
    isUnheard: (name) => silence.isUnheard(name),
    silentMs,
    forgetRemovedTaints({ metadata, spec }) {
      const taints = seen.get(metadata.name ?? '');
      if (taints === undefined) return;
      const keys = new Set((spec?.taints ?? []).map(keyOf));
      for (const key of taints.keys()) if (!keys.has(key)) taints.delete(key);
    },
    taintedMs({ metadata }, taint) {
      const nowMs = clock.monotonicMs();
      const taints = seen.get(metadata.name ?? '') ?? new Map<string, number>();
      seen.set(metadata.name ?? '', taints);
      const sinceMs = taints.get(keyOf(taint)) ?? nowMs;
      taints.set(keyOf(taint), sinceMs);
      return nowMs - sinceMs;
    },
    evictionSlotOf(node) {
      const name = node.metadata.name ?? '';
      const zoneName = zoneNameOf(node);
      const all = zones(name);
      const isAloneSilent = [...all.values()].every(({ state }) => state === 'full');
      const intervalMs = evictionIntervalMs(all.get(zoneName) ?? { state: 'normal', nodes: 1 });
      if (isAloneSilent || intervalMs === undefined) return { isAloneSilent, waitMs: undefined };
      const nowMs = clock.monotonicMs();
      const known = turns.get(name);
      if (known !== undefined) return { isAloneSilent, waitMs: Math.max(0, known - nowMs) };
      const turnMs = Math.max(nowMs, nextTurnMs.get(zoneName) ?? 0);
      turns.set(name, turnMs);
      nextTurnMs.set(zoneName, turnMs + intervalMs);
      return { isAloneSilent, waitMs: turnMs - nowMs };
    },
    recovered(name) {
      unwell.delete(name);
      turns.delete(name);
    },
    changed() {
      judged = undefined;
    },
  };
}

const keyOf = ({ key, value = '', effect }: Taint): string => `${key}=${value}:${effect}`;

/** The health of a zone. `partial`: most of its nodes are unresponsive. `full`: all are. */
export type ZoneHealth = 'normal' | 'partial' | 'full';

/** A zone counts as disrupted when at least this fraction of its nodes is unresponsive. */
const UNHEALTHY_SHARE = 0.55;
/** A zone with at most this many unresponsive nodes is never considered disrupted. */
const UNHEALTHY_NODES_MAX = 2;
/**
 * The largest number of nodes for which evictions stop completely in a disrupted zone. In a larger zone they only slow
 * down.
 */
const SMALL_ZONE_NODES_MAX = 50;
/** The default time between evictions from two nodes of one zone. */
const INTERVAL_MS = 10_000;
const SLOW_INTERVAL_MS = 100_000;

interface Zone {
  readonly state: ZoneHealth;
  readonly nodes: number;
}

function zoneNameOf({ metadata }: Node): string {
  const { labels } = metadata;
  return `${labels?.[REGION_LABEL] ?? ''}/${labels?.[ZONE_LABEL] ?? ''}`;
}

/**
 * Computes a zone's health, which determines its eviction rate limit. A single zone that is fully down is drained at
 * the usual rate, so that its work moves to the other zones. In a zone in which most nodes are unresponsive, evictions
 * stop, or slow down if the zone is large. If no zone responds, all evictions stop, since this leader is then probably
 * the one that is cut off. Pure. After kubernetes/pkg/controller/nodelifecycle (ComputeZoneState, handleDisruption),
 * 1.36.
 */
export function computeZoneHealth(isHealthy: readonly boolean[]): Zone {
  const nodes = isHealthy.length;
  const unhealthy = isHealthy.filter((is) => !is).length;
  if (unhealthy > 0 && unhealthy === nodes) return { state: 'full', nodes };
  const isDisrupted = unhealthy > UNHEALTHY_NODES_MAX && unhealthy / nodes >= UNHEALTHY_SHARE;
  return { state: isDisrupted ? 'partial' : 'normal', nodes };
}

/** Returns the interval between evictions from two nodes of a zone; undefined if evictions are stopped. */
export function evictionIntervalMs({ state, nodes }: Zone): number | undefined {
  if (state !== 'partial') return INTERVAL_MS;
  return nodes > SMALL_ZONE_NODES_MAX ? SLOW_INTERVAL_MS : undefined;
}

/** The fault `drain`: cordons nodes, evicts their Pods within the disruption budgets, and uncordons them again. */
import { isSparedFromFaults } from '#src/api/fault-target-pods.ts';
import { controllerOf } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodActive } from '#src/api/pod-state.ts';
import { NODES, PODS } from '#src/api/resources.ts';
import type { FaultRequest } from '#src/base/fault-request.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client } from '#src/client/client.ts';
import type { BegunFault } from './begun-fault.ts';
import { type DisruptionHost, PodDepartures } from './disruptions.ts';
import { podFaultRefusal, qualifiedPodName } from './targets.ts';

/**
 * A cordon is stored, so unlike other faults it outlives the process that was to end it, as after `kontiki down`. This
 * annotation is written with it, and names that node and its process. The node's next process lifts the cordon.
 */
const DRAINED_BY = 'kontiki/drained-by';
/** How long a budget may refuse all evictions. */
const BUDGET_MS = 60_000;
const STAYS_CORDONED = {
  part: 'faults',
  effect: 'A node that a fault has drained may stay cordoned.',
  afterMs: 300_000,
};

interface DrainHost extends DisruptionHost {
  log: Log;
  self: string;
  startId: string;
}

export async function drainNodes(host: DrainHost, nodes: string[], { forMs }: FaultRequest): Promise<BegunFault> {
  const { client, clock, self, startId } = host;
  for (const node of nodes)
    if ((await client.get<Node>(NODES, node)).spec?.unschedulable)
      throw podFaultRefusal(
        `${node} is cordoned already; wait for the end of its drain, or run 'kubectl uncordon ${node}'`,
      );
  const mark = `${self} ${startId}`;
  const uncordon = (): Promise<void> => liftCordons(host, (node, by) => by === mark && nodes.includes(node));
  const pods: Pod[] = [];
  try {
    for (const node of nodes) await setCordon(client, node, mark);
    for (const node of nodes)
      pods.push(...(await client.list<Pod>(PODS, { fieldSelector: `spec.nodeName=${node}` })).items.filter(isDrained));
  } catch (error) {
    void uncordon();
    throw error;
  }
  const departures = new PodDepartures(host, pods);
  /** The Pods that are still to be evicted, each with the last refusal. */
  const staying = new Map(pods.map((pod) => [pod, 'the fault was ended early']));
  const evictAll = async (): Promise<boolean> => {
    for (const pod of staying.keys()) {
      const refusal = departures.isGone(pod) ? undefined : await evict(client, pod);
      if (refusal === undefined) staying.delete(pod);
      else staying.set(pod, refusal);
    }
    return pods.every(departures.isGone);
  };
  const due = Promise.withResolvers<void>();
  return {
    pods: pods.map(qualifiedPodName),
    nodes,
    endEarly() {
      departures.stop();
      due.resolve();
    },
    async run() {
      try {
        await departures.until(departures.graceMs + BUDGET_MS, evictAll);
        const timer = clock.after(forMs, due.resolve);
        await due.promise;
        timer.cancel();
      } finally {
        await uncordon();
      }
      if (pods.length === 0)
        return nodes.map((node) => ({ pod: '', node, acted: false, did: 'had no Pod to evict', notReached: [] }));
      return departures.effects('evicted', (pod) =>
        staying.has(pod) ? `not evicted: ${staying.get(pod)}` : 'evicted, but still terminating',
      );
    },
  };
}

export const endAbandonedDrains = (host: DrainHost): void =>
  void liftCordons(host, (_node, by) => by.startsWith(`${host.self} `) && !by.endsWith(host.startId));

/** Keeps trying until the cluster has a quorum. */
function liftCordons({ client, clock, log }: DrainHost, isOver: (node: string, by: string) => boolean): Promise<void> {
  const lifted = Promise.withResolvers<void>();
  const loop = createLoop({
    clock,
    log,
    problem: STAYS_CORDONED,
    failed: (error) => log.debug('failed to end drains; retrying', { error: errorMessageOf(error) }),
    pauseMs: 1000,
    retryMsMax: 10_000,
    async run() {
      for (const {
        metadata: { name = '', annotations },
      } of (await client.list<Node>(NODES, {})).items)
        if (isOver(name, annotations?.[DRAINED_BY] ?? '')) await setCordon(client, name, null);
      loop.stop();
      lifted.resolve();
    },
  });
  loop.start(1);
  return lifted.promise;
}

async function setCordon(client: Client, node: string, by: string | null): Promise<void> {
  const body = { metadata: { annotations: { [DRAINED_BY]: by } }, spec: { unschedulable: by === null ? null : true } };
  await client.patch(NODES, node, { type: 'merge', body });
}

/** A static Pod belongs to its Node. */
const isDrained = (pod: Pod): boolean =>
  isPodActive(pod) && !isSparedFromFaults(pod) && !['DaemonSet', 'Node'].includes(controllerOf(pod)?.kind ?? '');

/** Returns the reason of a refusal. */
async function evict(
  client: Client,
  { metadata: { name = '', namespace = '', uid } }: Pod,
): Promise<string | undefined> {
  const eviction = {
    apiVersion: 'policy/v1',
    kind: 'Eviction',
    metadata: { name, namespace },
    deleteOptions: { preconditions: { uid } },
  };
  return await client
    .batch([{ verb: 'evict', name, namespace, eviction }])
    .then(([result]) => (result!.ok ? undefined : errorMessageOf(result!.error)), errorMessageOf);
}

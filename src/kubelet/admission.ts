/**
 * Admits or rejects each Pod once, based on the Node object and the Pods that the node has already admitted.
 * Read next: admission-rules.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { checkPodAdmission, type PodAdmissionRejection } from './admission-rules.ts';
import { allocatableOf, type KubeletConfig } from './config.ts';
import type { AdmissionCandidate, AdmitPod, KubeletDependencies } from './parts.ts';
import type { PodWorkerContext } from './pod/pod-worker-context.ts';
import { isCriticalPod } from './preemption.ts';

const NODES = { group: '', version: 'v1', resource: 'nodes' };

/**
 * The back-off before a rejected Pod is marked Failed. A ReplicaSet replaces a failed Pod at once, so a template that
 * names an unsuitable node would cause a tight loop. Each further Pod of the same controller therefore waits longer.
 */
const HOLD_MS = 1000;
const HOLD_MS_MAX = 300_000;

/**
 * Creates the kubelet's Pod admission. `admitted` returns the Pods that the node has admitted and that have not
 * terminated.
 */
export function createPodAdmission(options: {
  client: Client;
  clock: Clock;
  config: KubeletConfig;
  /** This node's Node object in the cache; undefined until it has arrived. */
  cachedNode: () => Node | undefined;
  pressures: () => { type: string }[];
  admitted: () => Pod[];
  /** Preempts other Pods for a Pod that was admitted although it does not fit. */
  makeRoom: (pod: Pod, node: Node) => void;
}): AdmitPod {
  const { client, clock, config } = options;
  /** The back-off state, keyed by the uid of the controller whose Pod was rejected here. */
  const holds = new Map<string, { untilMs: number; holdMs: number }>();

  function isHeld(pod: Pod): boolean {
    const owner = controllerOf(pod)?.uid;
    if (owner === undefined) return false;
    const nowMs = clock.monotonicMs();
    if (nowMs < (holds.get(owner)?.untilMs ?? 0)) return true;
    for (const [uid, { untilMs }] of holds) if (nowMs - untilMs > HOLD_MS_MAX) holds.delete(uid);
    const holdMs = Math.min(HOLD_MS_MAX, 2 * (holds.get(owner)?.holdMs ?? HOLD_MS / 2));
    holds.set(owner, { untilMs: nowMs + holdMs, holdMs });
    return false;
  }

  /**
   * Reads this node's Node object, which has the labels and taints that others wrote. Until it exists, the node's own
   * settings are used instead.
   */
  async function ownNode(freshness: { resourceVersion?: string }): Promise<Node> {
    try {
      return await client.get<Node>(NODES, config.nodeName, freshness);
    } catch (error) {
      if (isApiError(error, 'NotFound') || freshness.resourceVersion !== undefined) return presumedNode(config);
      throw error;
    }
  }

  const judge = ({ pod }: AdmissionCandidate, node: Node): PodAdmissionRejection | undefined =>
    checkPodAdmission(pod, {
      node,
      pressures: options.pressures().map(({ type }) => type),
      others: options.admitted().filter(({ metadata }) => metadata.uid !== pod.metadata.uid),
    });

  return async (applicant) => {
    // The workers of all Pods that arrived together must exist before one of them is judged, so this always yields.
    const cached = await Promise.resolve(options.cachedNode());
    let node = cached ?? (await ownNode({ resourceVersion: '0' }));
    let refusal = judge(applicant, node);
    // The cache saves an agent a round trip for each Pod. But a rejection is final, and the watch of Nodes may lag behind
    // the watch that brought the Pod, so the cache alone rejects nothing.
    if (refusal && cached) refusal = judge(applicant, (node = await ownNode({ resourceVersion: '0' })));
    // The Node is read again, because the local state may lack a label that was set a moment ago.
    if (refusal?.reason === 'NodeAffinity') refusal = judge(applicant, (node = await ownNode({})));
    // No `await` may come between the decision and this assignment, or two Pods that are admitted concurrently could
    // get the same port.
    if (refusal) return { ...refusal, isHeld: isHeld(applicant.pod) };
    applicant.isAdmitted = true;
    if (isCriticalPod(applicant.pod)) options.makeRoom(applicant.pod, node);
    return undefined;
  };
}

function presumedNode(config: KubeletConfig): Node {
  const { nodeName, labels, system, diskBytes = 0, podsMax } = config;
  const { cpuMillis, memoryBytes } = allocatableOf(config);
  const own = {
    'kubernetes.io/hostname': nodeName,
    'kubernetes.io/os': system.os,
    'kubernetes.io/arch': system.architecture,
  };
  const allocatable = {
    cpu: `${cpuMillis}m`,
    memory: String(memoryBytes),
    'ephemeral-storage': String(diskBytes),
    pods: String(podsMax),
  };
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name: nodeName, labels: { ...own, ...labels } },
    status: { allocatable },
  };
}

/**
 * Returns true if the node admits the Pod. It also returns false if the API cannot respond yet; admission is then
 * retried.
 */
export async function tryAdmitPod(
  { admit, log }: KubeletDependencies,
  worker: PodWorkerContext & AdmissionCandidate,
): Promise<boolean> {
  try {
    const refusal = await admit(worker);
    if (refusal === undefined) return true;
    if (worker.closed) return false;
    if (refusal.isHeld) worker.reports.event('Warning', refusal.reason, refusal.message);
    else worker.ending.reject(refusal.reason, refusal.message);
  } catch (error) {
    log.debug('failed to run the admission checks for a Pod; retrying', {
      pod: worker.pod.metadata.name,
      error: errorMessageOf(error),
    });
  }
  return false;
}

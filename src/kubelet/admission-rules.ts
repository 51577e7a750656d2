/**
 * Decides which Pods a node admits. All Pods are checked, because a Pod with `nodeName` bypassed the scheduler, and a
 * node's labels may have changed since scheduling. The order, reasons and messages are those of Kubernetes' kubelet
 * 1.36.
 */
import { hostPortsOf, isHostPortTaken } from '#src/api/host-ports.ts';
import { matchesNodeSelection, toleratesAllTaints } from '#src/api/node-fit.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { qosClassOf } from '#src/api/pod-qos.ts';
import { addResourceAmounts, nodeAllocatable, podRequests, type ResourceAmounts } from '#src/api/pod-requests.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { isCriticalPod } from './preemption.ts';
import { checkSysctls } from './spec/sandbox-spec.ts';
import { isStaticPod } from './static-pods.ts';

export interface PodAdmissionRejection {
  reason: string;
  message: string;
}

export interface NodeAdmissionState {
  node: Node;
  /** The pressure conditions, such as DiskPressure, that are currently true. */
  pressures: readonly string[];
  /** The Pods that the node has admitted and that have not terminated. */
  others: readonly Pod[];
}

const MEMORY_PRESSURE = 'MemoryPressure';
const MEMORY_TAINT = { key: 'node.kubernetes.io/memory-pressure', effect: 'NoSchedule' };
const OS_LABEL = 'kubernetes.io/os';
/** These resources are checked first, in this order, and then all others by name. */
const FIRST = ['cpu', 'memory', 'ephemeral-storage'];

/** The reason why the node rejects the Pod; undefined if it admits it. Pure. */
export function checkPodAdmission(pod: Pod, place: NodeAdmissionState): PodAdmissionRejection | undefined {
  return (
    refusedForPressure(pod, place.pressures) ?? refusedSysctl(pod) ?? refusedSystem(pod) ?? refusedPlace(pod, place)
  );
}

function refusedForPressure(pod: Pod, pressures: readonly string[]): PodAdmissionRejection | undefined {
  if (pressures.length === 0 || isCriticalPod(pod)) return undefined;
  // Under memory pressure alone, a Pod that is not BestEffort is still admitted, as is one that tolerates the taint.
  const onlyMemory = pressures.every((type) => type === MEMORY_PRESSURE);
  if (onlyMemory && (qosClassOf(pod) !== 'BestEffort' || toleratesAllTaints(pod.spec?.tolerations, [MEMORY_TAINT])))
    return undefined;
  return { reason: 'Evicted', message: `The node had condition: [${pressures.join(' ')}]. ` };
}

function refusedSysctl(pod: Pod): PodAdmissionRejection | undefined {
  try {
    checkSysctls(pod);
    return undefined;
  } catch (error) {
    if (!isKontikiError(error, 'KUBELET_SYSCTL')) throw error;
    return { reason: 'SysctlForbidden', message: errorMessageOf(error) };
  }
}

function refusedSystem({ metadata, spec }: Pod): PodAdmissionRejection | undefined {
  if ((metadata.labels?.[OS_LABEL] ?? 'linux') !== 'linux')
    return {
      reason: 'PodOSSelectorNodeLabelDoesNotMatch',
      message: `Failed to admit pod as the \`${OS_LABEL}\` label doesn't match node label`,
    };
  if (spec?.os && spec.os.name !== 'linux')
    return { reason: 'PodOSNotSupported', message: "Failed to admit pod as the OS field doesn't match node OS" };
  if (spec?.securityContext?.supplementalGroupsPolicy === 'Strict')
    return {
      reason: 'SupplementalGroupsPolicyNotSupported',
      message: 'SupplementalGroupsPolicy=Strict is not supported in this node',
    };
  return undefined;
}

function refusedPlace(pod: Pod, { node, others }: NodeAdmissionState): PodAdmissionRejection | undefined {
  const lack = isCriticalPod(pod) ? undefined : lackingResource(pod, node, others);
  if (lack) return lack;
  const failed = (predicate: string, why: string): PodAdmissionRejection => ({
    reason: predicate,
    message: `Predicate ${predicate} failed: ${why}`,
  });
  if (!matchesNodeSelection(pod, node))
    return failed('NodeAffinity', "node(s) didn't match Pod's node affinity/selector");
  const taken = new Map(others.flatMap(hostPortsOf).map((port) => [port, true]));
  if (hostPortsOf(pod).some((port) => isHostPortTaken(port, taken)))
    return failed('NodePorts', "node(s) didn't have free ports for the requested pod ports");
  const barriers = (node.spec?.taints ?? []).filter(({ effect }) => effect === 'NoExecute');
  if (!isStaticPod(pod) && !toleratesAllTaints(pod.spec?.tolerations, barriers))
    return failed('TaintToleration', 'node(s) had untolerated taint(s)');
  return undefined;
}

function lackingResource(pod: Pod, node: Node, others: readonly Pod[]): PodAdmissionRejection | undefined {
  const offered = nodeAllocatable(node);
  const used: ResourceAmounts = {};
  for (const other of others) addResourceAmounts(used, podRequests(other));
  const wanted = podRequests(pod);
  const lacks = (name: string, requested: number, has: number): PodAdmissionRejection | undefined => {
    const capacity = offered[name] ?? 0;
    if (requested === 0 || requested <= capacity - has) return undefined;
    const numbers = `requested: ${requested}, used: ${has}, capacity: ${capacity}`;
    return { reason: `OutOf${name}`, message: `Node didn't have enough resource: ${name}, ${numbers}` };
  };
  const full = lacks('pods', 1, others.length);
  if (full) return full;
  const names = Object.keys(wanted).filter((name) => !FIRST.includes(name));
  for (const name of [...FIRST, ...names.toSorted()]) {
    // An extended resource that the node does not offer is skipped, because it comes from elsewhere, such as a resource
    // claim.
    if (isExtended(name) && offered[name] === undefined) continue;
    const lack = lacks(name, wanted[name] ?? 0, used[name] ?? 0);
    if (lack) return lack;
  }
  return undefined;
}

const isExtended = (name: string): boolean => name.includes('/') && !/(^|\.)kubernetes\.io\//.test(name);

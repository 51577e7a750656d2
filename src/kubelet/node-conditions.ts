/**
 * The conditions that a kubelet writes about its own node, and the parts of a Node's status that others write and the
 * kubelet keeps. Pure.
 */
import {
  NETWORK_UNAVAILABLE,
  NETWORK_UNAVAILABLE_REASONS,
  NODE_PROBLEM_CONDITION,
  nodeProblemCondition,
  truncateNodeProblems,
} from '#src/api/node-problems.ts';
import { formatTime } from '#src/api/object.ts';
import type { NodeCondition, NodeStatus } from '#src/api/objects/node.ts';
import type { Problem } from '#src/base/ports/problems.ts';

const OWN_CONDITIONS = [
  'MemoryPressure',
  'DiskPressure',
  'PIDPressure',
  'Ready',
  'KontikiLimited',
  NODE_PROBLEM_CONDITION,
];

const isOwnNetworkCondition = ({ type, reason = '' }: NodeCondition): boolean =>
  type === NETWORK_UNAVAILABLE && Object.values<string>(NETWORK_UNAVAILABLE_REASONS).includes(reason);

/**
 * Whether a resource is an extended one, such as `example.com/dongle`. Names without a domain, and those of Kubernetes
 * itself, belong to the kubelet.
 */
const isExtended = (name: string): boolean => name.includes('/') && !/^([^/]+\.)?kubernetes\.io\//.test(name);

/** The extended resources that were added to the capacity by a patch. They are fully allocatable to Pods. */
export function patchedExtendedResources({ capacity = {} }: NodeStatus = {}): Record<string, string> {
  return Object.fromEntries(Object.entries(capacity).filter(([name]) => isExtended(name)));
}

/** Conditions that other programs write, such as node-problem-detector and network plug-ins. */
export function foreignNodeConditions({ conditions = [] }: NodeStatus = {}): NodeCondition[] {
  return conditions.filter((one) => !OWN_CONDITIONS.includes(one.type) && !isOwnNetworkCondition(one));
}

export interface KubeletNodeHealth {
  wallMs: number;
  /** The pressure conditions that are currently true, with Kubernetes' reasons and messages. */
  pressures: readonly { type: string; reason: string; message: string }[];
  /** The limitations of this host, one sentence each. */
  limits: readonly string[];
  problems: readonly Problem[];
  /** The reason why no Pod can be started; undefined if the node is ready. */
  notReady: string | undefined;
}

const CALM = [
  ['MemoryPressure', 'KubeletHasSufficientMemory', 'kubelet has sufficient memory available'],
  ['DiskPressure', 'KubeletHasNoDiskPressure', 'kubelet has no disk pressure'],
  ['PIDPressure', 'KubeletHasSufficientPID', 'kubelet has sufficient PID available'],
] as const;

/**
 * The conditions that a kubelet writes about its own node. `before` holds the Node's current conditions; one whose
 * status is unchanged keeps its `lastTransitionTime`.
 */
export function buildKubeletConditions(before: readonly NodeCondition[], health: KubeletNodeHealth): NodeCondition[] {
  const now = formatTime(health.wallMs);
  const make = (type: string, holds: boolean, reason: string, message: string): NodeCondition => {
    const status = holds ? 'True' : 'False';
    const old = before.find((condition) => condition.type === type);
    const lastTransitionTime = old?.status === status ? (old.lastTransitionTime ?? now) : now;
    return { type, status, lastHeartbeatTime: now, lastTransitionTime, reason, message };
  };
  const all = nodeProblemCondition(truncateNodeProblems(health.problems));
  const blocking = health.problems.filter(({ blocks }) => blocks === 'new-pods');
  const network =
    blocking.length > 0
      ? [make(NETWORK_UNAVAILABLE, true, NETWORK_UNAVAILABLE_REASONS.True, nodeProblemCondition(blocking).message)]
      : before.some(isOwnNetworkCondition)
        ? [
            make(
              NETWORK_UNAVAILABLE,
              false,
              NETWORK_UNAVAILABLE_REASONS.False,
              'the problem that kept new Pods away has ended',
            ),
          ]
        : [];
  return [
    ...network,
    ...CALM.map(([type, reason, message]) => {
      const found = health.pressures.find((one) => one.type === type);
      return found ? make(type, true, found.reason, found.message) : make(type, false, reason, message);
    }),
    ...(health.limits.length > 0 ? [make('KontikiLimited', true, 'HostLimits', health.limits.join('; '))] : []),
    ...(health.problems.length > 0 ? [make(NODE_PROBLEM_CONDITION, true, all.reason, all.message)] : []),
    health.notReady === undefined
      ? make('Ready', true, 'KubeletReady', 'kubelet is posting ready status')
      : make('Ready', false, 'KubeletNotReady', health.notReady),
  ];
}

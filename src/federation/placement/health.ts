/** Decides from its status whether an object's copy in one cluster is healthy. */
import type { KubeObject } from '#src/api/object.ts';

export type PropagatedCopyHealth = 'Healthy' | 'Unhealthy' | 'Unknown';

interface Counted {
  spec?: { replicas?: number; type?: string };
  status?: {
    observedGeneration?: number;
    phase?: string;
    replicas?: number;
    updatedReplicas?: number;
    availableReplicas?: number;
    desiredNumberScheduled?: number;
    updatedNumberScheduled?: number;
    numberAvailable?: number;
    conditions?: { type: string; status: string }[];
    loadBalancer?: { ingress?: unknown[] };
    currentHealthy?: number;
    desiredHealthy?: number;
  };
}

type Rule = (object: KubeObject & Counted) => boolean;

const isObserved: Rule = ({ metadata, status }) => (status?.observedGeneration ?? 0) >= (metadata?.generation ?? 0);
const hasAddress: Rule = ({ status }) => (status?.loadBalancer?.ingress ?? []).length > 0;
const isRolledOut: Rule = (object) => {
  const { spec, status = {} } = object;
  const wanted = spec?.replicas ?? 1;
  return isObserved(object) && (status.updatedReplicas ?? 0) >= wanted && (status.availableReplicas ?? 0) >= wanted;
};

const RULES: Record<string, Rule> = {
  Deployment: isRolledOut,
  StatefulSet: isRolledOut,
  ReplicaSet: (object) => isObserved(object) && (object.status?.availableReplicas ?? 0) >= (object.spec?.replicas ?? 1),
  DaemonSet: (object) => {
    const { desiredNumberScheduled: wanted = 0, updatedNumberScheduled = 0, numberAvailable = 0 } = object.status ?? {};
    return isObserved(object) && updatedNumberScheduled >= wanted && numberAvailable >= wanted;
  },
  Pod: ({ status }) =>
    status?.phase === 'Succeeded' ||
    (status?.phase === 'Running' &&
      status.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') === true),
  Service: (object) => object.spec?.type !== 'LoadBalancer' || hasAddress(object),
  Ingress: hasAddress,
  PersistentVolumeClaim: ({ status }) => status?.phase === 'Bound',
  PodDisruptionBudget: ({ status }) => (status?.currentHealthy ?? 0) >= (status?.desiredHealthy ?? 0),
};

/**
 * Determines the health of a propagated object's copy. Kinds without a health rule are `Unknown`, which never causes a
 * failover.
 */
export function propagatedCopyHealth(object: KubeObject): PropagatedCopyHealth {
  const rule = RULES[object.kind ?? ''];
  if (rule === undefined) return 'Unknown';
  return rule(object) ? 'Healthy' : 'Unhealthy';
}

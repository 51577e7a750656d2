/**
 * The supported fields of the policies in `policy.karmada.io/v1alpha1`. The CRDs explicitly reject the other fields.
 */
import type { ResourceSelector } from '#src/api/policy-selection.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';

export interface FieldRequirement {
  key: string;
  operator: string;
  values?: string[];
}

export interface ClusterAffinity {
  labelSelector?: LabelSelector;
  fieldSelector?: { matchExpressions?: FieldRequirement[] };
  clusterNames?: string[];
  exclude?: string[];
}

export interface ClusterAffinityGroup extends ClusterAffinity {
  affinityName: string;
  overflowAffinities?: (ClusterAffinity & { affinityName: string })[];
}

export interface ClusterToleration {
  key?: string;
  operator?: string;
  value?: string;
  effect?: string;
  tolerationSeconds?: number;
}

export const CLUSTER_SPREAD_FIELDS = ['cluster', 'region', 'zone', 'provider'] as const;
export type ClusterSpreadField = (typeof CLUSTER_SPREAD_FIELDS)[number];

export interface ClusterSpreadConstraint {
  spreadByField?: ClusterSpreadField;
  minGroups?: number;
  maxGroups?: number;
}

export interface ReplicaScheduling {
  replicaSchedulingType?: 'Duplicated' | 'Divided';
  replicaDivisionPreference?: 'Aggregated' | 'Weighted';
  weightPreference?: {
    staticWeightList?: { targetCluster: ClusterAffinity; weight: number }[];
    dynamicWeight?: 'AvailableReplicas';
  };
}

export interface PropagationPolicyPlacement {
  clusterAffinity?: ClusterAffinity;
  clusterAffinities?: ClusterAffinityGroup[];
  clusterTolerations?: ClusterToleration[];
  spreadConstraints?: ClusterSpreadConstraint[];
  replicaScheduling?: ReplicaScheduling;
}

export interface PropagationSpec {
  resourceSelectors: ResourceSelector[];
  placement?: PropagationPolicyPlacement;
  priority?: number;
  preemption?: 'Always' | 'Never';
  conflictResolution?: 'Abort' | 'Overwrite';
  preserveResourcesOnDeletion?: boolean;
  propagateDeps?: boolean;
  dependentOverrides?: string[];
  activationPreference?: 'Lazy';
  suspension?: { dispatching?: boolean; dispatchingOnClusters?: { clusterNames?: string[] } };
  failover?: { cluster?: { purgeMode?: 'Directly' | 'Gracefully' }; application?: ApplicationFailover };
}

/**
 * The application failover settings. `Immediately` and `Graciously` are the older names of `Directly` and `Gracefully`.
 */
export interface ApplicationFailover {
  decisionConditions?: { tolerationSeconds?: number };
  purgeMode?: 'Directly' | 'Gracefully' | 'Never' | 'Immediately' | 'Graciously';
  gracePeriodSeconds?: number;
  statePreservation?: { rules?: { aliasLabelName: string; jsonPath: string }[] };
}

/** A PropagationPolicy when it has a namespace, else a ClusterPropagationPolicy. */
export interface PropagationPolicy extends KubeObject {
  spec: PropagationSpec;
}

/**
 * The schemas of propagation and override policies. They have the fields of Karmada 1.18, with a validation rule for
 * each unsupported field so that it is rejected by name.
 */
import type { JsonSchema, ValidationRule } from '#src/api/custom/schema.ts';
import { by, int, oneOf, record } from '../gateway-api/parts.ts';

export const TEXT: JsonSchema = { type: 'string' };
const FLAG: JsonSchema = { type: 'boolean' };
export const TEXTS: JsonSchema = { type: 'object', additionalProperties: TEXT };
const ANYTHING: JsonSchema = { 'x-kubernetes-preserve-unknown-fields': true };
export const many = (items: JsonSchema, more: Partial<JsonSchema> = {}): JsonSchema => ({
  type: 'array',
  items,
  ...more,
});

/** Builds a rule that rejects a field that Karmada has but Kontiki does not support. */
const unsupported = (field: string, instead: string): ValidationRule => ({
  rule: `!has(self.${field})`,
  message: `${field} is not supported: ${instead}`,
});

const REQUIREMENTS = many(record({ 'key!': TEXT, 'operator!': TEXT, values: many(TEXT) }));
const LABEL_SELECTOR = record({ matchLabels: TEXTS, matchExpressions: REQUIREMENTS });
const FIELD_SELECTOR = record({
  matchExpressions: many(
    record({
      'key!': oneOf('provider', 'region', 'zone'),
      'operator!': oneOf('In', 'NotIn'),
      values: many(TEXT),
    }),
  ),
});
const AFFINITY = {
  labelSelector: LABEL_SELECTOR,
  fieldSelector: FIELD_SELECTOR,
  clusterNames: many(TEXT),
  exclude: many(TEXT),
};
const AFFINITY_NAME: JsonSchema = { type: 'string', minLength: 1, maxLength: 32 };
const CLUSTERS = record(AFFINITY);

const TOLERATION = record({
  key: TEXT,
  operator: oneOf('', 'Exists', 'Equal'),
  value: TEXT,
  effect: oneOf('', 'NoSchedule', 'NoExecute'),
  tolerationSeconds: { type: 'integer', format: 'int64' },
});

const SPREAD = record(
  {
    spreadByField: oneOf('cluster', 'region', 'zone', 'provider'),
    spreadByLabel: TEXT,
    minGroups: { type: 'integer', minimum: 0 },
    maxGroups: { type: 'integer', minimum: 0 },
  },
  unsupported('spreadByLabel', 'name a field in spreadByField'),
);

const REPLICAS = record({
  replicaSchedulingType: by(oneOf('Duplicated', 'Divided'), 'Divided'),
  replicaDivisionPreference: oneOf('Aggregated', 'Weighted'),
  weightPreference: record({
    staticWeightList: many(
      record({ 'targetCluster!': CLUSTERS, 'weight!': { type: 'integer', format: 'int64', minimum: 1 } }),
    ),
    dynamicWeight: oneOf('AvailableReplicas'),
  }),
});

/** The maximum number of spread constraints: one for each field to spread by. */
const SPREADS_MAX = 5;

const GROUPED = record({ groupByLabelKey: TEXT });

const PLACEMENT = record(
  {
    clusterAffinity: CLUSTERS,
    clusterAffinities: many(
      record({
        'affinityName!': AFFINITY_NAME,
        ...AFFINITY,
        overflowAffinities: many(record({ 'affinityName!': AFFINITY_NAME, ...AFFINITY })),
      }),
    ),
    clusterTolerations: many(TOLERATION),
    spreadConstraints: many(SPREAD, { maxItems: SPREADS_MAX }),
    replicaScheduling: REPLICAS,
    workloadAffinity: record({ affinity: GROUPED, antiAffinity: GROUPED }),
  },
  unsupported('workloadAffinity', 'name clusters in clusterAffinity'),
  {
    rule: '!(has(self.clusterAffinity) && has(self.clusterAffinities))',
    message: 'give clusterAffinity or clusterAffinities, not both',
  },
);

const SELECTOR = record({
  'apiVersion!': TEXT,
  'kind!': TEXT,
  namespace: TEXT,
  name: TEXT,
  labelSelector: LABEL_SELECTOR,
});

const STATE = record({ 'rules!': many(record({ 'aliasLabelName!': TEXT, 'jsonPath!': TEXT })) });
const APPLICATION = record(
  {
    'decisionConditions!': record({ tolerationSeconds: by(int(0), 300) }),
    // `Immediately` and `Graciously` are the old names of `Directly` and `Gracefully`.
    purgeMode: by(oneOf('Directly', 'Gracefully', 'Never', 'Immediately', 'Graciously'), 'Gracefully'),
    gracePeriodSeconds: int(1),
    statePreservation: STATE,
  },
  {
    rule: "!has(self.gracePeriodSeconds) || self.purgeMode in ['Gracefully', 'Graciously']",
    message: 'gracePeriodSeconds needs purgeMode Gracefully',
  },
);

const FAILOVER = record({
  application: APPLICATION,
  cluster: record(
    { purgeMode: by(oneOf('Directly', 'Gracefully'), 'Gracefully'), statePreservation: STATE },
    unsupported('statePreservation', 'a cluster that is lost may still run the old copy'),
  ),
});

export const PROPAGATION = record(
  {
    'resourceSelectors!': many(SELECTOR, { minItems: 1 }),
    placement: PLACEMENT,
    priority: by(int(), 0),
    preemption: by(oneOf('Always', 'Never'), 'Never'),
    conflictResolution: by(oneOf('Abort', 'Overwrite'), 'Abort'),
    preserveResourcesOnDeletion: FLAG,
    propagateDeps: FLAG,
    association: FLAG,
    dependentOverrides: many(TEXT),
    activationPreference: oneOf('Lazy'),
    suspension: record({ dispatching: FLAG, dispatchingOnClusters: record({ clusterNames: many(TEXT) }) }),
    failover: FAILOVER,
    schedulerName: by(TEXT, 'default-scheduler'),
    schedulePriority: record({ priorityClassName: TEXT, priorityClassSource: TEXT }),
  },
  {
    rule: "self.schedulerName == 'default-scheduler'",
    message: 'schedulerName must be default-scheduler: the federation has no other',
  },
  unsupported('schedulePriority', 'placements do not wait in a queue'),
);

const OPERATOR = oneOf('add', 'remove', 'replace');
const LIST_CHANGE = many(record({ 'containerName!': TEXT, 'operator!': oneOf('add', 'remove'), value: many(TEXT) }));
const MAP_CHANGE = many(record({ 'operator!': OPERATOR, 'value!': TEXTS }));
const FIELD_CHANGE = many(record({ 'subPath!': TEXT, 'operator!': OPERATOR, value: ANYTHING }));

const OVERRIDERS = record({
  plaintext: many(record({ 'path!': TEXT, 'operator!': OPERATOR, value: ANYTHING })),
  imageOverrider: many(
    record({
      predicate: record({ 'path!': TEXT }),
      'component!': oneOf('Registry', 'Repository', 'Tag'),
      'operator!': OPERATOR,
      value: TEXT,
    }),
  ),
  commandOverrider: LIST_CHANGE,
  argsOverrider: LIST_CHANGE,
  labelsOverrider: MAP_CHANGE,
  annotationsOverrider: MAP_CHANGE,
  fieldOverrider: many(record({ 'fieldPath!': TEXT, json: FIELD_CHANGE, yaml: FIELD_CHANGE })),
});

export const OVERRIDE = record(
  {
    resourceSelectors: many(SELECTOR),
    overrideRules: many(record({ targetCluster: CLUSTERS, 'overriders!': OVERRIDERS })),
    targetCluster: CLUSTERS,
    overriders: OVERRIDERS,
  },
  {
    rule: '!(has(self.overrideRules) && (has(self.targetCluster) || has(self.overriders)))',
    message: 'overrideRules replaces targetCluster and overriders: give only one of the two forms',
  },
);

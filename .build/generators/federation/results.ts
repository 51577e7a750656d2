/** The schemas of the objects that the federation reports its state in: clusters, bindings and imported Services. */
import type { JsonSchema } from '#src/api/custom/schema.ts';
import { int, keyed, oneOf, record } from '../gateway-api/parts.ts';
import { many, TEXT, TEXTS } from './policies.ts';

const TIME: JsonSchema = { type: 'string', format: 'date-time' };
const FREE: JsonSchema = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
const QUANTITIES: JsonSchema = {
  type: 'object',
  additionalProperties: { 'x-kubernetes-int-or-string': true, anyOf: [{ type: 'integer' }, { type: 'string' }] },
};

const CONDITIONS = keyed(
  'type',
  many(
    record({
      'type!': TEXT,
      'status!': oneOf('True', 'False', 'Unknown'),
      'reason!': TEXT,
      'message!': TEXT,
      'lastTransitionTime!': TIME,
      observedGeneration: { type: 'integer', format: 'int64', minimum: 0 },
    }),
  ),
);

/** The Cluster schema. A cluster's labels are the labels of its Cluster object, which users may set. */
export const CLUSTER = {
  spec: record({
    id: TEXT,
    apiEndpoint: TEXT,
    syncMode: oneOf('Push', 'Pull'),
    provider: TEXT,
    region: TEXT,
    zone: TEXT,
    zones: many(TEXT),
    taints: many(record({ 'key!': TEXT, value: TEXT, 'effect!': oneOf('NoSchedule', 'NoExecute'), timeAdded: TIME })),
  }),
  status: record({
    kubernetesVersion: TEXT,
    conditions: CONDITIONS,
    nodeSummary: record({ totalNum: int(), readyNum: int() }),
    resourceSummary: record({ allocatable: QUANTITIES, allocated: QUANTITIES }),
  }),
};

const TARGETS = many(record({ 'name!': TEXT, replicas: int() }));

export const BINDING = {
  spec: record({
    'resource!': record({
      'apiVersion!': TEXT,
      'kind!': TEXT,
      namespace: TEXT,
      'name!': TEXT,
      uid: TEXT,
      resourceVersion: TEXT,
    }),
    clusters: TARGETS,
    replicas: int(),
    rescheduleTriggeredAt: TIME,
    gracefulEvictionTasks: many(FREE),
    requiredBy: many(record({ 'name!': TEXT, namespace: TEXT, clusters: TARGETS })),
  }),
  status: record({
    conditions: CONDITIONS,
    aggregatedStatus: many(
      record({
        'clusterName!': TEXT,
        status: FREE,
        applied: { type: 'boolean' },
        appliedMessage: TEXT,
        health: oneOf('Healthy', 'Unhealthy', 'Unknown'),
      }),
    ),
    lastScheduledTime: TIME,
    schedulerObservedGeneration: { type: 'integer', format: 'int64' },
    schedulerObservingAffinityName: TEXT,
  }),
};

export const EXPORT = {
  spec: record({ exportedLabels: TEXTS, exportedAnnotations: TEXTS }),
  status: record({ conditions: CONDITIONS }),
};

/** A Service has at most one address per IP family. */
const FAMILIES_MAX = 2;
const few = (items: JsonSchema): JsonSchema => many(items, { maxItems: FAMILIES_MAX });

export const IMPORT = {
  spec: record({
    'type!': oneOf('ClusterSetIP', 'Headless'),
    ips: few(TEXT),
    ipFamilies: few(TEXT),
    'ports!': many(record({ name: TEXT, protocol: TEXT, appProtocol: TEXT, 'port!': int() }), {
      'x-kubernetes-list-type': 'atomic',
    }),
    sessionAffinity: TEXT,
    sessionAffinityConfig: record({ clientIP: record({ timeoutSeconds: int() }) }),
    internalTrafficPolicy: TEXT,
    trafficDistribution: TEXT,
  }),
  status: record({ clusters: keyed('cluster', many(record({ 'cluster!': TEXT }))), conditions: CONDITIONS }),
};

export const PROPERTY = {
  spec: record({ 'value!': { type: 'string', minLength: 1, maxLength: 128 * 1024 } }),
  status: record({}),
};

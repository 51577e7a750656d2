/**
 * The fields of FlowSchemas and PriorityLevelConfigurations (flowcontrol.apiserver.k8s.io/v1) that have an effect, and the
 * mandatory and suggested objects of Kubernetes (k8s.io/apiserver/pkg/apis/flowcontrol/bootstrap, 1.36).
 */
import { FNV_OFFSET_BASIS, fnvText } from '#src/base/fnv1a.ts';

export interface PriorityLevelLimits {
  nominalConcurrencyShares: number;
  /** The share of the nominal seats that other levels may borrow. */
  lendablePercent: number;
  /** The share of seats that this level may borrow; unlimited if absent. */
  borrowingLimitPercent?: number;
  /** The queue settings. If absent, a request that finds no free seat is rejected. */
  queuing?: { queues: number; handSize: number; queueLengthLimit: number };
}

export interface PriorityLevel {
  name: string;
  uid: string;
  /** The level's limits. If absent, the level is exempt. */
  limited?: PriorityLevelLimits;
}

export interface FlowSchemaSubject {
  kind: 'User' | 'Group' | 'ServiceAccount';
  name: string;
  namespace?: string;
}

export interface FlowSchemaResourceRule {
  verbs: string[];
  apiGroups: string[];
  resources: string[];
  clusterScope?: boolean;
  namespaces?: string[];
}

export interface FlowSchemaRule {
  subjects: FlowSchemaSubject[];
  resourceRules: FlowSchemaResourceRule[];
  nonResourceRules: { verbs: string[]; nonResourceURLs: string[] }[];
}

export interface FlowSchemaConfig {
  name: string;
  uid: string;
  priorityLevel: string;
  /**
   * The precedence, from 1 to 10000. Of several matching schemas, the one with the lowest number applies, then the
   * first by name.
   */
  matchingPrecedence: number;
  distinguisher?: 'ByUser' | 'ByNamespace';
  rules: FlowSchemaRule[];
}

export interface FlowControlConfiguration {
  priorityLevels: PriorityLevel[];
  flowSchemas: FlowSchemaConfig[];
}

/** Names of mandatory objects, which cannot be removed: otherwise a request might match no schema. */
export const EXEMPT_PRIORITY_LEVEL_NAME = 'exempt';
export const CATCH_ALL_PRIORITY_LEVEL_NAME = 'catch-all';

const EVERYTHING: FlowSchemaResourceRule = {
  verbs: ['*'],
  apiGroups: ['*'],
  resources: ['*'],
  clusterScope: true,
  namespaces: ['*'],
};
const EVERY_PATH = { verbs: ['*'], nonResourceURLs: ['*'] };

const user = (name: string): FlowSchemaSubject => ({ kind: 'User', name });
const group = (name: string): FlowSchemaSubject => ({ kind: 'Group', name });
const account = (namespace: string, name: string): FlowSchemaSubject => ({ kind: 'ServiceAccount', namespace, name });
const EVERYBODY = [group('system:unauthenticated'), group('system:authenticated')];

function level(name: string, limited?: PriorityLevelLimits): PriorityLevel {
  return { name, uid: builtInUid('PriorityLevelConfiguration', name), ...(limited === undefined ? {} : { limited }) };
}

function queued(shares: number, lendablePercent: number, queues: number, handSize: number): PriorityLevelLimits {
  return {
    nominalConcurrencyShares: shares,
    lendablePercent,
    queuing: { queues, handSize, queueLengthLimit: 50 },
  };
}

type SchemaRow = [
  name: string,
  precedence: number,
  priorityLevel: string,
  distinguisher: FlowSchemaConfig['distinguisher'],
  subjects: FlowSchemaSubject[],
  resourceRules: FlowSchemaResourceRule[],
  paths?: FlowSchemaRule['nonResourceRules'],
];

function onLeases(): FlowSchemaResourceRule {
  return {
    verbs: ['get', 'create', 'update'],
    apiGroups: ['coordination.k8s.io'],
    resources: ['leases'],
    namespaces: ['*'],
  };
}

const SCHEMAS: SchemaRow[] = [
  [
    EXEMPT_PRIORITY_LEVEL_NAME,
    1,
    EXEMPT_PRIORITY_LEVEL_NAME,
    undefined,
    [group('system:masters')],
    [EVERYTHING],
    [EVERY_PATH],
  ],
  [
    'probes',
    2,
    EXEMPT_PRIORITY_LEVEL_NAME,
    undefined,
    EVERYBODY,
    [],
    [{ verbs: ['get'], nonResourceURLs: ['/healthz', '/readyz', '/livez'] }],
  ],
  [
    'system-leader-election',
    100,
    'leader-election',
    'ByUser',
    [user('system:kube-controller-manager'), user('system:kube-scheduler'), account('kube-system', '*')],
    [onLeases()],
  ],
  [
    'endpoint-controller',
    150,
    'workload-high',
    'ByUser',
    [user('system:kube-controller-manager'), account('kube-system', 'endpoint-controller')],
    [{ verbs: ['get', 'create', 'update'], apiGroups: [''], resources: ['endpoints'], namespaces: ['*'] }],
  ],
  ['workload-leader-election', 200, 'leader-election', 'ByUser', [group('system:serviceaccounts')], [onLeases()]],
  [
    'system-node-high',
    400,
    'node-high',
    'ByUser',
    [group('system:nodes')],
    [
      { verbs: ['*'], apiGroups: [''], resources: ['nodes', 'nodes/status'], clusterScope: true },
      { verbs: ['*'], apiGroups: ['coordination.k8s.io'], resources: ['leases'], namespaces: ['*'] },
    ],
  ],
  ['system-nodes', 500, 'system', 'ByUser', [group('system:nodes')], [EVERYTHING], [EVERY_PATH]],
  [
    'kube-controller-manager',
    800,
    'workload-high',
    'ByNamespace',
    [user('system:kube-controller-manager')],
    [EVERYTHING],
    [EVERY_PATH],
  ],
  ['kube-scheduler', 800, 'workload-high', 'ByNamespace', [user('system:kube-scheduler')], [EVERYTHING], [EVERY_PATH]],
  [
    'kube-system-service-accounts',
    900,
    'workload-high',
    'ByNamespace',
    [account('kube-system', '*')],
    [EVERYTHING],
    [EVERY_PATH],
  ],
  ['service-accounts', 9000, 'workload-low', 'ByUser', [group('system:serviceaccounts')], [EVERYTHING], [EVERY_PATH]],
  ['global-default', 9900, 'global-default', 'ByUser', EVERYBODY, [EVERYTHING], [EVERY_PATH]],
  [
    CATCH_ALL_PRIORITY_LEVEL_NAME,
    10_000,
    CATCH_ALL_PRIORITY_LEVEL_NAME,
    'ByUser',
    EVERYBODY,
    [EVERYTHING],
    [EVERY_PATH],
  ],
];

/** The objects that every cluster starts with. */
export const SUGGESTED_FLOW_CONFIGURATION: FlowControlConfiguration = {
  priorityLevels: [
    level(EXEMPT_PRIORITY_LEVEL_NAME),
    level(CATCH_ALL_PRIORITY_LEVEL_NAME, { nominalConcurrencyShares: 5, lendablePercent: 0 }),
    level('system', queued(30, 33, 64, 6)),
    level('node-high', queued(40, 25, 64, 6)),
    level('leader-election', queued(10, 0, 16, 4)),
    level('workload-high', queued(40, 50, 128, 6)),
    level('workload-low', queued(100, 90, 128, 6)),
    level('global-default', queued(20, 50, 128, 6)),
  ],
  flowSchemas: SCHEMAS.map(
    ([name, matchingPrecedence, priorityLevel, distinguisher, subjects, resourceRules, nonResourceRules = []]) => ({
      name,
      uid: builtInUid('FlowSchema', name),
      priorityLevel,
      matchingPrecedence,
      ...(distinguisher === undefined ? {} : { distinguisher }),
      rules: [{ subjects, resourceRules, nonResourceRules }],
    }),
  ),
};

/** The FNV-1a hash, to be used only for names. */
export function hash32(text: string, seed: number): number {
  let hash = fnvText(text, FNV_OFFSET_BASIS ^ seed);
  // A final mixing step, without which the last characters would change only the hash's low bits.
  hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) >>> 0;
  return (hash ^ (hash >>> 13)) >>> 0;
}

/** Derives a uid for a built-in object, which is not stored. The uid is the same on every node. */
function builtInUid(kind: string, name: string): string {
  const hex = [1, 2, 3, 4].map((seed) => hash32(`${kind}/${name}`, seed).toString(16).padStart(8, '0')).join('');
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-8${hex.slice(13, 16)}-8${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
}

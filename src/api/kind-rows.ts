/** The table of served kinds, one row each. kinds.ts fills in the defaults. */
import type { KindRow, Subresource } from './kind.ts';
import { NETWORKING_KIND_ROWS } from './rows/networking.ts';
import { POLICY_KIND_ROWS } from './rows/policy.ts';
import { STORAGE_KIND_ROWS } from './rows/storage.ts';
import { SCALE_SUBRESOURCE, STATUS_SUBRESOURCE } from './rows/subresources.ts';
import { COMPONENT_STATUS_KIND_ROWS, METRICS_KIND_ROWS, VIRTUAL_KIND_ROWS } from './rows/virtual.ts';
import { WORKLOAD_KIND_ROWS } from './rows/workloads.ts';
import * as core from './tables/core.ts';
import * as events from './tables/events.ts';
import * as extensions from './tables/extensions.ts';
import * as nodes from './tables/nodes.ts';
import * as pods from './tables/pods.ts';
import * as services from './tables/services.ts';
import * as workloads from './tables/workloads.ts';

/** Subresources for streams: kubectl uses GET (WebSocket) or POST (SPDY). */
const stream = (name: string, kind: string): Subresource => ({
  name,
  verbs: ['create', 'get'],
  kind,
  typeName: `io.k8s.api.core.v1.${kind}`,
});

const proxied = (kind: string): Subresource => ({
  name: 'proxy',
  verbs: ['create', 'delete', 'get', 'patch', 'update'],
  kind,
  typeName: `io.k8s.api.core.v1.${kind}`,
});

const POD: KindRow = {
  group: '',
  version: 'v1',
  kind: 'Pod',
  resource: 'pods',
  namespaced: true,
  shortNames: ['po'],
  categories: ['all'],
  subresources: [
    stream('attach', 'PodAttachOptions'),
    { name: 'binding', verbs: ['create'], kind: 'Binding', typeName: 'io.k8s.api.core.v1.Binding' },
    { name: 'ephemeralcontainers', verbs: ['get', 'patch', 'update'] },
    {
      name: 'eviction',
      verbs: ['create'],
      group: 'policy',
      version: 'v1',
      kind: 'Eviction',
      typeName: 'io.k8s.api.policy.v1.Eviction',
      olderVersions: ['v1beta1'],
    },
    stream('exec', 'PodExecOptions'),
    { name: 'log', verbs: ['get'] },
    stream('portforward', 'PodPortForwardOptions'),
    proxied('PodProxyOptions'),
    { name: 'resize', verbs: ['get', 'patch', 'update'] },
    STATUS_SUBRESOURCE,
  ],
  selectableFields: [
    'spec.nodeName',
    'spec.host',
    'spec.restartPolicy',
    'spec.schedulerName',
    'spec.serviceAccountName',
    'spec.hostNetwork',
    'status.phase',
    'status.podIP',
    'status.podIPs',
    'status.nominatedNodeName',
  ],
  generationFields: ['spec'],
  ...pods.podPrinter,
};

const EVENT: Omit<KindRow, 'group' | 'selectableFields'> = {
  version: 'v1',
  kind: 'Event',
  resource: 'events',
  namespaced: true,
  shortNames: ['ev'],
  storagePrefix: 'events/',
  storedAs: { apiVersion: 'v1', kind: 'Event' },
  allowCreateOnUpdate: true,
  ...events.coreEventPrinter,
};

const FIRST_ROWS: readonly KindRow[] = [
  {
    group: '',
    version: 'v1',
    kind: 'ConfigMap',
    resource: 'configmaps',
    namespaced: true,
    shortNames: ['cm'],
    ...core.configMapPrinter,
  },
  {
    group: '',
    version: 'v1',
    kind: 'Endpoints',
    resource: 'endpoints',
    namespaced: true,
    shortNames: ['ep'],
    allowCreateOnUpdate: true,
    ...services.endpointsPrinter,
  },
  {
    ...EVENT,
    group: '',
    selectableFields: [
      'involvedObject.kind',
      'involvedObject.namespace',
      'involvedObject.name',
      'involvedObject.uid',
      'involvedObject.apiVersion',
      'involvedObject.resourceVersion',
      'involvedObject.fieldPath',
      'reason',
      'reportingComponent',
      'source',
      'type',
    ],
  },
  {
    group: '',
    version: 'v1',
    kind: 'Namespace',
    resource: 'namespaces',
    namespaced: false,
    shortNames: ['ns'],
    verbs: ['create', 'delete', 'get', 'list', 'patch', 'update', 'watch'],
    subresources: [{ name: 'finalize', verbs: ['update'] }, STATUS_SUBRESOURCE],
    selectableFields: ['status.phase'],
    ...core.namespacePrinter,
  },
  {
    group: '',
    version: 'v1',
    kind: 'Node',
    resource: 'nodes',
    namespaced: false,
    shortNames: ['no'],
    subresources: [proxied('NodeProxyOptions'), STATUS_SUBRESOURCE],
    selectableFields: ['spec.unschedulable'],
    ...nodes.nodePrinter,
  },
  POD,
  {
    group: '',
    version: 'v1',
    kind: 'Secret',
    resource: 'secrets',
    namespaced: true,
    selectableFields: ['type'],
    ...core.secretPrinter,
  },
  {
    group: '',
    version: 'v1',
    kind: 'ServiceAccount',
    resource: 'serviceaccounts',
    namespaced: true,
    shortNames: ['sa'],
    subresources: [
      {
        name: 'token',
        verbs: ['create'],
        group: 'authentication.k8s.io',
        version: 'v1',
        kind: 'TokenRequest',
        typeName: 'io.k8s.api.authentication.v1.TokenRequest',
      },
    ],
    ...core.serviceAccountPrinter,
  },
  {
    group: '',
    version: 'v1',
    kind: 'Service',
    resource: 'services',
    namespaced: true,
    shortNames: ['svc'],
    categories: ['all'],
    subresources: [proxied('ServiceProxyOptions'), STATUS_SUBRESOURCE],
    selectableFields: ['spec.clusterIP', 'spec.type'],
    allowCreateOnUpdate: true,
    ...services.servicePrinter,
  },
  {
    group: 'apiextensions.k8s.io',
    version: 'v1',
    kind: 'CustomResourceDefinition',
    resource: 'customresourcedefinitions',
    namespaced: false,
    shortNames: ['crd', 'crds'],
    categories: ['api-extensions'],
    subresources: [STATUS_SUBRESOURCE],
    generationFields: ['spec'],
    ...extensions.customResourceDefinition,
  },
  {
    group: 'apiregistration.k8s.io',
    version: 'v1',
    kind: 'APIService',
    resource: 'apiservices',
    namespaced: false,
    categories: ['api-extensions'],
    subresources: [STATUS_SUBRESOURCE],
    ...extensions.apiServicePrinter,
  },
  {
    group: 'apps',
    version: 'v1',
    kind: 'Deployment',
    resource: 'deployments',
    namespaced: true,
    shortNames: ['deploy'],
    categories: ['all'],
    subresources: [SCALE_SUBRESOURCE, STATUS_SUBRESOURCE],
    generationFields: ['spec'],
    ...workloads.deploymentPrinter,
  },
  {
    group: 'apps',
    version: 'v1',
    kind: 'ReplicaSet',
    resource: 'replicasets',
    namespaced: true,
    shortNames: ['rs'],
    categories: ['all'],
    subresources: [SCALE_SUBRESOURCE, STATUS_SUBRESOURCE],
    selectableFields: ['status.replicas'],
    generationFields: ['spec'],
    ...workloads.replicaSetPrinter,
  },
  {
    ...EVENT,
    ...events.eventsV1Printer,
    group: 'events.k8s.io',
    selectableFields: [
      'regarding.kind',
      'regarding.namespace',
      'regarding.name',
      'regarding.uid',
      'regarding.apiVersion',
      'regarding.resourceVersion',
      'regarding.fieldPath',
      'reason',
      'reportingController',
      'type',
    ],
  },
  {
    group: 'coordination.k8s.io',
    version: 'v1',
    kind: 'Lease',
    resource: 'leases',
    namespaced: true,
    allowUnconditionalUpdate: false,
    allowCreateOnUpdate: true,
    ...core.leasePrinter,
  },
  {
    group: 'discovery.k8s.io',
    version: 'v1',
    kind: 'EndpointSlice',
    resource: 'endpointslices',
    namespaced: true,
    generationFields: ['addressType', 'endpoints', 'ports'],
    ...services.endpointSlicePrinter,
  },
];

/**
 * The API groups in the order of Kubernetes' discovery. Of two resources with the same name, clients take the first.
 */
const GROUP_ORDER: readonly string[] = [
  '',
  'apiregistration.k8s.io',
  'apps',
  'events.k8s.io',
  'authentication.k8s.io',
  'authorization.k8s.io',
  'autoscaling',
  'batch',
  'certificates.k8s.io',
  'networking.k8s.io',
  'policy',
  'rbac.authorization.k8s.io',
  'storage.k8s.io',
  'admissionregistration.k8s.io',
  'apiextensions.k8s.io',
  'scheduling.k8s.io',
  'coordination.k8s.io',
  'node.k8s.io',
  'discovery.k8s.io',
  'resource.k8s.io',
  'flowcontrol.apiserver.k8s.io',
  'metrics.k8s.io',
];

export const BUILT_IN_KIND_ROWS: readonly KindRow[] = [
  ...FIRST_ROWS,
  ...STORAGE_KIND_ROWS,
  ...WORKLOAD_KIND_ROWS,
  ...NETWORKING_KIND_ROWS,
  ...POLICY_KIND_ROWS,
  ...COMPONENT_STATUS_KIND_ROWS,
  ...VIRTUAL_KIND_ROWS,
  ...METRICS_KIND_ROWS,
].toSorted((a, b) => GROUP_ORDER.indexOf(a.group) - GROUP_ORDER.indexOf(b.group));

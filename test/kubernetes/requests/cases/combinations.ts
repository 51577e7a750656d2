/**
 * Cases for fields that are valid alone but may be invalid together, in kinds other than Pods and
 * CustomResourceDefinitions.
 */
import { merge, post, tries, type Case, type Fields } from '../case.ts';
import { inside, pod, workload } from '../objects.ts';

const named = (fields: Fields) => ({ metadata: { name: 'a' }, ...fields });
const thing = (spec: Fields) => named({ spec });
const template = { spec: pod('a', { restartPolicy: 'Never' }).spec };
const job = (spec: Fields) => thing({ template, ...spec });
const indexed = { completionMode: 'Indexed', completions: 5 };
const failing = (rule: Fields) => ({ podFailurePolicy: { rules: [{ action: 'FailJob', ...rule }] } });
const exit = (values: number[], more?: Fields) => ({ onExitCodes: { operator: 'In', values, ...more } });
const succeeding = (rule: Fields) => ({ ...indexed, successPolicy: { rules: [rule] } });
const service = (spec: Fields) => thing({ ports: [{ port: 80 }], ...spec });
const balancer = { type: 'LoadBalancer' };
const cpu = (target: Fields) => ({ metrics: [{ type: 'Resource', resource: { name: 'cpu', target } }] });
const limit = (fields: Fields) => thing({ limits: [{ type: 'Container', ...fields }] });
const backend = { service: { name: 'a', port: { number: 80 } } };
const path = (more: Fields) => ({
  rules: [{ http: { paths: [{ path: '/', pathType: 'Prefix', backend, ...more }] } }],
});
const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '2Gi' } }, storageClassName: '' };
const disk = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' } };
const RBAC = 'rbac.authorization.k8s.io/v1';
const ADMISSION = '/apis/admissionregistration.k8s.io/v1';
const rule = { apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['pods'] };
const hook = {
  name: 'a.example.com',
  sideEffects: 'None',
  admissionReviewVersions: ['v1'],
  clientConfig: { service: { name: 'a', namespace: 'a' } },
};
const request = (more?: Fields) => ({ name: 'a', exactly: { deviceClassName: 'a', ...more } });
const JOBS = inside('jobs', 'batch/v1');

const stored = (name: string, place: string, object: Fields, changes: Fields[]): Case => ({
  name: `rules of a change of ${name}:`,
  steps: [
    post(place, object, { only: ['kind'] }),
    ...changes.map((change) =>
      merge(`${place}/a?dryRun=All`, change, { name: JSON.stringify(change), only: ['kind'] }),
    ),
  ],
});
const specs = (...all: Fields[]) => all.map((spec) => ({ spec }));

const cases: Case[] = [
  tries('fields of a Job', JOBS, job, [
    {},
    { completionMode: 'Indexed', parallelism: 2 },
    { backoffLimitPerIndex: 1 },
    { ...indexed, maxFailedIndexes: 1 },
    { ...indexed, backoffLimitPerIndex: 1, maxFailedIndexes: 6 },
    { ...indexed, backoffLimitPerIndex: 1, completions: 100_001 },
    { ...indexed, parallelism: 100_001 },
    failing({}),
    failing(exit([0])),
    failing(exit([2, 1])),
    failing(exit([1, 1])),
    failing(exit([1], { containerName: 'none' })),
    failing({ ...exit([1]), onPodConditions: [{ type: 'a' }] }),
    failing({ ...exit([1]), action: 'FailIndex' }),
    { ...failing(exit([1])), podReplacementPolicy: 'TerminatingOrFailed' },
    { ...failing(exit([1])), template: { spec: { ...template.spec, restartPolicy: 'OnFailure' } } },
    { successPolicy: { rules: [{ succeededCount: 1 }] } },
    ...['5', '2-1', '1,1', '0-2,2', '1-1', '', '0-2-4'].map((succeededIndexes) => succeeding({ succeededIndexes })),
    succeeding({ succeededIndexes: '0-1', succeededCount: 3 }),
    succeeding({ succeededCount: 6 }),
    { selector: { matchLabels: { a: 'b' } } },
    { manualSelector: true },
    { template: { ...template, metadata: { labels: { 'job-name': 'b' } } } },
  ]),
  tries(
    'a long name of a Job',
    JOBS,
    ([length, spec]: [number, Fields]) => ({ ...job(spec), metadata: { name: 'a'.repeat(length) } }),
    [
      [63, {}],
      [64, {}],
      [62, indexed],
      [61, indexed],
    ],
  ),
  tries('fields of a Service', inside('services'), service, [
    {},
    { clusterIP: 'None', type: 'NodePort' },
    { clusterIP: 'None', ...balancer },
    { clusterIPs: ['None'] },
    { clusterIP: 'None', clusterIPs: ['None', 'None'] },
    { type: 'ExternalName', externalName: 'a', clusterIP: 'None' },
    { type: 'ExternalName', externalName: 'a', ipFamilyPolicy: 'SingleStack' },
    { externalName: 'a' },
    { ports: [{ port: 80, nodePort: 30_080 }] },
    { ports: [{ port: 80 }, { port: 81, name: 'b' }] },
    {
      ...balancer,
      ports: ['TCP', 'UDP', 'SCTP'].map((protocol) => ({ name: protocol.toLowerCase(), port: 53, protocol })),
    },
    { ...balancer, ports: [{ port: 10_250 }] },
    { ...balancer, healthCheckNodePort: 30_081 },
    { externalTrafficPolicy: 'Local' },
    { externalTrafficPolicy: 'Local', externalIPs: ['192.0.2.1'] },
    { externalIPs: ['224.0.0.1'] },
    { externalIPs: ['::ffff:192.0.2.1'] },
    { loadBalancerSourceRanges: ['192.0.2.0/24'] },
    { ...balancer, loadBalancerSourceRanges: ['192.0.2.1/24'] },
    { allocateLoadBalancerNodePorts: false },
    { sessionAffinity: 'ClientIP', sessionAffinityConfig: { clientIP: { timeoutSeconds: 86_401 } } },
  ]),
  tries(
    'annotations of a Service',
    inside('services'),
    ([annotations, spec]: Fields[]) => ({ ...service(spec ?? {}), metadata: { name: 'a', annotations } }),
    [
      [{}],
      [{ 'service.beta.kubernetes.io/load-balancer-source-ranges': '192.0.2.0/24' }],
      [{ 'service.beta.kubernetes.io/load-balancer-source-ranges': 'a' }, balancer],
      [{ 'service.beta.kubernetes.io/load-balancer-source-ranges': '192.0.2.0/24, 198.51.100.0/24' }, balancer],
      [{ 'service.kubernetes.io/topology-mode': 'Auto', 'service.kubernetes.io/topology-aware-hints': 'Disabled' }],
    ],
  ),
  tries(
    'fields of a Deployment',
    inside('deployments', 'apps/v1'),
    (spec: Fields) => workload('Deployment', 'a', spec),
    [
      {},
      { minReadySeconds: 600 },
      { strategy: { type: 'Recreate', rollingUpdate: {} } },
      { strategy: { rollingUpdate: { maxSurge: '0%', maxUnavailable: 0 } } },
      { strategy: { rollingUpdate: { maxSurge: '200%', maxUnavailable: '101%' } } },
      { selector: { matchExpressions: [{ key: 'none', operator: 'DoesNotExist' }] } },
    ],
  ),
  tries(
    'fields of a DaemonSet',
    inside('daemonsets', 'apps/v1'),
    (rollingUpdate: Fields) => workload('DaemonSet', 'a', { replicas: undefined, updateStrategy: { rollingUpdate } }),
    [{}, { maxSurge: 1 }, { maxSurge: '101%', maxUnavailable: 0 }, { maxUnavailable: '0%' }],
  ),
  tries(
    'an autoscaler',
    inside('horizontalpodautoscalers', 'autoscaling/v2'),
    (spec: Fields) =>
      thing({ scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'a' }, maxReplicas: 2, ...spec }),
    [
      {},
      { minReplicas: 3 },
      { scaleTargetRef: { kind: 'Deployment', name: 'a' } },
      { scaleTargetRef: { kind: 'ReplicationController', name: 'a' } },
      cpu({ type: 'Utilization' }),
      cpu({ type: 'Utilization', averageValue: 1 }),
      cpu({ type: 'Utilization', averageUtilization: 1, averageValue: 1 }),
      { metrics: [{ ...cpu({ type: 'Utilization', averageUtilization: 1 }).metrics[0], type: 'Pods' }] },
      {
        metrics: [
          {
            type: 'External',
            external: { metric: { name: 'a' }, target: { type: 'Value', value: 1, averageValue: 1 } },
          },
        ],
      },
      {
        behavior: {
          scaleUp: { stabilizationWindowSeconds: 3601, policies: [{ type: 'Pods', value: 1, periodSeconds: 1801 }] },
        },
      },
    ],
  ),
  tries('a LimitRange', inside('limitranges'), limit, [
    {},
    { min: { cpu: 2 }, max: { cpu: 1 } },
    { default: { cpu: 1 }, defaultRequest: { cpu: 2 } },
    { default: { cpu: 3 }, max: { cpu: 2 } },
    { maxLimitRequestRatio: { cpu: '500m' } },
    { maxLimitRequestRatio: { cpu: 3 }, min: { cpu: 1 }, max: { cpu: 2 } },
    { default: { 'example.com/gpu': 2 }, defaultRequest: { 'example.com/gpu': 1 } },
    { type: 'Pod', default: { cpu: 1 } },
    { type: 'PersistentVolumeClaim' },
    { max: { storage: 1 } },
    { maxLimitRequestRatio: { cpu: 2 }, min: { cpu: 1 }, max: { cpu: 2 } },
    { type: 'example.com/a', max: { pods: 1 } },
  ]),
  tries('a ResourceQuota', inside('resourcequotas'), thing, [
    {},
    { scopes: ['BestEffort', 'NotBestEffort'] },
    { scopes: ['BestEffort'], hard: { cpu: 1 } },
    { scopes: ['Terminating'], hard: { services: 1 } },
    { scopes: ['Terminating'], hard: { 'count/services': 1 } },
    { scopes: ['VolumeAttributesClass'], hard: { pods: 1 } },
    { hard: { pods: '500m' } },
    { hard: { 'requests.example.com/gpu': '500m' } },
    ...[
      'requests.ephemeral-storage',
      'requests.storage',
      'requests.hugepages-2Mi',
      'limits.memory',
      'requests.example.com/gpu',
    ].map((name) => ({ scopes: ['PriorityClass'], hard: { [name]: 1 } })),
    {
      hard: { services: 1 },
      scopeSelector: { matchExpressions: [{ scopeName: 'PriorityClass', operator: 'Exists' }] },
    },
    {
      scopeSelector: {
        matchExpressions: ['Terminating', 'NotTerminating'].map((scopeName) => ({ scopeName, operator: 'Exists' })),
      },
    },
    { hard: { 'limits.hugepages-2Mi': 1 } },
    { scopeSelector: { matchExpressions: [{ scopeName: 'BestEffort', operator: 'In', values: ['a'] }] } },
    { scopeSelector: { matchExpressions: [{ scopeName: 'PriorityClass', operator: 'In' }] } },
  ]),
  tries('a Secret', inside('secrets'), named, [
    {},
    { type: 'kubernetes.io/tls', stringData: { 'tls.crt': '' } },
    { type: 'kubernetes.io/basic-auth', stringData: { password: '' } },
    { type: 'kubernetes.io/basic-auth' },
    { type: 'kubernetes.io/ssh-auth', stringData: { 'ssh-privatekey': '' } },
    ...['[]', 'null', '{', ''].map((text) => ({
      type: 'kubernetes.io/dockerconfigjson',
      stringData: { '.dockerconfigjson': text },
    })),
    { type: 'kubernetes.io/service-account-token' },
    { stringData: { '..a': '' } },
  ]),
  tries('an Ingress', inside('ingresses', 'networking.k8s.io/v1'), thing, [
    path({}),
    path({ path: '/a/..' }),
    path({ path: '/a%2Fb' }),
    path({ path: 'a', pathType: 'ImplementationSpecific' }),
    path({ backend: { ...backend, resource: { kind: 'A', name: 'a' } } }),
    path({ backend: { service: { name: 'a', port: { number: 80, name: 'a' } } } }),
    { rules: [{ host: '192.0.2.1' }] },
    { rules: [{ host: 'a.*.example.com' }] },
    { ...path({}), tls: [{ hosts: ['*'], secretName: 'A' }] },
  ]),
  tries(
    'a NetworkPolicy',
    inside('networkpolicies', 'networking.k8s.io/v1'),
    (one: Fields) => thing({ ingress: [one] }),
    [
      {},
      { ports: [{ port: 9, endPort: 8 }] },
      { ports: [{ port: 'a', endPort: 8 }] },
      { ports: [{ endPort: 8 }] },
      { from: [{}] },
      { from: [{ ipBlock: { cidr: '192.0.2.1/24' } }] },
      { from: [{ ipBlock: { cidr: '0.0.0.0/0', except: ['192.0.2.1/24'] } }] },
      { from: [{ ipBlock: { cidr: '::ffff:192.0.2.0/120' } }] },
      { from: [{ podSelector: {}, ipBlock: { cidr: '192.0.2.0/24' } }] },
      ...['192.0.2.0/24', '198.51.100.0/25', '2001:db8::/64'].map((except) => ({
        from: [{ ipBlock: { cidr: '192.0.2.0/24', except: [except] } }],
      })),
    ],
  ),
  tries(
    'an EndpointSlice',
    inside('endpointslices', 'discovery.k8s.io/v1'),
    ([addressType, address]: string[]) => named({ addressType, endpoints: [{ addresses: [address] }] }),
    [
      ['IPv4', '192.0.2.1'],
      ['IPv4', '2001:db8::1'],
      ['IPv6', '192.0.2.1'],
      ['IPv6', '2001:DB8::1'],
      ['IPv6', 'fe80::1'],
      ['IPv4', '0.0.0.0'],
      ['FQDN', 'a'],
      ['FQDN', 'example.com.'],
    ],
  ),
  tries('fields of a claim', inside('persistentvolumeclaims'), (spec: Fields) => thing({ ...claim, ...spec }), [
    {},
    { accessModes: ['ReadWriteOncePod', 'ReadOnlyMany'] },
    { resources: { requests: { storage: 0 } } },
    { resources: { requests: { storage: '2Gi' }, limits: { storage: '1Gi' } } },
    { dataSourceRef: { kind: 'Secret', name: 'a' } },
  ]),
  tries('fields of a PersistentVolume', '/api/v1/persistentvolumes', (spec: Fields) => thing({ ...disk, ...spec }), [
    { hostPath: { path: '/a' } },
    { hostPath: { path: '/' }, persistentVolumeReclaimPolicy: 'Recycle' },
    { hostPath: { path: '/a' }, capacity: { storage: 1, cpu: 1 } },
    { hostPath: { path: '/a' }, volumeAttributesClassName: 'a' },
    { local: { path: '/a' } },
    { csi: { driver: 'a', volumeHandle: 'a', nodeStageSecretRef: { name: 'a' } } },
  ]),
  tries('a Role', inside('roles', RBAC), (one: Fields) => named({ rules: [{ verbs: ['get'], ...one }] }), [
    { apiGroups: [''], resources: ['pods'] },
    { nonResourceURLs: ['/a'] },
    { nonResourceURLs: ['/a'], resourceNames: ['a'] },
    { resources: ['pods'] },
  ]),
  tries(
    'a ClusterRoleBinding',
    `/apis/${RBAC}/clusterrolebindings`,
    (more: Fields) => named({ roleRef: { kind: 'ClusterRole', name: 'view' }, ...more }),
    [
      {},
      { roleRef: { kind: 'Role', name: 'a' } },
      { subjects: [{ kind: 'ServiceAccount', name: 'a' }] },
      { subjects: [{ kind: 'ServiceAccount', name: 'a', namespace: 'a', apiGroup: 'rbac.authorization.k8s.io' }] },
    ],
  ),
  tries(
    'a webhook',
    `${ADMISSION}/validatingwebhookconfigurations`,
    (more: Fields) => named({ webhooks: [{ ...hook, ...more }] }),
    [
      {},
      ...[
        { operations: ['*', 'CREATE'] },
        { apiGroups: ['*', ''] },
        { resources: ['*', 'pods'] },
        { resources: ['*', 'pods/log'] },
        { resources: ['*/*', 'pods'] },
        { resources: ['pods/*', 'pods/log'] },
        { resources: ['*/log', 'pods/log'] },
      ].map((more) => ({ rules: [{ ...rule, ...more }] })),
      ...['https://a@hook.invalid', 'https://hook.invalid?a=b', 'https://hook.invalid#a'].map((url) => ({
        clientConfig: { url },
      })),
      ...['/a//b', '/a/', '/A'].map((at) => ({ clientConfig: { service: { name: 'a', namespace: 'a', path: at } } })),
      { admissionReviewVersions: ['v2'] },
      { matchConditions: [{ name: 'a', expression: 'params.a' }] },
    ],
  ),
  tries(
    'a binding of a policy',
    `${ADMISSION}/validatingadmissionpolicybindings`,
    (spec: Fields) => thing({ policyName: 'a', validationActions: ['Deny'], ...spec }),
    [
      {},
      { validationActions: ['Deny', 'Warn'] },
      { paramRef: { name: 'a', selector: {}, parameterNotFoundAction: 'Deny' } },
      { paramRef: { parameterNotFoundAction: 'Deny' } },
    ],
  ),
  tries(
    'a PriorityClass',
    '/apis/scheduling.k8s.io/v1/priorityclasses',
    ([name, value]: [string, number]) => ({ metadata: { name }, value }),
    [
      ['a', 1_000_000_000],
      ['a', 1_000_000_001],
      ['system-a', 1],
    ],
  ),
  tries('metadata', inside('configmaps'), (metadata: Fields) => ({ metadata: { name: 'a', ...metadata } }), [
    {},
    { finalizers: ['orphan', 'foregroundDeletion'] },
    { finalizers: ['hold'] },
    {
      ownerReferences: ['a', 'b'].map((name) => ({ apiVersion: 'v1', kind: 'Pod', name, uid: name, controller: true })),
    },
    { ownerReferences: [{ apiVersion: 'v1', kind: 'Event', name: 'a', uid: 'a' }] },
    { ownerReferences: [{ apiVersion: 'example.com/v1', kind: 'Event', name: 'a', uid: 'a' }] },
    { ownerReferences: [{ apiVersion: 'v1' }] },
    { ownerReferences: [{ apiVersion: 'a/b/c', kind: 'A', name: 'a', uid: 'a' }] },
    { name: undefined, generateName: 'a.' },
    { name: undefined, generateName: 'a'.repeat(254) },
  ]),
  tries(
    'fields of a StatefulSet',
    inside('statefulsets', 'apps/v1'),
    (spec: Fields) => workload('StatefulSet', 'a', spec),
    [
      {},
      { serviceName: 'a.b' },
      { volumeClaimTemplates: [thing(claim), thing(claim)] },
      { volumeClaimTemplates: [thing({})] },
      { volumeClaimTemplates: [{ ...thing(claim), metadata: { name: 'a.b' } }] },
    ],
  ),
  tries(
    'fields of a CronJob',
    inside('cronjobs', 'batch/v1'),
    ([length, spec]: [number, Fields]) => ({
      metadata: { name: 'a'.repeat(length) },
      spec: { schedule: '@daily', jobTemplate: { spec: { template, ...spec } } },
    }),
    [
      [52, {}],
      [53, {}],
      [1, { manualSelector: true, selector: { matchLabels: { a: 'b' } } }],
      [1, { backoffLimitPerIndex: 1 }],
      [1, { completionMode: 'Indexed' }],
      [1, failing(exit([0]))],
    ],
  ),
  tries('Endpoints', inside('endpoints'), (subset: Fields) => named({ subsets: [subset] }), [
    { addresses: [{ ip: '192.0.2.1' }] },
    { addresses: [{ ip: '::ffff:192.0.2.1' }] },
    { addresses: [{ ip: '192.0.2.1' }, { ip: '2001:DB8::1' }] },
    {
      addresses: [{ ip: '192.0.2.1' }],
      ports: [
        { name: 'a', port: 1 },
        { name: 'a', port: 2 },
      ],
    },
  ]),
  tries('a Node', '/api/v1/nodes', thing, [
    {},
    { podCIDRs: ['192.0.2.1/24'] },
    { podCIDR: '192.0.2.0/24', podCIDRs: ['198.51.100.0/24'] },
    { podCIDRs: ['192.0.2.0/24', '192.0.2.0/24'] },
  ]),
  tries(
    'an IngressClass',
    '/apis/networking.k8s.io/v1/ingressclasses',
    (more: Fields) => thing({ controller: 'example.com/a', parameters: { kind: 'A', name: 'a', ...more } }),
    [{}, { scope: 'Namespace' }, { namespace: 'a' }],
  ),
  tries('a budget', inside('poddisruptionbudgets', 'policy/v1'), thing, [
    {},
    { minAvailable: 1, maxUnavailable: 1 },
    { minAvailable: '101%' },
    { minAvailable: '1.5%' },
  ]),
  tries(
    'a StorageClass',
    '/apis/storage.k8s.io/v1/storageclasses',
    (more: Fields) => named({ provisioner: 'Example.com/A', ...more }),
    [
      {},
      { parameters: { '': 'a' } },
      { reclaimPolicy: 'Recycle' },
      ...[
        [{ key: 'a', values: ['a', 'a'] }],
        [
          { key: 'a', values: ['a'] },
          { key: 'a', values: ['b'] },
        ],
      ].map((matchLabelExpressions) => ({ allowedTopologies: [{ matchLabelExpressions }] })),
    ],
  ),
  tries('a CSIDriver', '/apis/storage.k8s.io/v1/csidrivers', thing, [
    {},
    { tokenRequests: [{ audience: 'a' }, { audience: 'a' }] },
    { tokenRequests: [{ audience: '', expirationSeconds: 599 }] },
    { nodeAllocatableUpdatePeriodSeconds: 9 },
  ]),
  tries('a ResourceClaim', inside('resourceclaims', 'resource.k8s.io/v1'), (devices: Fields) => thing({ devices }), [
    {},
    { requests: [{ name: 'a' }] },
    { requests: [request(), request()] },
    { requests: [{ ...request(), firstAvailable: [{ name: 'b', deviceClassName: 'a' }] }] },
    { requests: [request({ allocationMode: 'All', count: 1 })] },
    { requests: [request({ selectors: [{ cel: { expression: 'device.driver' } }] })] },
    { requests: [request({ tolerations: [{ operator: 'Exists', value: 'a' }] })] },
    { requests: [request()], constraints: [{ requests: ['b'], matchAttribute: 'example.com/a' }] },
    { requests: [request()], constraints: [{ matchAttribute: 'a' }] },
    { requests: [request()], config: [{ requests: ['a', 'a'], opaque: { driver: 'example.com', parameters: {} } }] },
  ]),
  tries(
    'an admission policy',
    `${ADMISSION}/validatingadmissionpolicies`,
    (spec: Fields) =>
      thing({ matchConstraints: { resourceRules: [rule] }, validations: [{ expression: 'true' }], ...spec }),
    [
      {},
      { validations: [] },
      { validations: [{ expression: 'params.a == 1' }] },
      { validations: [{ expression: '1 == 1.0' }] },
      { validations: [{ expression: 'true &&\ntrue' }] },
      { validations: [{ expression: 'true', message: 'a\nb' }] },
      { validations: [{ expression: 'true', messageExpression: "authorizer.path('/').check('get').reason()" }] },
      {
        variables: [
          { name: 'a', expression: 'variables.b' },
          { name: 'b', expression: '1' },
        ],
      },
      { variables: [{ name: 'in', expression: '1' }] },
      { auditAnnotations: ['a', 'a'].map((key) => ({ key, valueExpression: "'a'" })) },
      { matchConstraints: { excludeResourceRules: [rule] } },
    ],
  ),
  tries('a priority level', '/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations', thing, [
    { type: 'Limited', limited: { limitResponse: { type: 'Reject' } } },
    { type: 'Exempt' },
    { type: 'Limited', limited: { limitResponse: { type: 'Reject', queuing: {} } } },
    { type: 'Limited', limited: { limitResponse: { type: 'Queue', queuing: { queues: 2, handSize: 3 } } } },
    { type: 'Limited', limited: { limitResponse: { type: 'Queue', queuing: { queues: 1024, handSize: 7 } } } },
  ]),
  stored(
    'a suspended Job',
    JOBS,
    job({ ...indexed, parallelism: 5, suspend: true }),
    specs(
      { completions: 6 },
      { completions: 6, parallelism: 6 },
      { template: { spec: { nodeSelector: { a: 'b' }, tolerations: [{ operator: 'Exists' }] } } },
      { template: { metadata: { annotations: { a: 'b' } } } },
      { template: { spec: { hostname: 'a' } } },
      { backoffLimit: 1, ttlSecondsAfterFinished: 1 },
    ),
  ),
  stored(
    'a Service',
    inside('services'),
    service({ ...balancer, loadBalancerClass: 'example.com/a', externalTrafficPolicy: 'Local' }),
    specs(
      { loadBalancerClass: 'example.com/b' },
      { type: 'ClusterIP' },
      { type: 'ExternalName', externalName: 'a' },
      { clusterIP: 'None' },
      { externalTrafficPolicy: 'Cluster' },
      { ports: [{ port: 80, protocol: 'SCTP' }] },
    ),
  ),
  stored(
    'an unbound claim',
    inside('persistentvolumeclaims'),
    thing(claim),
    specs(
      { resources: { requests: { storage: '3Gi' } } },
      { resources: { requests: { storage: '2048Mi' } } },
      { volumeName: 'a' },
      { storageClassName: 'a' },
      { volumeAttributesClassName: 'a' },
    ),
  ),
  stored('an immutable ConfigMap', inside('configmaps'), named({ immutable: true, data: { a: 'b' } }), [
    { immutable: null },
    { metadata: { uid: 'another' } },
    { binaryData: { a: '' } },
    { metadata: { labels: { a: 'b' } } },
  ]),
];

export default cases;

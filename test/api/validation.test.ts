/** Tests the defaults and validation errors of the served kinds, as kubectl users see them. */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { decodeObject } from '#src/api/decode.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import { BUILT_IN_KINDS, findKindByName, type ApiKind } from '#src/api/kinds.ts';
import { deepCopy, type KubeObject } from '#src/api/object.ts';
import { invalidObjectError, validateCreate, validateUpdate } from '#src/api/validation.ts';
import { arbitraryObject } from './arbitrary-object.ts';

type Json = Record<string, unknown>;
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

function kindNamed(apiVersion: string, kind: string): ApiKind {
  const found = findKindByName(apiVersion, kind);
  if (found === undefined) throw new Error(`${apiVersion} ${kind} is not served`);
  return found;
}

/** Builds an object that is decoded and defaulted, as the registry passes it to validation. */
function make(kind: ApiKind, fields: Json): KubeObject {
  const metadata = { name: 'x', ...(kind.namespaced ? { namespace: 'default' } : {}), ...(fields['metadata'] as Json) };
  const given = { apiVersion: kind.apiVersion, kind: kind.kind, ...fields, metadata };
  const object = decodeObject(given, kind.typeName, { fieldValidation: 'Strict' }).object as KubeObject;
  applyDefaults(kind, object);
  return object;
}

const POD = kindNamed('v1', 'Pod');
const DEPLOYMENT = kindNamed('apps/v1', 'Deployment');
const SERVICE = kindNamed('v1', 'Service');
const SECRET = kindNamed('v1', 'Secret');
const CONFIG_MAP = kindNamed('v1', 'ConfigMap');
const container = { name: 'c', image: 'nginx' };
const template = { metadata: { labels: { app: 'x' } }, spec: { containers: [container] } };
const selector = { matchLabels: { app: 'x' } };

test('a Pod gets the default values that clients rely on', (t) => {
  const pod = make(POD, {
    spec: {
      containers: [
        {
          ...container,
          ports: [{ containerPort: 80 }],
          resources: { limits: { cpu: '1' } },
          livenessProbe: { httpGet: { port: 80 } },
        },
        { name: 'd', image: 'nginx:1.2' },
      ],
      volumes: [{ name: 'v' }, { name: 's', secret: { secretName: 'x' } }],
    },
  });
  t.deepEqual((plain(pod) as { spec: unknown }).spec, {
    volumes: [
      { name: 'v', emptyDir: {} },
      { name: 's', secret: { secretName: 'x', defaultMode: 420 } },
    ],
    containers: [
      {
        name: 'c',
        image: 'nginx',
        ports: [{ containerPort: 80, protocol: 'TCP' }],
        resources: { limits: { cpu: '1' }, requests: { cpu: '1' } },
        livenessProbe: {
          httpGet: { port: 80, path: '/', scheme: 'HTTP' },
          timeoutSeconds: 1,
          periodSeconds: 10,
          successThreshold: 1,
          failureThreshold: 3,
        },
        terminationMessagePath: '/dev/termination-log',
        terminationMessagePolicy: 'File',
        imagePullPolicy: 'Always',
      },
      {
        name: 'd',
        image: 'nginx:1.2',
        resources: {},
        terminationMessagePath: '/dev/termination-log',
        terminationMessagePolicy: 'File',
        imagePullPolicy: 'IfNotPresent',
      },
    ],
    restartPolicy: 'Always',
    terminationGracePeriodSeconds: 30,
    dnsPolicy: 'ClusterFirst',
    securityContext: {},
    schedulerName: 'default-scheduler',
    enableServiceLinks: true,
  });
});

test('workloads, Services, Namespaces and Secrets get their defaults', (t) => {
  t.like(plain(make(DEPLOYMENT, { spec: { selector, template } })), {
    spec: {
      replicas: 1,
      strategy: { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: '25%', maxSurge: '25%' } },
      revisionHistoryLimit: 10,
      progressDeadlineSeconds: 600,
    },
  });
  t.deepEqual((plain(make(SERVICE, { spec: { ports: [{ port: 80 }] } })) as { spec: unknown }).spec, {
    ports: [{ protocol: 'TCP', port: 80, targetPort: 80 }],
    type: 'ClusterIP',
    sessionAffinity: 'None',
    internalTrafficPolicy: 'Cluster',
  });
  t.like(plain(make(kindNamed('v1', 'Namespace'), {})), {
    metadata: { name: 'x', labels: { 'kubernetes.io/metadata.name': 'x' } },
    status: { phase: 'Active' },
  });
  const secret = plain(make(SECRET, { data: { a: 'AA==' }, stringData: { a: 'é' } })) as Json;
  t.deepEqual(secret['data'], { a: 'w6k=' });
  t.is(secret['type'], 'Opaque');
  t.false('stringData' in secret);
});

test('applying defaults to an object twice gives the same result as once', async (t) => {
  await fc.assert(
    fc.property(
      fc.constantFrom(...BUILT_IN_KINDS).chain((kind) => fc.tuple(fc.constant(kind), arbitraryObject(kind.typeName))),
      ([kind, random]) => {
        const given = { ...random, apiVersion: kind.apiVersion, kind: kind.kind };
        const object = decodeObject(given, kind.typeName, { fieldValidation: 'Strict' }).object as KubeObject;
        applyDefaults(kind, object);
        const once = plain(object);
        applyDefaults(kind, object);
        t.deepEqual(plain(object), once);
      },
    ),
    { numRuns: runs(200) },
  );
});

test('validating a random object returns a list of causes and never throws', async (t) => {
  await fc.assert(
    fc.property(
      fc
        .constantFrom(...BUILT_IN_KINDS)
        .chain((kind) => fc.tuple(fc.constant(kind), arbitraryObject(kind.typeName), arbitraryObject(kind.typeName))),
      ([kind, first, second]) => {
        const [a, b] = [first, second].map((random) => {
          const given = { ...random, apiVersion: kind.apiVersion, kind: kind.kind };
          const object = decodeObject(given, kind.typeName, { fieldValidation: 'Strict' }).object as KubeObject;
          applyDefaults(kind, object);
          return object;
        }) as [KubeObject, KubeObject];
        t.true(Array.isArray(validateCreate(kind, a)));
        t.true(Array.isArray(validateUpdate(kind, a, b)));
      },
    ),
    { numRuns: runs(200) },
  );
});

const spec = (change: Json): Json => ({ spec: { containers: [container], ...change } });
const inContainer = (change: Json): Json => spec({ containers: [{ ...container, ...change }] });
const deployment = (change: Json): Json => ({ spec: { selector, template, ...change } });

const refusals: [string, ApiKind, Json, string][] = [
  ['no containers', POD, { spec: {} }, 'Pod "x" is invalid: spec.containers: Required value'],
  [
    'no image',
    POD,
    spec({ containers: [{ name: 'c' }] }),
    'Pod "x" is invalid: spec.containers[0].image: Required value',
  ],
  [
    'two containers of one name',
    POD,
    spec({ containers: [container, container] }),
    'Pod "x" is invalid: spec.containers[1].name: Duplicate value: "c"',
  ],
  [
    'an unknown restart policy',
    POD,
    spec({ restartPolicy: 'Sometimes' }),
    'Pod "x" is invalid: spec.restartPolicy: Unsupported value: "Sometimes": supported values: "Always", "OnFailure", "Never"',
  ],
  [
    'a port out of range',
    POD,
    inContainer({ ports: [{ containerPort: 70000 }] }),
    'Pod "x" is invalid: spec.containers[0].ports[0].containerPort: Invalid value: 70000: must be between 1 and 65535, inclusive',
  ],
  [
    'a request above its limit',
    POD,
    inContainer({ resources: { requests: { cpu: '2' }, limits: { cpu: '1' } } }),
    'Pod "x" is invalid: spec.containers[0].resources.requests: Invalid value: "2": must be less than or equal to cpu limit of 1',
  ],
  [
    'a mount of no volume',
    POD,
    inContainer({ volumeMounts: [{ name: 'v', mountPath: '/v' }] }),
    'Pod "x" is invalid: spec.containers[0].volumeMounts[0].name: Not found: "v"',
  ],
  [
    'recursiveReadOnly on a writable mount',
    POD,
    spec({
      volumes: [{ name: 'v' }],
      containers: [{ ...container, volumeMounts: [{ name: 'v', mountPath: '/v', recursiveReadOnly: 'Enabled' }] }],
    }),
    'Pod "x" is invalid: spec.containers[0].volumeMounts[0].recursiveReadOnly: Forbidden: may only be specified when readOnly is true',
  ],
  [
    'a variable with two sources',
    POD,
    inContainer({ env: [{ name: 'A', value: '1', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } }] }),
    'Pod "x" is invalid: spec.containers[0].env[0].valueFrom: Invalid value: "": may not be specified when `value` is not empty',
  ],
  [
    'a variable with a field that does not exist',
    POD,
    inContainer({ env: [{ name: 'A', valueFrom: { fieldRef: { fieldPath: 'spec.nodeNmae' } } }] }),
    'Pod "x" is invalid: spec.containers[0].env[0].valueFrom.fieldRef.fieldPath: Invalid value: "spec.nodeNmae": error converting fieldPath: field label not supported: spec.nodeNmae',
  ],
  [
    'a variable with a field that only files may have',
    POD,
    inContainer({ env: [{ name: 'A', valueFrom: { fieldRef: { fieldPath: 'metadata.labels' } } }] }),
    'Pod "x" is invalid: spec.containers[0].env[0].valueFrom.fieldRef.fieldPath: Unsupported value: "metadata.labels": supported values: "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs"',
  ],
  [
    'a divisor that fits another resource',
    POD,
    inContainer({
      env: [{ name: 'A', valueFrom: { resourceFieldRef: { resource: 'requests.cpu', divisor: '100m' } } }],
    }),
    `Pod "x" is invalid: spec.containers[0].env[0].valueFrom.resourceFieldRef.divisor: Invalid value: "requests.cpu": only divisor's values 1m and 1 are supported with the cpu resource`,
  ],
  [
    'a file outside of its volume',
    POD,
    spec({ volumes: [{ name: 'v', configMap: { name: 'c', items: [{ key: 'k', path: '../../etc/passwd' }] } }] }),
    `Pod "x" is invalid: spec.volumes[0].configMap.items[0].path: Invalid value: "../../etc/passwd": must not contain '..'`,
  ],
  [
    'a downwardAPI item with both fieldRef and resourceFieldRef',
    POD,
    spec({
      volumes: [
        {
          name: 'v',
          downwardAPI: {
            items: [
              {
                path: 'a',
                fieldRef: { fieldPath: 'metadata.labels' },
                resourceFieldRef: { containerName: 'c', resource: 'requests.memory' },
              },
            ],
          },
        },
      ],
    }),
    'Pod "x" is invalid: spec.volumes[0].downwardAPI: Invalid value: "resource": fieldRef and resourceFieldRef can not be specified simultaneously',
  ],
  [
    'a token that ends too soon',
    POD,
    spec({
      volumes: [{ name: 'v', projected: { sources: [{ serviceAccountToken: { path: 't', expirationSeconds: 60 } }] } }],
    }),
    'Pod "x" is invalid: spec.volumes[0].projected.sources[0].serviceAccountToken.expirationSeconds: Invalid value: 60: may not specify a duration less than 10 minutes',
  ],
  [
    'a probe without a handler',
    POD,
    inContainer({ livenessProbe: {} }),
    'Pod "x" is invalid: spec.containers[0].livenessProbe: Required value: must specify a handler type',
  ],
  [
    'a bad label and a bad name together',
    POD,
    { metadata: { name: 'X_', labels: { '/a': 'b' } }, ...spec({}) },
    "Pod \"X_\" is invalid: [metadata.name: Invalid value: \"X_\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*'), metadata.labels: Invalid value: \"/a\": prefix part must be non-empty]",
  ],
  [
    'a node affinity that nothing can meet',
    POD,
    spec({ affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [] } } } }),
    'Pod "x" is invalid: spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: Required value: must have at least one node selector term',
  ],
  [
    'a pod affinity without topology',
    POD,
    spec({ affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{}] } } }),
    'Pod "x" is invalid: [spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey: Required value: can not be empty, spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey: Invalid value: "": must be the key of a label]',
  ],
  [
    'an empty Deployment',
    DEPLOYMENT,
    {},
    'Deployment.apps "x" is invalid: [spec.selector: Required value, spec.template.metadata.labels: Invalid value: null: `selector` is missing, and must match template `labels`, spec.template.spec.containers: Required value]',
  ],
  [
    'a selector that misses its template',
    DEPLOYMENT,
    deployment({ selector: { matchLabels: { app: 'y' } } }),
    'Deployment.apps "x" is invalid: spec.template.metadata.labels: Invalid value: {"app":"x"}: `selector` does not match template `labels`',
  ],
  [
    'negative replicas',
    DEPLOYMENT,
    deployment({ replicas: -1 }),
    'Deployment.apps "x" is invalid: spec.replicas: Invalid value: -1: must be greater than or equal to 0',
  ],
  [
    'maxSurge and maxUnavailable both 0',
    DEPLOYMENT,
    deployment({ strategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: 0, maxUnavailable: 0 } } }),
    'Deployment.apps "x" is invalid: spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0',
  ],
  [
    'Recreate with rolling settings',
    DEPLOYMENT,
    deployment({ strategy: { type: 'Recreate', rollingUpdate: { maxSurge: 1 } } }),
    'Deployment.apps "x" is invalid: spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is \'Recreate\'',
  ],
  [
    'a template that does not restart',
    DEPLOYMENT,
    deployment({ template: { ...template, spec: { ...template.spec, restartPolicy: 'Never' } } }),
    'Deployment.apps "x" is invalid: spec.template.spec.restartPolicy: Unsupported value: "Never": supported values: "Always"',
  ],
  ['a Service without ports', SERVICE, {}, 'Service "x" is invalid: spec.ports: Required value'],
  [
    'two ports without names',
    SERVICE,
    { spec: { ports: [{ port: 80 }, { port: 81 }] } },
    'Service "x" is invalid: [spec.ports[0].name: Required value, spec.ports[1].name: Required value]',
  ],
  [
    'loadBalancerSourceRanges without type LoadBalancer',
    SERVICE,
    { spec: { ports: [{ port: 80 }], loadBalancerSourceRanges: ['10.0.0.0/8'] } },
    'Service "x" is invalid: spec.loadBalancerSourceRanges: Forbidden: may only be used when `type` is \'LoadBalancer\'',
  ],
  [
    'a node port without the type',
    SERVICE,
    { spec: { ports: [{ port: 80, nodePort: 30080 }] } },
    'Service "x" is invalid: spec.ports[0].nodePort: Forbidden: may not be used when `type` is \'ClusterIP\'',
  ],
  [
    'a bad key',
    CONFIG_MAP,
    { data: { 'a b': '' } },
    "ConfigMap \"x\" is invalid: data[a b]: Invalid value: \"a b\": a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')",
  ],
  [
    'a TLS Secret without its key',
    SECRET,
    { type: 'kubernetes.io/tls', data: { 'tls.crt': '' } },
    'Secret "x" is invalid: data[tls.key]: Required value',
  ],
];
for (const [what, kind, fields, message] of refusals) {
  test(`validation rejects a ${kind.kind} with the expected message: ${what}`, (t) => {
    const object = make(kind, fields);
    t.is(invalidObjectError(kind, object.metadata?.name ?? '', validateCreate(kind, object)).message, message);
  });
}

const fine: [string, ApiKind, Json][] = [
  ['a Pod', POD, spec({})],
  ['a Deployment', DEPLOYMENT, deployment({})],
  ['a Service', SERVICE, { spec: { ports: [{ port: 80, targetPort: 'http' }] } }],
  ['a headless Service without ports', SERVICE, { spec: { clusterIP: 'None' } }],
  ['an ExternalName Service', SERVICE, { spec: { type: 'ExternalName', externalName: 'example.com' } }],
  ['a ReplicaSet', kindNamed('apps/v1', 'ReplicaSet'), deployment({})],
  ['a Node', kindNamed('v1', 'Node'), { spec: { taints: [{ key: 'a', effect: 'NoSchedule' }] } }],
  ['a Namespace', kindNamed('v1', 'Namespace'), {}],
  ['a Lease', kindNamed('coordination.k8s.io/v1', 'Lease'), { spec: { leaseDurationSeconds: 40 } }],
  [
    'an EndpointSlice',
    kindNamed('discovery.k8s.io/v1', 'EndpointSlice'),
    { addressType: 'IPv4', endpoints: [{ addresses: ['10.0.0.1'] }], ports: [{ port: 80 }] },
  ],
];
for (const [what, kind, fields] of fine) {
  test(`validation accepts ${what}`, (t) => t.deepEqual(validateCreate(kind, make(kind, fields)), []));
}

test('Pod validation rejects invalid sysctls, dnsConfig, hostAliases, readiness gates and scheduling gates', (t) => {
  const sysctls = ['foo-', 'bar..', 'kernel.shm_rmid_forced', 'net/ipv4/tcp_syncookies', '', 'kernel.shm_rmid_forced'];
  const change = {
    securityContext: { sysctls: sysctls.map((name) => ({ name, value: '1' })) },
    hostAliases: [{ ip: '10.0.0.1', hostnames: ['a.b', 'A_'] }],
    readinessGates: [{ conditionType: 'a/b' }, { conditionType: 'a b' }],
    schedulingGates: [{ name: 'example.com/wait' }, { name: 'example.com/wait' }, { name: '-' }],
    dnsConfig: {
      nameservers: ['10.0.0.1', 'x'],
      searches: ['.', '_tcp.example.com.', 'a b'],
      options: [{ value: '1' }],
    },
  };
  const causes = validateCreate(POD, make(POD, spec(change)));
  t.deepEqual(
    causes.map(({ field, reason }) => `${field} ${reason.slice('FieldValue'.length)}`),
    [
      'spec.securityContext.sysctls[0].name Invalid',
      'spec.securityContext.sysctls[1].name Invalid',
      'spec.securityContext.sysctls[4].name Required',
      'spec.securityContext.sysctls[5].name Duplicate',
      'spec.dnsConfig.nameservers[1] Invalid',
      'spec.dnsConfig.searches[2] Invalid',
      'spec.dnsConfig.options[0] Required',
      'spec.hostAliases[0].hostnames[1] Invalid',
      'spec.readinessGates[1].conditionType Invalid',
      'spec.schedulingGates[1] Duplicate',
      'spec.schedulingGates[2] Invalid',
    ],
  );
  t.regex(causes[0]?.message ?? '', /^Invalid value: "foo-": must have at most 253 characters and match regex /);
});

test('EndpointSlice and Endpoints validation rejects invalid hostnames, node names and ports', (t) => {
  const kind = kindNamed('discovery.k8s.io/v1', 'EndpointSlice');
  const endpoint = { addresses: ['10.0.0.1'], hostname: 'a_b', nodeName: 'A b' };
  const fields = { addressType: 'IPv4', endpoints: [endpoint], ports: [{ port: 99_999 }] };
  t.deepEqual(
    validateCreate(kind, make(kind, fields)).map(({ field }) => field),
    ['endpoints[0].hostname', 'endpoints[0].nodeName', 'ports[0].port'],
  );
  const older = { subsets: [{ addresses: [{ ip: '10.0.0.1', hostname: 'a_b', nodeName: 'A b' }] }] };
  const found = validateCreate(kindNamed('v1', 'Endpoints'), make(kindNamed('v1', 'Endpoints'), older));
  t.deepEqual(
    found.map(({ field }) => field),
    ['subsets[0].addresses[0].hostname', 'subsets[0].addresses[0].nodeName'],
  );
});

test("a Service's loadBalancer.ingress must have valid addresses, and is allowed only for type LoadBalancer", (t) => {
  const balanced = (type: string, ingress: Json[] = []): KubeObject =>
    make(SERVICE, { spec: { type, ports: [{ port: 80 }] }, status: { loadBalancer: { ingress } } });
  const why = (type: string, ...ingress: Json[]): string[] =>
    validateUpdate(SERVICE, balanced(type, ingress), balanced(type), 'status').map(({ field = '' }) => field);
  const field = 'status.loadBalancer.ingress';
  t.deepEqual(why('LoadBalancer', { ip: '192.0.2.1', ipMode: 'VIP' }, { hostname: 'lb.example.com' }), []);
  t.deepEqual(why('LoadBalancer', { ip: '1.2.3.4 }; flush ruleset' }, { hostname: 'a b' }), [
    `${field}[0].ip`,
    `${field}[1].hostname`,
  ]);
  t.deepEqual(why('ClusterIP', { ip: '192.0.2.1' }), [field]);
});

function updated(kind: ApiKind, before: Json, after: Json): string {
  const current = make(kind, before);
  const causes = validateUpdate(kind, make(kind, after), current);
  return causes.length === 0 ? '' : invalidObjectError(kind, 'x', causes).message;
}

test('a Pod update may change images, but not the hostname or the set of containers', (t) => {
  t.is(updated(POD, spec({}), inContainer({ image: 'nginx:2', imagePullPolicy: 'Always' })), '');
  t.regex(
    updated(POD, spec({}), spec({ hostname: 'other' })),
    /^Pod "x" is invalid: spec: Forbidden: pod updates may not change fields other than `spec\.containers\[\*\]\.image`,/,
  );
  t.is(
    updated(POD, spec({}), spec({ containers: [container, { ...container, name: 'd' }] })),
    'Pod "x" is invalid: spec.containers: Forbidden: pod updates may not add or remove containers',
  );
});

test("an update may not change immutable fields such as a Deployment's selector or a Service's clusterIP", (t) => {
  t.is(
    updated(
      DEPLOYMENT,
      deployment({}),
      deployment({
        selector: { matchLabels: { app: 'x', b: 'c' } },
        template: { ...template, metadata: { labels: { app: 'x', b: 'c' } } },
      }),
    ),
    'Deployment.apps "x" is invalid: spec.selector: Invalid value: {"matchLabels":{"app":"x","b":"c"}}: field is immutable',
  );
  t.is(
    updated(SECRET, { type: 'Opaque' }, { type: 'other' }),
    'Secret "x" is invalid: type: Invalid value: "other": field is immutable',
  );
  t.is(
    updated(CONFIG_MAP, { immutable: true, data: { a: '1' } }, { immutable: true, data: { a: '2' } }),
    'ConfigMap "x" is invalid: data: Forbidden: field is immutable when `immutable` is set',
  );
  t.is(
    updated(
      SERVICE,
      { spec: { clusterIP: '10.0.0.1', ports: [{ port: 80 }] } },
      { spec: { clusterIP: '10.0.0.2', ports: [{ port: 80 }] } },
    ),
    'Service "x" is invalid: spec.clusterIPs[0]: Invalid value: ["10.0.0.2"]: may not change once set',
  );
});

test('a finalizer cannot be added to an object that is being deleted', (t) => {
  const current = make(CONFIG_MAP, { metadata: { deletionTimestamp: '2026-11-23T09:00:00Z', finalizers: ['a/b'] } });
  const after = deepCopy(current);
  after.metadata!.finalizers = ['a/b', 'a/c'];
  t.is(
    invalidObjectError(CONFIG_MAP, 'x', validateUpdate(CONFIG_MAP, after, current)).message,
    'ConfigMap "x" is invalid: metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new finalizers []string{"a/c"}',
  );
});

test('a stored object with empty fields can be updated by a request that lacks them; a real change is still refused', (t) => {
  const csi = { driver: 'd.example.com', volumeHandle: 'h' };
  const volume = { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'] };
  const storage = { provisioner: 'a/b' };
  const selector = { matchLabels: { app: 'a' } };
  const template = { metadata: { labels: { app: 'a' } }, spec: { containers: [{ name: 'c', image: 'i' }] } };
  const cases: [string, string, stored: Json, same: Json, changed: Json][] = [
    [
      'v1',
      'PersistentVolume',
      { spec: { ...volume, csi: { ...csi, volumeAttributes: {}, fsType: '' } } },
      { spec: { ...volume, csi } },
      { spec: { ...volume, csi: { ...csi, fsType: 'xfs' } } },
    ],
    [
      'storage.k8s.io/v1',
      'StorageClass',
      { ...storage, parameters: {} },
      storage,
      { ...storage, parameters: { a: 'b' } },
    ],
    ['v1', 'ConfigMap', { immutable: true, data: {} }, { immutable: true }, { immutable: true, data: { a: '' } }],
    [
      'apps/v1',
      'Deployment',
      { spec: { template, selector: { ...selector, matchExpressions: [] } } },
      { spec: { template, selector } },
      { spec: { template, selector: { matchExpressions: [{ key: 'app', operator: 'Exists' }] } } },
    ],
  ];
  for (const [apiVersion, name, ...forms] of cases) {
    const kind = kindNamed(apiVersion, name);
    const [stored, same, changed] = forms.map((form) => {
      const object = {
        apiVersion,
        kind: name,
        metadata: { name: 'a', resourceVersion: '1', ...(kind.namespaced && { namespace: 'n' }) },
        ...deepCopy(form),
      };
      applyDefaults(kind, object);
      return object;
    });
    t.deepEqual(validateUpdate(kind, same!, stored!), [], name);
    t.is(validateUpdate(kind, changed!, stored!).length, 1, name);
  }
});

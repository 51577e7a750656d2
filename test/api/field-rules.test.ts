/** Tests the tables of validation rules per type and field. kube-apiserver 1.34 rejects each of these objects. */
import test from 'ava';
import { API_TYPE_SCHEMAS, findTypeSchema } from '#src/api/facts/facts.ts';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { validateCreate, validateExternalWrite } from '#src/api/validation.ts';
import { checkEnumValue } from '#src/api/validation/fields/checks.ts';
import { FIELD_RULE_TABLES } from '#src/api/validation/fields/walk.ts';
import { type Json, kindNamed, makeObject } from '#test/support/api-object.ts';

function fieldsRefused(
  kindName: string,
  object: object,
  more: Parameters<typeof validateExternalWrite>[2] = {},
): string {
  const kind = BUILT_IN_KINDS.find((one) => one.kind === kindName || `${one.apiVersion} ${one.kind}` === kindName)!;
  const causes = validateExternalWrite(kind, { metadata: { name: 'x', namespace: 'default' }, ...object }, more);
  return [...new Set(causes.map(({ field }) => field))].join(' ');
}

const ROWS = FIELD_RULE_TABLES.flatMap((table) => Object.entries(table));

test('every row of the validation rule tables names an existing type and existing fields', (t) => {
  for (const [end, { always, status, external }] of ROWS) {
    const type = findTypeSchema([...API_TYPE_SCHEMAS.keys()].find((name) => name.endsWith(`.${end}`)) ?? '');
    t.truthy(type, end);
    t.falsy(type?.byName.has('whole'), `${end} has no field that the key "whole" would hide`);
    for (const [names, rules] of [always, status, external].flatMap((section) => Object.entries(section ?? {})))
      for (const name of names === 'whole' ? [] : names.split(' ')) {
        t.truthy(type?.byName.get(name), `${end}.${name}`);
        if (rules.includes(checkEnumValue)) t.truthy(type?.byName.get(name)?.enum, `${end}.${name} lists its values`);
      }
  }
});

test('no type has two rows in the validation rule tables', (t) => {
  const types = ROWS.map(([end]) => end);
  t.deepEqual(
    types.filter((end, index) => types.indexOf(end) < index),
    [],
  );
});

test('only the row of a kind has checks for creates and updates, since others would never run', (t) => {
  for (const [end, { always: _always, status: _status, external: _external, ...changes }] of ROWS)
    if (!BUILT_IN_KINDS.some(({ typeName }) => typeName.endsWith(`.${end}`))) t.deepEqual(changes, {}, end);
});

test('the rules of a type bind every writer, except where a field limits them to external writes', (t) => {
  const nfs = { server: 'nas', path: 'relative' };
  const refusedForAll = (name: string, spec: Json) => {
    const kind = kindNamed('v1', name);
    return validateCreate(kind, makeObject(kind, { spec })).map(({ field }) => field);
  };
  const volume = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, nfs };
  t.deepEqual(refusedForAll('PersistentVolume', volume), ['spec.nfs.path']);
  const spec = { containers: [{ name: 'c', image: 'i' }], volumes: [{ name: 'v', nfs }] };
  t.deepEqual(refusedForAll('Pod', spec), []);
  t.is(fieldsRefused('Pod', { spec }), 'spec.volumes[0].nfs.path');
});

const C = 'containers[0]';
const port = (containerPort: number, hostPort: number) => ({ containerPort, hostPort, protocol: 'TCP' });
const spread = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' };
const item = { configMap: { name: 'm', items: [{ key: 'a', path: 'a' }] } };

for (const [spec, container, field] of [
  [{}, {}, undefined],
  [{ securityContext: { runAsUser: -1 } }, {}, 'securityContext.runAsUser'],
  [{ securityContext: { supplementalGroups: [2 ** 31] } }, {}, 'securityContext.supplementalGroups[0]'],
  [{ securityContext: { fsGroupChangePolicy: '' } }, {}, 'securityContext.fsGroupChangePolicy'],
  [
    {},
    { securityContext: { seccompProfile: { type: 'Localhost' } } },
    `${C}.securityContext.seccompProfile.localhostProfile`,
  ],
  [
    {},
    { securityContext: { seccompProfile: { type: 'Localhost', localhostProfile: '../a' } } },
    `${C}.securityContext.seccompProfile.localhostProfile`,
  ],
  [{}, { securityContext: { appArmorProfile: { type: 'unconfined' } } }, `${C}.securityContext.appArmorProfile.type`],
  [{}, { securityContext: { privileged: true, allowPrivilegeEscalation: false } }, `${C}.securityContext`],
  [{}, { securityContext: { procMount: 'Unmasked' } }, `${C}.securityContext.procMount`],
  [{}, { volumeMounts: [{ mountPropagation: 'Bidirectional' }] }, `${C}.volumeMounts[0].mountPropagation`],
  [{}, { volumeMounts: [{ subPathExpr: '../a' }] }, `${C}.volumeMounts[0].subPathExpr`],
  [{ os: { name: 'linux' }, securityContext: { windowsOptions: {} } }, {}, 'securityContext.windowsOptions'],
  [{ hostUsers: false, hostPID: true }, {}, 'hostPID'],
  [
    { hostNetwork: true, securityContext: { sysctls: [{ name: 'net.ipv4.tcp_syncookies' }] } },
    {},
    'securityContext.sysctls[0].name',
  ],
  [{ hostNetwork: true }, { ports: [port(80, 81)] }, `${C}.ports[0].hostPort`],
  [{}, { ports: [port(80, 81), port(82, 81)] }, `${C}.ports[1].hostPort`],
  [{ hostnameOverride: '' }, {}, 'hostnameOverride'],
  [
    { terminationGracePeriodSeconds: 30 },
    { lifecycle: { preStop: { sleep: { seconds: 31 } } } },
    `${C}.lifecycle.preStop.sleep`,
  ],
  [{}, { envFrom: [{}] }, `${C}.envFrom[0]`],
  [{}, { env: [{ valueFrom: { secretKeyRef: { name: 'a', key: 'a b' } } }] }, `${C}.env[0].valueFrom.secretKeyRef.key`],
  [{}, { resources: { claims: [{ name: 'gpu' }] } }, `${C}.resources.claims[0]`],
  [{ resourceClaims: [{ name: 'gpu' }] }, {}, 'resourceClaims[0]'],
  [{}, { restartPolicy: 'Sometimes' }, `${C}.restartPolicy`],
  [{}, { readinessProbe: { terminationGracePeriodSeconds: 1 } }, `${C}.readinessProbe.terminationGracePeriodSeconds`],
  [
    {},
    { livenessProbe: { httpGet: { httpHeaders: [{ name: 'a b' }] } } },
    `${C}.livenessProbe.httpGet.httpHeaders[0].name`,
  ],
  [{ topologySpreadConstraints: [spread, spread] }, {}, 'topologySpreadConstraints[0]'],
  [
    { topologySpreadConstraints: [{ ...spread, matchLabelKeys: ['a'] }] },
    {},
    'topologySpreadConstraints[0].matchLabelKeys',
  ],
  [{ volumes: [{ hostPath: { type: 'Folder' } }] }, {}, 'volumes[0].hostPath.type'],
  [{ volumes: [{ ephemeral: {} }] }, {}, 'volumes[0].ephemeral.volumeClaimTemplate'],
  [{ volumes: [{ projected: { sources: [item, item] } }] }, {}, 'volumes[0].projected'],
] as [object, object, string | undefined][])
  test(`field validation reports the expected field for a Pod and a Pod template with ${JSON.stringify([spec, container])}`, (t) => {
    const pod = { spec: { containers: [{ name: 'c', image: 'i', ...container }], ...spec } };
    t.is(fieldsRefused('Pod', pod), field === undefined ? '' : `spec.${field}`);
    const job = { spec: { jobTemplate: { spec: { template: pod } } } };
    t.is(fieldsRefused('CronJob', job), field === undefined ? '' : `spec.jobTemplate.spec.template.spec.${field}`);
  });

const schema = (openAPIV3Schema: object) => ({ spec: { versions: [{ schema: { openAPIV3Schema } }] } });
const SCHEMA = 'spec.versions[0].schema.openAPIV3Schema';

for (const [kind, object, fields] of [
  ['Pod', { status: { podIP: 'nonsense' } }, 'status.podIP'],
  ['Pod', { status: { podIPs: [{ ip: '192.0.2.1' }, { ip: '192.0.2.2' }] } }, 'status.podIPs'],
  [
    'Node',
    { status: { capacity: { cpu: '-1', 'example.com/gpu': '500m' } } },
    'status.capacity[cpu] status.capacity[example.com/gpu]',
  ],
  ['Node', { spec: { podCIDRs: ['x'] } }, 'spec.podCIDRs[0]'],
  ['Deployment', { status: { replicas: 1, readyReplicas: 2 } }, 'status.readyReplicas'],
  ['Job', { status: { conditions: [{ type: 'Failed', status: 'True' }] } }, 'status.conditions status.startTime'],
  [
    'Ingress',
    { status: { loadBalancer: { ingress: [{ hostname: '192.0.2.1' }] } } },
    'status.loadBalancer.ingress[0].hostname',
  ],
  [
    'StatefulSet',
    { spec: { volumeClaimTemplates: [{ metadata: { name: 'a' }, spec: { accessModes: ['ReadWriteOnce'] } }] } },
    'spec.volumeClaimTemplates[0].spec.resources[storage]',
  ],
  ['PersistentVolume', { spec: { nodeAffinity: { required: {} } } }, 'spec.nodeAffinity.required.nodeSelectorTerms'],
  ['StorageClass', { allowedTopologies: [{}] }, 'allowedTopologies[0].matchLabelExpressions'],
  ['RuntimeClass', { overhead: { podFixed: { a: '1' } } }, 'overhead.podFixed[a]'],
  [
    'autoscaling/v2 HorizontalPodAutoscaler',
    { spec: { scaleTargetRef: { kind: 'Deployment' } } },
    'spec.scaleTargetRef.apiVersion',
  ],
  ['ResourceClaimTemplate', { spec: { metadata: { name: 'a' } } }, 'spec.metadata.name'],
  [
    'events.k8s.io/v1 Event',
    { type: 'Normal', reason: 'A', action: 'B', reportingInstance: 'c' },
    'eventTime reportingController',
  ],
  ['CustomResourceDefinition', schema({ nullable: true }), `${SCHEMA}.nullable`],
  ['CustomResourceDefinition', schema({ additionalProperties: 'text' }), `${SCHEMA}.additionalProperties`],
  [
    'CustomResourceDefinition',
    schema({ properties: { a: { additionalProperties: { items: { additionalProperties: { maximum: 'x' } } } } } }),
    `${SCHEMA}.properties[a].additionalProperties`,
  ],
] as const)
  test(`field validation reports the expected fields for a ${kind} with ${JSON.stringify(object)}`, (t) =>
    t.is(fieldsRefused(kind, object), fields));

test('an update may keep an invalid stored value, but may not change it to another invalid value', (t) => {
  const pod = (runAsUser: number, qosClass = 'BestEffort') => ({
    spec: { securityContext: { runAsUser } },
    status: { qosClass },
  });
  const current = pod(-1) as KubeObject;
  t.is(fieldsRefused('Pod', pod(-1), { current }), '');
  t.is(fieldsRefused('Pod', pod(-2), { current }), 'spec.securityContext.runAsUser');
  t.is(fieldsRefused('Pod', pod(-1, 'Guaranteed'), { current, subresource: 'status' }), 'status.qosClass');
});

import test, { type ExecutionContext } from 'ava';
import type { ResourceRef } from '#src/api/resources.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { ADMIN, apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { core, object, pod, PODS, refusal, type Loose } from './support.ts';

const registration = (resource: string): ResourceRef => ({
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  resource,
});
const POLICIES = registration('mutatingadmissionpolicies');
const BINDINGS = registration('mutatingadmissionpolicybindings');
const CONFIGMAPS = core('configmaps');
const ruleOf = (resource: string): object => ({
  operations: ['CREATE', 'UPDATE'],
  apiGroups: [''],
  apiVersions: ['v1'],
  resources: [resource],
});

type Spec = Record<string, unknown>;
const apply = (expression: string): Spec => ({ patchType: 'ApplyConfiguration', applyConfiguration: { expression } });
const patch = (expression: string): Spec => ({ patchType: 'JSONPatch', jsonPatch: { expression } });

interface Given {
  name?: string;
  resource?: string;
  mutations: Spec[];
  spec?: Spec;
  binding?: Spec;
}

async function policy(f: ApiFixture, { name = 'p', resource = 'configmaps', mutations, spec, binding }: Given) {
  const apiVersion = 'admissionregistration.k8s.io/v1';
  await f.run(
    f.admin.create<Loose>(POLICIES, {
      apiVersion,
      kind: 'MutatingAdmissionPolicy',
      metadata: { name },
      spec: {
        matchConstraints: { resourceRules: [ruleOf(resource)] },
        reinvocationPolicy: 'Never',
        failurePolicy: 'Fail',
        mutations,
        ...spec,
      },
    }),
  );
  await f.run(
    f.admin.create<Loose>(BINDINGS, {
      apiVersion,
      kind: 'MutatingAdmissionPolicyBinding',
      metadata: { name: `${name}-binding` },
      spec: { policyName: name, ...binding },
    }),
  );
}

const configMap = (name: string, data: Record<string, string> = {}): Loose => object('v1', 'ConfigMap', name, { data });
const created = async (f: ApiFixture, data: Record<string, string> = {}): Promise<Loose> =>
  await f.run(f.admin.create<Loose>(CONFIGMAPS, configMap('a', data)));
const denied = (why: string): string => `policy 'p' with binding 'p-binding' denied request: ${why}`;

test("a mutating policy's apply configuration merges lists by key, and the added fields get their defaults", async (t) => {
  const f = await apiFixture();
  const expression = `Object{
    metadata: Object.metadata{labels: {"by": "policy"}},
    spec: Object.spec{
      initContainers: [Object.spec.initContainers{name: "mesh", image: "proxy"}],
      containers: object.spec.containers.map(c, Object.spec.containers{
        name: c.name, env: [Object.spec.containers.env{name: "ZONE", value: "z1"}]
      })
    }
  }`;
  await policy(f, { resource: 'pods', mutations: [apply(expression)] });
  const given = pod('a', {}, { env: [{ name: 'OWN', value: '1' }] });
  const { metadata, spec } = await f.run(f.admin.create<Loose>(PODS, given));
  t.deepEqual(metadata?.labels, { by: 'policy' });
  const { containers, initContainers } = spec as { containers: Loose[]; initContainers: Loose[] };
  t.is(initContainers[0]?.['terminationMessagePolicy'], 'File');
  t.is(containers[0]?.['image'], 'busybox');
  t.deepEqual(containers[0]?.['env'], [
    { name: 'OWN', value: '1' },
    { name: 'ZONE', value: 'z1' },
  ]);
});

test("a mutating policy's JSON patches apply in order, each seeing the result of the earlier ones", async (t) => {
  const f = await apiFixture();
  await policy(f, {
    mutations: [
      patch(`[JSONPatch{op: "add", path: "/data/" + jsonpatch.escapeKey("a/b"), value: "x"}]`),
      patch(`has(object.data) && object.data["a/b"] == "x"
        ? [JSONPatch{op: "move", from: "/data/a~1b", path: "/data/c"}, JSONPatch{op: "add", path: "/metadata/labels", value: {"l": "m"}}]
        : []`),
    ],
  });
  const made = await created(f, { k: 'v' });
  t.deepEqual(made['data'], { k: 'v', c: 'x' });
  t.deepEqual(made.metadata?.labels, { l: 'm' });
});

test("a mutating policy's JSON patch with a failing test operation leaves the object unchanged", async (t) => {
  const f = await apiFixture();
  await policy(f, {
    mutations: [
      patch(`[JSONPatch{op: "test", path: "/data/k", value: "other"}, JSONPatch{op: "remove", path: "/data/k"}]`),
    ],
  });
  t.deepEqual((await created(f, { k: 'v' }))['data'], { k: 'v' });
});

test("a mutating policy's match conditions, variables and parameters decide what it changes", async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(CONFIGMAPS, configMap('settings', { zone: 'z7' })));
  await policy(f, {
    mutations: [apply(`Object{data: {"zone": variables.zone}}`)],
    spec: {
      paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
      variables: [{ name: 'zone', expression: 'params.data.zone' }],
      matchConditions: [{ name: 'marked', expression: "object.metadata.name == 'a'" }],
    },
    binding: { paramRef: { name: 'settings', parameterNotFoundAction: 'Deny' } },
  });
  t.deepEqual((await created(f, { k: 'v' }))['data'], { k: 'v', zone: 'z7' });
  t.deepEqual((await f.run(f.admin.create<Loose>(CONFIGMAPS, configMap('b', { k: 'v' }))))['data'], { k: 'v' });
});

test('a mutating policy with missing parameters and parameterNotFoundAction Deny rejects the write', async (t) => {
  const f = await apiFixture();
  await policy(f, {
    mutations: [apply(`Object{data: {"zone": "z"}}`)],
    spec: { paramKind: { apiVersion: 'v1', kind: 'ConfigMap' } },
    binding: { paramRef: { name: 'settings', parameterNotFoundAction: 'Deny' } },
  });
  const { code, message } = await refusal(f, created(f));
  t.is(code, 422);
  t.is(
    message,
    denied('failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction'),
  );
});

for (const [what, mutation, resource, why] of [
  [
    'an atomic list',
    apply(`Object{spec: Object.spec{containers: [Object.spec.containers{name: "main", command: ["x"]}]}}`),
    'pods',
    'error applying patch: invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: .spec.containers[0].command',
  ],
  [
    'a type in the wrong place',
    apply(`Object{spec: Object.metadata{}}`),
    'pods',
    'type mismatch: unexpected type name "Object.metadata", expected "Object.spec", which matches field name path from root Object type',
  ],
  ['a field that is not there', apply(`Object{datas: {"a": "b"}}`), 'configmaps', /error applying patch: .*"datas"/],
  [
    'an expression that fails',
    patch(`[JSONPatch{op: "add", path: "/data/x", value: object.data.missing}]`),
    'configmaps',
    /resulted in error: no such key: missing$/,
  ],
  [
    'a path that is not there',
    patch(`[JSONPatch{op: "remove", path: "/data/nothing"}]`),
    'configmaps',
    /JSONPath: .*missing/,
  ],
] as [string, Spec, string, string | RegExp][]) {
  test(`in a mutating policy, ${what} rejects the write or is ignored, depending on failurePolicy`, async (t) => {
    const write = async (f: ApiFixture): Promise<Loose> =>
      await (resource === 'pods' ? f.run(f.admin.create<Loose>(PODS, pod('a'))) : created(f, { k: 'v' }));
    const strict = await apiFixture();
    await policy(strict, { resource, mutations: [mutation] });
    const { code, message } = await refusal(strict, write(strict));
    t.is(code, 422);
    if (typeof why === 'string') t.is(message, denied(why));
    else t.regex(message, why);
    const lax = await apiFixture();
    await policy(lax, { resource, mutations: [mutation], spec: { failurePolicy: 'Ignore' } });
    t.is((await write(lax)).metadata?.name, 'a');
  });
}

async function chain(t: ExecutionContext, reinvocationPolicy: string, want: Record<string, string>): Promise<void> {
  const f = await apiFixture();
  const count = `Object{data: {"seen": string(size(object.data))}}`;
  await policy(f, { name: 'p', mutations: [apply(count)], spec: { reinvocationPolicy } });
  await policy(f, { name: 'q', mutations: [apply(`Object{data: {"late": "yes"}}`)] });
  t.deepEqual((await created(f, { k: 'v' }))['data'], want);
}

test('a mutating policy with reinvocationPolicy IfNeeded runs again when a later policy changed the object', async (t) => {
  await chain(t, 'IfNeeded', { k: 'v', late: 'yes', seen: '3' });
});
test('a mutating policy with reinvocationPolicy Never runs only once', async (t) => {
  await chain(t, 'Never', { k: 'v', late: 'yes', seen: '1' });
});

test('a mutating policy is rejected when an expression does not compile or has the wrong result type', async (t) => {
  const f = await apiFixture();
  for (const [mutation, field] of [
    [apply(`{"data": 1}`), 'applyConfiguration'],
    [apply('Object{'), 'applyConfiguration'],
    [patch(`JSONPatch{op: "add"}`), 'jsonPatch'],
    [patch('[Other{}]'), 'jsonPatch'],
  ] as const) {
    const { code, message } = await refusal(f, policy(f, { mutations: [mutation] }));
    t.is(code, 422);
    t.regex(message, new RegExp(`spec\\.mutations\\[0\\]\\.${field}\\.expression: .*compilation failed`));
  }
});

test("a mutating policy cannot change an object's name", async (t) => {
  const f = await apiFixture();
  await policy(f, { mutations: [patch(`[JSONPatch{op: "replace", path: "/metadata/name", value: "other"}]`)] });
  t.is((await created(f)).metadata?.name, 'a');
});

test("a mutating policy also applies to updates, and its binding's objectSelector limits it", async (t) => {
  const f = await apiFixture();
  await policy(f, {
    mutations: [apply(`Object{data: {"op": request.operation}}`)],
    binding: { matchResources: { objectSelector: { matchLabels: { on: 'yes' } } } },
  });
  const made = await created(f, { k: 'v' });
  t.deepEqual(made['data'], { k: 'v' });
  const changed = { ...made, metadata: { ...made.metadata, labels: { on: 'yes' } } } as Loose;
  t.deepEqual((await f.run(f.admin.update<Loose>(CONFIGMAPS, changed)))['data'], { k: 'v', op: 'UPDATE' });
});

test('a mutating policy can change the options of an exec, by apply configuration or JSON patch', async (t) => {
  const f = await apiFixture();
  const rule = { ...ruleOf('pods/exec'), operations: ['CONNECT'] };
  await policy(f, {
    mutations: [
      apply('Object{tty: false, container: "main"}'),
      patch('[JSONPatch{op: "add", path: "/command/-", value: "--safe"}]'),
    ],
    spec: { matchConstraints: { resourceRules: [rule] } },
  });
  await f.run(f.admin.create<Loose>(PODS, pod('a')));
  const kind = findKindByResource(PODS);
  if (kind === undefined) throw new Error('Pods are served');
  const options = { kind: 'PodExecOptions', apiVersion: 'v1', command: ['sh'], tty: true } as KubeObject;
  const place = { namespace: 'default', name: 'a', subresource: 'exec' };
  const connected = await f.run(f.registry.verbsFor(ADMIN).connect(kind, place, options));
  // Fields that are false are omitted, as Go serializes them.
  t.like(connected.options, { command: ['sh', '--safe'], container: 'main', tty: undefined });
  const attach = { ...options, kind: 'PodAttachOptions' };
  const other = await f.run(f.registry.verbsFor(ADMIN).connect(kind, { ...place, subresource: 'attach' }, attach));
  t.deepEqual(other.options, attach);
});

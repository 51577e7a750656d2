import test from 'ava';
import { findKindByResource } from '#src/api/kinds.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { ADMIN, apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { core, object, refusal, type Loose } from './support.ts';

const registration = (resource: string): ResourceRef => ({
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  resource,
});
const POLICIES = registration('validatingadmissionpolicies');
const BINDINGS = registration('validatingadmissionpolicybindings');
const CONFIGMAPS = core('configmaps');
const RULE = { operations: ['CREATE', 'UPDATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['configmaps'] };

async function policy(
  f: ApiFixture,
  spec: Record<string, unknown>,
  binding: Record<string, unknown> = {},
): Promise<void> {
  const apiVersion = 'admissionregistration.k8s.io/v1';
  const whole = { matchConstraints: { resourceRules: [RULE] }, ...spec };
  await f.run(
    f.admin.create<Loose>(POLICIES, {
      apiVersion,
      kind: 'ValidatingAdmissionPolicy',
      metadata: { name: 'p' },
      spec: whole,
    }),
  );
  await f.run(
    f.admin.create<Loose>(BINDINGS, {
      apiVersion,
      kind: 'ValidatingAdmissionPolicyBinding',
      metadata: { name: 'b' },
      spec: { policyName: 'p', validationActions: ['Deny'], ...binding },
    }),
  );
}

const configMap = (name: string, data: Record<string, string> = {}): Loose => object('v1', 'ConfigMap', name, { data });
const denied = (why: string): string =>
  `configmaps "a" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: ${why}`;

for (const [what, spec, want] of [
  [
    'an expression without a message',
    { validations: [{ expression: 'size(object.data) > 5' }] },
    [422, denied('failed expression: size(object.data) > 5')],
  ],
  ['a message', { validations: [{ expression: 'false', message: 'never' }] }, [422, denied('never')]],
  ['a reason', { validations: [{ expression: 'false', message: 'no', reason: 'Forbidden' }] }, [403, denied('no')]],
  [
    'a message that is an expression',
    { validations: [{ expression: 'false', messageExpression: "'data ' + object.data.k" }] },
    [422, denied('data v')],
  ],
  [
    'variables that build on each other',
    {
      variables: [
        { name: 'value', expression: 'object.data.k' },
        { name: 'isBad', expression: "variables.value == 'v'" },
      ],
      validations: [{ expression: '!variables.isBad', message: 'bad value' }],
    },
    [422, denied('bad value')],
  ],
  [
    'an expression that holds',
    { validations: [{ expression: "object.data.k == 'v' && request.operation == 'CREATE'" }] },
    undefined,
  ],
  [
    'an expression on namespaceObject',
    { validations: [{ expression: "namespaceObject.metadata.name == 'default'" }] },
    undefined,
  ],
  ['the old object of a create', { validations: [{ expression: 'oldObject == null' }] }, undefined],
  [
    'an authorizer check of the requester',
    { validations: [{ expression: "authorizer.group('').resource('pods').check('create').allowed()" }] },
    undefined,
  ],
  [
    'what the writer may do with what is written',
    {
      validations: [
        { expression: "authorizer.requestResource.check('create').allowed()" },
        { expression: "!authorizer.requestResource.check('fly').errored()" },
      ],
    },
    undefined,
  ],
  [
    'an unknown field of the authorizer',
    { validations: [{ expression: "authorizer.other.check('create').allowed()" }] },
    [422, /has no field 'other'/],
  ],
  [
    'an error',
    { validations: [{ expression: 'object.data.missing == 1' }] },
    [422, /denied request: expression 'object\.data\.missing == 1' resulted in error: no such key: missing$/],
  ],
  [
    'an error that is ignored',
    { failurePolicy: 'Ignore', validations: [{ expression: 'object.data.missing == 1' }] },
    undefined,
  ],
  [
    'a condition that does not hold',
    {
      matchConditions: [{ name: 'never', expression: "request.name == 'other'" }],
      validations: [{ expression: 'false' }],
    },
    undefined,
  ],
] as [string, Record<string, unknown>, [number, string | RegExp] | undefined][]) {
  test(`a ValidatingAdmissionPolicy gives the expected result with ${what}`, async (t) => {
    const f = await apiFixture();
    await policy(f, spec);
    const create = f.admin.create(CONFIGMAPS, configMap('a', { k: 'v' }));
    if (want === undefined) {
      t.is((await f.run(create)).metadata?.name, 'a');
      return;
    }
    const { code, message } = await refusal(f, create);
    t.is(code, want[0]);
    if (typeof want[1] === 'string') t.is(message, want[1]);
    else t.regex(message, want[1]);
  });
}

test("a policy's authorizer check of a ServiceAccount includes the permissions of its namespace's ServiceAccount group", async (t) => {
  const f = await apiFixture();
  const rbac = (resource: string) => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
  const apiVersion = 'rbac.authorization.k8s.io/v1';
  const rules = [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }];
  await f.run(f.admin.create(rbac('roles'), object(apiVersion, 'Role', 'pods', { rules })));
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'pods' };
  const subjects = [{ apiGroup: roleRef.apiGroup, kind: 'Group', name: 'system:serviceaccounts:team' }];
  await f.run(f.admin.create(rbac('rolebindings'), object(apiVersion, 'RoleBinding', 'team', { roleRef, subjects })));
  const may = (home: string) =>
    `authorizer.serviceAccount('${home}', 'any').group('').resource('pods').namespace('default').check('list').allowed()`;
  await policy(f, { validations: [{ expression: `${may('team')} && !${may('others')}` }] });
  t.is((await f.run(f.admin.create(CONFIGMAPS, configMap('a')))).metadata?.name, 'a');
});

test('a validating policy has no effect without a binding, and a binding with Warn only warns', async (t) => {
  const f = await apiFixture();
  await policy(f, { validations: [{ expression: 'false', message: 'hm' }] }, { validationActions: ['Warn', 'Audit'] });
  const create = async (name: string) =>
    await f.run(f.registry.verbsFor(ADMIN).write({ verb: 'create', resource: CONFIGMAPS, object: configMap(name) }));
  t.deepEqual((await create('a')).warnings, [
    "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': hm",
  ]);
  await f.run(f.admin.delete(BINDINGS, 'b'));
  t.deepEqual((await create('c')).warnings, []);
});

test('a validating policy gets its parameters from the object that its binding names', async (t) => {
  const f = await apiFixture();
  const spec = {
    paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
    matchConditions: [{ name: 'others', expression: "request.name != 'limits'" }],
    validations: [{ expression: 'size(object.data) <= int(params.data.max)', message: 'too many' }],
  };
  await policy(f, spec, { paramRef: { name: 'limits', namespace: 'default', parameterNotFoundAction: 'Deny' } });
  t.is(
    (await refusal(f, f.admin.create(CONFIGMAPS, configMap('a')))).message,
    denied('no params found for policy binding with `Deny` parameterNotFoundAction'),
  );
  await f.run(f.admin.delete(BINDINGS, 'b'));
  await f.run(f.admin.create(CONFIGMAPS, configMap('limits', { max: '1' })));
  const apiVersion = 'admissionregistration.k8s.io/v1';
  const paramRef = { name: 'limits', namespace: 'default', parameterNotFoundAction: 'Deny' };
  await f.run(
    f.admin.create<Loose>(BINDINGS, {
      apiVersion,
      kind: 'ValidatingAdmissionPolicyBinding',
      metadata: { name: 'b' },
      spec: { policyName: 'p', validationActions: ['Deny'], paramRef },
    }),
  );
  await f.run(f.admin.create(CONFIGMAPS, configMap('few', { a: '1' })));
  t.is((await refusal(f, f.admin.create(CONFIGMAPS, configMap('a', { a: '1', b: '2' })))).message, denied('too many'));
});

test('a ValidatingAdmissionPolicy with an expression that does not compile is rejected', async (t) => {
  const f = await apiFixture();
  const { code, message } = await refusal(f, policy(f, { validations: [{ expression: 'object.' }] }));
  t.is(code, 422);
  t.regex(
    message,
    /spec\.validations\[0\]\.expression: Invalid value: "object\.": compilation failed: ERROR: <input>:1/,
  );
});

test('a validating policy applies to exec and scale requests, and its annotations reach the audit log', async (t) => {
  const f = await apiFixture();
  const rule = (resource: string, operation: string) => ({
    operations: [operation],
    apiGroups: ['*'],
    apiVersions: ['*'],
    resources: [resource],
  });
  const resourceRules = [rule('pods/exec', 'CONNECT'), rule('replicasets/scale', 'UPDATE')];
  await policy(
    f,
    {
      matchConstraints: { resourceRules },
      validations: [
        { expression: "request.operation != 'CONNECT' || object.command[0] != 'sh'", message: 'no shells' },
        { expression: "request.operation != 'UPDATE' || object.spec.replicas < 5", message: 'too many' },
      ],
      auditAnnotations: [{ key: 'who', valueExpression: 'request.userInfo.username' }],
    },
    { validationActions: ['Deny', 'Audit'] },
  );
  const pods = findKindByResource(core('pods'));
  const sets = findKindByResource({ group: 'apps', version: 'v1', resource: 'replicasets' });
  if (pods === undefined || sets === undefined) throw new Error('Pods and ReplicaSets are not served');
  const annotations: Record<string, string> = {};
  const verbs = f.registry.verbsFor(ADMIN, annotations);
  const place = { namespace: 'default', name: 'a', subresource: 'exec' };
  const exec = (command: string) => ({ kind: 'PodExecOptions', apiVersion: 'v1', command: [command] });
  t.deepEqual(await refusal(f, verbs.connect(pods, place, exec('sh'))), {
    code: 422,
    message: `pods "a" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no shells`,
  });
  t.deepEqual((await f.run(verbs.connect(pods, place, exec('ls')))).warnings, []);
  t.is(annotations['p/who'], 'admin');
  const told = JSON.parse(annotations['validation.policy.admission.k8s.io/validation_failure'] ?? '') as unknown[];
  t.like(told[0], { message: 'no shells', policy: 'p', binding: 'b', expressionIndex: 0 });
  const spec = {
    selector: { matchLabels: { a: 'b' } },
    template: { metadata: { labels: { a: 'b' } }, spec: { containers: [{ name: 'c', image: 'i' }] } },
  };
  await f.run(f.admin.create<Loose>(sets, object('apps/v1', 'ReplicaSet', 'a', { spec })));
  const scaled = { resource: sets, namespace: 'default', name: 'a', subresource: 'scale' };
  const to = async (replicas: number) =>
    await verbs.write({ verb: 'patch', ...scaled, patch: { type: 'merge', body: { spec: { replicas } } } });
  t.is((await refusal(f, to(9))).code, 422);
  t.is((await f.run(to(4))).outcome, 'updated');
});

import test from 'ava';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { createSimLog } from '#src/sim/log.ts';
import { AUDIT_BODY_BYTES_MAX } from '#src/server/apiserver/audit/audit.ts';
import { AUDIT_BUFFER_BYTES_MAX, AUDIT_FLUSH_MS, createAuditLog } from '#src/server/apiserver/audit/log-file.ts';
import { evaluateAuditPolicy, parseAuditPolicy, type AuditLevel } from '#src/server/apiserver/audit/policy.ts';
import { requestInfoOf } from '#src/server/apiserver/request-info.ts';
import { createSimDisk } from '#src/sim/disk.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import type { FakeRequest } from '#test/support/fake-exchange.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';
import { tokenKeys } from '#test/support/token-keys.ts';
import { runFor, settle, settleBeside } from '#test/support/virtual.ts';

const POLICY = {
  apiVersion: 'audit.k8s.io/v1',
  kind: 'Policy',
  omitStages: ['RequestReceived'],
  rules: [
    { level: 'None', users: ['system:kube-proxy'], verbs: ['watch'] },
    { level: 'None', nonResourceURLs: ['/healthz*', '/version'] },
    { level: 'Metadata', resources: [{ group: '', resources: ['secrets'] }] },
    { level: 'Metadata', resources: [{ group: '', resources: ['pods/*', '*/status'] }] },
    { level: 'Request', resources: [{ group: '', resources: ['configmaps'], resourceNames: ['small'] }] },
    { level: 'RequestResponse', namespaces: ['default'], omitManagedFields: true },
    { level: 'None', userGroups: ['quiet'] },
    { level: 'Metadata', omitStages: [] },
  ],
};

const decisions: [line: string, user: string, group: string, level: AuditLevel][] = [
  ['GET /api/v1/services?watch=1', 'system:kube-proxy', '', 'None'],
  ['GET /api/v1/services', 'system:kube-proxy', '', 'Metadata'],
  ['GET /healthz/ping', 'eve', '', 'None'],
  ['GET /readyz', 'eve', '', 'Metadata'],
  ['GET /api/v1/namespaces/default/secrets/a', 'eve', '', 'Metadata'],
  ['GET /api/v1/namespaces/default/pods/a/log', 'eve', '', 'Metadata'],
  ['PUT /api/v1/namespaces/default/services/a/status', 'eve', '', 'Metadata'],
  ['GET /api/v1/namespaces/default/pods/a', 'eve', '', 'RequestResponse'],
  ['GET /api/v1/namespaces/default/configmaps/small', 'eve', '', 'Request'],
  ['GET /api/v1/namespaces/default/configmaps/other', 'eve', '', 'RequestResponse'],
  ['GET /api/v1/nodes', 'eve', 'quiet', 'None'],
];

for (const [line, user, group, level] of decisions) {
  test(`the audit policy gives ${line} by ${user} ${group} the level ${level}`, (t) => {
    const [method = '', url = ''] = line.split(' ');
    const info = requestInfoOf({ method, url }, parseRequestTarget(url));
    t.is(evaluateAuditPolicy(parseAuditPolicy(POLICY), { user, groups: [group] }, info).level, level);
  });
}

const mistakes: [why: string, policy: unknown, message: RegExp][] = [
  ['another kind', { ...POLICY, kind: 'Rules' }, /'kind' is "Rules"; it must be one of Policy/],
  ['no rules', { ...POLICY, rules: [] }, /'rules' is \[\]/],
  ['an unknown level', { ...POLICY, rules: [{ level: 'All' }] }, /rules\[0\]\.level' is "All"; it must be one of None/],
  ['an unknown stage', { ...POLICY, omitStages: ['Later'] }, /'omitStages\[0\]' is "Later"/],
  ['an unknown field', { ...POLICY, rules: [{ level: 'None', user: 'x' }] }, /rules\[0\]\.user/],
  ['a path without /', { ...POLICY, rules: [{ level: 'None', nonResourceURLs: ['healthz'] }] }, /begins with "\/"/],
  ['a * inside a path', { ...POLICY, rules: [{ level: 'None', nonResourceURLs: ['/a*/b'] }] }, /last character/],
  [
    'both nonResourceURLs and namespaces in one rule',
    { ...POLICY, rules: [{ level: 'None', nonResourceURLs: ['/a'], namespaces: ['x'] }] },
    /cannot apply to both/,
  ],
];

for (const [why, policy, message] of mistakes) {
  test(`an audit policy with ${why} is rejected with an error that names the field`, (t) => {
    t.throws(() => parseAuditPolicy(policy), { code: 'AUDIT_POLICY', message });
  });
}

interface AuditEvent {
  level: string;
  auditID: string;
  stage: string;
  verb: string;
  user: { username: string };
  impersonatedUser?: object;
  objectRef?: object;
  responseStatus?: { code: number; reason?: string };
  requestObject?: { data?: unknown; metadata?: object };
  responseObject?: { data?: unknown; metadata?: { managedFields?: unknown } };
  annotations?: Record<string, string>;
  requestReceivedTimestamp: string;
}

async function audited(policy: object): Promise<{ f: ServerFixture; events: AuditEvent[] }> {
  const events: AuditEvent[] = [];
  const sink = {
    write: (line: Uint8Array) => events.push(parseExactJson(line) as AuditEvent) > 0,
  };
  const random = createSimRandom(createPrng(3));
  const f = await serverFixture(() => ({ audit: { policy: parseAuditPolicy(policy), sink, random } }), {
    tokens: await tokenKeys(),
  });
  return { f, events };
}

const MAPS = '/api/v1/namespaces/default/configmaps';

const eve = { commonName: 'eve', organizations: [] };
const outcomes: [what: string, request: FakeRequest, status: number, decision: string | undefined][] = [
  ['a permitted request', { url: MAPS }, 200, 'allow'],
  ['a request for a missing object', { url: `${MAPS}/none` }, 404, 'allow'],
  ['a request that RBAC denies', { url: MAPS, client: eve }, 403, 'forbid'],
  ['a denied non-resource path', { url: '/metrics', client: eve }, 403, 'forbid'],
  ['a denied impersonation', { url: MAPS, client: eve, headers: { 'impersonate-user': 'ann' } }, 403, 'forbid'],
  ['a malformed write by a user without rights', { method: 'POST', url: MAPS, client: eve, body: [] }, 400, undefined],
  ['a malformed impersonation', { url: MAPS, client: eve, headers: { 'impersonate-group': 'a' } }, 400, undefined],
  ['an unknown resource', { url: '/api/v1/nothings', client: eve }, 404, undefined],
  ['a permitted path that does not exist', { url: '/nothing' }, 404, 'allow'],
  ['an invalid token', { url: MAPS, client: false, headers: { authorization: 'Bearer wrong' } }, 401, undefined],
];

for (const [what, request, status, decision] of outcomes) {
  test(`the audit records ${decision ?? 'nothing'} as the authorization decision for ${what}`, async (t) => {
    const { f, events } = await audited(POLICY);
    await f.ask(request);
    t.is(events.at(-1)?.responseStatus?.code, status);
    t.is(events.at(-1)?.annotations?.['authorization.k8s.io/decision'], decision);
  });
}

test('a refused impersonation is audited under the name of its sender, who shows a certificate or a token', async (t) => {
  const { f, events } = await audited({ ...POLICY, rules: [{ level: 'Metadata' }] });
  const accounts = '/api/v1/namespaces/default/serviceaccounts';
  await f.ask({ method: 'POST', url: accounts, body: { metadata: { name: 'build' } } });
  const issued = await f.ask({ method: 'POST', url: `${accounts}/build/token`, body: { spec: {} } });
  const authorization = `Bearer ${(issued.json as { status: { token: string } }).status.token}`;
  const as = { 'impersonate-user': 'ann' };
  await f.ask({ url: MAPS, client: eve, headers: as });
  await f.ask({ url: MAPS, client: false, headers: { ...as, authorization } });
  t.deepEqual(
    events
      .slice(-2)
      .map(({ user, impersonatedUser, responseStatus }) => [user.username, impersonatedUser, responseStatus?.code]),
    [
      ['eve', undefined, 403],
      ['system:serviceaccount:default:build', undefined, 403],
    ],
  );
});

test('a 403 from admission is audited as authorized, even if its message reads like a denial by RBAC', async (t) => {
  const { f, events } = await audited(POLICY);
  const apiVersion = 'admissionregistration.k8s.io/v1';
  const metadata = { name: 'frozen' };
  const create = (resource: string, kind: string, spec: object) =>
    settleBeside(
      f.world,
      f.open({ method: 'POST', url: `/apis/${apiVersion}/${resource}`, body: { apiVersion, kind, metadata, spec } })
        .done,
    );
  await create('validatingadmissionpolicies', 'ValidatingAdmissionPolicy', {
    matchConstraints: {
      resourceRules: [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['configmaps'] }],
    },
    validations: [{ expression: 'false', reason: 'Forbidden', message: 'you cannot create this today' }],
  });
  await create('validatingadmissionpolicybindings', 'ValidatingAdmissionPolicyBinding', {
    policyName: 'frozen',
    validationActions: ['Deny'],
  });
  const answer = f.open({ method: 'POST', url: MAPS, body: { apiVersion: 'v1', kind: 'ConfigMap', metadata } });
  await settleBeside(f.world, answer.done);
  t.regex(answer.text, /you cannot create/);
  t.like(events.at(-1), { responseStatus: { code: 403 }, annotations: { 'authorization.k8s.io/decision': 'allow' } });
});

test('an audit event has the user, the request, the outcome, and the bodies that its level allows', async (t) => {
  const { f, events } = await audited(POLICY);
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' }, data: { k: 'v' } };
  const answer = await f.ask({ method: 'POST', url: `${MAPS}?dryRun=All`, body });
  t.is(events.length, 1);
  const [made] = events;
  t.like(made, {
    kind: 'Event',
    apiVersion: 'audit.k8s.io/v1',
    level: 'RequestResponse',
    stage: 'ResponseComplete',
    verb: 'create',
    requestURI: `${MAPS}?dryRun=All`,
    user: { username: 'admin' },
    sourceIPs: ['127.0.0.1'],
    objectRef: { resource: 'configmaps', namespace: 'default', apiVersion: 'v1' },
    responseStatus: { code: 201 },
    requestObject: { data: { k: 'v' } },
    responseObject: { data: { k: 'v' } },
  });
  t.is(made?.responseObject?.metadata?.managedFields, undefined, 'omitManagedFields');
  t.is(answer.headers['audit-id'], made?.auditID);
  t.regex(made?.requestReceivedTimestamp ?? '', /^\d{4}-.*\.\d{6}Z$/);

  const long = { ...body, metadata: { name: 'c', generation: 2n ** 53n + 1n } };
  await f.ask({ method: 'POST', url: `${MAPS}?dryRun=All`, body: long });
  t.like(events.at(-1)?.requestObject, { metadata: { generation: 2n ** 53n + 1n } }, 'not rounded');

  const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 's' }, stringData: { password: 'hunter2' } };
  await f.ask({ method: 'POST', url: '/api/v1/namespaces/default/secrets', body: secret });
  t.false(JSON.stringify(events.at(-1)).includes('hunter2'), 'Metadata holds no bodies');
  await f.ask({ url: `${MAPS}/none`, headers: { 'audit-id': 'given-by-a-proxy' } });
  t.like(events.at(-1), { auditID: 'given-by-a-proxy', responseStatus: { code: 404, reason: 'NotFound' } });
  const large = { ...body, metadata: { name: 'b' }, data: { k: 'x'.repeat(AUDIT_BODY_BYTES_MAX) } };
  await f.ask({ method: 'POST', url: MAPS, body: large });
  t.is(events.at(-1)?.requestObject, undefined);
  t.regex(events.at(-1)?.annotations?.['kontiki.audit/request-body'] ?? '', /^left out: \d+ bytes/);
});

test('audit events never contain Secrets or tokens, even when the policy asks for all bodies', async (t) => {
  const { f, events } = await audited({ ...POLICY, rules: [{ level: 'RequestResponse' }] });
  const SECRETS = '/api/v1/namespaces/default/secrets';
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 's' }, stringData: { password: 'hunter2' } };
  t.is((await f.ask({ method: 'POST', url: SECRETS, body: secret })).status, 201);
  t.is(events.at(-1)?.annotations?.['kontiki.audit/request-body'], 'left out: confidential');
  t.is((await f.ask({ url: `${SECRETS}/s` })).status, 200);
  t.like(events.at(-1), { verb: 'get', responseStatus: { code: 200 } });
  const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', spec: { token: 'hunter2' } };
  await f.ask({ method: 'POST', url: '/apis/authentication.k8s.io/v1/tokenreviews', body: review });
  t.notRegex(JSON.stringify(events), /hunter2|aHVudGVyMg/);
});

test('a rejected anonymous request is audited, and an impersonated request is audited with both users', async (t) => {
  const { f, events } = await audited({ ...POLICY, rules: [{ level: 'Metadata' }] });
  await f.ask({ url: '/apis', client: false });
  t.like(events.at(-1), { user: { username: 'system:anonymous' }, responseStatus: { code: 403 } });
  await f.ask({ url: MAPS, headers: { 'impersonate-user': 'eve' } });
  t.like(events.at(-1), {
    user: { username: 'admin' },
    impersonatedUser: { username: 'eve' },
    responseStatus: { code: 403 },
  });
  await f.ask({ url: MAPS, client: { commonName: 'bob', organizations: [] }, headers: { 'impersonate-user': 'eve' } });
  t.like(events.at(-1), { responseStatus: { code: 403, reason: 'Forbidden' } });
});

test("audit events include an admission policy's audit annotations and its Audit validation failures", async (t) => {
  const { f, events } = await audited({ ...POLICY, omitStages: ['RequestReceived'], rules: [{ level: 'Metadata' }] });
  const root = '/apis/admissionregistration.k8s.io/v1';
  const head = (kind: string) => ({ apiVersion: 'admissionregistration.k8s.io/v1', kind, metadata: { name: 'p' } });
  const rule = { operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['configmaps'] };
  const spec = {
    matchConstraints: { resourceRules: [rule] },
    validations: [{ expression: 'false', message: 'hm' }],
    auditAnnotations: [{ key: 'name', valueExpression: 'object.metadata.name' }],
  };
  const policy = { ...head('ValidatingAdmissionPolicy'), spec };
  await f.ask({ method: 'POST', url: `${root}/validatingadmissionpolicies`, body: policy });
  const binding = {
    ...head('ValidatingAdmissionPolicyBinding'),
    spec: { policyName: 'p', validationActions: ['Audit'] },
  };
  await f.ask({ method: 'POST', url: `${root}/validatingadmissionpolicybindings`, body: binding });
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } };
  t.is((await f.ask({ method: 'POST', url: MAPS, body })).status, 201);
  const { annotations = {} } = events.at(-1) ?? {};
  t.is(annotations['p/name'], 'a');
  const told = JSON.parse(annotations['validation.policy.admission.k8s.io/validation_failure'] ?? '[]') as unknown[];
  t.deepEqual(told, [{ message: 'hm', policy: 'p', binding: 'p', expressionIndex: 0, validationActions: ['Audit'] }]);
});

test('a watch is audited at RequestReceived, ResponseStarted and, when it ends, ResponseComplete', async (t) => {
  const { f, events } = await audited({ ...POLICY, omitStages: [], rules: [{ level: 'Metadata' }] });
  const watch = f.open({ url: `${MAPS}?watch=1` });
  await f.run(watch.progress());
  t.deepEqual(
    events.map(({ stage }) => stage),
    ['RequestReceived', 'ResponseStarted'],
  );
  watch.hangUp();
  await runFor(f.world, 1);
  t.deepEqual(
    events.map(({ stage, verb, auditID }) => [stage, verb, auditID === events[0]?.auditID]),
    [
      ['RequestReceived', 'watch', true],
      ['ResponseStarted', 'watch', true],
      ['ResponseComplete', 'watch', true],
    ],
  );
});

test('the audit log is rotated by size and age, and a full disk drops events instead of failing requests', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const disk = createSimDisk({ clock, prng: createPrng(1) });
  const log = createAuditLog({ disk, clock, log: createSimLog(clock), settings: { maxSizeMb: 1, maxBackups: 2 } });
  const line = new TextEncoder().encode(`${'x'.repeat(600 * 1024)}\n`);
  for (let i = 0; i < 6; i += 1) {
    t.true(log.write(line));
    await runFor(world, AUDIT_FLUSH_MS * 2);
  }
  const names = await settle(world, disk.list('audit'));
  t.is(names.length, 3, names.join());
  t.true(names.includes('audit.log'));
  disk.faults.full = true;
  let taken = 0;
  while (log.write(line) && taken < 1000) taken += 1;
  t.is(taken, Math.floor(AUDIT_BUFFER_BYTES_MAX / line.length), 'what waits is bounded');
  await runFor(world, AUDIT_FLUSH_MS * 2);
  disk.faults.full = false;
  t.true(log.write(line), 'and the log goes on afterwards');
  await runFor(world, AUDIT_FLUSH_MS * 2);
  await settle(world, log.close());
  t.false(log.write(line));
});

test('rotated audit logs are not deleted when the clock jumps ahead by more than their maximum age', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const disk = createSimDisk({ clock, prng: createPrng(1) });
  const log = createAuditLog({ disk, clock, log: createSimLog(clock), settings: { maxSizeMb: 1, maxAgeDays: 1 } });
  const line = new TextEncoder().encode(`${'x'.repeat(600 * 1024)}\n`);
  for (const jumpMs of [0, 0, 20 * 86_400_000]) {
    clock.jumpWall(jumpMs);
    log.write(line);
    await runFor(world, AUDIT_FLUSH_MS * 2);
  }
  t.is((await settle(world, disk.list('audit'))).length, 3);
  await settle(world, log.close());
});

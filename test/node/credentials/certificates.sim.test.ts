/**
 * Tests of certificates on full nodes in virtual time: they are renewed, their root CAs are rotated, and nobody is
 * locked out.
 */
import test from 'ava';
import type { ClientCertificateView } from '#src/cluster/access.ts';
import type { CertificatesView } from '#src/cluster/rotator.ts';
import { Stage } from '#test/cluster/stage.ts';
import { settle } from '#test/support/virtual.ts';

const MINUTE_MS = 60_000;
const YEAR_MS = 365 * 86_400_000;
const LIFE_MINUTES = 1;

async function shortLived(seed: number, nodes: number): Promise<Stage> {
  const stage = new Stage({ seed, nodes });
  for (const { config } of stage.cluster.nodes) config.certificates = { lifeMinutes: LIFE_MINUTES };
  await stage.cluster.up();
  return stage;
}

async function certificatesOf(stage: Stage, node = 'n1'): Promise<CertificatesView> {
  const { status, body } = await stage.call(node, 'GET', '/cluster/v1/certificates');
  if (status !== 200) throw new Error(`status ${status}: ${JSON.stringify(body)}`);
  return body as CertificatesView;
}

test('running nodes renew their certificates in time without breaking a peer link', async (t) => {
  const stage = await shortLived(1, 3);
  await stage.pass(5000);
  const { term } = stage.leader!.replica;
  const nowMs = (): number => stage.cluster.client('clock').clock.wallMs();
  const first = await certificatesOf(stage);
  t.is(first.nodes.length, 6, 'two of each node');
  for (let minute = 0; minute < 2 * LIFE_MINUTES; minute += 1) {
    await stage.pass(MINUTE_MS);
    for (const { node, notAfterMs, renewMs } of (await certificatesOf(stage)).nodes) {
      t.true(notAfterMs > nowMs() && notAfterMs <= nowMs() + LIFE_MINUTES * MINUTE_MS, node);
      t.true(renewMs > nowMs() - 2000 && renewMs < notAfterMs, 'none is overdue');
    }
  }
  t.is(stage.leader?.replica.term, term, 'nobody was cut off');
  const lines = stage.cluster.nodes.flatMap(({ process }) => process!.log.lines);
  t.true(lines.some(({ message }) => message === 'this node has new certificates'));
  t.deepEqual(
    lines.filter(({ message }) => message === 'disconnected from a peer'),
    [],
  );
});

/** Advances virtual time until `holds` returns true. */
async function until(stage: Stage, holds: () => Promise<boolean>, withinMs = 90_000): Promise<void> {
  for (let passedMs = 0; passedMs < withinMs; passedMs += 1000) {
    if (await holds()) return;
    await stage.pass(1000);
  }
  throw new Error(`not within ${withinMs} ms: ${JSON.stringify(await certificatesOf(stage, 'n3'))}`);
}

test('a cluster that was off for a year starts again, and no node accepts a revoked kubeconfig', async (t) => {
  const stage = await shortLived(2, 3);
  await stage.pass(5000);
  for (const { name } of stage.cluster.nodes) stage.cluster.crash(name, 'power');
  await stage.pass(YEAR_MS);
  for (const { name } of stage.cluster.nodes) stage.cluster.start(name);
  await stage.until('led again', () => stage.leader !== undefined && stage.members === 'n1 n2 n3');
  t.is((await stage.call('n2', 'GET', '/api/v1/nodes')).status, 200);

  const lost = stage.cluster.client('operator');
  const tool = (await stage.call('n2', 'POST', '/cluster/v1/client-certificate')).body as { certificatePem: string };
  t.regex(tool.certificatePem, /BEGIN CERTIFICATE/);
  const hers = (await stage.call('n2', 'POST', '/cluster/v1/access', { name: 'anna' })).body as typeof lost;
  stage.credentials = hers;
  const { access } = (await stage.call('n2', 'GET', '/cluster/v1/access')).body as { access: ClientCertificateView[] };
  const meant = access.find(({ name }) => name === 'kubernetes-admin');
  t.is(meant?.node, 'n1');
  t.is(typeof meant?.usedMs, 'number');
  const ended = await stage.call('n2', 'DELETE', `/cluster/v1/access/${meant?.id}`);
  t.deepEqual(
    (ended.body as { withdrawn: ClientCertificateView[] }).withdrawn.map(({ name }) => name),
    ['kubernetes-admin', 'client:kubernetes-admin'],
    'what a tool got with it, too',
  );
  await stage.pass(1000);
  for (const node of ['n1', 'n2', 'n3']) {
    t.is((await stage.call(node, 'GET', '/api/v1/nodes')).status, 200, node);
    stage.credentials = lost;
    const refused = await stage.call(node, 'GET', '/api/v1/nodes');
    t.is(refused.status, 401, node);
    t.regex((refused.body as { message: string }).message, /this kubeconfig was withdrawn/);
    stage.credentials = hers;
  }
});

test("a kubeconfig for one namespace has its Role's permissions there, and none once it is revoked", async (t) => {
  const stage = new Stage({ seed: 8, nodes: 1 });
  await stage.cluster.up();
  const boss = stage.cluster.client('operator');
  const rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/team';
  const make = async (path: string, object: object): Promise<number> =>
    (await stage.call('n1', 'POST', path, object)).status;
  t.is(await make('/api/v1/namespaces', { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'team' } }), 201);
  const rules = [{ apiGroups: [''], resources: ['configmaps'], verbs: ['create', 'get'] }];
  const role = { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'Role', metadata: { name: 'writer' }, rules };
  t.is(await make(`${rbac}/roles`, role), 201);
  const ask = (more: object) => stage.call('n1', 'POST', '/cluster/v1/access', { name: 'jane', ...more });
  for (const [wrong, message] of [
    [{ role: 'king', namespace: 'team' }, /there is no role 'king'; the standard roles are view, edit and admin/],
    [{ role: 'writer', namespace: 'nowhere' }, /there is no namespace 'nowhere'/],
    [{ namespace: 'team' }, /role is missing/],
  ] as const) {
    const { status, body } = await ask(wrong);
    t.is(status, 400);
    t.regex((body as { message: string }).message, message);
  }
  const hers = (await ask({ role: 'writer', namespace: 'team' })).body as typeof boss & { id: string };
  await stage.pass(500);
  const note = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } };
  stage.credentials = hers;
  t.is(await make('/api/v1/namespaces/team/configmaps', note), 201);
  t.is(await make('/api/v1/namespaces/default/configmaps', note), 403);
  t.is((await stage.call('n1', 'GET', '/cluster/v1/access')).status, 403);
  stage.credentials = boss;
  const { access } = (await stage.call('n1', 'GET', '/cluster/v1/access')).body as { access: ClientCertificateView[] };
  t.like(
    access.find(({ name }) => name === 'jane'),
    { id: hers.id, scope: { role: 'writer', namespace: 'team' } },
  );
  t.is((await stage.call('n1', 'DELETE', '/cluster/v1/access/jane')).status, 200);
  const { items } = (await stage.call('n1', 'GET', `${rbac}/rolebindings`)).body as { items: unknown[] };
  t.deepEqual(items, []);
  await stage.pass(1000);
  stage.credentials = hers;
  t.is((await stage.call('n1', 'GET', '/api/v1/namespaces/team/configmaps/a')).status, 401);
});

test('nodes that were off when their root CAs expired reconnect and get new roots', async (t) => {
  const stage = await shortLived(4, 3);
  await stage.pass(3000);
  for (const { name } of stage.cluster.nodes) stage.cluster.crash(name, 'power');
  await stage.pass(11 * YEAR_MS);
  for (const { name } of stage.cluster.nodes) stage.cluster.start(name);
  await stage.until('led again', () => stage.leader !== undefined && stage.members === 'n1 n2 n3');
  await stage.pass(60_000);
  // Issue an admin certificate, as a node does for the kubeconfig in its data directory.
  const { node } = stage.cluster.node('n2').process!;
  stage.credentials = await settle(stage.cluster.world, node.issueAdmin());
  const { roots } = await certificatesOf(stage, 'n3');
  t.deepEqual(
    roots.slice(0, 4).map(({ subject, state }) => `${subject} ${state}`),
    ['peer', 'client', 'serving', 'front-proxy'].map((name) => `kontiki-${name}-ca-2 stable`),
  );
});

const ROOTS = ['peer', 'client', 'serving', 'frontProxy', 'serviceAccount'];

test('all root CAs are rotated while leaders die, and kubeconfigs that need an old root are listed before it is retired', async (t) => {
  const stage = new Stage({ seed: 3, nodes: 4, late: 1 });
  await stage.cluster.up();
  const survivor = 'n3';
  const begun = await stage.call(survivor, 'POST', '/cluster/v1/certificates', { action: 'rotate', roots: ROOTS });
  t.is(begun.status, 200, JSON.stringify(begun.body));
  const again = await stage.call(survivor, 'POST', '/cluster/v1/certificates', { action: 'rotate', roots: ['peer'] });
  t.regex((again.body as { message: string }).message, /peer is already being rotated/);
  const stateOf = async (): Promise<string> =>
    (await certificatesOf(stage, survivor)).roots.map(({ name, state }) => `${name} ${state}`).join(', ');

  stage.cluster.crash('n1', 'process');
  await stage.pass(15_000);
  t.regex(await stateOf(), /peer spreading/, 'a node that is off must learn to trust the next one first');
  t.regex((await certificatesOf(stage, survivor)).roots[0]?.waitsFor.join() ?? '', /^node n1(,[^,]*)?$/);
  stage.cluster.start('n1');
  await until(stage, async () => !(await stateOf()).includes('peer spreading'));
  const second = stage.leader?.name ?? '';
  if (second !== survivor) stage.cluster.crash(second, 'process');
  stage.cluster.start(second);
  const overlap = 'peer stable, client signing, serving signing, frontProxy stable, serviceAccount stable';
  await until(stage, async () => (await stateOf()) === overlap);

  // The join token in n4's settings still names the old CA.
  stage.cluster.start('n4');
  await until(stage, async () => (await certificatesOf(stage, survivor)).nodes.some(({ node }) => node === 'n4'));
  const needs = /^kubeconfig [0-9a-f]{8} \(kubernetes-admin on n1\)$/;
  await until(stage, async () => needs.test((await certificatesOf(stage, survivor)).roots[2]?.waitsFor.join() ?? ''));
  t.regex((await certificatesOf(stage, survivor)).roots[1]?.waitsFor.join() ?? '', needs);

  const old = stage.cluster.client('operator');
  const made = await stage.call(survivor, 'POST', '/cluster/v1/access', { name: 'anna' });
  stage.credentials = made.body as typeof old;
  const finish = { action: 'finish', roots: ['client', 'serving'] };
  const ended = await stage.call(survivor, 'POST', '/cluster/v1/certificates', finish);
  t.is(ended.status, 200, JSON.stringify(ended.body));
  await stage.pass(3000);
  for (const node of ['n1', 'n2', 'n3', 'n4']) t.is((await stage.call(node, 'GET', '/api/v1/nodes')).status, 200, node);
  const [, hash = ''] = stage.cluster.node('n4').config.join!.token.split('.');
  const authority = await stage.call(survivor, 'GET', `/cluster/v1/ca?sha256=${hash}`);
  t.like(authority, { status: 410, body: { code: 'CLUSTER_TOKEN_ENDED' } });
  stage.credentials = { ...old, authorityPem: stage.credentials.authorityPem };
  t.is((await stage.call('n1', 'GET', '/cluster/v1/status')).status, 401, 'its authority has ended');
  stage.credentials = old;
  await t.throwsAsync(stage.call('n1', 'GET', '/cluster/v1/status'), { code: 'HTTP_CERTIFICATE' });
});

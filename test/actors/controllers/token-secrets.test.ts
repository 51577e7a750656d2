/**
 * Checks that Secrets of type kubernetes.io/service-account-token are populated, and deleted with their ServiceAccount.
 */
import test from 'ava';
import type { Secret, ServiceAccount } from '#src/api/objects/namespace.ts';
import { SECRETS, SERVICE_ACCOUNTS } from '#src/api/resources.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';
import { tokenKeys } from '#test/support/token-keys.ts';

const ROOT = 'PEM of the root';
const named = (name: string) => ({ name, namespace: 'default' });

async function running(): Promise<ControlPlane> {
  const plane = await controlPlane({ rootCa: ROOT }, {}, { tokens: await tokenKeys() });
  plane.controllers.start(1);
  const account: ServiceAccount = { apiVersion: 'v1', kind: 'ServiceAccount', metadata: named('ci') };
  await plane.run(plane.admin.create(SERVICE_ACCOUNTS, account));
  await plane.pass(500);
  return plane;
}

const secretFor = (account: string, name = 'ci-token'): Secret => ({
  apiVersion: 'v1',
  kind: 'Secret',
  type: 'kubernetes.io/service-account-token',
  metadata: { ...named(name), annotations: { 'kubernetes.io/service-account.name': account } },
});

async function read(plane: ControlPlane, name = 'ci-token'): Promise<Secret | undefined> {
  const { items } = await plane.run(plane.admin.list<Secret>(SECRETS, { namespace: 'default' }));
  return items.find(({ metadata }) => metadata.name === name);
}

test('a service account token Secret gets a token, the namespace and the root CA, and the token is valid until the Secret is deleted', async (t) => {
  const plane = await running();
  const account = await plane.run(plane.admin.get<ServiceAccount>(SERVICE_ACCOUNTS, 'ci', { namespace: 'default' }));
  await plane.run(plane.admin.create(SECRETS, secretFor('ci')));
  await plane.pass(1_000);
  const { data = {}, metadata } = (await read(plane)) ?? { metadata: {} };
  t.is(atob(data['namespace'] ?? ''), 'default');
  t.is(atob(data['ca.crt'] ?? ''), ROOT);
  t.is(metadata.annotations?.['kubernetes.io/service-account.uid'], account.metadata.uid);
  const judge = async () =>
    await plane.run(plane.registry.authenticateToken?.(atob(data['token'] ?? ''), []) as Promise<object>);
  t.like(await judge(), { ok: true, identity: { user: 'system:serviceaccount:default:ci' } });

  // A key that is removed from the Secret is restored, and the token does not change.
  const emptied = { data: { 'ca.crt': null } };
  await plane.run(plane.admin.patch(SECRETS, 'ci-token', { type: 'merge', body: emptied }, { namespace: 'default' }));
  await plane.pass(1_000);
  t.deepEqual((await read(plane))?.data, data);

  await plane.run(plane.admin.delete(SECRETS, 'ci-token', { namespace: 'default' }));
  t.like(await judge(), { ok: false });
});

test('a token Secret is deleted with its ServiceAccount, and at once if the ServiceAccount does not exist', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(SECRETS, secretFor('ci')));
  await plane.run(plane.admin.create(SECRETS, secretFor('nobody', 'lost')));
  await plane.run(plane.admin.create(SECRETS, { ...secretFor('ci', 'other'), type: 'Opaque' }));
  await plane.pass(1_000);
  t.is(await read(plane, 'lost'), undefined);
  t.truthy((await read(plane))?.data?.['token']);
  await plane.run(plane.admin.delete(SERVICE_ACCOUNTS, 'ci', { namespace: 'default' }));
  await plane.pass(1_000);
  t.is(await read(plane), undefined);
  t.is((await read(plane, 'other'))?.data, undefined);
});

/**
 * Tests of automatic ACME certificates for Ingresses, in virtual time. The driver is tested against a real certificate
 * authority in test/base/ports/acme.e2e.test.ts.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { CLUSTER_SETTINGS_RESOURCE } from '#src/client/cluster-settings.ts';
import { acmeRetryDelayMs } from '#src/network/ingress/acme/orders.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { OBJECTS } from '../../../../.build/generators/settings-kind.ts';
import { CONFIG_MAPS, INGRESSES, ingressLab, LIFE_MS, SECRETS } from '#test/support/ingress-lab.ts';

const directory = 'https://ca.example/directory';

const settings = (data: Record<string, string> = {}): object => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { namespace: 'kube-system', name: 'kontiki-acme' },
  data: { directory, agreeToTerms: 'true', email: 'admin@shop.example', ...data },
});

const shop = (host = 'shop.example', more: { name?: string; asks?: string; tls?: object[] } = {}): Ingress =>
  ({
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { namespace: 'default', name: more.name ?? 'shop', annotations: { 'kontiki/acme': more.asks ?? 'true' } },
    spec: {
      tls: more.tls ?? [{ hosts: [host], secretName: 'shop-tls' }],
      defaultBackend: { service: { name: 'shop', port: { number: 80 } } },
    },
  }) as Ingress;

async function led() {
  const c = await ingressLab();
  const node = await c.addNode('n1', '192.0.2.1');
  node.lead(1);
  return { ...c, node };
}

test('an Ingress that requests ACME gets a certificate, which is renewed when a third of its lifetime is left', async (t) => {
  const c = await led();
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  await c.pass(30_000);
  const first = await c.secret('shop-tls');
  t.is(first?.type, 'kubernetes.io/tls');
  t.truthy(first?.data?.['tls.key']);
  t.like(c.authority.opened[0], { directory, email: 'admin@shop.example' });
  t.regex(
    (await c.events('CertificateIssued'))[0] ?? '',
    /^Secret shop-tls has a certificate for shop\.example, valid/,
  );
  t.deepEqual(await c.events('NoCertificate'), []);
  const orders = (await c.run(c.admin.list(SECRETS, { namespace: 'kube-system' }))).items;
  t.deepEqual(
    orders.map(({ metadata }) => metadata?.name?.replace(/-[0-9a-f]+$/, '')),
    ['kontiki-acme-account'],
  );
  await c.pass(0.6 * LIFE_MS);
  t.is(c.authority.orders.length, 1);
  await c.pass(0.1 * LIFE_MS);
  t.is(c.authority.orders.length, 2);
  t.not((await c.secret('shop-tls'))?.data?.['tls.crt'], first?.data?.['tls.crt']);
});

test('no certificate authority is contacted unless one is configured and an Ingress requests a certificate', async (t) => {
  const c = await led();
  await c.create(INGRESSES, shop());
  await c.pass(60_000);
  const [message] = await c.events('NoAuthority');
  t.regex(
    message ?? '',
    /'kubectl edit settings cluster', and set spec\.certificates with directory and agreeToTerms$/,
  );
  await c.run(c.admin.delete(INGRESSES, 'shop', { namespace: 'default' }));
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop('shop.example', { asks: 'false' }));
  await c.pass(60_000);
  t.deepEqual(c.authority.opened, []);
});

test('the ACME directory in the cluster settings takes precedence over the one in the ConfigMap', async (t) => {
  const c = await led();
  for (const one of OBJECTS) await c.run(createMissingObjects(c.admin, [one]));
  await c.create(CONFIG_MAPS, settings());
  const certificates = { directory: 'https://other.example/directory', agreeToTerms: true };
  await c.run(c.admin.patch(CLUSTER_SETTINGS_RESOURCE, 'cluster', { type: 'merge', body: { spec: { certificates } } }));
  await c.create(INGRESSES, shop());
  await c.pass(30_000);
  t.truthy(await c.secret('shop-tls'));
  t.deepEqual(
    c.authority.opened.map((one) => one.directory),
    [certificates.directory],
  );
});

test('an ACME challenge is reported only after every proxy serves it, and a new leader continues the order', async (t) => {
  const c = await led();
  const other = await c.addNode('n2', '192.0.2.2');
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  while (c.authority.orders.length === 0) await c.pass(50);
  c.node.lead(undefined);
  await c.pass(5000);
  const path = '/.well-known/acme-challenge/token-0';
  t.deepEqual(
    ['n1', 'n2'].map((name) => c.answerAt(name, path, 'shop.example')),
    ['token-0.shop.example', 'token-0.shop.example'],
  );
  t.false(c.authority.orders[0]?.isReported);
  c.replica.setTerm(2);
  other.lead(2);
  await c.pass(30_000);
  t.truthy(await c.secret('shop-tls'));
  t.is(c.authority.orders.length, 1);
  t.is(c.answerAt('n2', path, 'shop.example'), undefined);
});

test('a node that lost leadership during an ACME order stores nothing of that order', async (t) => {
  const c = await led();
  await c.create(CONFIG_MAPS, settings());
  c.authority.meanwhile = () => {
    c.replica.setTerm(2);
    c.node.lead(undefined);
  };
  await c.create(INGRESSES, shop());
  await c.pass(30_000);
  t.is(c.authority.orders.length, 1);
  const { items } = await c.run(c.admin.list(SECRETS, { namespace: 'kube-system' }));
  t.deepEqual(
    items.filter(({ metadata }) => metadata?.name?.includes('order')),
    [],
  );
});

test('a failing ACME challenge is retried with back-off, and at once when its order is deleted', async (t) => {
  const c = await led();
  c.authority.lost.add('shop.example');
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  await c.pass(3_600_000);
  t.is(c.authority.orders.length, 4);
  const [message = ''] = await c.events('CertificateFailed');
  t.regex(message, /^no certificate for shop\.example: shop\.example: no such name; each name must lead to port 80/);
  const [, order = ''] = /when Secret (\S+) in kube-system is deleted$/.exec(message) ?? [];
  t.is(acmeRetryDelayMs(20), 12 * 3_600_000);
  c.authority.lost.clear();
  await c.run(c.admin.delete(SECRETS, order, { namespace: 'kube-system' }));
  await c.pass(30_000);
  t.truthy(await c.secret('shop-tls'));
});

test('an order that is deleted while another is being placed is retried at once, too', async (t) => {
  const c = await led();
  await c.create(CONFIG_MAPS, settings());
  for (const name of ['shop', 'blog']) {
    const host = `${name}.example`;
    c.authority.lost.add(host);
    const ingress = shop(host, { tls: [{ hosts: [host], secretName: `${name}-tls` }] });
    await c.create(INGRESSES, { ...ingress, metadata: { ...ingress.metadata, name } });
  }
  await c.pass(600_000);
  const messages = await c.events('CertificateFailed');
  const [first = '', second = ''] = new Set(messages.map((one) => /when Secret (\S+) in/.exec(one)?.[1]));
  c.authority.lost.clear();
  c.authority.meanwhile = () => {
    c.authority.meanwhile = () => undefined;
    void c.admin.delete(SECRETS, second, { namespace: 'kube-system' });
  };
  await c.run(c.admin.delete(SECRETS, first, { namespace: 'kube-system' }));
  await c.pass(30_000);
  t.truthy(await c.secret('shop-tls'));
  t.truthy(await c.secret('blog-tls'));
});

test('an unreachable certificate authority is reported in an Event, and the order succeeds once it is back', async (t) => {
  const c = await led();
  c.authority.isGone = true;
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  await c.pass(30_000);
  t.regex((await c.events('CertificateFailed'))[0] ?? '', /nobody answers/);
  c.authority.isGone = false;
  await c.pass(120_000);
  t.truthy(await c.secret('shop-tls'));
});

test("ACME honours the authority's early renewal window and its request to retry later", async (t) => {
  const c = await led();
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  const nowMs = c.clock.wallMs();
  c.authority.renewal = { fromMs: nowMs + 4_200_000, untilMs: nowMs + 4_500_000, againMs: 60_000 };
  await c.pass(4_100_000);
  t.is(c.authority.orders.length, 1);
  await c.pass(600_000);
  t.true(c.authority.orders.length > 1, 'it is renewed within the window, long before a third of its life is left');
  const other = await led();
  Object.assign(other.authority, { isGone: true, busyMs: 1_800_000 });
  await other.create(CONFIG_MAPS, settings());
  await other.create(INGRESSES, shop());
  await other.pass(5000);
  other.authority.isGone = false;
  await other.pass(1_700_000);
  t.deepEqual(other.authority.orders, []);
  await other.pass(200_000);
  t.truthy(await other.secret('shop-tls'));
});

test('ACME external account binding reads its id and key from a Secret', async (t) => {
  const c = await led();
  await c.create(CONFIG_MAPS, settings({ externalAccount: 'customer' }));
  await c.create(INGRESSES, shop());
  await c.pass(5000);
  t.regex(
    (await c.events('CertificateFailed'))[0] ?? '',
    /Secret customer in namespace kube-system needs 'id' and 'key'/,
  );
  const metadata = { namespace: 'kube-system', name: 'customer' };
  const data = { id: btoa('kid-1'), key: btoa('c2VjcmV0') };
  await c.create(SECRETS, { apiVersion: 'v1', kind: 'Secret', metadata, data });
  await c.pass(120_000);
  t.like(c.authority.opened[0], { externalAccount: { id: 'kid-1', key: 'c2VjcmV0' } });
  t.truthy(await c.secret('shop-tls'));
});

test('ACME never overwrites a certificate that a user stored, even in a Secret that ACME created', async (t) => {
  const c = await led();
  const data = { 'tls.crt': btoa('theirs'), 'tls.key': btoa('theirs') };
  const metadata = { namespace: 'default', name: 'shop-tls' };
  const secret = { apiVersion: 'v1', kind: 'Secret', type: 'kubernetes.io/tls', metadata, data };
  await c.create(SECRETS, secret);
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  await c.pass(30_000);
  t.deepEqual((await c.secret('shop-tls'))?.data, data);
  t.regex(
    (await c.events('CertificateKept'))[0] ?? '',
    /^Secret shop-tls holds a certificate that Kontiki did not request/,
  );
  await c.run(c.admin.delete(SECRETS, 'shop-tls', { namespace: 'default' }));
  await c.pass(30_000);
  t.notDeepEqual((await c.secret('shop-tls'))?.data, data);
  await c.run(c.admin.patch(SECRETS, 'shop-tls', { type: 'merge', body: { data } }, { namespace: 'default' }));
  await c.pass(LIFE_MS);
  t.deepEqual((await c.secret('shop-tls'))?.data, data);
});

const REFUSED: [title: string, ingress: Ingress, message: RegExp][] = [
  ['a wildcard', shop('*.shop.example'), /^spec\.tls\[0\]: a name with \* needs a certificate from elsewhere/],
  ['no Secret', shop('', { tls: [{ hosts: ['shop.example'] }] }), /^spec\.tls\[0\] needs a secretName/],
  ['no host', shop('', { tls: [{ secretName: 'shop-tls' }] }), /^spec\.tls\[0\] needs hosts/],
  ['no TLS', shop('', { tls: [] }), /^kontiki\/acme needs an entry in spec\.tls/],
  ['a name of another namespace', shop('bank.example'), /bank\.example belongs to an older Ingress of namespace bank$/],
];
test('an Ingress that cannot get a certificate gets an Event, and no ACME order is placed', async (t) => {
  const c = await led();
  await c.create(CONFIG_MAPS, settings());
  const bank = { metadata: { name: 'bank' }, apiVersion: 'v1', kind: 'Namespace' };
  await c.create({ group: '', version: 'v1', resource: 'namespaces' }, bank);
  const old = shop('bank.example', { asks: 'false' });
  await c.create<KubeObject>(INGRESSES, { ...old, metadata: { ...old.metadata, namespace: 'bank' } });
  await c.pass(2000);
  for (const [title, ingress, message] of REFUSED) {
    await c.create(INGRESSES, {
      ...ingress,
      metadata: { ...ingress.metadata, name: title.replaceAll(' ', '-').toLowerCase() },
    });
    await c.pass(2000);
    const told = await c.events('CertificateRefused');
    t.true(
      told.some((one) => message.test(one)),
      `${title}: ${told.join('\n')}`,
    );
  }
  t.deepEqual(c.authority.orders, []);
});

const SETTINGS: [data: Record<string, string>, message: RegExp][] = [
  [{ directory: 'http://ca.example' }, /directory 'http:\/\/ca\.example' must be the https:\/\/ URL/],
  [{ agreeToTerms: 'yes' }, /agreeToTerms must be "true"/],
  [{ email: 'me' }, /email 'me' must be one address/],
  [{ mail: 'me@shop.example' }, /'mail' is no setting; there are directory, email, agreeToTerms, authority/],
  [{ authority: 'x' }, /authority must be a certificate in PEM/],
];
for (const [data, message] of SETTINGS)
  test(`the invalid ACME settings ${JSON.stringify(data)} are reported in an Event, and corrected settings are used`, async (t) => {
    const c = await led();
    await c.create(CONFIG_MAPS, settings(data));
    await c.create(INGRESSES, shop());
    await c.pass(5000);
    t.regex((await c.events('NoAuthority'))[0] ?? '', message);
    t.deepEqual(c.authority.opened, []);
    await c.run(c.admin.delete(CONFIG_MAPS, 'kontiki-acme', { namespace: 'kube-system' }));
    await c.create(CONFIG_MAPS, settings());
    await c.pass(60_000);
    t.truthy(await c.secret('shop-tls'));
  });

test('an ACME order that failed while the clock was ahead is retried soon after the clock is corrected', async (t) => {
  const c = await led();
  const aheadMs = 20 * 86_400_000;
  c.authority.lost.add('shop.example');
  c.clock.jumpWall(aheadMs);
  await c.create(CONFIG_MAPS, settings());
  await c.create(INGRESSES, shop());
  await c.pass(45_000);
  t.is((await c.events('CertificateFailed')).length, 1);
  c.clock.jumpWall(-aheadMs);
  c.authority.lost.clear();
  await c.pass(120_000);
  t.truthy(await c.secret('shop-tls'));
});

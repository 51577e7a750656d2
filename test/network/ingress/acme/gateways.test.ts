/** Tests of automatic ACME certificates for Gateway listeners, in virtual time. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Gateway, GatewayListener } from '#src/network/ingress/gateway/objects.ts';
import {
  CONFIG_MAPS,
  GATEWAYS,
  HTTP_ROUTES,
  INGRESSES,
  ingressLab,
  LIFE_MS,
  SECRETS,
} from '#test/support/ingress-lab.ts';

const POOL = ['198.51.100.10-198.51.100.20'];
const directory = 'https://ca.example/directory';
const http = { name: 'http', port: 80, protocol: 'HTTP' };
const https = (hostname: string | undefined, secret: string, more: object = {}): GatewayListener => ({
  name: secret,
  port: 443,
  protocol: 'HTTPS',
  ...(hostname === undefined ? {} : { hostname }),
  tls: { mode: 'Terminate', certificateRefs: [{ name: secret }] },
  ...more,
});

const gateway = (name: string, listeners: GatewayListener[], asks = 'true'): Gateway => ({
  apiVersion: 'gateway.networking.k8s.io/v1',
  kind: 'Gateway',
  metadata: { namespace: 'default', name, annotations: { 'kontiki/acme': asks } },
  spec: { gatewayClassName: 'kontiki', listeners },
});

async function led(pool: string[] = []) {
  const c = await ingressLab(pool);
  await c.addGatewayApi();
  const node = await c.addNode('n1', '192.0.2.1');
  node.lead(1);
  await c.create(CONFIG_MAPS, {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { namespace: 'kube-system', name: 'kontiki-acme' },
    data: { directory, agreeToTerms: 'true' },
  });
  return { ...c, node };
}

for (const pool of [[], POOL])
  test(`each Gateway listener with a hostname gets a certificate${pool.length > 0 ? ', also when the Gateway has its own address' : ', which is renewed in time'}`, async (t) => {
    const c = await led(pool);
    await c.create(GATEWAYS, gateway('web', [http, https('shop.example', 'shop'), https('www.example', 'www')]));
    await c.pass(30_000);
    t.deepEqual(c.authority.orders.map(({ names }) => names.join()).toSorted(), ['shop.example', 'www.example']);
    t.is((await c.secret('shop'))?.type, 'kubernetes.io/tls');
    t.truthy(await c.secret('www'));
    t.is((await c.events('CertificateIssued')).length, 2);
    t.deepEqual(await c.events('CertificateRefused'), []);
    // Renewal does not depend on whether the Gateway has its own address, so it is tested only without an address pool.
    if (pool.length > 0) return;
    await c.pass(0.7 * LIFE_MS);
    t.is(c.authority.orders.length, 4);
    t.deepEqual(await c.events('CertificateRefused'), []);
  });

test("ACME needs a port 80 listener on a Gateway with its own address, but not on one that shares the nodes' addresses", async (t) => {
  const own = await led(POOL);
  await own.create(GATEWAYS, gateway('web', [https('shop.example', 'shop'), https('www.example', 'www')]));
  await own.pass(30_000);
  const told = await own.events('CertificateRefused');
  t.deepEqual(told.toSorted(), [
    'listener shop needs an HTTP listener at port 80 of the same Gateway: the certificate authority asks there',
    'listener www needs an HTTP listener at port 80 of the same Gateway: the certificate authority asks there',
  ]);
  t.deepEqual(own.authority.orders, []);
  const shared = await led();
  await shared.create(GATEWAYS, gateway('web', [https('shop.example', 'shop')]));
  await shared.pass(30_000);
  t.truthy(await shared.secret('shop'));
});

test("ACME keeps a Gateway's TLS Secret that a user created, and still issues the other listener's certificate", async (t) => {
  const c = await led();
  const data = { 'tls.crt': btoa('theirs'), 'tls.key': btoa('theirs') };
  const metadata = { namespace: 'default', name: 'shop' };
  await c.create(SECRETS, { apiVersion: 'v1', kind: 'Secret', type: 'kubernetes.io/tls', metadata, data });
  await c.create(GATEWAYS, gateway('web', [https('shop.example', 'shop'), https('www.example', 'www')]));
  await c.pass(30_000);
  t.deepEqual((await c.secret('shop'))?.data, data);
  t.regex(
    (await c.events('CertificateKept'))[0] ?? '',
    /^Secret shop holds a certificate that Kontiki did not request/,
  );
  t.truthy(await c.secret('www'));
});

const REFUSED: [title: string, listeners: GatewayListener[], message: RegExp][] = [
  ['wildcard', [https('*.shop.example', 'a')], /^listener a: a name with \* needs a certificate from elsewhere/],
  ['no-hostname', [https(undefined, 'a')], /^listener a needs a hostname/],
  ['no-tls', [http], /^kontiki\/acme needs a listener of protocol HTTPS/],
  [
    'other-namespace',
    [https('shop.example', 'a', { tls: { certificateRefs: [{ name: 'a', namespace: 'bank' }] } })],
    /^listener a has Secret a in namespace bank: certificates are made in the namespace of the Gateway$/,
  ],
  ['name-of-another', [https('bank.example', 'a')], /bank\.example belongs to an older Ingress of namespace bank$/],
];
test('a Gateway listener that cannot get a certificate gets an Event, and no ACME order is placed', async (t) => {
  const c = await led();
  const bank = { metadata: { name: 'bank' }, apiVersion: 'v1', kind: 'Namespace' };
  await c.create({ group: '', version: 'v1', resource: 'namespaces' }, bank);
  await c.create<KubeObject>(INGRESSES, {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { namespace: 'bank', name: 'bank' },
    spec: {
      tls: [{ hosts: ['bank.example'], secretName: 'bank' }],
      defaultBackend: { service: { name: 'bank', port: { number: 80 } } },
    },
  });
  await c.pass(2000);
  for (const [name, listeners, message] of REFUSED) {
    await c.create(GATEWAYS, gateway(name, listeners));
    await c.pass(2000);
    const told = await c.events('CertificateRefused');
    t.true(
      told.some((one) => message.test(one)),
      `${name}: ${told.join('\n')}`,
    );
  }
  await c.create(GATEWAYS, gateway('silent', [https('silent.example', 'a')], 'false'));
  await c.pass(5000);
  t.deepEqual(c.authority.orders, []);
});

test('for ACME, a hostname that appears only in an HTTPRoute belongs to the namespaces of that route and of its Gateway', async (t) => {
  const c = await led();
  const bank = { metadata: { name: 'bank' }, apiVersion: 'v1', kind: 'Namespace' };
  await c.create({ group: '', version: 'v1', resource: 'namespaces' }, bank);
  await c.create(HTTP_ROUTES, {
    apiVersion: 'gateway.networking.k8s.io/v1',
    kind: 'HTTPRoute',
    metadata: { namespace: 'bank', name: 'bank', annotations: { 'kontiki/acme': 'true' } },
    spec: { hostnames: ['bank.example'], parentRefs: [{ name: 'web', namespace: 'default' }] },
  } as KubeObject);
  await c.pass(2000);
  const fromAll = { allowedRoutes: { namespaces: { from: 'All' as const } } };
  await c.create(GATEWAYS, gateway('web', [{ ...http, ...fromAll }], 'false'));
  await c.pass(2000);
  const thief = { metadata: { name: 'thief' }, apiVersion: 'v1', kind: 'Namespace' };
  await c.create({ group: '', version: 'v1', resource: 'namespaces' }, thief);
  await c.create<KubeObject>(INGRESSES, {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { namespace: 'thief', name: 'bank', annotations: { 'kontiki/acme': 'true' } },
    spec: {
      tls: [{ hosts: ['bank.example'], secretName: 'bank' }],
      defaultBackend: { service: { name: 'bank', port: { number: 80 } } },
    },
  });
  await c.pass(5000);
  t.deepEqual((await c.events('CertificateRefused')).toSorted(), [
    'kontiki/acme needs an Ingress or a Gateway: a route has no certificates',
    'spec.tls[0]: bank.example belongs to an older HTTPRoute of namespace bank',
  ]);
  t.deepEqual(c.authority.orders, []);
  await c.create(GATEWAYS, gateway('secure', [https('bank.example', 'bank')]));
  await c.pass(30_000);
  t.truthy(await c.secret('bank'));
});

test('an ACME order for a Gateway survives a change to a leader that has not listed Gateways yet', async (t) => {
  const c = await led();
  await c.create(GATEWAYS, gateway('web', [https('shop.example', 'shop')]));
  while (c.authority.orders.length === 0) await c.pass(50);
  c.node.lead(undefined);
  await c.pass(1000);
  c.replica.setTerm(2);
  await c.addNode('n2', '192.0.2.2', 2);
  await c.pass(30_000);
  t.truthy(await c.secret('shop'));
  t.is(c.authority.orders.length, 1);
});

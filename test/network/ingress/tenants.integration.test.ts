/** Tests that nothing a newer namespace creates changes an older namespace's site, through the real proxy. */
import { once } from 'node:events';
import { createServer } from 'node:https';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import { NGINX_ANNOTATION_PREFIX } from '#src/network/ingress/annotations.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { flattenRoutingTable } from '#src/network/ingress/parts.ts';
import { mergeRoutingTables } from '#src/network/ingress/route.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import fc, { runs } from '#test/support/fast-check.ts';
import { factsOf, gateway, httpRoute, service, tcpRoute, tlsRoute, udpRoute } from '#test/support/gateways.ts';
import {
  certificate,
  getFrom,
  HOST,
  listenerOf,
  pod,
  poolOf,
  portOf,
  proxyLab,
  routeOf,
  say,
  signed,
} from '#test/support/ingress-proxy.ts';
import { ANNOTATION_CASES } from './annotation-cases.ts';

const [OF_SHOP, OF_POD, OF_TENANT] = await Promise.all([signed('*.example'), signed('pod'), signed('tenant')]);
const DEFAULT = { ...(await certificate('default', 'kube-system/default')), names: [], isDefault: true as const };
const pairOf = ({ certificatePem, keyPem }: typeof OF_SHOP) => ({ 'tls.crt': certificatePem, 'tls.key': keyPem });
const BROKEN = '-----BEGIN CERTIFICATE-----\nMAAA\n-----END CERTIFICATE-----\n';
const TENANT_SECRETS = {
  valid: { ...pairOf(OF_TENANT), 'ca.crt': OF_TENANT.authorityPem, auth: 'a:{PLAIN}b' },
  mismatched: { ...pairOf(OF_TENANT), 'tls.key': OF_POD.keyPem, 'ca.crt': OF_TENANT.keyPem + BROKEN },
  broken: { 'tls.crt': BROKEN, 'tls.key': 'key', 'ca.crt': BROKEN },
};
const SITE_HOSTS = ['x.example', 'default.test', 'passed.example'];

interface Spec {
  rules: { host: string; path: string; pathType?: string }[];
  annotations?: (readonly [string, string])[];
  tlsHosts?: string[] | undefined;
  secretName?: string | undefined;
  hasDefaultBackend?: boolean;
  isExclusive?: boolean;
}

function ingressOf(namespace: string, name: string, spec: Spec): Ingress {
  const { rules, annotations = [], tlsHosts, secretName, hasDefaultBackend, isExclusive = false } = spec;
  const backend = { service: { name, port: { number: 80 } } };
  return {
    metadata: {
      name,
      namespace,
      creationTimestamp: namespace === 'shop' ? '2026-01-01T00:00:00Z' : '2026-02-01T00:00:00Z',
      annotations: {
        ...Object.fromEntries(annotations.map(([key, value]) => [NGINX_ANNOTATION_PREFIX + key, value])),
        'kontiki/exclusive-hosts': String(isExclusive),
      },
    },
    spec: {
      rules: rules.map(({ host, path, pathType = 'Prefix' }) => ({
        host,
        http: { paths: [{ path, pathType, backend }] },
      })),
      ...(tlsHosts && { tls: [{ hosts: tlsHosts, ...(secretName && { secretName }) }] }),
      ...(hasDefaultBackend === true && { defaultBackend: backend }),
    },
  };
}

const shopOf = (isExclusive: boolean): Ingress[] =>
  Object.entries<Spec>({
    web: {
      rules: [{ host: 'x.example', path: '/' }],
      tlsHosts: ['*.example'],
      secretName: 'tls',
      annotations: [['from-to-www-redirect', 'true']],
    },
    admin: { rules: [{ host: 'x.example', path: '/admin' }], annotations: [['allowlist-source-range', '192.0.2.1']] },
    part: { rules: [{ host: 'default.test', path: '/admin' }], tlsHosts: ['default.test'] },
    passed: { rules: [{ host: 'passed.example', path: '/' }], annotations: [['ssl-passthrough', 'true']] },
    ...(isExclusive && { wide: { rules: [{ host: '*.wide.test', path: '/' }] } }),
  }).map(([name, spec]) => ingressOf('shop', name, { ...spec, isExclusive }));

const hosts = fc.constantFrom(...SITE_HOSTS, '*.example', '*.test', '', 'www.x.example', 'a.wide.test', 'tenant.test');
const annotations = fc.oneof(
  fc.constantFrom(
    ...Object.entries(ANNOTATION_CASES).flatMap(([name, cases]) =>
      [cases].flat().map(({ value }) => [name, value] as const),
    ),
  ),
  fc.constantFrom<(readonly [string, string])[]>(
    ['ssl-passthrough', 'true'],
    ['auth-tls-secret', 'own'],
    ['auth-tls-secret', 'shop/tls'],
    ['canary', 'true'],
    ['canary-weight', '100'],
    ['server-alias', SITE_HOSTS.join()],
    ['from-to-www-redirect', 'true'],
    ['server-snippet', 'deny all;'],
    ['configuration-snippet', `more_set_headers "X-Long: ${'$args'.repeat(20_000)}";`],
    ['configuration-snippet', `more_set_headers "X-Long: ${'$args'.repeat(200)}";`],
  ),
);
const tenantsWith = (paths: fc.Arbitrary<Omit<Spec['rules'][number], 'host'>>) =>
  fc.record({
    ingresses: fc.array(
      fc.record({
        rules: fc.array(
          fc.tuple(hosts, paths).map(([host, path]) => ({ host, ...path })),
          { minLength: 1, maxLength: 3 },
        ),
        annotations: fc.array(annotations, { maxLength: 3 }),
        tlsHosts: fc.option(fc.array(hosts, { maxLength: 3 }), { nil: undefined }),
        secretName: fc.constantFrom('own', 'own', 'tls', undefined),
        hasDefaultBackend: fc.boolean(),
        isExclusive: fc.boolean(),
      }),
      { maxLength: 4 },
    ),
    secret: fc.constantFrom('valid', 'valid', 'mismatched', 'broken'),
    // A listener for one host comes before a wildcard, even an exclusive one.
    listeners: fc.array(
      fc.record({
        protocol: fc.constantFrom('HTTP', 'HTTPS', 'TLS', 'TCP', 'UDP'),
        port: fc.constantFrom(80, 443),
        hostname: hosts.filter((host) => host !== 'a.wide.test'),
      }),
      { maxLength: 2 },
    ),
    asksClients: fc.boolean(),
  });
type Tenant = ReturnType<typeof tenantsWith> extends fc.Arbitrary<infer T> ? T : never;

async function sharedProxy(t: ExecutionContext) {
  t.timeout(600_000);
  const proxy = await proxyLab(t);
  const own = createServer({ cert: OF_POD.certificatePem, key: OF_POD.keyPem }, (_, response) =>
    response.end('passed'),
  );
  await once(own.listen(0, HOST), 'listening');
  t.teardown(() => void own.close());
  const ofShop = await pod(t, (_, response) => response.end('shop'));
  const ofTenant = await pod(t, (_, response) => response.end('tenant'));

  function gatewayTableOf({ listeners, secret, asksClients }: Tenant) {
    if (listeners.length === 0) return {};
    const gate = gateway(
      'gate',
      ...listeners.map(({ protocol, port, hostname }) => ({
        protocol,
        port,
        ...(hostname !== '' && /HTTP|TLS/.test(protocol) && { hostname }),
        ...(protocol === 'HTTPS' && { tls: { certificateRefs: [{ name: 'own' }] } }),
        ...(protocol === 'TLS' && { tls: { mode: 'Passthrough' as const } }),
      })),
    );
    const caCertificateRefs = [{ group: '', kind: 'ConfigMap', name: 'own' }];
    if (asksClients) gate.spec.tls = { frontend: { default: { validation: { caCertificateRefs } } } };
    const rules = [{ backendRefs: [{ name: 'own', port: 80 }] }];
    const facts = factsOf({
      gateways: [gate],
      routes: [httpRoute('a', { rules }), tlsRoute('b', { rules }), tcpRoute('c', { rules }), udpRoute('d', { rules })],
      services: [service('own', { pods: [ofTenant] })],
      secrets: { 'web/own': TENANT_SECRETS[secret] },
      configMaps: { 'web/own': TENANT_SECRETS[secret] },
      place: { proxyPort: (port) => (port === 80 ? proxy.http : proxy.https) },
    });
    return flattenRoutingTable(buildGatewayRoutingTable(facts).held);
  }

  async function serve(shop: Ingress[], tenant: Tenant): Promise<void> {
    const secrets: Record<string, Record<string, string>> = {
      'shop/tls': pairOf(OF_SHOP),
      'web/own': TENANT_SECRETS[tenant.secret],
    };
    const { table } = buildRoutingTable({
      ingresses: [...shop, ...tenant.ingresses.map((spec, i) => ingressOf('web', `new-${i}`, spec))],
      classes: [],
      hasDefaultCertificate: true,
      service: () => ({ metadata: {}, spec: { ports: [{ port: 80 }] } }),
      slices(namespace, name) {
        const port = namespace !== 'shop' ? ofTenant : name === 'passed' ? portOf(own) : ofShop;
        return [{ metadata: {}, addressType: 'IPv4', endpoints: [{ addresses: [HOST] }], ports: [{ port }] }];
      },
      secret(namespace, name) {
        const data = secrets[`${namespace}/${name}`];
        return (
          data && {
            metadata: {},
            data: Object.fromEntries(Object.entries(data).map(([key, value]) => [key, btoa(value)])),
          }
        );
      },
    });
    await proxy.use(
      mergeRoutingTables({ ...table, certificates: [...table.certificates, DEFAULT] }, gatewayTableOf(tenant)),
    );
  }

  /** Returns what a visitor of a URL gets. A host that asks for a client certificate shows it by issuing no session ticket. */
  async function visit(url: string): Promise<string> {
    const { protocol, hostname, pathname, search } = new URL(url);
    const request = getFrom(hostname, pathname + search);
    const summaryOf = (answer: string): string =>
      `${answer.slice(9, 12)} ${answer.split('\r\n\r\n')[1]?.replace(/:\d+|\n$/g, '')}`;
    if (protocol === 'http:') return summaryOf(await say(proxy.http, request));
    const socket = connect({
      host: HOST,
      port: proxy.https,
      servername: hostname,
      rejectUnauthorized: false,
      maxVersion: 'TLSv1.2',
    });
    try {
      await once(socket, 'secureConnect');
      const shown = `${String(socket.getPeerCertificate().subject.CN)}${socket.getTLSTicket() === undefined ? ', asking' : ''}`;
      socket.write(request);
      return `${summaryOf(await text(socket))} (${shown})`;
    } catch {
      return 'no connection';
    }
  }
  return { serve, visit };
}

const SITE = {
  'http://x.example/': '308 https://x.example/',
  'https://x.example/a': '200 shop (*.example)',
  'https://x.example/admin': '403 403: not from here (*.example)',
  'https://default.test/admin': '200 shop (default)',
  'https://passed.example/other': '200 passed (pod)',
};

async function checkSite(
  t: ExecutionContext,
  shop: Ingress[],
  tenants: fc.Arbitrary<Tenant>,
  wanted: Record<string, string>,
) {
  const { serve, visit } = await sharedProxy(t);
  const property = fc.property(tenants, async (tenant) => {
    await serve(shop, tenant);
    const long = `?${'a'.repeat(2000)}`;
    await Promise.all([visit(`http://tenant.test/${long}`), visit(`https://tenant.test/${long}`)]);
    // A namespace that serves a path of a shared host may need client certificates for it.
    const addsPath = tenant.ingresses.some(({ rules }) => rules.some(({ path }) => path !== '/admin'));
    const hasDefaultBackend = tenant.ingresses.some((one) => one.hasDefaultBackend);
    for (const [url, answer] of Object.entries(wanted)) {
      // Only default.test has no rule for `/`, and so leaves paths to a default backend.
      const mayAsk = wanted === SITE && (addsPath || (hasDefaultBackend && url.includes('default.test')));
      const seen = await visit(url);
      if ((mayAsk ? seen.replace(', asking', '') : seen) !== answer)
        throw new Error(`${url} gives ${seen}, not ${answer}`);
    }
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: runs(320) }));
}

test.serial(
  'a site keeps its answers, certificates and passthrough, whatever a newer namespace adds beside its paths',
  async (t) => {
    await checkSite(
      t,
      shopOf(false),
      tenantsWith(fc.constantFrom({ path: '/admin' }, { path: '/admin' }, { path: '/' }, { path: '/other' })),
      SITE,
    );
  },
);

test.serial('a site with exclusive hosts keeps all their paths, whatever a newer namespace adds', async (t) => {
  const paths = fc.record({
    path: fc.constantFrom('/', '/a', '/admin', '/other', '/(.*|longer than all)', '/.well-known/acme-challenge/a'),
    pathType: fc.constantFrom('Prefix', 'Exact', 'ImplementationSpecific'),
  });
  await checkSite(t, shopOf(true), tenantsWith(paths), {
    ...SITE,
    'http://x.example/.well-known/acme-challenge/a': '200 shop',
    'http://www.x.example/a': '308 http://x.example/a',
    'http://default.test/other': '404 404: nothing leads here',
    'https://a.wide.test/a': '200 shop (default)',
  });
});

const NO_REFERENCES = { classes: [], service: () => undefined, slices: () => [], secret: () => undefined };

test('the Ingress that loses to a reserved or passed-through host is told why', (t) => {
  const newer = ingressOf('web', 'new', { rules: [{ host: 'passed.example', path: '/other' }] });
  const toldWith = (isExclusive: boolean): unknown =>
    buildRoutingTable({ ...NO_REFERENCES, ingresses: [...shopOf(isExclusive), newer] }).reports.at(-1)?.problems[1]
      ?.message;
  t.is(toldWith(false), 'TLS connections for passed.example go unread to the older Ingress shop/passed');
  t.is(toldWith(true), 'passed.example is reserved by Ingress shop/passed');
});

test('a namespace that no request reaches cannot make a shared host ask for client certificates', (t) => {
  const data = Object.fromEntries(Object.entries(TENANT_SECRETS.valid).map(([key, value]) => [key, btoa(value)]));
  const askingHosts = (shop: Ingress[], spec: Partial<Spec>): string[] => {
    const annotations = [['auth-tls-secret', 'own'] as const];
    const newer = ingressOf('web', 'new', { rules: [{ host: 'x.example', path: '/admin' }], annotations, ...spec });
    const secret = () => ({ metadata: {}, data });
    const { table } = buildRoutingTable({ ...NO_REFERENCES, secret, ingresses: [...shop, newer] });
    return (table.clientTrusts ?? []).flatMap(({ names }) => names);
  };
  const shop = shopOf(false);
  t.deepEqual(askingHosts(shop, { isExclusive: true }), []);
  t.deepEqual(askingHosts(shop, { hasDefaultBackend: true }), []);
  const withoutRoot = shop.filter(({ metadata }) => metadata.name !== 'web');
  t.deepEqual(askingHosts(withoutRoot, { isExclusive: true }), []);
  t.deepEqual(askingHosts(withoutRoot, { hasDefaultBackend: true }), ['x.example']);
});

test('an Ingress whose aliases, paths and annotations multiply beyond the bound is closed, and stays small', (t) => {
  const rules = Array.from({ length: 200 }, (_, i) => ({ host: 'tenant.test', path: `/${i}` }));
  const many = Array.from({ length: 10_000 }, (_, i) => `a${i}.test`).join();
  for (const annotation of [
    ['server-alias', many],
    ['configuration-snippet', `add_header A ${'b'.repeat(200_000)};`],
  ] as const) {
    const { table, reports } = buildRoutingTable({
      ...NO_REFERENCES,
      ingresses: [ingressOf('web', 'large', { rules, annotations: [annotation] })],
    });
    t.true(JSON.stringify(table).length < 100_000);
    t.is(table.routes.filter(({ handling }) => handling.closed !== undefined).length, 200);
    t.regex(reports[0]?.problems[0]?.message ?? '', /routes with their annotations need more than 32 MiB/);
  }
});

test("a listener's required client certificate cannot be avoided by naming another host in the handshake", async (t) => {
  const { https, use } = await proxyLab(t);
  const listener = listenerOf(https, 'safe.test', { protocol: 'https' });
  await use({
    listeners: [listener],
    routes: [routeOf('/', 'pods', { listener: listener.id })],
    pools: { pods: poolOf([await pod(t, (_, response) => response.end())]) },
    certificates: [DEFAULT],
    clientTrusts: [
      {
        id: listener.id,
        listener: listener.id,
        names: ['safe.test'],
        authoritiesPem: OF_SHOP.authorityPem,
        isRequired: true,
      },
    ],
  });
  const socket = connect({ host: HOST, port: https, servername: 'other.test', rejectUnauthorized: false });
  socket.write(getFrom('safe.test', '/'));
  t.regex(await text(socket), /^HTTP\/1\.1 421 /);
});

/** A hole in a login is written open only if the old controller is known to have accepted all of it. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';
import {
  K3S_TRAEFIK_FLAGS,
  k3sTraefik,
  nginxController,
  ROUTER,
  secretOf,
  serviceOf,
  traefikObject,
} from '#test/support/k3s-objects.ts';

const APP = { name: 'app', port: 80 };
const route = (name: string, fields: object = {}, spec: object = {}): KubeObject =>
  traefikObject('IngressRoute', `web/${name}`, {
    routes: [{ kind: 'Rule', match: 'Host(`wiki.example`) && PathPrefix(`/setup`)', services: [APP], ...fields }],
    ...spec,
  });
const TRAEFIK = [...k3sTraefik(), serviceOf('web/app')];
const LOGIN = [
  secretOf('web/users', { users: 'ann:{PLAIN}a' }),
  traefikObject('Middleware', 'web/staff', { basicAuth: { secret: 'users' } }),
  route('wiki', { match: 'Host(`wiki.example`)', middlewares: [{ name: 'staff' }] }),
];
const withMiddleware = (spec: object, ...more: string[]): KubeObject[] => [
  traefikObject('Middleware', 'web/m', spec),
  route('setup', { middlewares: ['m', ...more].map((name) => ({ name })) }),
];
const withTlsOption = (spec: object): KubeObject[] => [
  traefikObject('TLSOption', 'web/o', spec),
  route('setup', {}, { tls: { options: { name: 'o' } } }),
];
const setupIngress = (annotations = {}, className = 'traefik', path = '/setup'): KubeObject =>
  ingressAt('setup', `wiki.example${path}`, annotations, { className });

/** Says what becomes of the site `setup` with --write. */
function fateOf(given: KubeObject[]): string {
  const { sites, objects } = checkMigration(given, { isWritten: true, isComplete: true });
  const written = objects.find(({ kind, metadata }) => kind === 'Ingress' && metadata?.name?.startsWith('setup'));
  const isUnknown = sites.some(({ name, unknown }) => name === 'setup' && unknown.length > 0);
  const isClosed = written?.metadata?.annotations?.['kontiki/closed'] !== undefined;
  return `${isClosed ? 'closed' : 'open'}${isUnknown ? ', unknown' : ''}`;
}

const DOUBTFUL: Record<string, KubeObject[]> = {
  'a quoted port': [route('setup', { services: [{ ...APP, port: '80' }] })],
  nativeLB: [route('setup', { services: [{ ...APP, nativeLB: true }] })],
  'a line break in its rule': [route('setup', { match: 'Host(`wiki.example`)\n&& PathPrefix(`/setup`)' })],
  'a TLSStore': [route('setup', {}, { tls: { store: { name: 'gone' } } })],
  'error pages': withMiddleware({ errors: { status: ['500'], service: { name: 'gone', port: 80 } } }),
  'no retries': withMiddleware({ retry: { attempts: 0 } }),
  'a period in words': withMiddleware({ rateLimit: { average: 1, period: '1 minute' } }),
  'a redirect without a scheme': withMiddleware({ redirectScheme: { permanent: true } }),
  "OpenSSL's name of a cipher": withTlsOption({ cipherSuites: ['ECDHE-RSA-AES128-GCM-SHA256'] }),
  'a bad value of a harmless annotation': [setupIngress({ [`${ROUTER}observability.metrics`]: 'no' })],
  'a dot in the name of its Middleware': [
    traefikObject('Middleware', 'web/m.v1', { compress: {} }),
    setupIngress({ [`${ROUTER}middlewares`]: 'web-m.v1@kubernetescrd' }),
  ],
  'such a name as Traefik rewrites it': [
    traefikObject('Middleware', 'web/m--v1', { compress: {} }),
    setupIngress({ [`${ROUTER}middlewares`]: 'web-m-v1@kubernetescrd' }),
  ],
  'the default TLS option by its namespace': [
    traefikObject('TLSOption', 'web/default', {}),
    route('setup', {}, { tls: { options: { name: 'default' } } }),
  ],
  'nodePortLB on its Service': [
    Object.assign(serviceOf('web/app'), {
      metadata: {
        namespace: 'web',
        name: 'app',
        annotations: { 'traefik.ingress.kubernetes.io/service.nodeportlb': 'true' },
      },
    }),
    setupIngress(),
  ],
};
for (const [title, objects] of Object.entries(DOUBTFUL))
  test(`under Traefik, a route with ${title} is closed beside a login, and only there`, (t) => {
    t.is(fateOf([...TRAEFIK, ...LOGIN, ...objects]), 'closed, unknown');
    t.is(fateOf([...TRAEFIK, ...objects]), 'open');
  });

for (const name of ['tls-default', 'default@file'])
  test(`a hole is closed if it names the missing TLS option ${name}`, (t) =>
    t.is(fateOf([...TRAEFIK, ...LOGIN, route('setup', {}, { tls: { options: { name } } })]), 'closed, unknown'));

const SURE: Record<string, KubeObject[]> = {
  'nothing else': [route('setup')],
  compression: withMiddleware({ compress: {} }),
  'a lowest version of TLS': withTlsOption({ minVersion: 'VersionTLS13' }),
  'a doubt and the same login': withMiddleware({ retry: { attempts: 0 } }, 'staff'),
  'entry points': [setupIngress({ [`${ROUTER}entrypoints`]: 'web, websecure' })],
};
for (const [title, objects] of Object.entries(SURE))
  test(`under Traefik, a route with ${title} stays open beside a login`, (t) =>
    t.is(fateOf([...TRAEFIK, ...LOGIN, ...objects]), 'open'));

test('a hole is closed if a flag of the controller or a field of its service is not understood', (t) => {
  const choosy = k3sTraefik([...K3S_TRAEFIK_FLAGS, '--providers.kubernetescrd.labelselector=a=b']);
  t.is(fateOf([...choosy, serviceOf('web/app'), ...LOGIN, route('setup')]), 'closed, unknown');
  const transported = route('setup', { services: [{ ...APP, serversTransport: 'gone' }] });
  t.is(fateOf([...TRAEFIK, ...LOGIN, transported]), 'closed, unknown');
});

for (const [match, entryPoint, fate] of [
  ['HostSNI(`wiki.example`)', 'websecure', 'closed, unknown'],
  ['HostSNI(`*`)', 'web', 'closed, unknown'],
  ['HostSNI(`db.example`)', 'websecure', 'open'],
  ['HostSNI(`*`)', 'postgres', 'open'],
] as const)
  test(`beside an IngressRouteTCP for ${match} at ${entryPoint}, a route is ${fate}`, (t) => {
    const stream = traefikObject('IngressRouteTCP', 'web/t', { entryPoints: [entryPoint], routes: [{ match }] });
    t.is(fateOf([...TRAEFIK, stream, route('setup')]), fate);
  });

const nginxWith = (data: Record<string, string> = {}): KubeObject[] => [
  ...nginxController(data),
  ingressAt('wiki', 'wiki.example/', { 'allowlist-source-range': '10.0.0.0/8' }, { className: 'nginx' }),
];
for (const [annotations, path, fate] of [
  [{ 'proxy-body-size': '8m' }, '/setup', 'open'],
  [{ 'proxy-body-size': '8 MB' }, '/setup', 'closed, unknown'],
  [{ 'configuration-snippet': 'more_set_headers "A: b";' }, '/setup', 'closed, unknown'],
  [{}, '/setup.php', 'open'],
  [{}, '/setup;php', 'closed, unknown'],
] as const)
  test(`under ingress-nginx, ${path} with ${JSON.stringify(annotations)} beside an allowlist is ${fate}`, (t) =>
    t.is(fateOf([...nginxWith(), setupIngress(annotations, 'nginx', path)]), fate));

test('under ingress-nginx, a hole is closed if the settings refuse further annotations', (t) => {
  const setup = setupIngress({ 'rewrite-target': '/' }, 'nginx');
  t.is(fateOf([...nginxWith({ 'annotations-risk-level': 'Low' }), setup]), 'closed, unknown');
  t.is(fateOf([...nginxWith({ 'annotation-value-word-blocklist': '/' }), setup]), 'closed, unknown');
  t.is(fateOf([...nginxWith({ 'annotations-risk-level': 'Critical' }), setup]), 'open');
  t.is(fateOf([...nginxWith({ 'client-body-timeout': '120' }), setup]), 'open, unknown');
});

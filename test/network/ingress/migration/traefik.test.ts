/** What the check says of a k3s cluster, and what it writes. A real Traefik judges the model in ../like-traefik/. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { checkMigration, type MigrationOptions } from '#src/network/ingress/migration/old-cluster.ts';
import { parseTraefikRule } from '#src/network/ingress/migration/traefik-rule.ts';
import { ingressAt, ingressClass } from '#test/support/ingress-objects.ts';
import {
  K3S_TRAEFIK_FLAGS,
  k3sTraefik,
  objectOf,
  ROUTER,
  secretOf,
  serviceOf,
  traefikObject,
} from '#test/support/k3s-objects.ts';

const WRITTEN = { isWritten: true };
const AROUND = [serviceOf('web/app'), secretOf('web/users', { users: 'ann:{PLAIN}a' })];
const middleware = (name: string, spec: object) => traefikObject('Middleware', `web/${name}`, spec);
const LOGIN = middleware('headers', { basicAuth: { secret: 'users' } });
const site = (name: string, url: string, router: Record<string, string> = {}, more = {}) =>
  ingressAt(
    name,
    url,
    { ...Object.fromEntries(Object.entries(router).map(([key, value]) => [ROUTER + key, value])), ...more },
    { className: 'traefik' },
  );
const using = (...names: string[]) => ({ middlewares: names.map((name) => `web-${name}@kubernetescrd`).join() });

const check = (objects: KubeObject[], options: MigrationOptions = {}, flags: string[] = []) =>
  checkMigration([...k3sTraefik([...K3S_TRAEFIK_FLAGS, ...flags]), ...AROUND, ...objects], options);
const verdicts = (...given: Parameters<typeof check>): string =>
  check(...given)
    .sites.map(({ findings }) => findings[0]?.is ?? 'same')
    .join();
const reasons = (...given: Parameters<typeof check>): string =>
  check(...given)
    .sites.flatMap((one) => one.reasons)
    .join('\n');

test('a login behind a harmless name is exposed, with the annotations that it needs, and the same once they are written', (t) => {
  const objects = [site('a', 'a.example/', using('headers')), LOGIN];
  t.is(verdicts(objects), 'exposed');
  t.regex(
    reasons(objects),
    /^strangers are served without a login.*it needs auth-type: basic, auth-secret: traefik\.web\.users/,
  );
  t.is(verdicts(objects, WRITTEN), 'same');
  t.like(
    check(objects, WRITTEN).objects.find(({ kind }) => kind === 'Secret'),
    { data: { auth: btoa('ann:{PLAIN}a') } },
  );
  const here = checkMigration([...objects, ingressClass('traefik')], { keepsClasses: true });
  t.is(here.sites[0]?.verdict, 'closed', 'a cluster that has the Middleware reads it');
});

test('the twins for HTTP and HTTPS are down as they are, and the same once written', (t) => {
  const objects = [
    site('a-http', 'a.example/', { entrypoints: 'web', ...using('https') }),
    site('a-https', 'a.example/', { entrypoints: 'websecure', ...using('basic-auth') }),
    middleware('https', { redirectScheme: { scheme: 'https' } }),
    middleware('basic-auth', { basicAuth: { secret: 'users' } }),
  ];
  t.is(verdicts(objects), 'down,down');
  t.is(verdicts(objects, WRITTEN), 'same,same');
});

test("an IngressRoute's login is exposed by the Ingress that takes its path, until it is written as an Ingress", (t) => {
  const route = {
    match: 'Host(`a.example`) && PathPrefix(`/admin`)',
    middlewares: [{ name: 'headers' }],
    services: [{ name: 'app', port: 80 }],
  };
  const objects = [site('a', 'a.example/'), traefikObject('IngressRoute', 'web/admin', { routes: [route] }), LOGIN];
  t.is(verdicts(objects), 'changed,exposed');
  t.is(verdicts(objects, WRITTEN), 'same,same');
});

for (const [title, spec, verdict] of [
  ['a plug-in', { plugin: { crowdsec: {} } }, 'down'],
  [
    'an address list behind a balancer',
    { ipAllowList: { sourceRange: ['10.0.0.0/8'], ipStrategy: { depth: 1 } } },
    'down',
  ],
  ['a login whose Secret is missing', { basicAuth: { secret: 'none' } }, 'down'],
  ['an external login', { forwardAuth: { address: 'http://app.web/check' } }, 'same'],
  ['an outside login', { forwardAuth: { address: 'https://login.other.example/' } }, 'same'],
  [
    'an unknown option of a login',
    { forwardAuth: { address: 'http://app.web', authResponseHeadersRegex: '^X-' } },
    'down',
  ],
  ['a login at a port that its Service lacks', { forwardAuth: { address: 'http://app.web.svc:81' } }, 'down'],
  ['a login in another cluster domain', { forwardAuth: { address: 'http://app.web.svc.home' } }, 'down'],
  ['a login behind the proxy itself', { forwardAuth: { address: 'https://a.example/verify' } }, 'down'],
  ['a login whose Service is missing', { forwardAuth: { address: 'http://none.web.svc' } }, 'unknown'],
  ['a login with a short name that is not found', { forwardAuth: { address: 'http://none.web' } }, 'unknown'],
  ['compression', { compress: {} }, 'changed'],
  ['a limit for uploads', { buffering: { maxRequestBodyBytes: 1000 } }, 'same'],
] as const)
  test(`a written site with ${title} is ${verdict}`, (t) => {
    t.is(verdicts([site('a', 'a.example/', using('headers')), middleware('headers', spec)], WRITTEN), verdict);
  });

const SSO = [
  serviceOf('web/sso'),
  middleware('sso', {
    forwardAuth: { address: 'http://sso.web.svc/oauth2/auth', authResponseHeaders: ['Remote-User'] },
  }),
];

for (const [title, spec, more, verdict] of [
  ['its page for 401', { errors: { status: ['401-403'] } }, {}, 'down'],
  ['that page, with auth-signin', { errors: { status: ['401'] } }, { 'auth-signin': '/oauth2/start' }, 'changed'],
  ['pages for other errors', { errors: { status: ['404', '500-599'] } }, {}, 'changed'],
  ['a change of the path', { stripPrefixRegex: { regex: ['/a'] } }, {}, 'down'],
  ['a change of its own header', { headers: { customRequestHeaders: { 'remote-user': '' } } }, {}, 'down'],
  ['a fixed scheme', { headers: { customRequestHeaders: { 'X-Forwarded-Proto': 'https' } } }, {}, 'same'],
] as const)
  test(`a site whose external login follows ${title} is ${verdict}`, (t) => {
    const objects = [site('a', 'a.example/', using('first', 'sso'), more), middleware('first', spec), ...SSO];
    t.is(verdicts(objects, WRITTEN), verdict);
  });

test('a site is down while the portal of its login service is', (t) => {
  const route = {
    match: 'Host(`login.example`)',
    middlewares: [{ name: 'own' }],
    services: [{ name: 'sso', port: 80 }],
  };
  const objects = [
    site('a', 'a.example/', using('sso')),
    traefikObject('IngressRoute', 'web/portal', { routes: [route] }),
    ...SSO,
  ];
  t.is(verdicts([...objects, middleware('own', { compress: {} })], WRITTEN), 'same,changed');
  t.regex(
    reasons([...objects, middleware('own', { plugin: {} })], WRITTEN),
    /^nobody can log in while IngressRoute web\/portal is down/,
  );
});

test('a protection that has no translation can be replaced by hand', (t) => {
  const objects = [
    site('a', 'a.example/', using('headers'), { 'auth-url': 'https://login.example/' }),
    middleware('headers', { plugin: {} }),
  ];
  t.is(verdicts(objects, WRITTEN), 'unknown');
  t.regex(reasons(objects, WRITTEN), /whether its own annotations admit the same clients/);
});

test('client certificates of the default TLSOption are exposed, though no site names it', (t) => {
  const option = traefikObject('TLSOption', 'web/default', {
    clientAuth: { secretNames: ['ca'], clientAuthType: 'RequireAndVerifyClientCert' },
  });
  const objects = [site('a', 'a.example/'), option, secretOf('web/ca', { 'ca.crt': '-----BEGIN CERTIFICATE-----' })];
  t.is(verdicts(objects), 'exposed');
  t.regex(
    reasons(objects, WRITTEN),
    /^http:\S+ is refused without a client certificate.*\na client without a certificate gets 400/,
  );
});

test('an entry point to which no Service leads is private, whatever its name', (t) => {
  const objects = [site('a', 'a.example/', { entrypoints: 'side' })];
  const flags = ['--entrypoints.side.address=:9000'];
  t.is(verdicts(objects, {}, flags), 'exposed');
  t.is(verdicts(objects, WRITTEN, flags), 'down');
  t.is(verdicts(objects, { ...WRITTEN, privateAddresses: '10.0.0.0/24' }, flags), 'same');
});

for (const [flag, verdict] of [
  ['--providers.file.directory=/config', 'unknown'],
  ['--entrypoints.websecure.http.middlewares=crowdsec@file', 'down'],
  ['--entrypoints.websecure.http.tls.certresolver=le', 'changed'],
  ['--entrypoints.web.proxyprotocol.insecure', 'down'],
  ['--entrypoints.web.proxyprotocol.trustedips=10.0.0.1', 'same'],
  ['--accesslog=true', 'same'],
] as const)
  test(`with Traefik's flag ${flag}, a written site is ${verdict}`, (t) => {
    t.is(verdicts([site('a', 'a.example/')], WRITTEN, [flag]), verdict);
  });

test("annotations of ingress-nginx that Traefik ignored, and another site's certificate, keep a site from being the same", (t) => {
  t.regex(
    reasons([site('a', 'a.example/', {}, { 'rewrite-target': '/' })]),
    /Traefik ignored take effect: rewrite-target/,
  );
  const secured = site('b', 'b.example/');
  Object.assign(secured.spec ?? {}, { tls: [{ hosts: ['b.example'], secretName: 'all' }] });
  const objects = [site('a', 'a.example/'), secured, secretOf('web/all', { 'tls.crt': 'any' })];
  t.is(verdicts(objects, { hostsOfCertificate: () => ['*.example'] }), 'changed,same');
  t.is(verdicts(objects, { hostsOfCertificate: () => ['b.example'] }), 'same,same');
  t.is(verdicts(objects.slice(0, 2)), 'unknown,same');
});

test("Tailscale's class beside Traefik's is private, and leaves the public sites the same", (t) => {
  const objects = [
    site('a', 'a.example/'),
    ingressClass('tailscale', {}, 'tailscale.com/ts-ingress'),
    ingressAt('b', 'b/', {}, { className: 'tailscale' }),
  ];
  t.is(verdicts(objects), 'same,down');
});

for (const [rule, terms] of [
  ['Host(`a`, `b`) && Path(`/x`)', ['a exact /x', 'b exact /x']],
  ['Host("a") || (Host(`b`) && PathPrefix(`/x`))', ['a', 'b text /x']],
  ['Host(`a`) && !PathPrefix(`/x`)', ['a ?']],
  ['Host(`a`) && PathPrefix(`/x/{id}`)', ['a text /x/ ?']],
  ['Host(`a`) && (', ['?']],
  ['('.repeat(5000), ['?']],
] as const)
  test(`the rule ${rule.slice(0, 50)} is read as ${terms.join(' or ')}`, (t) => {
    const read = parseTraefikRule(rule).map(({ host, path, isConditional }) =>
      [host, path?.type, path?.value, isConditional && '?'].filter(Boolean).join(' '),
    );
    t.deepEqual(read, [...terms]);
  });

test('what else will not run is named once, and what k3s installs by itself is not', (t) => {
  const pod = {
    containers: [],
    nodeSelector: { 'node-role.kubernetes.io/control-plane': 'true' },
    volumes: [{ hostPath: { path: '/run/k3s/containerd' } }, { iscsi: { lun: 1 } }],
  };
  const from = [{ namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'kube-system' } } }];
  const stored = { metadata: { namespace: 'web', name: 'any', uid: '1' }, spec: { clusterIP: '10.43.0.9' } };
  const { obstacles } = check([
    objectOf('helm.cattle.io/v1', 'HelmChart', 'kube-system/traefik'),
    objectOf('helm.cattle.io/v1', 'HelmChart', 'kube-system/grafana'),
    objectOf('v1', 'PersistentVolumeClaim', 'web/data', { spec: { storageClassName: 'longhorn' } }),
    objectOf('v1', 'PersistentVolumeClaim', 'web/cache', { spec: { storageClassName: 'local-path' } }),
    objectOf('v1', 'Service', 'web/dns', { spec: { type: 'LoadBalancer', clusterIP: '10.43.0.53' } }),
    objectOf('v1', 'Service', '', stored),
    objectOf('batch/v1', 'CronJob', 'web/prune', { spec: { jobTemplate: { spec: { template: { spec: pod } } } } }),
    objectOf('networking.k8s.io/v1', 'NetworkPolicy', 'web/front', { spec: { ingress: [{ from }] } }),
    objectOf('networking.k8s.io/v1', 'NetworkPolicy', 'web/own', {
      spec: { ingress: [{ from: [{ podSelector: {} }] }] },
    }),
    traefikObject('IngressRouteTCP', 'web/ssh', {}),
  ]);
  t.deepEqual(
    obstacles.map(({ problem, objects }) => `${objects.join()}: ${problem.split(' ').slice(0, 3).join(' ')}`),
    [
      'HelmChart kube-system/grafana: nothing installs HelmCharts',
      'PersistentVolumeClaim web/data: claims of the',
      'Service web/dns: LoadBalancer Services get',
      'Service web/dns: a fixed clusterIP',
      'CronJob web/prune: no node has',
      "CronJob web/prune: k3s's path /run/k3s/containerd",
      'CronJob web/prune: Pods never start:',
      'NetworkPolicy web/front: NetworkPolicies admit the',
      'IngressRouteTCP web/ssh: TCP and UDP',
    ],
  );
});

test('an IngressRoute without a class stays public where a private Traefik runs beside the public one', (t) => {
  const route = { match: 'Host(`a.example`)', services: [{ name: 'app', port: 80 }] };
  const objects = [
    ingressClass('internal', {}, 'traefik.io/ingress-controller'),
    ...k3sTraefik(),
    traefikObject('IngressRoute', 'web/a', { routes: [route] }),
  ];
  t.like(
    checkMigration(objects, WRITTEN).objects.find(({ kind }) => kind === 'Ingress'),
    { spec: { ingressClassName: 'traefik' } },
  );
});

test("the route to Traefik's own dashboard is no site, and is named among what else will not run", (t) => {
  const routes = [{ match: 'PathPrefix(`/api`)', services: [{ kind: 'TraefikService', name: 'api@internal' }] }];
  const { sites, obstacles } = check([
    traefikObject('IngressRoute', 'kube-system/traefik-dashboard', { entryPoints: ['traefik'], routes }),
  ]);
  t.deepEqual(
    [sites, obstacles.flatMap(({ objects }) => objects)],
    [[], ['IngressRoute kube-system/traefik-dashboard']],
  );
});

test('a site is closed if the middleware that clears a header for its Pod has no translation', (t) => {
  const headers = { customRequestHeaders: { 'Remote-User': '' }, accessControlAllowOriginList: ['https://b.example'] };
  t.is(verdicts([site('a', 'a.example/', using('cors')), middleware('cors', { headers })], WRITTEN), 'down');
});

test("a NetworkPolicy that keeps strangers from Traefik's own Pods makes its sites unknown, and their class private", (t) => {
  const withRules = (...ingress: object[]): KubeObject[] => {
    const metadata = { namespace: 'kube-system', name: 'lan' };
    const policy = {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      metadata,
      spec: { podSelector: {}, ingress },
    };
    return [site('a', 'a.example/'), policy];
  };
  const lan = { from: [{ ipBlock: { cidr: '192.168.0.0/16' } }] };
  const options = { ...WRITTEN, privateAddresses: '10.0.0.0/24' };
  t.is(verdicts(withRules(lan, { ports: [{ port: 9100 }] }), options), 'unknown');
  t.like(
    check(withRules(lan), options).objects.find(({ kind }) => kind === 'IngressClass'),
    { metadata: { annotations: { 'kontiki/listen-addresses': '10.0.0.0/24' } } },
  );
  t.is(verdicts(withRules(lan, { ports: [{ port: 8000 }, { port: 8443 }] }), options), 'same');
});

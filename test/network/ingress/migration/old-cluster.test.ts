/** What the check of another cluster's export says, and the classes that it proposes. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { httpRoute } from '#test/support/gateways.ts';
import { ingressAt, ingressClass, withNginxPrefix } from '#test/support/ingress-objects.ts';

/** A class and a ConfigMap, as the chart of ingress-nginx makes them. */
function controller(name: string, data: Record<string, string>): KubeObject[] {
  const labels = { 'app.kubernetes.io/name': 'ingress-nginx', 'app.kubernetes.io/instance': `nginx-${name}` };
  const config = {
    kind: 'ConfigMap',
    metadata: { namespace: 'network', name: `nginx-${name}-controller`, labels },
    data,
  };
  return [{ ...ingressClass(name, {}, 'k8s.io/ingress-nginx'), metadata: { name, labels } }, config];
}
const verdicts = (objects: KubeObject[]): string[] =>
  checkMigration(objects).sites.map(({ name, verdict }) => `${name} ${verdict}`);
const reasonsOf = (objects: KubeObject[], name: string): string =>
  checkMigration(objects)
    .sites.find((site) => site.name === name)
    ?.reasons.join('\n') ?? '';
const siteIn = (className: string, annotations = {}) =>
  ingressAt(className, `${className}.example/`, annotations, { className });

test("each controller's ConfigMap becomes the defaults of its class, and a private class waits for its addresses", (t) => {
  const { classes, sites } = checkMigration([
    ...controller('external', {
      'proxy-body-size': '0',
      'block-cidrs': '203.0.113.0/24',
      'hsts-max-age': '60',
      'use-gzip': 'true',
      'proxy-buffer-size': '16k',
    }),
    ...controller('internal', { 'force-ssl-redirect': 'true', 'global-auth-url': 'http://login.auth.svc/check' }),
    ingressAt(
      'a',
      'a.example/',
      { 'auth-type': 'basic', 'auth-secret': 'users', 'auth-secret-type': 'auth-map' },
      { className: 'external' },
    ),
    ingressAt('b', 'b.example/', { 'enable-global-auth': 'false' }, { className: 'internal' }),
  ]);
  t.deepEqual(
    classes.map((one) => one.class.metadata.annotations),
    [
      withNginxPrefix({ 'proxy-body-size': '0', 'denylist-source-range': '203.0.113.0/24' }),
      withNginxPrefix({
        'force-ssl-redirect': 'true',
        'auth-url': 'http://login.auth.svc/check',
        'kontiki/listen-addresses': 'PRIVATE-ADDRESSES-OF-THE-NODES',
      }),
    ],
  );
  t.regex(classes[0]?.notes.join('\n') ?? '', /^hsts-max-age: set ingress\.strictTransport[^]*no effect: use-gzip$/m);
  t.deepEqual(
    sites.map(({ verdict }) => verdict),
    ['same', 'closed'],
  );
  t.regex(sites[1]?.reasons.join() ?? '', /the class's login holds for it too/);
  const applied = checkMigration(
    [...classes.map((one) => one.class), ingressAt('b', 'b.example/', {}, { className: 'internal' })],
    { keepsClasses: true },
  );
  t.is(applied.sites[0]?.verdict, 'closed', 'the placeholder closes the class');
});

test("Traefik's class has no limit for uploads, and its Middlewares are read", (t) => {
  const using = (name: string) =>
    ingressAt(
      name,
      `${name}.example/`,
      { 'traefik.ingress.kubernetes.io/router.middlewares': `web-${name}@kubernetescrd` },
      { className: 'traefik' },
    );
  const middleware = (name: string, spec: object) => ({
    kind: 'Middleware',
    metadata: { namespace: 'web', name },
    spec,
  });
  const objects = [
    using('headers'),
    using('small'),
    middleware('headers', { basicAuth: {} }),
    middleware('small', { compress: {} }),
  ];
  t.deepEqual(verdicts(objects), ['headers open', 'small closed']);
  t.regex(reasonsOf(objects, 'small'), /keeps nobody out, but the new cluster goes by its name/);
  t.deepEqual(
    checkMigration(objects).classes[0]?.class.metadata.annotations,
    withNginxPrefix({ 'proxy-body-size': '0' }),
  );
});

test('one of several classes that has no limit may open its sites', (t) => {
  const inClass = (name: string) => ingressAt(name, `${name}.example/`, {}, { className: name });
  t.deepEqual(verdicts([inClass('public'), inClass('team')]), ['public changed', 'team open']);
});

test("a route loses the protection of Envoy Gateway's SecurityPolicy", (t) => {
  const policy = {
    kind: 'SecurityPolicy',
    metadata: { namespace: 'web', name: 'login' },
    spec: { targetRefs: [{ kind: 'HTTPRoute', name: 'admin' }] },
  };
  t.deepEqual(verdicts([httpRoute('admin'), httpRoute('shop'), policy]), ['admin open', 'shop same']);
});

const ROUTER = 'traefik.ingress.kubernetes.io/router.';
const traefikObject = (kind: string, name: string, spec: object) => ({
  kind,
  metadata: { namespace: 'default', name },
  spec,
});

test('a login behind a harmless name is open, because the new cluster lacks the Middleware', (t) => {
  const middlewares = [
    traefikObject('Middleware', 'headers', { chain: { middlewares: [{ name: 'staff' }] } }),
    traefikObject('Middleware', 'staff', { basicAuth: {} }),
  ];
  const named = { [`${ROUTER}middlewares`]: 'default-headers@kubernetescrd' };
  const objects = [siteIn('traefik', named), ...middlewares];
  t.deepEqual(verdicts(objects), ['traefik open']);
  t.regex(reasonsOf(objects, 'traefik'), /default-headers@kubernetescrd protects it.*: add auth-url, or auth-type/);
  t.notRegex(reasonsOf(objects, 'traefik'), /503/);
  const mended = siteIn('traefik', { ...named, 'auth-type': 'basic', 'auth-secret': 'users' });
  t.deepEqual(verdicts([mended, ...middlewares]), ['traefik changed']);
  const here = checkMigration([...objects, ingressClass('traefik')], { keepsClasses: true });
  t.is(here.sites[0]?.verdict, 'closed', 'a cluster that has the Middleware reads it');
});

test('client certificates behind a harmless name open all Ingresses of the host', (t) => {
  const objects = [
    siteIn('traefik', { [`${ROUTER}tls.options`]: 'default-modern@kubernetescrd' }),
    ingressAt('api', 'traefik.example/api', {}, { className: 'traefik' }),
    traefikObject('TLSOption', 'modern', { clientAuth: {} }),
  ];
  t.deepEqual(verdicts(objects), ['api open', 'traefik open']);
});

for (const [key, value, verdict] of [
  ['block-user-agents', '~*badbot', 'open'],
  ['block-referers', 'spam.example', 'open'],
  ['modsecurity-snippet', 'SecRuleEngine On', 'open'],
  ['plugins', 'crowdsec', 'open'],
  ['http-snippet', 'deny 203.0.113.0/24;', 'open'],
  ['http-snippet', 'limit_req zone=all;', 'open'],
  ['http-snippet', 'limit_req_zone $binary_remote_addr zone=all:1m rate=1r/s;', 'same'],
  ['limit-rate', '100', 'open'],
  ['limit-rate', '0', 'same'],
  ['enable-modsecurity', 'true', 'closed'],
  ['proxy-set-headers', 'network/headers', 'changed'],
  ['use-forwarded-headers', 'true', 'changed'],
] as const)
  test(`with ${key}: ${value} in the controller's ConfigMap, a site is ${verdict}`, (t) => {
    const objects = [...controller('nginx', { [key]: value }), siteIn('nginx')];
    t.deepEqual(verdicts(objects), [`nginx ${verdict}`]);
    t.is(reasonsOf(objects, 'nginx').includes(key), verdict !== 'same');
  });

const oldClass = (name: string) => ingressClass(name, {}, `k8s.io/ingress-${name}`);
const configMap = (name: string, data: Record<string, string>) => ({
  kind: 'ConfigMap',
  metadata: { namespace: 'network', name },
  data,
});
const BLOCKING = { 'block-cidrs': '203.0.113.0/24' };

test("a controller's protection is also lost to an Ingress without a class", (t) => {
  const site = siteIn('nginx');
  delete site.spec?.ingressClassName;
  t.deepEqual(verdicts([site, configMap('ingress-nginx-controller', { 'block-referers': 'a' })]), ['nginx open']);
});

test("a class whose name is part of another's gets the ConfigMap that the other leaves", (t) => {
  const { classes } = checkMigration([
    oldClass('nginx'),
    oldClass('nginx-internal'),
    configMap('ingress-nginx-controller', BLOCKING),
    configMap('ingress-nginx-internal-controller', {}),
  ]);
  t.deepEqual(
    classes.map(({ notes }) => notes[0]),
    ['from ConfigMap network/ingress-nginx-controller', 'from ConfigMap network/ingress-nginx-internal-controller'],
  );
});

test('a site whose ConfigMap is unclear or missing is never the same, and open if a candidate protects', (t) => {
  const among = (data: Record<string, string>) => [
    oldClass('nginx'),
    siteIn('nginx'),
    configMap('a-nginx-controller', data),
    configMap('b-nginx-controller', {}),
  ];
  t.deepEqual(verdicts(among(BLOCKING)), ['nginx open']);
  t.regex(reasonsOf(among(BLOCKING), 'nginx'), /network\/a-nginx-controller.*same label/);
  t.deepEqual(verdicts(among({ 'proxy-body-size': '0' })), ['nginx changed']);
  t.deepEqual(verdicts([oldClass('nginx'), siteIn('nginx')]), ['nginx changed']);
});

test('the sites of a private class are closed until the check gets the class with its addresses', (t) => {
  const objects = [...controller('internal', {}), siteIn('internal')];
  t.deepEqual(verdicts(objects), ['internal closed']);
  t.regex(reasonsOf(objects, 'internal'), /fill in kontiki\/listen-addresses/);
  const filled = ingressClass('internal', { 'kontiki/listen-addresses': '10.0.0.0/24' });
  t.deepEqual(verdicts([filled, ...objects]), ['internal same']);
  t.deepEqual(verdicts([...controller('internal', { plugins: 'a' }), siteIn('internal'), filled]), ['internal open']);
});

test('the file of classes hides no lost protection of a controller that had no IngressClass', (t) => {
  const config = configMap('ingress-nginx-controller', { 'block-referers': 'a' });
  t.deepEqual(verdicts([siteIn('nginx'), config, ingressClass('nginx')]), ['nginx open']);
});

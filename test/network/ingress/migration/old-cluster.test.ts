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
    ['same', 'changed'],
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
  t.deepEqual(verdicts(objects), ['headers closed', 'small changed']);
  t.deepEqual(
    checkMigration(objects).classes[0]?.class.metadata.annotations,
    withNginxPrefix({ 'proxy-body-size': '0' }),
  );
});

test('one of several classes that has no limit may open its sites', (t) => {
  const inClass = (name: string) => ingressAt(name, `${name}.example/`, {}, { className: name });
  t.deepEqual(verdicts([inClass('public'), inClass('team')]), ['public same', 'team open']);
});

test("a route loses the protection of Envoy Gateway's SecurityPolicy", (t) => {
  const policy = {
    kind: 'SecurityPolicy',
    metadata: { namespace: 'web', name: 'login' },
    spec: { targetRefs: [{ kind: 'HTTPRoute', name: 'admin' }] },
  };
  t.deepEqual(verdicts([httpRoute('admin'), httpRoute('shop'), policy]), ['admin open', 'shop same']);
});

/** The warnings that the API sends for a write of an Ingress, an IngressClass or a route. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { withTutorialClasses } from '#src/network/ingress/classes.ts';
import { routingWriteWarnings } from '#src/network/ingress/migration/write-warnings.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { definitions } from '../../../../.build/generators/gateway-api/definitions.ts';
import { ingressAt, ingressClass } from '#test/support/ingress-objects.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const NETWORKING = '/apis/networking.k8s.io/v1';
const PATHS: Record<string, string> = {
  Ingress: `${NETWORKING}/namespaces/default/ingresses`,
  IngressClass: `${NETWORKING}/ingressclasses`,
  Secret: '/api/v1/namespaces/default/secrets',
  HTTPRoute: '/apis/gateway.networking.k8s.io/v1/namespaces/default/httproutes',
};

async function lab() {
  const f = await serverFixture(undefined, { routingWarnings: routingWriteWarnings });
  async function create<T extends KubeObject>(object: T, query = ''): Promise<string> {
    const answer = await f.ask({ method: 'POST', url: PATHS[object.kind ?? ''] + query, body: object });
    if (answer.status !== 201) throw new Error(answer.text);
    return [answer.headers['warning'] ?? []].flat().join('\n');
  }
  return { f, create, dryRun: <T extends KubeObject>(object: T) => create(object, '?dryRun=All') };
}

test('a dry run warns of each annotation that is ignored or closes the path, and of nothing in a sound Ingress', async (t) => {
  const { create, dryRun } = await lab();
  const login = { 'auth-type': 'basic', 'auth-secret': 'users' };
  const warnings = await dryRun(
    ingressAt('default/a', 'a.example/admin', { ...login, 'mirror-target': 'x', 'proxy-body-size': 'größer' }),
  );
  for (const part of [
    /"users.+ is not a Secret that exists/,
    /mirror-target is not supported/,
    /proxy-body-size/,
    /visitors will get 503 at a\.example\/admin/,
  ])
    t.regex(warnings, part);
  await create({ apiVersion: 'v1', kind: 'Secret', metadata: { name: 'users' }, data: { auth: btoa('ann:{PLAIN}a') } });
  const sound = ingressAt('default/a', 'a.example/', login);
  t.is(await dryRun({ ...sound, spec: { ...sound.spec, tls: [{ secretName: 'comes-later' }] } }), '');
});

test('an Ingress is warned of what its neighbours and its class do to it', async (t) => {
  const { create, dryRun } = await lab();
  await create(ingressAt('default/a', 'a.example/', { 'auth-tls-secret': 'missing' }));
  t.regex(
    await dryRun(ingressAt('default/b', 'a.example/b')),
    /of Ingress default\/a protects the host[^]*503 at a\.example\/b/,
  );
  t.regex(await dryRun(ingressAt('default/b', 'b.example/', {}, { className: 'lan' })), /there is no IngressClass lan/);
  await create(ingressClass('lan'));
  t.regex(await dryRun(ingressAt('default/b', 'b.example/', {}, { className: 'lan' })), /IngressClass lan is public/);
});

test("a local cluster serves the classes of tutorials, until their own controller's class exists", async (t) => {
  const { create, dryRun } = await lab();
  const warningsFor = (className: string) =>
    dryRun(ingressAt('default/a', 'a.example/', { 'mirror-target': 'x' }, { className }));
  await create(withTutorialClasses(ingressClass('kontiki')));
  t.regex(await warningsFor('nginx'), /^[^\n]*mirror-target is not supported[^\n]*$/);
  t.regex(await warningsFor('lan'), /there is no IngressClass lan/);
  await create({ ...ingressClass('nginx'), spec: { controller: 'k8s.io/ingress-nginx' } });
  t.is(await warningsFor('nginx'), '');
});

test('a protected ImplementationSpecific path is warned that it covers only whole segments', async (t) => {
  const { dryRun } = await lab();
  const one = ingressAt('default/a', 'a.example/admin', { 'allowlist-source-range': '10.0.0.0/8' });
  t.is(await dryRun(one), '');
  t.regex(
    await dryRun(JSON.parse(JSON.stringify(one).replace('"Prefix"', '"ImplementationSpecific"')) as KubeObject),
    /but not \/admin\.php/,
  );
});

test('a further class is warned that it is public, unless it has a limit or says so', async (t) => {
  const { dryRun } = await lab();
  t.regex(await dryRun(ingressClass('nginx')), /IngressClass nginx is public/);
  for (const [key, text] of [
    ['kontiki/public', 'true'],
    ['kontiki/listen-ports', '81,444'],
    ['allowlist-source-range', '10.0.0.0/8'],
  ] as const)
    t.is(await dryRun(ingressClass('nginx', { [key]: text })), '');
  t.is(await dryRun(ingressClass('nginx', {}, 'k8s.io/ingress-nginx')), '');
  t.regex(
    await dryRun(ingressClass('lan', { 'kontiki/listen-ports': '81' })),
    /is not a port for HTTP and one for HTTPS[^]*503 at all Ingresses/,
  );
});

test('a class whose limit keeps nobody out is warned that it is public', async (t) => {
  const { dryRun } = await lab();
  for (const [key, text] of [
    ['kontiki/listen-ports', '80,443'],
    ['kontiki/listen-ports', '8080,443'],
    ['kontiki/listen-addresses', '0.0.0.0/0'],
    ['allowlist-source-range', '10.0.0.0/8, ::/0'],
  ] as const)
    t.regex(await dryRun(ingressClass('lan', { [key]: text })), /IngressClass lan is public/, text);
  const tied = { 'kontiki/listen-ports': '80,443', 'kontiki/listen-addresses': '10.0.0.1' };
  t.is(await dryRun(ingressClass('lan', tied)), '');
});

test('a route is warned of a rule that will be closed', async (t) => {
  const { f, dryRun } = await lab();
  await f.run(createMissingObjects(f.admin, definitions(), { isChecked: true }));
  const filters = [{ type: 'ExtensionRef', extensionRef: { group: 'traefik.io', kind: 'Middleware', name: 'login' } }];
  const spec = { parentRefs: [{ name: 'web' }], rules: [{ filters }] };
  const route = { apiVersion: 'gateway.networking.k8s.io/v1', kind: 'HTTPRoute', metadata: { name: 'a' }, spec };
  t.regex(await dryRun(route), /rule 0: there are no filters of kind Middleware here \(login\); its requests get 500/);
});

test('a path that looks like a regular expression is warned that it needs use-regex on its own Ingress', async (t) => {
  const { dryRun } = await lab();
  t.regex(await dryRun(ingressAt('default/a', 'a.example/files/.*')), /is compared as plain text/);
  t.is(await dryRun(ingressAt('default/a', 'a.example/files/.*', { 'use-regex': 'true' })), '');
});

test('null is an origin for CORS', async (t) => {
  const { dryRun } = await lab();
  t.is(await dryRun(ingressAt('default/a', 'a.example/', { 'enable-cors': 'true', 'cors-allow-origin': 'null' })), '');
});

test('the file of a migration is not warned of the class that it brings itself', async (t) => {
  const { create, dryRun } = await lab();
  const ingress = ingressAt('default/a', 'a.example/', {}, { className: 'traefik' });
  t.regex(await dryRun(ingress), /there is no IngressClass traefik/);
  t.is(await create(ingress, '?fieldManager=migrate'), '');
});

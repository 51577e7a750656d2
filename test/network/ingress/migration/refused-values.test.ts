/** Known fields of Traefik with values that it may refuse. */
import test from 'ava';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { k3sTraefik, serviceOf, TRAEFIK_DEFINITIONS, traefikObject } from '#test/support/k3s-objects.ts';

function findingsOf({
  route = {},
  service = {},
  headers = { frameDeny: true },
}: Record<string, object | undefined>): string {
  const services = [{ name: 'app', port: 80, ...service }];
  const routes = [{ kind: 'Rule', match: 'Host(`a.example`)', middlewares: [{ name: 'm' }], services, ...route }];
  const objects = [
    traefikObject('Middleware', 'web/m', { headers }),
    traefikObject('IngressRoute', 'web/a', { routes }),
  ];
  const { sites } = checkMigration([...k3sTraefik(), ...TRAEFIK_DEFINITIONS, serviceOf('web/app'), ...objects], {
    isWritten: true,
  });
  return JSON.stringify(sites.map(({ findings }) => findings));
}

test('a route with understood values has no finding', (t) =>
  t.is(findingsOf({ route: { priority: 7 }, service: { scheme: 'http', weight: 2 } }), '[[]]'));

for (const fields of [
  { headers: {} },
  { headers: { frameDeny: false } },
  { service: { scheme: 'HTTP' } },
  { service: { strategy: 'LeastConn' } },
  { route: { priority: 2 ** 63 } },
])
  test(`a route with ${JSON.stringify(fields)} is not called the same`, (t) =>
    t.regex(findingsOf(fields), /whether Traefik accepted/));

/** Objects that the old controller ignored must not come to life. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { ExportedObjects } from '#src/cli/migrate/objects.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { ingressAt, ingressClass } from '#test/support/ingress-objects.ts';
import {
  controllerWorkload,
  inFormerGroup,
  K3S_TRAEFIK_FLAGS,
  k3sTraefik,
  secretOf,
  serviceOf,
  traefikObject,
} from '#test/support/k3s-objects.ts';

const route = (name: string, match: string, more = {}): KubeObject =>
  traefikObject('IngressRoute', `web/${name}`, {
    routes: [{ kind: 'Rule', match, services: [{ name: 'app', port: 80 }], ...more }],
  });
const WIKI = [
  serviceOf('web/app'),
  secretOf('web/users', { users: 'ann:{PLAIN}a' }),
  traefikObject('Middleware', 'web/staff', { basicAuth: { secret: 'users' } }),
  route('wiki', 'Host(`wiki.example`)', { middlewares: [{ name: 'staff' }] }),
];
const SETUP = 'Host(`wiki.example`) && PathPrefix(`/setup`)';
const TWO_PATHS = 'Host(`wiki.example`) && PathPrefix(`/setup`, `/install`)';
const FORGOTTEN = inFormerGroup(route('setup', SETUP));
const withMetadata = (object: KubeObject, more: object): KubeObject => ({
  ...object,
  metadata: { ...object.metadata, ...more },
});

/** Returns the verdicts, and whether a written Ingress serves /setup. */
async function outcomeOf(given: KubeObject[]): Promise<string> {
  const read = new ExportedObjects();
  await read.add(given, 'the test');
  const { sites, objects } = checkMigration(read.all, {
    isWritten: true,
    isComplete: true,
    isPartlyUnread: read.unread.length > 0,
  });
  const isServed = objects
    .map((one) => JSON.stringify(one))
    .some((text) => text.includes('"/setup"') && !text.includes('kontiki/closed'));
  return `${isServed ? 'served' : 'not served'}: ${sites.map(({ findings }) => findings[0]?.is ?? 'same').join()}`;
}

const cases: [title: string, tag: string, object: KubeObject, outcome: string, flag?: string][] = [
  ['of the former group', '3.7.1', FORGOTTEN, 'not served: changed,same'],
  ['of the former group', 'v2.11.2', FORGOTTEN, 'served: same,same'],
  ['of the former group', '2.9.10', FORGOTTEN, 'served: same,changed'],
  ['of the former group', 'latest', FORGOTTEN, 'not served: unknown,unknown'],
  ['of the current group', 'latest', route('setup', SETUP), 'served: same,same'],
  ['of the current group', 'v4.0', route('setup', SETUP), 'not served: down,unknown'],
  ['with the name of a living one', '3.7.1', inFormerGroup(route('wiki', SETUP)), 'not served: same'],
  ['of an unknown version', '3.7.1', { ...FORGOTTEN, apiVersion: 'traefik.io/v1' }, 'not served: changed,same'],
  ['in the former syntax', '3.7.1', route('setup', TWO_PATHS), 'not served: changed,same'],
  ['in the former syntax', 'latest', route('setup', TWO_PATHS), 'not served: unknown,unknown'],
  ['that declares the former syntax', '3.7.1', route('setup', TWO_PATHS, { syntax: 'v2' }), 'served: same,same'],
  [
    'of another class',
    '3.7.1',
    withMetadata(route('setup', SETUP), { annotations: { 'kubernetes.io/ingress.class': 'traefik-external' } }),
    'not served: changed,same',
  ],
  [
    'without the demanded class',
    '3.7.1',
    route('setup', SETUP),
    'not served: changed,changed',
    '--providers.kubernetescrd.ingressClass=traefik',
  ],
];
for (const [title, tag, object, outcome, flag = []] of cases)
  test(`under Traefik ${tag}, a route ${title} beside a login is ${outcome}`, async (t) => {
    t.is(await outcomeOf([...k3sTraefik([K3S_TRAEFIK_FLAGS, flag].flat(), tag), ...WIKI, object]), outcome);
  });

test('an Ingress is closed if Traefik ran without its provider', async (t) => {
  const flags = K3S_TRAEFIK_FLAGS.filter((flag) => !flag.includes('kubernetesingress'));
  const ingress = ingressAt('setup', 'wiki.example/setup', {}, { className: 'traefik' });
  t.is(await outcomeOf([...k3sTraefik(flags), ...WIKI, ingress]), 'not served: down,down');
});

test('an Ingress that was stored without a class is exposed, unless ingress-nginx watched such ones', (t) => {
  const ingress = ingressAt('setup', 'wiki.example/setup');
  delete ingress.spec?.ingressClassName;
  const isExposed = (...flags: string[]): boolean =>
    checkMigration([
      ingressClass('nginx', { 'ingressclass.kubernetes.io/is-default-class': 'true' }, 'k8s.io/ingress-nginx'),
      ...controllerWorkload('network/nginx', 'controller', ['/nginx-ingress-controller', ...flags]),
      withMetadata(ingress, { uid: '1' }),
    ]).sites[0]?.verdict === 'open';
  t.deepEqual([isExposed(), isExposed('--watch-ingress-without-class')], [true, false]);
});

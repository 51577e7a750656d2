/** Who reached the sites of an old Traefik, by its Services, ports and entry points. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { checkMigration, listReachNames } from '#src/network/ingress/migration/old-cluster.ts';
import type { ReachChoices } from '#src/network/ingress/migration/reach.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';
import {
  K3S_TRAEFIK_FLAGS,
  k3sTraefik,
  objectOf,
  ROUTER,
  serviceOf,
  traefikService,
} from '#test/support/k3s-objects.ts';

const FLAGS = [...K3S_TRAEFIK_FLAGS, '--entryPoints.side.address=:9443', '--entryPoints.side.http.tls=true'];
const WEB = { 80: 8000, 443: 8443 };
const MAIN = traefikService('traefik', WEB);
const second = (spec = {}): KubeObject => traefikService('second', { 80: 8000, 443: 9443 }, spec);
const only = (spec: object): KubeObject[] => [traefikService('traefik', WEB, spec)];
const annotated = (key: string): KubeObject[] => [
  { ...MAIN, metadata: { ...MAIN.metadata, annotations: { [key]: 'true' } } },
];
const balancerAt = (place: object): KubeObject[] => [
  Object.assign({ status: { loadBalancer: { ingress: [place] } } }, MAIN),
];
const inPool = (pool: string): KubeObject[] => [
  { ...MAIN, metadata: { ...MAIN.metadata, labels: { 'svccontroller.k3s.cattle.io/lbpool': pool } } },
];
const SIDE_IS_PRIVATE = { privateNames: ['side'] };

const clusterWith = (services: KubeObject[]): KubeObject[] => [
  ...k3sTraefik(FLAGS).filter(({ kind }) => kind !== 'Service'),
  ...services,
  serviceOf('web/app'),
  ingressAt('a', 'a.example/', { [`${ROUTER}entrypoints`]: 'websecure' }, { className: 'traefik' }),
  ingressAt('b', 'b.example/', { [`${ROUTER}entrypoints`]: 'side' }, { className: 'traefik' }),
];

/** Returns the verdicts of the sites at `websecure` and at `side`, each with whom the written objects admit. */
function outcomeOf(services: KubeObject[], choices: ReachChoices): string {
  const { sites, objects } = checkMigration(clusterWith(services), {
    ...choices,
    isWritten: true,
    privateAddresses: '10.0.0.0/24',
  });
  return sites
    .map(({ name, findings }) => {
      const written = JSON.stringify(
        objects.filter(({ metadata }) => [name, 'traefik'].includes(metadata?.name ?? '')),
      );
      const reach = written.includes('listen-addresses') ? 'private' : 'public';
      return `${findings[0]?.is ?? 'same'} ${reach}${written.includes('source-range') ? ' listed' : ''}`;
    })
    .join(', ');
}

const UNKNOWN = 'unknown private, unknown private';
const APART = 'same public, same private';
const cases: [title: string, services: KubeObject[], choices: ReachChoices, outcome: string][] = [
  ['two balancers', [MAIN, second()], {}, UNKNOWN],
  ['two balancers and a private entry point', [MAIN, second()], SIDE_IS_PRIVATE, APART],
  ['two balancers and a private Service', [MAIN, second()], { privateNames: ['service/second'] }, APART],
  [
    'two balancers, of which the usual one is private',
    [MAIN, second()],
    { privateNames: ['websecure'] },
    'same private, same public',
  ],
  ['two balancers and a public class', [MAIN, second()], { publicNames: ['traefik'] }, UNKNOWN],
  ['two balancers and a private class', [MAIN, second()], { privateNames: ['traefik'] }, 'same private, same private'],
  [
    'two balancers and one public entry point',
    [MAIN, second()],
    { publicNames: ['side'] },
    'unknown private, same public',
  ],
  ['two balancers for the same entry points', [MAIN, traefikService('second', WEB)], {}, APART],
  ['a second balancer for metrics', [MAIN, traefikService('second', { 9100: 9100 })], {}, APART],
  ['a second port', [traefikService('traefik', { ...WEB, 9443: 9443 })], {}, UNKNOWN],
  ['a tunnel beside the balancer', [MAIN, second({ type: 'ClusterIP' })], {}, UNKNOWN],
  ['Tailscale beside the balancer', [MAIN, second({ loadBalancerClass: 'tailscale' })], {}, APART],
  [
    'source ranges at the private balancer',
    [MAIN, second({ loadBalancerSourceRanges: ['10.1.0.0/16'] })],
    SIDE_IS_PRIVATE,
    `${APART} listed`,
  ],
  ['only Tailscale', only({ loadBalancerClass: 'tailscale' }), {}, 'same private, same private'],
  ['only an unknown balancer', only({ loadBalancerClass: 'example.com/mesh' }), {}, UNKNOWN],
  ['only a ClusterIP', only({ type: 'ClusterIP' }), {}, UNKNOWN],
  ['only a ClusterIP and a public class', only({ type: 'ClusterIP' }), { publicNames: ['traefik'] }, APART],
  [
    'a balancer without a public network',
    annotated('load-balancer.hetzner.cloud/disable-public-network'),
    {},
    'same private, same private',
  ],
  ['a balancer that reaches its targets privately', annotated('load-balancer.hetzner.cloud/use-private-ip'), {}, APART],
  ['a balancer that is also in a tailnet', annotated('tailscale.com/expose'), {}, APART],
  ['an unknown annotation of the balancer', annotated('example.com/allow-rules'), {}, UNKNOWN],
  [
    "a network plugin's policy",
    [MAIN, objectOf('cilium.io/v2', 'CiliumNetworkPolicy', 'kube-system/lan')],
    {},
    UNKNOWN,
  ],
  [
    "an internal name in the balancer's status",
    balancerAt({ hostname: 'internal-a1.eu-west-1.elb.amazonaws.com' }),
    {},
    UNKNOWN,
  ],
  ["a public name in the balancer's status", balancerAt({ hostname: 'a1.eu-west-1.elb.amazonaws.com' }), {}, APART],
  ['a balancer in a LAN', balancerAt({ ip: '192.168.1.240' }), {}, APART],
  ["a balancer that asks for a tailnet's address", only({ loadBalancerIP: '100.101.1.2' }), {}, UNKNOWN],
  ['a balancer in an internal pool', inPool('internal'), {}, UNKNOWN],
  ['a balancer in a public pool', inPool('public'), {}, APART],
  ['only a NodePort', only({ type: 'NodePort' }), {}, UNKNOWN],
];
for (const [title, services, choices, outcome] of cases)
  test(`with ${title}, the sites are ${outcome}`, (t) => t.is(outcomeOf(services, choices), outcome));

test('--private can name the class, the Services and the entry points', (t) => {
  const objects = clusterWith([MAIN, second()]);
  t.is(
    listReachNames(objects, checkMigration(objects)).join(' '),
    'traefik service/traefik service/second metrics web websecure side',
  );
});

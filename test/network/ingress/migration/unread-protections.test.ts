/** What may have kept visitors out, and is not read, must not be dropped in silence. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { ExportedObjects } from '#src/cli/migrate/objects.ts';
import { formatMigrationReport } from '#src/cli/migrate/text.ts';
import { ClusterExport } from '#src/network/ingress/migration/export.ts';
import { moveGateways } from '#src/network/ingress/migration/gateways.ts';
import { checkMigration } from '#src/network/ingress/migration/old-cluster.ts';
import { reachesOf } from '#src/network/ingress/migration/reach.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';
import { k3sTraefik, objectOf, ROUTER, serviceOf } from '#test/support/k3s-objects.ts';

test('the only Gateway is not taken as public if the settings of its controller, or a policy on its Pods, are not read', (t) => {
  const reachWith = (spec: object, publicNames: string[] = [], others: KubeObject[] = []) => {
    const apiVersion = 'gateway.networking.k8s.io/v1';
    const cluster = new ClusterExport([
      objectOf(apiVersion, 'GatewayClass', '/old', { spec }),
      objectOf(apiVersion, 'Gateway', 'web/one', { spec: { gatewayClassName: 'old', listeners: [] } }),
      ...others,
    ]);
    return moveGateways(cluster, { isWritten: true, isComplete: true, publicNames }).gateways[0]?.reach;
  };
  const traefik = { controllerName: 'traefik.io/gateway-controller' };
  const envoy = { controllerName: 'gateway.envoyproxy.io/gatewayclass-controller' };
  const tuned = { ...envoy, parametersRef: { kind: 'EnvoyProxy', name: 'a' } };
  t.deepEqual([reachWith(traefik), reachWith(tuned)], ['unclear', 'unclear']);
  t.deepEqual([reachWith(traefik, ['one']), reachWith(envoy)], ['public', 'public']);
  const policyIn = (namespace: string) => [objectOf('networking.k8s.io/v1', 'NetworkPolicy', `${namespace}/lan`)];
  t.is(reachWith(envoy, [], policyIn('envoy-gateway-system')), 'unclear');
  t.is(reachWith(envoy, [], policyIn('shop')), 'public');
  t.is(reachWith(envoy, [], [objectOf('cilium.io/v2', 'CiliumNetworkPolicy', 'web/lan')]), 'unclear');
});

test('a name that sounds public does not outweigh an address that may have kept others out', (t) => {
  const all = [{ name: 'external', isDoubtful: true }, { name: 'public' }];
  t.deepEqual(reachesOf(all, {}), ['unclear', 'public']);
  t.deepEqual(reachesOf(all, { publicNames: ['external'] }), ['public', 'public']);
});

const oldClusterWith = (annotations: Record<string, string> = {}) => [
  ...k3sTraefik(),
  serviceOf('web/app'),
  ingressAt('a', 'a.example/', annotations, { className: 'traefik' }),
];

for (const [namespace, line] of [
  ['kube-system', 'Taken as private: web/a; all others as public'],
  ['web', 'Taken as private: none'],
] as const)
  test(`with a NetworkPolicy of Calico in ${namespace}, the report says "${line}"`, async (t) => {
    const read = new ExportedObjects();
    await read.add(objectOf('projectcalico.org/v3', 'NetworkPolicy', `${namespace}/lan`), 'a.yaml');
    const report = checkMigration([...oldClusterWith(), ...read.all], { isWritten: true });
    t.true(formatMigrationReport(report, { showsAll: false }).includes(line));
  });

test('an Ingress whose annotations Traefik may not have read is written as closed', (t) => {
  const closedPathsWith = (priority: string) =>
    checkMigration(oldClusterWith({ [`${ROUTER}priority`]: priority }), { isWritten: true }).sites[0]?.closedPaths;
  t.deepEqual([closedPathsWith('high'), closedPathsWith('7')], [['a.example/'], []]);
});

/** What may have kept visitors out, and is not read, must not be dropped in silence. */
import test from 'ava';
import { ExportedObjects } from '#src/cli/migrate/objects.ts';
import { ClusterExport } from '#src/network/ingress/migration/export.ts';
import { moveGateways } from '#src/network/ingress/migration/gateways.ts';
import { objectOf } from '#test/support/k3s-objects.ts';

test('the only Gateway is not taken as public if the settings of its controller are not read', (t) => {
  const reachWith = (spec: object, publicNames: string[] = []) => {
    const apiVersion = 'gateway.networking.k8s.io/v1';
    const cluster = new ClusterExport([
      objectOf(apiVersion, 'GatewayClass', '/old', { spec }),
      objectOf(apiVersion, 'Gateway', 'web/one', { spec: { gatewayClassName: 'old', listeners: [] } }),
    ]);
    return moveGateways(cluster, { isWritten: true, isComplete: true, publicNames }).gateways[0]?.reach;
  };
  const traefik = { controllerName: 'traefik.io/gateway-controller' };
  const envoy = { controllerName: 'gateway.envoyproxy.io/gatewayclass-controller' };
  const tuned = { ...envoy, parametersRef: { kind: 'EnvoyProxy', name: 'a' } };
  t.deepEqual([reachWith(traefik), reachWith(tuned)], ['unclear', 'unclear']);
  t.deepEqual([reachWith(traefik, ['one']), reachWith(envoy)], ['public', 'public']);
});

test("Calico's NetworkPolicy is named as unread", async (t) => {
  const read = new ExportedObjects();
  await read.add(objectOf('projectcalico.org/v3', 'NetworkPolicy', 'kube-system/lan'), 'a.yaml');
  t.regex(read.unread.join(), /a\.yaml is a NetworkPolicy of projectcalico\.org/);
});

import test from 'ava';
import type { Endpoints } from '#src/api/objects/service.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createApiEndpointsReconciler } from '#src/node/leader/api-endpoints.ts';
import type { Client } from '#src/client/client.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { simApiPort } from '#src/sim/node.ts';
import { Stage } from '#test/cluster/stage.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { drained, settle } from '#test/support/virtual.ts';

test('the Endpoints of the kubernetes Service list every API server, and reflect a server that is down', async (t) => {
  const stage = new Stage({ seed: 5, nodes: 3 });
  const { cluster } = stage;
  await cluster.up();
  const { http, authorityPem, certificatePem, privateKeyPem } = cluster.client('reader');
  const look = async (): Promise<Endpoints> => {
    const asked = http.fetch({
      url: `https://${cluster.node('n1').host}:${simApiPort}/api/v1/namespaces/default/endpoints/kubernetes`,
      method: 'GET',
      timeoutMs: 5000,
      bodyBytesMax: 65_536,
      authorityPem,
      certificatePem,
      privateKeyPem,
    });
    return JSON.parse(new TextDecoder().decode((await settle(cluster.world, asked)).body)) as Endpoints;
  };
  await stage.pass(10_000);
  const all = await look();
  t.is(all.subsets?.length, 1);
  const [subset] = all.subsets ?? [];
  t.is(subset?.addresses?.length, 3);
  t.deepEqual(subset?.ports, [{ name: 'https', port: simApiPort, protocol: 'TCP' }]);
  t.is(all.metadata.labels?.['endpointslice.kubernetes.io/skip-mirror'], 'true');
  cluster.crash('n3', 'process');
  await stage.pass(120_000);
  const left = await look();
  t.is(left.subsets?.[0]?.addresses?.length, 2);
  t.is(left.subsets?.[0]?.notReadyAddresses?.length, 1);
  await stage.pass(5_000);
  t.is((await look()).metadata.resourceVersion, left.metadata.resourceVersion, 'what has not changed is not written');
});

test('a leader that is re-elected during an API endpoints reconcile does not start a second reconcile loop', async (t) => {
  const { clock, move } = byHand();
  const answers = Promise.withResolvers<never>();
  let looks = 0;
  const client = {
    list: () => {
      looks += 1;
      return answers.promise;
    },
  } as unknown as Client;
  const keeper = createApiEndpointsReconciler({
    client,
    clock,
    log: createSimLog(createSimWorld().clock()),
    term: () => 1,
  });
  keeper.start();
  keeper.stop();
  keeper.start();
  answers.reject(new Error('nobody leads'));
  await drained();
  looks = 0;
  move(2000);
  t.is(looks, 1);
  keeper.stop();
});

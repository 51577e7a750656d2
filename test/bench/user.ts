/** Measures what a user of @kubernetes/client-node gets. That client makes a TLS handshake for every request. */
import { CoreV1Api, KubeConfig } from '@kubernetes/client-node';
import type { KontikiCluster } from './kontiki.ts';
import { closedLoop, row, titles } from './load.ts';

export async function userTable(cluster: KontikiCluster, roundMs: number): Promise<void> {
  const config = new KubeConfig();
  config.loadFromFile(cluster.layout.kubeconfig);
  config.setCurrentContext(`kontiki-${await cluster.leader()}`);
  const api = config.makeApiClient(CoreV1Api);
  const namespace = 'default';
  const data = { value: 'x'.repeat(256) };
  let created = 0;
  const verbs = {
    create: () =>
      api.createNamespacedConfigMap({ namespace, body: { metadata: { name: `user-${(created += 1)}` }, data } }),
    get: () => api.readNamespacedConfigMap({ namespace, name: 'user-1' }),
  };
  console.log('\n## @kubernetes/client-node, a connection for each request: ConfigMaps of 256 B at the leader\n');
  titles(['clients', 'verb', 'ops/s', 'p50 ms', 'p99 ms', 'failed']);
  for (const clients of [1, 10, 100])
    for (const [verb, send] of Object.entries(verbs)) {
      const { perSecond, p50Ms, p99Ms, failed } = await closedLoop(clients, roundMs, async () => void (await send()));
      row([clients, verb, perSecond, p50Ms, p99Ms, failed]);
    }
}

/** Benchmarks deleting many objects at once: with their namespace, as a collection, and through their owner. */
import { setTimeout as sleep } from 'node:timers/promises';
import { configMap, CONFIG_MAPS, fill, type ApiCluster } from './api-cluster.ts';

const POLL_MS = 20;
const NAMESPACE = 'bench-deletes';

export async function massDeletes(api: ApiCluster, count: number): Promise<void> {
  console.log(`\n${count} ConfigMaps deleted                 seconds   longest turn of the leader's loop (ms of CPU)`);
  const path = `/api/v1/namespaces/${NAMESPACE}/configmaps`;
  const names = { from: 1, to: count };
  await api.send('POST', '/api/v1/namespaces', JSON.stringify({ metadata: { name: NAMESPACE } }));
  await fill(api, path, names, (at) => configMap(`m${at}`));
  await measured(api, 'with their namespace', async () => {
    await api.send('DELETE', `/api/v1/namespaces/${NAMESPACE}`);
    await gone(api, `/api/v1/namespaces/${NAMESPACE}`);
  });
  await fill(api, CONFIG_MAPS, names, (at) => configMap(`m${at}`, 256, { bench: 'deletes' }));
  await measured(api, 'as a collection', async () => {
    await api.send('DELETE', `${CONFIG_MAPS}?labelSelector=bench%3Ddeletes`);
  });
  const owner = JSON.parse((await api.send('POST', CONFIG_MAPS, configMap('owner'))).toString()) as {
    metadata: { uid: string };
  };
  const ownerReferences = [{ apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid: owner.metadata.uid }];
  await fill(api, CONFIG_MAPS, names, (at) =>
    JSON.stringify({ metadata: { name: `m${at}`, labels: { bench: 'deletes' }, ownerReferences } }),
  );
  await measured(api, 'after their owner', async () => {
    await api.send('DELETE', `${CONFIG_MAPS}/owner`);
    const some = `${CONFIG_MAPS}?labelSelector=bench%3Ddeletes&limit=1`;
    while ((JSON.parse((await api.send('GET', some)).toString()) as { items: unknown[] }).items.length > 0)
      await sleep(POLL_MS);
  });
}

async function measured(api: ApiCluster, what: string, act: () => Promise<void>): Promise<void> {
  await api.longestTurnMs();
  const beganMs = performance.now();
  await act();
  const seconds = (performance.now() - beganMs) / 1000;
  console.log(
    `${what.padEnd(36)}${seconds.toFixed(1).padStart(8)}${(await api.longestTurnMs()).toFixed(0).padStart(15)}`,
  );
}

async function gone(api: ApiCluster, path: string): Promise<void> {
  for (;;) {
    try {
      await api.send('GET', path);
    } catch (error) {
      if (!String(error).includes('404')) throw error;
      return;
    }
    await sleep(POLL_MS);
  }
}

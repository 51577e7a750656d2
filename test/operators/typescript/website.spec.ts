/** An ordinary `node --test` suite for the cluster in $KUBECONFIG. Nothing in it is specific to Kontiki. */
import { ok } from 'node:assert';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { AppsV1Api, CustomObjectsApi, KubeConfig } from '@kubernetes/client-node';
import { startOperator, type Website, WEBSITES } from './website.ts';

const PATIENCE_MS = 30_000;

const config = new KubeConfig();
config.loadFromDefault();
const custom = config.makeApiClient(CustomObjectsApi);

async function eventually(holds: () => Promise<boolean>): Promise<void> {
  for (const endMs = Date.now() + PATIENCE_MS; !(await holds()); await sleep(100)) ok(Date.now() < endMs, 'timed out');
}

async function hasDeployment(name: string): Promise<boolean> {
  const { items } = await config.makeApiClient(AppsV1Api).listNamespacedDeployment({ namespace: WEBSITES.namespace });
  return items.some(({ metadata }) => metadata?.name === name);
}

async function deploy(name: string): Promise<void> {
  const spec = { image: 'nginx', replicas: 2 };
  const body = { apiVersion: 'example.com/v1', kind: 'Website', metadata: { name }, spec };
  await custom.createNamespacedCustomObject({ ...WEBSITES, body });
  await eventually(() => hasDeployment(name));
}

await describe('websites', async () => {
  after(await startOperator(config));

  void test('website_gets_deployment', () => deploy('shop'));

  void test('website_becomes_ready', async () => {
    await deploy('blog');
    await eventually(async () => {
      const { status } = (await custom.getNamespacedCustomObject({ ...WEBSITES, name: 'blog' })) as Website;
      return status?.readyReplicas === 2;
    });
  });

  void test('deployment_is_removed_with_its_website', async () => {
    await deploy('wiki');
    await custom.deleteNamespacedCustomObject({ ...WEBSITES, name: 'wiki' });
    await eventually(async () => !(await hasDeployment('wiki')));
  });
});

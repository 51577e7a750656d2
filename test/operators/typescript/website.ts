/** A small operator with Kubernetes' JavaScript client: each Website gets a Deployment, and reports its ready replicas. */
import {
  AppsV1Api,
  CustomObjectsApi,
  type KubeConfig,
  type KubernetesListObject,
  type KubernetesObject,
  makeInformer,
  type V1Deployment,
} from '@kubernetes/client-node';

export interface Website extends KubernetesObject {
  spec: { image: string; replicas: number };
  status?: { readyReplicas: number };
}

export const WEBSITES = { group: 'example.com', version: 'v1', namespace: 'default', plural: 'websites' };

/** Starts the operator and returns a function that stops it. */
export async function startOperator(config: KubeConfig): Promise<() => Promise<unknown>> {
  const apps = config.makeApiClient(AppsV1Api);
  const custom = config.makeApiClient(CustomObjectsApi);
  const { namespace } = WEBSITES;

  async function deploy({ metadata: { name = '', uid = '' } = {}, spec }: Website): Promise<void> {
    const labels = { website: name };
    const template = { metadata: { labels }, spec: { containers: [{ name: 'web', image: spec.image }] } };
    const body = {
      metadata: { name, ownerReferences: [{ apiVersion: 'example.com/v1', kind: 'Website', name, uid }] },
      spec: { replicas: spec.replicas, selector: { matchLabels: labels }, template },
    };
    await apps.createNamespacedDeployment({ namespace, body });
  }

  async function report({ metadata: { name = '' } = {}, status }: V1Deployment): Promise<void> {
    const body = [{ op: 'add', path: '/status', value: { readyReplicas: status?.readyReplicas ?? 0 } }];
    await custom.patchNamespacedCustomObjectStatus({ ...WEBSITES, name, body });
  }

  const sites = makeInformer(
    config,
    `/apis/example.com/v1/namespaces/${namespace}/websites`,
    () => custom.listNamespacedCustomObject(WEBSITES) as Promise<KubernetesListObject<Website>>,
  );
  const deployments = makeInformer(config, `/apis/apps/v1/namespaces/${namespace}/deployments`, () =>
    apps.listNamespacedDeployment({ namespace }),
  );
  // Run one reconcile at a time, or an older status could overwrite a newer one.
  let queue = Promise.resolve();
  const enqueue = (work: () => Promise<void>): void => {
    queue = queue.then(work).catch((error: Error) => console.error(error.message));
  };
  sites.on('add', (site) => enqueue(() => deploy(site)));
  deployments.on('update', (deployment) => enqueue(() => report(deployment)));
  await Promise.all([sites.start(), deployments.start()]);
  return () => Promise.all([sites.stop(), deployments.stop()]);
}

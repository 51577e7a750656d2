/**
 * `bench -- notify` measures what the survey for notifications costs the leader: the processor time of one survey of
 * healthy sites, as a share of its interval. The API server runs in this process. The answers of kubelets and proxies, one
 * request for each Service and each namespace, are not included.
 */
import type { KubeObject } from '#src/api/object.ts';
import {
  DEPLOYMENTS,
  ENDPOINT_SLICES,
  INGRESSES,
  PODS,
  REPLICA_SETS,
  type ResourceRef,
  SERVICES,
} from '#src/api/resources.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createOverviewSource } from '#src/dashboard/overview.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { type Survey, SURVEY_INTERVAL_MS } from '#src/health/notifications/notifications.ts';
import { surveyForNotifications } from '#src/health/notifications/survey.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { realServer } from '#test/support/real-server.ts';

const PODS_A_SITE = 5;
const ROUNDS = 20;

export async function notifyBench(sizes = [100, 1000]): Promise<void> {
  for (const pods of sizes) {
    let survey: (() => Promise<Survey>) | undefined;
    const server = await realServer(({ registry, clock, log, random }) => {
      const cache = createServerCache({ client: registry.clientFor(ADMIN), clock, log, random });
      const parts = { registry, clock, crypto: createCrypto() };
      const objects = createOverviewSource({ ...parts, cache });
      survey = () => surveyForNotifications({ ...parts, objects });
      return {};
    });
    try {
      for (let at = 0; at < pods / PODS_A_SITE; at += 1)
        await createBenchSite(server.registry.clientFor(ADMIN), `site-${at}`);
      // The first survey also fills the cache.
      await survey?.();
      const before = process.cpuUsage();
      for (let round = 0; round < ROUNDS; round += 1) await survey?.();
      const { user, system } = process.cpuUsage(before);
      const ms = (user + system) / 1000 / ROUNDS;
      console.log(
        `${pods} Pods: ${ms.toFixed(1)} ms a survey, ${((100 * ms) / SURVEY_INTERVAL_MS).toFixed(2)} % of a core`,
      );
    } finally {
      await server.stop();
    }
  }
}

export async function createBenchSite(client: Client, name: string, pods = PODS_A_SITE): Promise<void> {
  const namespace = 'default';
  async function create(
    resource: ResourceRef,
    object: { name: string; owner?: KubeObject; spec: object; status?: object },
  ) {
    const { owner, spec, status } = object;
    const { apiVersion = '', kind = '', metadata: { uid = '' } = {} } = owner ?? {};
    const ownerReferences = owner ? [{ apiVersion, kind, name, uid, controller: true }] : [];
    const metadata = { namespace, name: object.name, labels: { app: name }, ownerReferences };
    const made = await client.create(resource, { metadata, spec } as KubeObject);
    if (status)
      await client.patch(
        resource,
        object.name,
        { type: 'merge', body: { status } },
        { namespace, subresource: 'status' },
      );
    return made;
  }
  const template = { metadata: { labels: { app: name } }, spec: { containers: [{ name: 'web', image: 'web:1' }] } };
  const spec = { replicas: pods, selector: { matchLabels: { app: name } }, template };
  const status = {
    observedGeneration: 1,
    replicas: pods,
    readyReplicas: pods,
    availableReplicas: pods,
  };
  const deployment = await create(DEPLOYMENTS, { name, spec, status: { ...status, updatedReplicas: pods } });
  const owner = await create(REPLICA_SETS, { name, owner: deployment, spec, status });
  const running = { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] };
  const ipOf = (at: number): string => `10.${at}.${name.replace(/\D/g, '')}.1`;
  for (let at = 0; at < pods; at += 1)
    await create(PODS, {
      name: `${name}-${at}`,
      owner,
      spec: { ...template.spec, nodeName: `n${at % 3}` },
      status: { ...running, podIP: ipOf(at) },
    });
  await create(SERVICES, { name, spec: { selector: { app: name }, ports: [{ port: 80 }] } });
  const slice = {
    metadata: { namespace, name, labels: { [SERVICE_NAME_LABEL]: name } },
    addressType: 'IPv4',
    ports: [{ port: 80 }],
    endpoints: Array.from({ length: pods }, (_, at) => ({ addresses: [ipOf(at)] })),
  };
  await client.create(ENDPOINT_SLICES, slice);
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }];
  await create(INGRESSES, {
    name,
    spec: { ingressClassName: 'kontiki', rules: [{ host: `${name}.example`, http: { paths } }] },
    status: { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } },
  });
}

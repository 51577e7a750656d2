/**
 * Simulates one minute of a cluster in which an object of every kind that has an actor is created, changed and deleted.
 */
import { formatMicroTime, formatTime, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ActorTransitionHandler } from '#actors/controllers/actor-host.ts';
import { createControllers } from '#actors/controllers/controllers.ts';
import { LEASES, NODES, PODS, type ResourceRef } from '#src/api/resources.ts';
import { createInformer } from '#src/client/informer.ts';
import type { Client } from '#src/client/client.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { controlPlane, holding, type ControlPlane } from './control-plane.ts';

const CONFIG = { nodeMonitorGraceMs: 5_000, podEvictionMs: 5_000, sweepMs: 5_000 };
const namespace = 'default';
const WORK_MS = 6_000;
/** How long the run continues: enough for Pod eviction, a new leader's wait before it, and the CronJob's minute. */
const END_MS = 56_000;

/**
 * Builds a Pod spec that is pinned to n1, because the outcome for a Pod on the dying node would depend on the order of
 * events.
 */
const podSpec = (image = 'old') => ({ nodeSelector: { alive: 'yes' }, containers: [{ name: 'c', image }] });
const workload = (app: string, spec: object = {}, image?: string) => ({
  selector: { matchLabels: { app } },
  template: { metadata: { labels: { app } }, spec: podSpec(image) },
  ...spec,
});
const job = { template: { spec: { ...podSpec(), restartPolicy: 'Never' } } };
const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, storageClassName: '' };

/** The objects to create, each with its resource as `group/version plural`. */
const OBJECTS: readonly [string, KubeObject & Record<string, unknown>][] = [
  ['v1 namespaces', { kind: 'Namespace', metadata: { name: 'old' } }],
  ['v1 configmaps', { kind: 'ConfigMap', metadata: { name: 'left', namespace: 'old' } }],
  ['apps/v1 deployments', { kind: 'Deployment', metadata: { name: 'web' }, spec: workload('web', { replicas: 3 }) }],
  [
    'apps/v1 statefulsets',
    { kind: 'StatefulSet', metadata: { name: 'db' }, spec: workload('db', { replicas: 2, serviceName: 'db' }) },
  ],
  ['apps/v1 daemonsets', { kind: 'DaemonSet', metadata: { name: 'agent' }, spec: workload('agent') }],
  [
    'v1 replicationcontrollers',
    {
      kind: 'ReplicationController',
      metadata: { name: 'rc' },
      spec: { ...workload('rc', { replicas: 2 }), selector: { app: 'rc' } },
    },
  ],
  ['batch/v1 jobs', { kind: 'Job', metadata: { name: 'sum' }, spec: { ...job, completions: 3, parallelism: 2 } }],
  [
    'batch/v1 cronjobs',
    { kind: 'CronJob', metadata: { name: 'nightly' }, spec: { schedule: '* * * * *', jobTemplate: { spec: job } } },
  ],
  [
    'v1 services',
    { kind: 'Service', metadata: { name: 'web' }, spec: { selector: { app: 'web' }, ports: [{ port: 80 }] } },
  ],
  ['v1 services', { kind: 'Service', metadata: { name: 'far' }, spec: { ports: [{ port: 80 }] } }],
  [
    'v1 endpoints',
    {
      kind: 'Endpoints',
      metadata: { name: 'far' },
      subsets: [{ addresses: [{ ip: '192.0.2.1' }], ports: [{ port: 80 }] }],
    },
  ],
  [
    'v1 persistentvolumes',
    {
      kind: 'PersistentVolume',
      metadata: { name: 'disk' },
      spec: { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path: '/data' } },
    },
  ],
  ['v1 persistentvolumeclaims', { kind: 'PersistentVolumeClaim', metadata: { name: 'data' }, spec: claimSpec }],
  ['v1 pods', { kind: 'Pod', metadata: { name: 'stranded' }, spec: { ...podSpec(), nodeName: 'n2' } }],
];

function resourceOf(text: string): { resource: ResourceRef; apiVersion: string } {
  const [apiVersion = '', resource = ''] = text.split(' ');
  const [version = '', group = ''] = apiVersion.split('/').toReversed();
  return { resource: { group, version, resource }, apiVersion };
}

/** The cluster's final state, without the names, addresses and times that differ between runs. */
export type EndState = Record<string, unknown>;

/**
 * Runs the scenario. `endsLeader` is called at every transition of every actor and decides whether the leader dies
 * there. The next leader takes over at once and has only the stored state. `disturb` may delay the leader's caches
 * (`plane.behind`), starting before the first leader.
 */
export async function liveThrough(
  endsLeader: (of: Parameters<ActorTransitionHandler>[0]) => boolean,
  disturb: (plane: ControlPlane) => void = () => undefined,
): Promise<{ end: EndState; leaders: number }> {
  const plane = await controlPlane();
  plane.controllers.close();
  const { admin, clock, log, registry, replica, run, pass } = plane;
  const own = registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  const client = holding(own, plane.behind, clock);
  let term = 0;
  let leader: ReturnType<typeof createControllers> | undefined;
  const elect = (): void => {
    term += 1;
    const ofTerm = term;
    replica.setTerm(term);
    leader?.close();
    leader = createControllers({
      client,
      clock,
      log,
      random: createSimRandom(createPrng(term)),
      config: CONFIG,
      onTransition(of) {
        if (ofTerm === term && endsLeader(of)) elect();
      },
    });
    leader.warm();
    leader.start(term);
  };
  await keepNodes(plane);
  finishJobs(plane);
  disturb(plane);
  elect();
  await pass(500);
  for (const [text, object] of OBJECTS) {
    const { resource, apiVersion } = resourceOf(text);
    const place = resource.resource === 'namespaces' || resource.resource === 'persistentvolumes' ? {} : { namespace };
    await run(
      admin.create(resource, { ...object, apiVersion, metadata: { ...place, ...object.metadata } } as KubeObject),
    );
  }
  await pass(WORK_MS);
  const patch = (text: string, name: string, spec: object) =>
    run(admin.patch(resourceOf(text).resource, name, { type: 'merge', body: { spec } }, { namespace }));
  await patch('apps/v1 deployments', 'web', workload('web', {}, 'new'));
  await patch('apps/v1 statefulsets', 'db', workload('db', {}, 'new'));
  await patch('apps/v1 daemonsets', 'agent', workload('agent', {}, 'new'));
  await patch('v1 replicationcontrollers', 'rc', { replicas: 1 });
  await run(admin.delete(resourceOf('v1 namespaces').resource, 'old'));
  await run(admin.delete(resourceOf('v1 persistentvolumeclaims').resource, 'data', { namespace }));
  await pass(END_MS);
  const end = await endStateOf(admin, run);
  leader?.close();
  return { end, leaders: term };
}

/** Simulates two nodes: n1 keeps sending heartbeats, and n2 reports only once. */
async function keepNodes({ admin, clock, run }: ControlPlane): Promise<void> {
  for (const name of ['n1', 'n2']) {
    const now = formatTime(clock.wallMs());
    const labels = { alive: name === 'n1' ? 'yes' : 'no' };
    await run(admin.create(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name, labels } }));
    const conditions = [{ type: 'Ready', status: 'True', lastHeartbeatTime: now, lastTransitionTime: now }];
    await run(admin.patch(NODES, name, { type: 'merge', body: { status: { conditions } } }, { subresource: 'status' }));
    const metadata = { name, namespace: 'kube-node-lease' };
    await run(admin.create(LEASES, { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata }));
  }
  const beat = (): void => {
    const body = { spec: { renewTime: formatMicroTime(clock.wallMs()) } };
    void admin.patch(LEASES, 'n1', { type: 'merge', body }, { namespace: 'kube-node-lease' });
    clock.after(2_000, beat);
  };
  beat();
}

/** Marks each Job Pod as succeeded shortly after it starts running. */
function finishJobs({ admin, clock, log }: ControlPlane): void {
  const random = createSimRandom(createPrng(9));
  const pods = createInformer<Pod>({ client: admin, clock, log, random, resource: PODS });
  pods.onChange((type, { metadata, status }) => {
    if (type === 'DELETED' || status?.phase !== 'Running' || metadata.ownerReferences?.[0]?.kind !== 'Job') return;
    const body = { metadata: { uid: metadata.uid }, status: { phase: 'Succeeded', conditions: [] } };
    const options = { namespace, subresource: 'status' };
    // The Pod may have been deleted by then.
    const finish = () =>
      admin.patch(PODS, metadata.name ?? '', { type: 'merge', body }, options).catch(() => undefined);
    clock.after(200, () => void finish());
  });
  pods.start();
}

async function endStateOf(admin: Client, run: ControlPlane['run']): Promise<EndState> {
  const end: EndState = {};
  const texts = [...new Set(OBJECTS.map(([text]) => text)), 'apps/v1 replicasets', 'apps/v1 controllerrevisions'];
  for (const text of [...texts, 'discovery.k8s.io/v1 endpointslices', 'v1 nodes']) {
    const { resource } = resourceOf(text);
    const { items } = await run(admin.list<KubeObject & { spec?: object; status?: object }>(resource));
    end[resource.resource] = items.map(summaryOf).toSorted();
  }
  return end;
}

/** Matches the fields that differ between runs or depend on when a leader died. */
const PASSING =
  /Time|uid|^resourceVersion$|^podIPs?$|^clusterIPs?$|^addresses$|^targetRef$|^conditions$|^collisionCount$/i;
/** Matches the fields that only the test itself changes. */
const FIXED = /^(apiVersion|kind|data|selector|nodeInfo|nodeSelector|affinity|tolerations|jobTemplate|updateStrategy)$/;

function summaryOf(object: KubeObject): string {
  const { metadata = {}, ...rest } = object;
  const owner = metadata.ownerReferences?.[0];
  const isGenerated = metadata.generateName !== undefined;
  const name = isGenerated ? `${metadata.generateName}…` : metadata.name;
  const conditions = (object as { status?: { conditions?: { type: string; status: string }[] } }).status?.conditions;
  const told = (conditions ?? []).map(({ type, status }) => `${type}=${status}`).toSorted();
  const isEnding = metadata.deletionTimestamp !== undefined;
  const { finalizers } = metadata;
  const kept = { name, owner: owner?.kind, isEnding, finalizers, told, ...rest };
  return JSON.stringify(kept, (key, value: unknown) => {
    if (PASSING.test(key) || FIXED.test(key)) return undefined;
    const image = (value as { containers?: { image: string }[] } | null)?.containers?.[0]?.image;
    return image === undefined ? value : { image };
  });
}

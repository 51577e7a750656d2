/** Test fixture: Nodes, the real scheduler and control loops in virtual time, and one DaemonSet `d` under test. */
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Node, Taint } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { ControllerRevision, DaemonSet, DaemonSetSpec } from '#src/api/objects/workloads.ts';
import { CONTROLLER_REVISIONS, DAEMON_SETS, EVENTS, NODES, PODS } from '#src/api/resources.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { controlPlane, type ControlPlane } from './control-plane.ts';

const place = { namespace: 'default' };
const MERGE = 'merge' as const;

export class DaemonLab {
  readonly plane: ControlPlane;

  constructor(plane: ControlPlane) {
    this.plane = plane;
  }

  async addNode(name: string, labels: Record<string, string> = {}, taints: Taint[] = []): Promise<void> {
    const { admin, run, clock } = this.plane;
    const amounts = { cpu: '4', memory: '8Gi', pods: '110' };
    const lastTransitionTime = formatTime(clock.wallMs());
    const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime }];
    const node: Node = { apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, spec: { taints } };
    await run(admin.create(NODES, node));
    const body = { status: { allocatable: amounts, capacity: amounts, conditions } };
    await run(admin.patch(NODES, name, { type: MERGE, body }, { subresource: 'status' }));
    await this.plane.pass(2_000);
  }

  async create(spec: Partial<DaemonSetSpec> = {}, podSpec: Partial<PodSpec> = {}): Promise<void> {
    const labels = { app: 'd' };
    const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'one' }], ...podSpec } };
    const object: DaemonSet = {
      apiVersion: 'apps/v1',
      kind: 'DaemonSet',
      metadata: { name: 'd', ...place },
      spec: { selector: { matchLabels: labels }, template, ...spec },
    };
    await this.plane.run(this.plane.admin.create(DAEMON_SETS, object));
    await this.plane.pass(3_000);
  }

  async patch(spec: object): Promise<void> {
    await this.plane.run(this.plane.admin.patch(DAEMON_SETS, 'd', { type: MERGE, body: { spec } }, place));
  }

  image(image: string): Promise<void> {
    return this.patch({ template: { spec: { containers: [{ name: 'c', image }] } } });
  }

  async get(): Promise<DaemonSet> {
    return await this.plane.run(this.plane.admin.get<DaemonSet>(DAEMON_SETS, 'd', place));
  }

  async pods(): Promise<Pod[]> {
    return (await this.plane.run(this.plane.admin.list<Pod>(PODS, place))).items;
  }

  /** Returns each Pod as `node image`, sorted, without terminating Pods. */
  async spread(): Promise<string[]> {
    return (await this.pods())
      .filter(({ metadata }) => metadata.deletionTimestamp === undefined)
      .map(({ spec }) => `${spec?.nodeName} ${spec?.containers[0]?.image}`)
      .toSorted();
  }

  async revisions(): Promise<number[]> {
    const { items } = await this.plane.run(this.plane.admin.list<ControllerRevision>(CONTROLLER_REVISIONS, place));
    return items.map(({ revision }) => revision).toSorted((a, b) => a - b);
  }

  async events(): Promise<string[]> {
    type Told = KubeObject & { reason?: string; source?: { component?: string } };
    const { items } = await this.plane.run(this.plane.admin.list<Told>(EVENTS, place));
    return items.filter(({ source }) => source?.component === 'daemonset-controller').map(({ reason }) => reason ?? '');
  }
}

export async function daemonLab(nodes: string[]): Promise<DaemonLab> {
  // Use a long grace period, because no node sends heartbeats here.
  const plane = await controlPlane({ nodeMonitorGraceMs: 86_400_000 });
  plane.kubelet.accepts = ({ spec, metadata }) =>
    spec?.nodeName !== undefined || metadata.deletionTimestamp !== undefined;
  const client = plane.registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:authenticated'] });
  const random = createSimRandom(createPrng(3));
  const scheduler = createScheduler({ client, clock: plane.clock, log: plane.log, random });
  scheduler.warm();
  scheduler.start(1);
  plane.controllers.start(1);
  await plane.pass(500);
  const made = new DaemonLab(plane);
  for (const name of nodes) await made.addNode(name);
  return made;
}

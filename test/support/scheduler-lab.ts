/**
 * Test fixture: the scheduler over the real registry and an in-memory replica, in virtual time, with Nodes that exist
 * only as objects.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { EVENTS, NODES, PODS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import { createScheduler, type SchedulerSetup } from '#actors/scheduler/scheduler.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { apiFixture } from './api-fixture.ts';
import { runFor } from './virtual.ts';

const PRIORITIES = { group: 'scheduling.k8s.io', version: 'v1', resource: 'priorityclasses' };
export const NAMESPACE = { namespace: 'default' };

export interface PodWish {
  requests?: Record<string, string>;
  labels?: Record<string, string>;
  namespace?: string;
  spec?: Partial<PodSpec>;
}

export interface NodeWish {
  resources?: Record<string, string>;
  labels?: Record<string, string>;
  spec?: Node['spec'];
}

export function podOf(name: string, { requests, labels = {}, namespace = 'default', spec = {} }: PodWish = {}): Pod {
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace, labels },
    spec: { containers: [{ name: 'c', image: 'i', ...(requests && { resources: { requests } }) }], ...spec },
  };
}

export interface LabOptions extends Pick<SchedulerSetup, 'policies' | 'files'> {
  /** Wraps the client that the scheduler uses. */
  through?: (client: Client, clock: Clock) => Client;
}

export async function schedulerLab({ through = (client) => client, ...options }: LabOptions = {}) {
  const api = await apiFixture();
  const { admin, run, registry, clock, log, world } = api;
  const client = through(
    registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:authenticated'] }),
    clock,
  );
  const scheduler = createScheduler({ client, clock, log, random: createSimRandom(createPrng(3)), ...options });
  const pass = (ms: number) => runFor(world, ms);
  const pods = async () => (await run(admin.list<Pod>(PODS, {}))).items;
  const lab = {
    ...api,
    scheduler,
    pass,
    pods,
    async addNode(name: string, { resources = {}, labels = {}, spec = {} }: NodeWish = {}) {
      const all = { cpu: '4', memory: '8Gi', pods: '110', ...resources };
      const metadata = { name, labels: { 'kubernetes.io/hostname': name, ...labels } };
      // Create the Node as Ready, because no node controller runs here to remove the not-ready taint.
      const ready = { conditions: [{ type: 'Ready', status: 'True' }] };
      await run(admin.create<Node>(NODES, { apiVersion: 'v1', kind: 'Node', metadata, spec, status: ready }));
      const status = { allocatable: all, capacity: all };
      await run(admin.patch(NODES, name, { type: 'merge', body: { status } }, { subresource: 'status' }));
    },
    addPriority: (name: string, value: number, more: object = {}) =>
      run(
        admin.create(PRIORITIES, {
          apiVersion: 'scheduling.k8s.io/v1',
          kind: 'PriorityClass',
          metadata: { name },
          value,
          ...more,
        } as KubeObject),
      ),
    addPod: (name: string, wish?: PodWish) => run(admin.create(PODS, podOf(name, wish))),
    deletePod: (name: string) => run(admin.delete(PODS, name, { ...NAMESPACE, gracePeriodSeconds: 0 })),
    pod: async (name: string) => (await pods()).find(({ metadata }) => metadata.name === name),
    nodeOf: async (name: string) => (await pods()).find(({ metadata }) => metadata.name === name)?.spec?.nodeName,
    why: async (name: string) =>
      (await pods())
        .find(({ metadata }) => metadata.name === name)
        ?.status?.conditions?.find(({ type }) => type === 'PodScheduled')?.message,
    events: async (name: string) =>
      (await run(admin.list<Event>(EVENTS, NAMESPACE))).items.filter(
        ({ involvedObject }) => involvedObject.name === name,
      ),
    /** Starts the scheduler as leader. Pods that were added earlier are scheduled in the first half second. */
    async begin(term = 1) {
      scheduler.start(term);
      await pass(500);
    },
  };
  return lab;
}

/**
 * Test fixture for controllers: the registry over an in-memory replica, the control loops, and a fake kubelet that only
 * reports Pods as Running.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import {
  createControllers,
  type Controllers,
  type ControllerConfig,
  type ControllersSetup,
} from '#actors/controllers/controllers.ts';
import { PODS, type ResourceRef } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client, WatchOptions } from '#src/client/client.ts';
import { createInformer } from '#src/client/informer.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { apiFixture, type ApiFixture } from './api-fixture.ts';
import { runFor } from './virtual.ts';

export interface ControlPlane extends ApiFixture {
  controllers: Controllers;
  /** Lets virtual time pass. */
  pass: (ms: number) => Promise<void>;
  /**
   * The fake kubelet's settings. Bound Pods become Running and Ready after `readyAfterMs`, or never if it is undefined.
   * Deleted Pods are removed after the same delay.
   */
  kubelet: { readyAfterMs: number | undefined; accepts: (pod: Pod) => boolean };
  /** The resources whose controller caches are frozen, as they would be while a long list is being loaded. */
  behind: Set<string>;
}

export async function controlPlane(
  config: Partial<ControllerConfig> = {},
  extra: Pick<
    ControllersSetup,
    | 'askApi'
    | 'callDriver'
    | 'checkApiService'
    | 'metrics'
    | 'readApi'
    | 'more'
    | 'machines'
    | 'onRefusal'
    | 'onTransition'
    | 'signRequest'
    | 'wholeCopies'
  > = {},
  ports: Parameters<typeof apiFixture>[0] = {},
): Promise<ControlPlane> {
  const fixture = await apiFixture(ports);
  const { clock, log, registry } = fixture;
  const random = createSimRandom(createPrng(7));
  const client = registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  const behind = new Set<string>();
  const controllers = createControllers({
    client: holding(client, behind, clock),
    clock,
    log,
    random,
    config,
    ...extra,
  });
  const kubelet: ControlPlane['kubelet'] = { readyAfterMs: 100, accepts: () => true };
  playKubelet(fixture, kubelet);
  controllers.warm();
  return { ...fixture, controllers, kubelet, behind, pass: (ms) => runFor(fixture.world, ms) };
}

const HELD_MS = 100;

/** Wraps a client so that its watches of the resources in `behind` deliver no events while those are in the set. */
export function holding(client: Client, behind: ReadonlySet<string>, clock: Clock): Client {
  return {
    ...client,
    async watch<T extends KubeObject>(resource: ResourceRef, options: WatchOptions) {
      const watch = await client.watch<T>(resource, options);
      const next = async () => {
        const event = await watch.next();
        while (behind.has(resource.resource)) await new Promise<void>((resolve) => void clock.after(HELD_MS, resolve));
        return event;
      };
      return { next, requestBookmark: () => watch.requestBookmark(), cancel: () => watch.cancel() };
    },
  };
}

function playKubelet(fixture: ApiFixture, kubelet: ControlPlane['kubelet']): void {
  const { admin, clock, log } = fixture;
  const random = createSimRandom(createPrng(8));
  const pods = createInformer<Pod>({ client: admin, clock, log, random, resource: PODS });
  let nextIp = 1;
  const act = async (pod: Pod) => {
    const { namespace = '', name = '' } = pod.metadata;
    if (pods.get(namespace, name)?.metadata.uid !== pod.metadata.uid) return;
    if (pod.metadata.deletionTimestamp !== undefined) {
      await admin.delete(PODS, name, { namespace, gracePeriodSeconds: 0 });
      return;
    }
    nextIp += 1;
    const now = formatTime(clock.wallMs());
    const podIP = `10.244.${nextIp >> 8}.${nextIp & 255}`;
    const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: now }];
    const status = { phase: 'Running', startTime: now, podIP, podIPs: [{ ip: podIP }], conditions };
    await admin.patch(PODS, name, { type: 'merge', body: { status } }, { namespace, subresource: 'status' });
  };
  pods.onChange((type, pod, previous) => {
    if (type === 'DELETED' || !kubelet.accepts(pod) || kubelet.readyAfterMs === undefined) return;
    const ending = pod.metadata.deletionTimestamp !== undefined && previous?.metadata.deletionTimestamp === undefined;
    const begun =
      pod.status?.phase !== 'Running' && (previous === undefined || previous.spec?.nodeName !== pod.spec?.nodeName);
    if (!ending && !begun) return;
    // Ignore errors from a Pod that was deleted or changed in the meantime.
    clock.after(kubelet.readyAfterMs, () => void act(pod).catch(() => undefined));
  });
  pods.start();
}

/** Test fixture: the kubelet with the real registry and the simulated container engine, in virtual time. */
import type { ExecutionContext } from 'ava';
import type { Container } from '#src/api/objects/container.ts';
import type { ContainerStatus, Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { createKubelet, type Kubelet, type KubeletConfig } from '#src/kubelet/kubelet.ts';
import type { StaticPodFile } from '#src/kubelet/static-pods.ts';
import type { Client } from '#src/client/client.ts';
import type { Plugins } from '#src/base/ports/plugins.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import type { HostFreeResources } from '#src/kubelet/stats/disk-meter.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import { createSimDataplane, createSimDataplaneHost, type SimDataplaneHost } from '#src/sim/dataplane.ts';
import { createSimProber } from '#src/sim/prober.ts';
import { createSimRuntimeHost, type SimRuntimeHost } from '#src/sim/runtime-host.ts';
import { createSimRuntime } from '#src/sim/runtime.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createSimVolumes } from '#src/sim/volumes.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

export const PODS = { group: '', version: 'v1', resource: 'pods' };
const EVENTS = { group: '', version: 'v1', resource: 'events' };

export interface Bench extends ApiFixture {
  run: <T>(promise: Promise<T>) => Promise<T>;
  host: SimRuntimeHost;
  dataplane: SimDataplaneHost;
  kubelet: Kubelet;
  /** Overrides of the kubelet's configuration, applied from the node's next boot on. */
  settings: Partial<KubeletConfig>;
  /** The free resources that the simulated machine reports. */
  room: HostFreeResources;
  /** The manifest files of the node's static Pods. */
  files: StaticPodFile[];
  /** Kills the node process as `kill -9` would; its containers keep running. */
  crash: () => void;
  boot: (client?: Client) => void;
  pass: (ms: number) => Promise<void>;
  create: (spec: Partial<PodSpec> & { containers: Container[] }, name?: string) => Promise<Pod>;
  pod: (name?: string) => Promise<Pod>;
  gone: (name?: string) => Promise<boolean>;
  remove: (graceSeconds?: number, name?: string) => Promise<void>;
  reasons: () => Promise<string[]>;
  /** Returns every Event as `reason: message`. */
  told: () => Promise<string[]>;
  running: () => string[];
}

const nobody: Peers = {
  onStream: () => undefined,
  onRequest: () => undefined,
  states: () => [],
} as unknown as Peers; // Streams are tested elsewhere, over the real peer links.

export async function bench(
  t: ExecutionContext,
  prepare?: (host: SimRuntimeHost) => void,
  podCidr = '10.244.1.0/24',
  wrap: (runtime: ContainerEngine, clock: SimNodeClock) => ContainerEngine = (runtime) => runtime,
  plugins?: (clock: SimNodeClock) => Plugins,
  peers = nobody,
): Promise<Bench> {
  const fixture = await apiFixture();
  const { world, registry, admin, log } = fixture;
  const host = createSimRuntimeHost(world);
  prepare?.(host);
  const dataplane = createSimDataplaneHost();
  const node = registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  let clock: SimNodeClock;
  let seed = 0;
  const self: Bench = {
    ...fixture,
    host,
    dataplane,
    settings: {},
    room: { memoryAvailableBytes: 1 << 30 },
    files: [],
    kubelet: undefined as unknown as Kubelet, // Set by boot() below.
    boot(client = node) {
      seed += 1;
      clock = world.clock();
      const simulated = { ...createSimRuntime(host, { clock, node: 'n1' }), volumes: createSimVolumes(host, clock) };
      const engine = wrap(simulated, clock);
      self.kubelet = createKubelet({
        client,
        clock,
        random: createSimRandom(createPrng(seed)),
        log,
        runtime: engine,
        volumes: engine.volumes,
        prober: createSimProber(host, clock),
        dataplane: createSimDataplane(dataplane),
        peers,
        plugins: plugins?.(clock),
        config: {
          clusterId: 'c',
          nodeName: 'n1',
          isAgent: true,
          podCidr,
          hostIp: '10.0.0.1',
          labels: {},
          cpuMillis: 2000,
          memoryBytes: 1 << 30,
          diskBytes: 100 * 2 ** 30,
          podsMax: 110,
          leaseRenewMs: 10_000,
          leaseDurationSeconds: 40,
          version: 'v1.36.0',
          system: { os: 'linux', architecture: 'amd64', kernel: '6', image: 'sim', machineId: 'm', bootId: 'b' },
          limits: () => Promise.resolve([]),
          measureFreeResources: () => Promise.resolve(self.room),
          staticPods: () => Promise.resolve(self.files),
          ...self.settings,
        },
      });
      self.kubelet.start();
    },
    crash() {
      clock.revoke();
      self.kubelet.stop();
    },
    pass: (ms) => runFor(world, ms),
    create: (spec, name = 'p') =>
      fixture.run(
        admin.create<Pod>(
          PODS,
          {
            apiVersion: 'v1',
            kind: 'Pod',
            metadata: { name, namespace: 'default' },
            spec: { nodeName: 'n1', ...spec },
          },
          { namespace: 'default' },
        ),
      ),
    pod: (name = 'p') => fixture.run(admin.get<Pod>(PODS, name, { namespace: 'default' })),
    gone: async (name = 'p') =>
      !(await fixture.run(admin.list<Pod>(PODS, { namespace: 'default' }))).items.some(
        (pod) => pod.metadata.name === name,
      ),
    async remove(graceSeconds, name = 'p') {
      await fixture.run(
        admin.delete(PODS, name, {
          namespace: 'default',
          ...(graceSeconds === undefined ? {} : { gracePeriodSeconds: graceSeconds }),
        }),
      );
    },
    async reasons() {
      return (await self.told()).map((line) => line.split(':')[0] ?? '');
    },
    async told() {
      const list = await fixture.run(admin.list(EVENTS, { namespace: 'default' }));
      return list.items.map((event) => {
        const { reason, message } = event as unknown as { reason: string; message: string };
        return `${reason}: ${message}`;
      });
    },
    running: () => [...host.containers.values()].filter((c) => c.state.state === 'running').map((c) => c.state.id),
  };
  self.boot();
  await self.pass(500);
  t.teardown(() => self.kubelet.stop());
  return self;
}

export const condition = (pod: Pod, type: string): string | undefined =>
  pod.status?.conditions?.find((c) => c.type === type)?.status;
export const first = (pod: Pod): ContainerStatus | undefined => pod.status?.containerStatuses?.[0];
export const app = (more: Partial<Container> = {}): Container => ({ name: 'c', image: 'app', ...more });

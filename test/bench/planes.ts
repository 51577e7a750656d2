/** The two control planes that benchmarks compare: a real Kubernetes (three members of etcd, no rate limits), and servers of Kontiki. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { fetchClusterStatus } from '#src/cli/commands/diagnosis/status.ts';
import { KUBERNETES_DEFAULT_TIMINGS } from '#src/node/settings/times.ts';
import { startControlPlane } from '#test/kubernetes/control-plane.ts';
import { startKontiki } from './kontiki.ts';
import { benchmarkPrograms } from './peer-programs.ts';
import { cpuOf, familyOf } from './processes.ts';
import { inScratch, type Scratch } from './scratch.ts';

/** A port below the kernel's ephemeral port range. */
const PORT = 26_443;
const USE_MS_MAX = 3_600_000;

export const SIDES = ['Kubernetes', 'Kontiki'] as const;

export interface Plane {
  /** For Kontiki it names a follower, which is what two of three clients reach. */
  kubeconfig: string;
  /** The port that all API servers share. Which of them gets a connection is up to the kernel. */
  port: number;
  /** The port of each API server, beginning with the leader's. Kubernetes has one, which uses all members of etcd. */
  ports: number[];
  /** Returns the same for the present leader. */
  findPorts: () => Promise<number[]>;
  pids: number[];
  /** Returns the current Raft term. */
  term(): Promise<number>;
  /**
   * The folder into which the servers write their longest event-loop turn (loop-probe.js). Absent if that is not
   * measured.
   */
  probes?: string;
}

/** Options that apply only to the Kontiki control plane. */
export interface PlaneOptions {
  /** The bundled checkout that runs. Defaults to this one. */
  checkout?: string;
  /** The setting `controllers.process`. */
  controllerProcess?: string;
  /**
   * The number of servers. A single server has the machine to itself, as it would on separate machines, but replicates
   * nothing.
   */
  servers?: number;
  isProbed?: boolean;
  environment?: Record<string, string>;
}

/** Starts a fresh control plane, and removes it after `use`. */
export function onPlane<T>(
  side: (typeof SIDES)[number],
  options: PlaneOptions,
  use: (plane: Plane) => Promise<T>,
): Promise<T> {
  const start = (scratch: Scratch) =>
    side === 'Kubernetes' ? kubernetesPlane(scratch) : kontikiPlane(scratch, options);
  return inScratch({ start, use, useMsMax: USE_MS_MAX });
}

export async function kubernetesPlane({ directory, defer }: Scratch, port = PORT): Promise<Plane> {
  const plane = await startControlPlane(benchmarkPrograms(), directory, port, { isBenchmark: true });
  defer(() => plane.stop());
  async function term(): Promise<number> {
    const answer = await fetch(`http://127.0.0.1:${port + 1}/v3/maintenance/status`, { method: 'POST', body: '{}' });
    return Number(((await answer.json()) as { raftTerm?: string }).raftTerm);
  }
  return {
    kubeconfig: plane.kubeconfig,
    port,
    ports: [port],
    findPorts: () => Promise.resolve([port]),
    pids: plane.pids ?? [],
    term,
  };
}

export async function kontikiPlane(
  { directory, defer }: Scratch,
  { checkout, controllerProcess = 'auto', servers = 3, isProbed = false, environment }: PlaneOptions,
  port = PORT + 100,
): Promise<Plane> {
  // Uses Kubernetes' timeouts, because a local cluster defaults to shorter ones than nodes on separate machines.
  const { leaseRenewMs, nodeGraceMs, podEvictionMs } = KUBERNETES_DEFAULT_TIMINGS;
  const settings = join(directory, 'settings.yaml');
  const times = { leaseRenewMs, nodeGraceMs, podEvictionMs };
  writeFileSync(settings, JSON.stringify({ times, controllers: { process: controllerProcess } }));
  const probes = join(directory, 'probes');
  const probing = { KT_LOOP_PROBE: probes, NODE_OPTIONS: `--import=${new URL('loop-probe.js', import.meta.url).href}` };
  if (isProbed) Object.assign(process.env, probing);
  const cluster = await startKontiki(join(directory, 'data'), port, {
    checkout,
    nodes: servers,
    flags: ['--config', settings],
    environment,
  });
  defer(cluster.close);
  const { layout, shape } = cluster;
  const nodes = await cluster.leaderFirst();
  const kubeconfig = join(directory, 'kubeconfig');
  const config = parse(readFileSync(layout.kubeconfig, 'utf8')) as object;
  writeFileSync(kubeconfig, JSON.stringify({ ...config, 'current-context': `kontiki-${nodes.at(-1)!.name}` }));
  return {
    kubeconfig,
    port: shape.sharedPort,
    ports: nodes.map(({ apiPort }) => apiPort),
    findPorts: async () => (await cluster.leaderFirst()).map(({ apiPort }) => apiPort),
    pids: cluster.pids(),
    term: async () => (await fetchClusterStatus(layout, shape)).term ?? NaN,
    ...(isProbed && { probes }),
  };
}

/** The elapsed time, and the processor time of the control plane and of this process, all in seconds. */
type Cost = Record<'seconds' | 'cpu' | 'generator', number>;

export async function costOf({ pids }: Plane, work: () => Promise<unknown>): Promise<Cost> {
  const cpuBefore = cpuOf(familyOf(pids));
  const ownBefore = process.cpuUsage();
  const beganMs = performance.now();
  await work();
  const seconds = (performance.now() - beganMs) / 1000;
  const { user, system } = process.cpuUsage(ownBefore);
  return { seconds, cpu: cpuOf(familyOf(pids)) - cpuBefore, generator: (user + system) / 1e6 };
}

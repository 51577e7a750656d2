/** The two control planes that benchmarks compare: a real Kubernetes (three members of etcd, no rate limits), and servers of Kontiki. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fetchClusterStatus } from '#src/cli/commands/status.ts';
import { KUBERNETES_DEFAULT_TIMINGS } from '#src/node/settings/times.ts';
import { findPrograms, startControlPlane } from '#test/kubernetes/control-plane.ts';
import { startKontiki } from './kontiki.ts';

/** A port below the kernel's ephemeral port range. */
const PORT = 26_443;

export const SIDES = ['Kubernetes', 'Kontiki'] as const;

export interface Plane {
  kubeconfig: string;
  port: number;
  pids: number[];
  /** Returns the current Raft term. */
  term(): Promise<number>;
  /**
   * The folder into which the servers write their longest event-loop turn (loop-probe.js). Absent if that is not
   * measured.
   */
  probes?: string;
  stop(): Promise<void>;
}

/** Options that apply only to the Kontiki control plane. */
interface PlaneOptions {
  /** The setting `controllers.process`. */
  controllerProcess?: string;
  /**
   * The number of servers. A single server has the machine to itself, as it would on separate machines, but replicates
   * nothing.
   */
  servers?: number;
  isProbed?: boolean;
}

/**
 * Starts a control plane in a temporary directory, and removes both after `use`. It also does so on a signal, because
 * Kontiki's servers are detached and would keep running.
 */
export async function onPlane<T>(
  side: (typeof SIDES)[number],
  options: PlaneOptions,
  use: (plane: Plane) => Promise<T>,
): Promise<T> {
  const interrupted = Promise.withResolvers<never>();
  interrupted.promise.catch(() => undefined); // A signal during startup takes effect after the start has finished, so that there is something to stop.
  const interrupt = (signal: string): void => interrupted.reject(new Error(`ended by ${signal}`));
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-bench-'));
  let plane: Plane | undefined;
  try {
    plane = side === 'Kubernetes' ? await kubernetesPlane(directory) : await kontikiPlane(directory, options);
    return await Promise.race([interrupted.promise, use(plane)]);
  } finally {
    await plane?.stop();
    rmSync(directory, { recursive: true, force: true });
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
  }
}

async function kubernetesPlane(directory: string): Promise<Plane> {
  const plane = await startControlPlane(findPrograms(), directory, PORT, { isBenchmark: true });
  async function term(): Promise<number> {
    const answer = await fetch(`http://127.0.0.1:${PORT + 1}/v3/maintenance/status`, { method: 'POST', body: '{}' });
    return Number(((await answer.json()) as { raftTerm?: string }).raftTerm);
  }
  return { ...plane, port: PORT, pids: plane.pids ?? [], term };
}

async function kontikiPlane(
  directory: string,
  { controllerProcess = 'auto', servers = 3, isProbed = false }: PlaneOptions,
): Promise<Plane> {
  // Bundles the program as `npm start` does, because servers that run from the sources load modules in the middle of
  // their work.
  execFileSync(process.execPath, [fileURLToPath(new URL('../../.build/join.ts', import.meta.url))]);
  // Uses Kubernetes' timeouts, because a local cluster defaults to shorter ones than nodes on separate machines.
  const { leaseRenewMs, nodeGraceMs, podEvictionMs } = KUBERNETES_DEFAULT_TIMINGS;
  const settings = join(directory, 'settings.yaml');
  const times = { leaseRenewMs, nodeGraceMs, podEvictionMs };
  writeFileSync(settings, JSON.stringify({ times, controllers: { process: controllerProcess } }));
  const probes = join(directory, 'probes');
  const probing = { KT_LOOP_PROBE: probes, NODE_OPTIONS: `--import=${new URL('loop-probe.js', import.meta.url).href}` };
  if (isProbed) Object.assign(process.env, probing);
  const cluster = await startKontiki(join(directory, 'data'), PORT + 100, undefined, servers, ['--config', settings]);
  const { layout, shape } = cluster;
  return {
    kubeconfig: layout.kubeconfig,
    port: shape.sharedPort,
    pids: cluster.pids(),
    term: async () => (await fetchClusterStatus(layout, shape)).term ?? NaN,
    ...(isProbed && { probes }),
    stop: cluster.close,
  };
}

/** Decides whether the nodes of a new local cluster run on this machine or in a container. */
import { KontikiError } from '#src/base/errors.ts';
import type { ClusterTopology } from '#src/local/layout.ts';
import { detectContainerEngine } from '#src/local/preflight.ts';
import { UsageError } from '../usage.ts';

export const NODE_HOSTING_MODES = ['auto', 'machine', 'container'] as const;
export type NodeHostingMode = (typeof NODE_HOSTING_MODES)[number];

/**
 * The checks of this machine that decide where the nodes run. Each takes time, so it is called only when its result
 * matters.
 */
export interface HostCapabilityChecks {
  isLinux: boolean;
  engineAnswers(): Promise<boolean>;
  /**
   * Whether nodes on the host could set up networking for the engine's containers. This needs root, the network tools,
   * and visibility of the engine's processes.
   */
  canConnectPods(): Promise<boolean>;
}

const THIS_MACHINE: HostCapabilityChecks = {
  isLinux: process.platform === 'linux',
  engineAnswers: async () => (await detectContainerEngine()).version !== undefined,
  async canConnectPods() {
    if (process.getuid?.() !== 0) return false;
    const { routedModeUnavailableReason } = await import('#src/drivers/dataplane/dataplane.ts');
    const { connectToContainerEngine } = await import('./engine.ts');
    const [reason, engine] = await Promise.all([routedModeUnavailableReason(), connectToContainerEngine()]);
    return reason === '' && engine.isLocal && !engine.isRootless;
  },
};

/** Decides whether the nodes run on the host or in a container. @throws CLI_NO_ENGINE, UsageError. */
export async function chooseNodeHostingMode(
  wanted: NodeHostingMode,
  runtime: ClusterTopology['runtime'],
  machine: HostCapabilityChecks = THIS_MACHINE,
): Promise<'machine' | 'container'> {
  if (wanted === 'machine') {
    requireLinux('--nodes-in machine', machine);
    return 'machine';
  }
  if (wanted === 'auto' && machine.isLinux) {
    const usesDocker = (runtime === 'auto' || runtime === 'docker') && (await machine.engineAnswers());
    return usesDocker && !(await machine.canConnectPods()) ? 'container' : 'machine';
  }
  if (runtime === 'containerd')
    throw new UsageError("--runtime is 'containerd'; nodes in a container use docker or process");
  if (await machine.engineAnswers()) return 'container';
  const message = machine.isLinux
    ? "--nodes-in container needs a Docker engine, and none answers this user; 'docker version' shows why"
    : "nodes need Linux, so here they run in a container, and no Docker engine answers; install and start Docker Desktop or Colima ('brew install colima docker', then 'colima start'). 'kontiki sim' and 'kontiki lab' need no engine";
  throw new KontikiError('CLI_NO_ENGINE', message, 'never');
}

/** Checks that this machine runs Linux. @throws CLI_NOT_LINUX. */
export function requireLinux(what: string, { isLinux }: Pick<HostCapabilityChecks, 'isLinux'> = THIS_MACHINE): void {
  if (isLinux) return;
  const remedy = "on this system 'kontiki up' runs a local cluster in a container";
  throw new KontikiError('CLI_NOT_LINUX', `${what} needs Linux; ${remedy}`, 'never');
}

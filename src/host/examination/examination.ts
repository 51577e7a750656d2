/**
 * Checks whether this machine suits a node: disk, kernel, network, engine, and other members. It runs for `kontiki
 * doctor`, which queries running nodes, and before a first start. Each check has a time limit and does little, because
 * nothing here may disturb a running node.
 * Read next: network.ts.
 */
import { readFileSync } from 'node:fs';
import { errorMessageOf } from '#src/base/errors.ts';
import type { DiagnosedPeer, DiagnosticFinding } from '#src/cluster/findings.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { diagnoseDiskSpace, diagnoseDiskSync, measureSyncTimesMs, readDiskCapacity, SLOW_DISK_ADVICE } from './disk.ts';
import { diagnoseDockerEngine, diagnoseNodeRuntime } from './engine.ts';
import {
  diagnoseCgroupControllers,
  diagnoseInotifyLimits,
  diagnoseOpenFileLimit,
  diagnoseReplicatedVolumeSupport,
  diagnoseSwap,
} from './kernel.ts';
import { diagnosePeerLink } from './link.ts';
import { diagnosePathMtu, diagnosePeerReachability, diagnosePodNetwork } from './network.ts';

const PART_MS = 5000;
/** The maximum number of other members that a node tests its connection to. */
const NEIGHBOURS_MAX = 8;
/** How long the result of the machine checks is cached for repeated requests. */
const FRESH_MS = 5000;

export interface HostDiagnosisTarget {
  /** The data directory. */
  data: string;
  config: { runtime: NodeConfig['runtime']; tunnel: string; electionMs: number };
  /** The reason why Pods have no network of their own on this machine; empty if they have one. */
  limited: string;
  /** True if the node of this directory examines its own machine. */
  isRunning?: boolean;
}

export const hostDiagnosisConfigOf = ({ runtime, network, times }: NodeConfig): HostDiagnosisTarget['config'] => ({
  runtime,
  tunnel: network.tunnel,
  electionMs: times.electionMinMs,
});

export async function diagnoseHost(
  of: HostDiagnosisTarget,
  neighbours: readonly DiagnosedPeer[] = [],
): Promise<DiagnosticFinding[]> {
  const { data, config, limited } = of;
  const near = neighbours.slice(0, NEIGHBOURS_MAX);
  const found = await Promise.all([
    runCheck(
      'disk-sync',
      async () => diagnoseDiskSync(await measureSyncTimesMs(data), config.electionMs),
      SLOW_DISK_ADVICE,
    ),
    runCheck('disk-space', async () => diagnoseDiskSpace(await readDiskCapacity(data), data)),
    runCheck('container-engine', () =>
      of.isRunning ? diagnoseNodeRuntime(config.runtime, data) : diagnoseDockerEngine(config.runtime),
    ),
    runCheck('replicated-volumes', () => diagnoseReplicatedVolumeSupport(missingHere(), process.getuid?.() === 0)),
    runCheck('pod-network', () => diagnosePodNetwork(limited, config.tunnel)),
    ...(process.platform === 'linux' ? kernelParts() : []),
    ...near.map((one) => runCheck(`ports of ${one.name}`, () => diagnosePeerReachability(one))),
    ...near.map((one) => runCheck(`packets to ${one.name}`, () => diagnosePathMtu(one))),
    ...near.map((one) => runCheck(`link to ${one.name}`, () => diagnosePeerLink(one))),
  ]);
  return found.flatMap((finding) => finding ?? []);
}

/** Creates the function that runs the `kontiki doctor` checks on a running node. Concurrent requests share one run. */
export function createHostDiagnoser(
  of: HostDiagnosisTarget,
): (neighbours: readonly DiagnosedPeer[]) => Promise<DiagnosticFinding[]> {
  let last: { atMs: number; findings: Promise<DiagnosticFinding[]> } | undefined;
  return (neighbours) => {
    if (last === undefined || performance.now() - last.atMs > FRESH_MS)
      last = { atMs: performance.now(), findings: diagnoseHost({ ...of, isRunning: true }, neighbours) };
    return last.findings;
  };
}

const kernelParts = (): Promise<DiagnosticFinding | undefined>[] => [
  runCheck('open-files', () => diagnoseOpenFileLimit(readFileSync('/proc/self/limits', 'utf8'))),
  runCheck('inotify', () => {
    const limit = (name: string): number => Number(readFileSync(`/proc/sys/fs/inotify/max_user_${name}`, 'utf8'));
    return diagnoseInotifyLimits({ instances: limit('instances'), watches: limit('watches') });
  }),
  runCheck('swap', () => diagnoseSwap(readFileSync('/proc/swaps', 'utf8'))),
  runCheck('cgroups', () =>
    diagnoseCgroupControllers(textOf('/sys/fs/cgroup/cgroup.controllers'), textOf('/proc/cgroups') ?? ''),
  ),
];

function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined; // With cgroup v1 there is no such file.
  }
}

/** Runs one check. A check that fails or hangs is reported as such, and does not block the others. */
async function runCheck(
  check: string,
  look: () => DiagnosticFinding | undefined | Promise<DiagnosticFinding | undefined>,
  /** The effect and remedy to report if the check times out. */
  ifLate: Pick<DiagnosticFinding, 'effect' | 'remedy'> = {},
): Promise<DiagnosticFinding | undefined> {
  const late = Promise.withResolvers<DiagnosticFinding>();
  const timer = setTimeout(
    () => late.resolve({ check, level: 'warning', measured: `no result within ${PART_MS / 1000} s`, ...ifLate }),
    PART_MS,
  );
  try {
    return await Promise.race([Promise.resolve().then(look), late.promise]);
  } catch (error) {
    return { check, level: 'warning', measured: `could not be measured: ${errorMessageOf(error)}` };
  } finally {
    clearTimeout(timer);
  }
}

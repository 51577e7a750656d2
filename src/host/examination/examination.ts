/**
 * Checks whether this machine suits a node: disk, kernel, network, engine, and other members. It runs for `kontiki
 * doctor`, which queries running nodes, and before a first start. Each check has a time limit and does little, because
 * nothing here may disturb a running node.
 * Read next: network.ts.
 */
import { readFileSync } from 'node:fs';
import { errorMessageOf } from '#src/base/fault.ts';
import type { DiagnosticFinding, ExaminedPeer } from '#src/cluster/findings.ts';
import type { NodeConfig } from '#src/node/config.ts';
import { missingHere } from '#src/volumes/process/device.ts';
import { diskSyncFinding, roomAt, SLOW_DISK, spaceFinding, syncTimesMs } from './disk.ts';
import { engineFinding } from './engine.ts';
import { cgroupFinding, inotifyFinding, openFilesFinding, swapFinding, volumesFinding } from './kernel.ts';
import { linkFinding } from './link.ts';
import { mtuFinding, networkFinding, reachFinding } from './network.ts';

const PART_MS = 5000;
/** The maximum number of other members that a node tests its connection to. */
const NEIGHBOURS_MAX = 8;
/** A repeated request within this time gets the same result. */
const FRESH_MS = 5000;

export interface Examined {
  /** The data directory. */
  data: string;
  config: { runtime: NodeConfig['runtime']; tunnel: string; electionMs: number };
  /** The reason why Pods have no network of their own on this machine; empty if they have one. */
  limited: string;
}

export const examinedOf = ({ runtime, network, times }: NodeConfig): Examined['config'] => ({
  runtime,
  tunnel: network.tunnel,
  electionMs: times.electionMinMs,
});

export async function examineMachine(
  of: Examined,
  neighbours: readonly ExaminedPeer[] = [],
): Promise<DiagnosticFinding[]> {
  const { data, config, limited } = of;
  const near = neighbours.slice(0, NEIGHBOURS_MAX);
  const found = await Promise.all([
    part('disk-sync', async () => diskSyncFinding(await syncTimesMs(data), config.electionMs), SLOW_DISK),
    part('disk-space', async () => spaceFinding(await roomAt(data), data)),
    part('container-engine', () => engineFinding(config.runtime)),
    part('replicated-volumes', () => volumesFinding(missingHere(), process.getuid?.() === 0)),
    part('pod-network', () => networkFinding(limited, config.tunnel)),
    ...(process.platform === 'linux' ? kernelParts() : []),
    ...near.map((one) => part(`ports of ${one.name}`, () => reachFinding(one))),
    ...near.map((one) => part(`packets to ${one.name}`, () => mtuFinding(one))),
    ...near.map((one) => part(`link to ${one.name}`, () => linkFinding(one))),
  ]);
  return found.flatMap((finding) => finding ?? []);
}

/** Creates the examiner for a running node. Concurrent requests share one examination. */
export function createExaminer(of: Examined): (neighbours: readonly ExaminedPeer[]) => Promise<DiagnosticFinding[]> {
  let last: { atMs: number; findings: Promise<DiagnosticFinding[]> } | undefined;
  return (neighbours) => {
    if (last === undefined || performance.now() - last.atMs > FRESH_MS)
      last = { atMs: performance.now(), findings: examineMachine(of, neighbours) };
    return last.findings;
  };
}

const kernelParts = (): Promise<DiagnosticFinding | undefined>[] => [
  part('open-files', () => openFilesFinding(readFileSync('/proc/self/limits', 'utf8'))),
  part('inotify', () => {
    const limit = (name: string): number => Number(readFileSync(`/proc/sys/fs/inotify/max_user_${name}`, 'utf8'));
    return inotifyFinding({ instances: limit('instances'), watches: limit('watches') });
  }),
  part('swap', () => swapFinding(readFileSync('/proc/swaps', 'utf8'))),
  part('cgroups', () => cgroupFinding(textOf('/sys/fs/cgroup/cgroup.controllers'), textOf('/proc/cgroups') ?? '')),
];

function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined; // With cgroup v1 there is no such file.
  }
}

/** Runs one check. A check that fails or hangs is reported as such, and does not block the others. */
async function part(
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

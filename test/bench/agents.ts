/**
 * A benchmark with real agents: many processes of the built executable, each with its own network namespace and one
 * Pod, plus three servers. The leader is killed, and then all servers. No Pod may move and no node may become NotReady.
 * This file checks that the machine has enough capacity.
 * Read next: agents-run.ts (the steps), agents-machines.ts (the namespaces and processes).
 */
import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runOnOwnMachine, whyNoMachine } from './own-machine.ts';

const BUILT = fileURLToPath(new URL(`../../build/kontiki-linux-${process.arch}`, import.meta.url));
const RUN = fileURLToPath(new URL('./agents-run.ts', import.meta.url));
/** The default Pod range has 256 node subnets, and the servers use three. */
const AGENTS_MAX = 253;
/**
 * The maximum number of agents per CPU core. An idle agent takes over 1 % of a core, and more while others join. With
 * 55 agents on two cores, links began to time out.
 */
const AGENTS_PER_CORE = 20;
/** Kernel limits that all namespaces of a machine share, each with the amount that a single agent uses. */
const SHARED_LIMITS = { 'net.ipv4.neigh.default.gc_thresh3': 12, 'fs.inotify.max_user_instances': 3 };

/** Returns how many agents this machine's CPUs can run. */
export const agentsThatFit = (): number => Math.min(200, AGENTS_PER_CORE * availableParallelism());

export interface AgentsOptions {
  count: number;
  /** The executable to run. Defaults to the file that `npm run build` produces. */
  file?: string | undefined;
  /**
   * The time after which no further agent is started. The benchmark then continues with the agents that have joined.
   */
  joinSeconds?: number | undefined;
}

export async function agentsBench({ count, file = BUILT, joinSeconds }: AgentsOptions): Promise<void> {
  if (joinSeconds !== undefined && !(joinSeconds > 0)) throw new Error('--join-seconds needs a number above 0');
  if (!Number.isInteger(count) || count < 1 || count > AGENTS_MAX)
    throw new Error(`--nodes is ${count}; give 1 to ${AGENTS_MAX} agents`);
  if (!existsSync(file)) throw new Error(`${file} is missing: 'npm run build' makes it, or name another file`);
  const missing = whyNoMachine(['unshare', 'ip', 'nft', 'nsenter']);
  if (missing !== undefined) throw new Error(`needs ${missing}`);
  for (const [name, each] of Object.entries(SHARED_LIMITS)) {
    const path = `/proc/sys/${name.replaceAll('.', '/')}`;
    const limit = existsSync(path) ? Number(readFileSync(path, 'utf8')) : Infinity;
    if (limit < each * count)
      throw new Error(`${name} is ${limit}, and ${count} agents need ${each * count}: raise it, or lower --nodes`);
  }
  if (count > AGENTS_PER_CORE * availableParallelism())
    console.error(`${count} agents will probably overload this machine, which carries ${agentsThatFit()}`);
  await runOnOwnMachine(RUN, JSON.stringify({ count, joinSeconds, file: resolve(file) }));
}

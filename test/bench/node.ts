/**
 * `npm run bench -- node` compares Pods on a Docker node with `docker run` and Docker Swarm on the same engine: the
 * time to start, to remove and to recover from a kill, and the idle cost. It prints results and asserts nothing. As
 * root it starts its own engine. Otherwise it uses the existing engine and skips Swarm, which would reconfigure it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { runOnOwnMachine, whyNoMachine } from './own-machine.ts';

export const NODE_PARTS = ['starts', 'restart', 'idle'] as const;

/** The options passed to node-world.ts. */
export interface NodeTask {
  part: (typeof NODE_PARTS)[number];
  quick: boolean;
}

export interface NodeBenchOptions {
  quick: boolean;
  /** The parts to run. Empty means all. */
  only: string[];
}

export async function nodeBench({ quick, only }: NodeBenchOptions): Promise<void> {
  const unknown = only.find((part) => !NODE_PARTS.some((known) => known === part));
  if (unknown !== undefined) throw new Error(`--only ${unknown}: the parts are ${NODE_PARTS.join(', ')}`);
  const world = fileURLToPath(new URL('node-world.ts', import.meta.url));
  const missing = whyNoMachine();
  if (missing !== undefined) console.log(`Without Swarm: an engine of its own needs ${missing}.`);
  for (const part of NODE_PARTS) {
    if (only.length > 0 && !only.includes(part)) continue;
    const task = JSON.stringify({ part, quick } satisfies NodeTask);
    await (missing === undefined ? runOnOwnMachine(world, task) : runHere(world, task));
  }
}

async function runHere(script: string, argument: string): Promise<void> {
  const child = spawn(process.execPath, [script, argument], { stdio: 'inherit' });
  const [code] = (await once(child, 'exit')) as [number | null];
  if (code !== 0) throw new Error(`the benchmark ended with ${code}`);
}

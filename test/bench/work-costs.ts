/**
 * `node test/bench/work-costs.ts` fits the costs of `work: fitted` (src/sim/work-costs.ts) to real nodes on this machine.
 * It keeps a leader fully busy in three ways, and measures the processor time of its main thread for each write. That does
 * not count the time in which the thread waits for a core, so it needs no quiet machine, but it needs Linux.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseExperimentText } from '#src/cli/lab/file.ts';
import { runExperimentLocally } from '#src/cli/lab/local.ts';
import { ExperimentRunner } from '#src/cli/lab/player.ts';
import type { Experiment } from '#src/lab/measurement/experiment.ts';
import { FITTED_WORK_COSTS, type WorkCosts } from '#src/sim/work-costs.ts';

/** The first of the ports that the nodes take. */
const PORT = 27_443;
const SMALL_BYTES = 100;
const LARGE_BYTES = 10_000;
/** The first run of a cluster is left out, because its code is still being compiled. */
const RUNS = 2;

interface Load {
  members: number;
  valueBytes: number;
}

function experimentOf({ members, valueBytes }: Load, seconds: number): Experiment {
  const load = `load: { writers: 16, via: n1, valueBytes: ${valueBytes} }`;
  return parseExperimentText(
    'work.yaml',
    `members: ${members}\nleader: n1\n${load}\nduration: ${seconds}s\nseeds: ${RUNS}`,
  );
}

export async function realWorkPerWriteMs(load: Load): Promise<number> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-work-'));
  try {
    const how = { data: join(folder, 'cluster'), port: PORT, note: () => undefined };
    // Each write makes an object, and all of them must fit into one list at the end.
    const last = (await runExperimentLocally(experimentOf(load, load.valueBytes === SMALL_BYTES ? 8 : 4), how)).at(-1);
    const ms = last?.values['workPerWriteMs'];
    if (ms === undefined) throw new Error(`nothing was measured with ${JSON.stringify(load)}: ${last?.why.join('; ')}`);
    return ms;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

export async function simulatedWorkPerWriteMs(load: Load, work: WorkCosts): Promise<number> {
  const { world, variants } = experimentOf(load, 0.5);
  const { values } = await new ExperimentRunner().play({ world: { ...world, work }, variant: variants[0]!, seed: 1 });
  return values['workPerWriteMs']!;
}

export async function fitWorkCosts(note: (line: string) => void): Promise<WorkCosts> {
  const measure = async (load: Load): Promise<number> => {
    const ms = await realWorkPerWriteMs(load);
    note(`${load.members} members, ${load.valueBytes} bytes: ${ms.toFixed(3)} ms for each write`);
    return ms;
  };
  // A single member sends no messages, so two sizes give the costs of a request and of its bytes.
  const smallMs = await measure({ members: 1, valueBytes: SMALL_BYTES });
  const largeMs = await measure({ members: 1, valueBytes: LARGE_BYTES });
  const kilobyteMs = Math.max(0, (1000 * (largeMs - smallMs)) / (LARGE_BYTES - SMALL_BYTES));
  const requestMs = smallMs - (kilobyteMs * SMALL_BYTES) / 1000;
  // How many messages a write takes depends on their cost, since a busier leader sends larger batches. So search for it.
  const group = { members: 3, valueBytes: SMALL_BYTES };
  const groupMs = await measure(group);
  let low = 0;
  let high = 1;
  for (let step = 0; step < 8; step += 1) {
    const messageMs = (low + high) / 2;
    if ((await simulatedWorkPerWriteMs(group, { messageMs, kilobyteMs, requestMs })) < groupMs) low = messageMs;
    else high = messageMs;
  }
  return { messageMs: (low + high) / 2, kilobyteMs, requestMs };
}

if (import.meta.main)
  for (const [name, ms] of Object.entries(await fitWorkCosts(console.log)))
    console.log(
      `  ${name}: ${(ms as number).toPrecision(2)}, // shipped: ${FITTED_WORK_COSTS[name as keyof WorkCosts]}`,
    );

/**
 * The part of the footprint benchmark (footprint.ts) that runs in its own namespaces. Usage: footprint-runs.ts FILE
 * DIRECTORY.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { ClusterStatus } from '#src/cli/commands/diagnosis/status.ts';
import { median, memoryMb, row, titles } from './load.ts';
import { cpuOf, othersCpuSeconds, processesOf, sharedMemoryOf } from './processes.ts';

const HELPS = 7;
/** How long to wait before idle measurements, because a node still has work to do just after it starts. */
const SETTLE_MS = 60_000;
const EARLY_MS = 10_000;
const IDLE_SECONDS = 60;

const [, , file = '', directory = ''] = process.argv;
const env = { ...process.env, KONTIKI_PROGRAM: join(directory, 'program') };
process.stdin.on('end', () => process.exit(1)).resume();

interface Timed {
  seconds: number;
  /**
   * The CPU time of all processes that ran meanwhile. On a shared machine this is more reliable than the elapsed time.
   */
  cpuSeconds: number;
  stdout: string;
}

async function timed(...args: string[]): Promise<Timed> {
  const begunMs = performance.now();
  const cpuBefore = othersCpuSeconds();
  const { stdout } = await promisify(execFile)(file, args, { env, maxBuffer: 1 << 24 });
  const seconds = (performance.now() - begunMs) / 1000;
  return { seconds, cpuSeconds: othersCpuSeconds() - cpuBefore, stdout };
}

/** Prints one result. `goal` is the largest value that passes. */
function show(what: string, value: number, { cpuSeconds, goal }: { cpuSeconds?: number; goal?: number } = {}): void {
  const outcome = goal === undefined ? '' : value <= goal ? 'PASS' : 'MISSED';
  row([what, value, cpuSeconds ?? '', goal === undefined ? '' : String(goal), outcome]);
}

const statusOf = async (data: string): Promise<ClusterStatus> =>
  JSON.parse((await timed('status', '--json', '--data', data)).stdout) as ClusterStatus;

titles(['Measured', 'Figure', 'CPU s', 'Goal', 'Verdict']);
const unpacked = await timed('version');
show('first call, which unpacks the program, s', unpacked.seconds, { cpuSeconds: unpacked.cpuSeconds });
const helps: Timed[] = [];
for (let at = 0; at < HELPS; at += 1) helps.push(await timed('help'));
const medianOf = (what: 'seconds' | 'cpuSeconds'): number => median(helps.map((one) => one[what]));
show('help, s', medianOf('seconds'), { cpuSeconds: medianOf('cpuSeconds'), goal: 0.2 });

const a = join(directory, 'a');
const b = join(directory, 'b');
const common = ['--host', '127.0.0.1', '--runtime', 'process'];
const startedMs = performance.now();
const first = await timed('up', '--data', a, '--name', 'a', ...common);
show('up --host until Ready, s', first.seconds, { cpuSeconds: first.cpuSeconds, goal: 3 });
const alone = processesOf().filter((pid) => pid !== process.pid && pid !== 1);
const pid = (await statusOf(a)).nodes[0]?.pid ?? 0;
await sleep(Math.max(0, startedMs + EARLY_MS - performance.now()));
show('ten seconds after the start: resident memory of the node, MB', memoryMb(pid), { goal: 110 });
await sleep(SETTLE_MS);
const cpuBefore = cpuOf(alone);
const before = await statusOf(a);
await sleep(IDLE_SECONDS * 1000);
const cpuAfter = cpuOf(alone);
const after = await statusOf(a);
const entries = (after.nodes[0]?.commitIndex ?? 0) - (before.nodes[0]?.commitIndex ?? 0);
show('idle: memory of all its processes, MB', sharedMemoryOf(alone), { goal: 110 });
show('idle: memory of the node itself, MB', sharedMemoryOf([after.nodes[0]?.pid ?? 0]));
show('idle: % of a core', ((cpuAfter - cpuBefore) / IDLE_SECONDS) * 100, { goal: 1 });
show('idle: synced writes a second', entries / IDLE_SECONDS);

const target =
  first.stdout
    .trimEnd()
    .split('\n')
    .at(-1)
    ?.replace(/^kontiki join /, '') ?? '';
const joined = await timed('join', target, '--data', b, '--name', 'b', '--port', '6543', ...common);
show('join until Ready, s', joined.seconds, { cpuSeconds: joined.cpuSeconds, goal: 5 });

const c = join(directory, 'c');
await timed('join', target, '--agent', '--data', c, '--name', 'c', '--port', '6643', ...common);
await sleep(SETTLE_MS);
// Stops the servers, because an agent on its own machine would not share the program's pages with them.
for (const data of [b, a]) await timed('down', '--data', data);
const agent = processesOf().filter((one) => one !== process.pid && one !== 1);
show('idle agent: memory of all its processes, MB', sharedMemoryOf(agent), { goal: 80 });
process.exit(0);

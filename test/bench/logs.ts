/**
 * Benchmarks the log history of one node: writing and searching a million lines, and the cost of 100 quiet Pods.
 *   npm run bench -- logs [--quick]
 */
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClock } from '#src/drivers/clock.ts';
import type { ContainerLogLine } from '#src/telemetry/logs/line.ts';
import { createLogSubsystem } from '#src/telemetry/logs/logs.ts';
import { openLogHistory } from '#src/telemetry/logs/store/history.ts';
import { type LogSearchCriteria, searchLogHistory } from '#src/telemetry/logs/store/search.ts';
import type { PodLogIdentity } from '#src/telemetry/pod-facts.ts';
import { row } from './load.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

const CONTAINERS = 100;
const BATCH = 1000;
/** The interval between the log lines of a quiet Pod, which writes one per probe. */
const QUIET_MS = 10_000;
const DAY_MS = 86_400_000;

const log = createLog({ level: 'warn' });

export async function logsBench({ quick }: { quick: boolean }): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-logs-'));
  try {
    await million(join(directory, 'history'), quick ? 100_000 : 1_000_000);
    await quiet(join(directory, 'node'), quick ? 10_000 : 60_000);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

const cpuMs = (): number => {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
};
const bytesIn = (folder: string): number =>
  readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);

function lineAt(number: number): ContainerLogLine {
  const id = ((number * 2_654_435_761) % 2 ** 32).toString(16);
  const rare = number % 100_003 === 0 ? ' upstream timeout' : '';
  const text = `INFO request id=${id} GET /api/v1/items/${number % 977} status=200 took=${number % 131}ms${rare}`;
  return { atUs: 1.7e15 + number * 1000, stream: 'stdout', text };
}

async function million(directory: string, count: number): Promise<void> {
  mkdirSync(directory);
  const limits = { bytesMax: 2 ** 33, ageMsMax: DAY_MS };
  const history = openLogHistory({ directory, limits, now: () => steadyAt(Date.now()), log });
  const begun = cpuMs();
  for (let number = 0; number < count; number += BATCH) {
    const pod = `web-${(number / BATCH) % CONTAINERS}`;
    const run = { namespace: 'default', pod, podUid: pod, container: 'main', attempt: 0 };
    const source = history.sourceOf(run, { uid: pod, namespace: 'default', name: pod, labels: { app: 'web' } });
    history.append(
      source,
      Array.from({ length: BATCH }, (_, at) => lineAt(number + at)),
      '',
    );
    if (number % (10 * BATCH) === 0) history.flush();
  }
  history.flush();
  const writeMs = cpuMs() - begun;
  console.log(`\n## ${count} lines of ${CONTAINERS} containers\n`);
  row(['', 'processor ms', 'elapsed ms', 'found']);
  row(['---', '---', '---', '---']);
  row(['write', writeMs, '-', '-']);
  const all = { isSought: () => true, sinceUs: 0, untilUs: Number.MAX_SAFE_INTEGER, linesMax: 1000 };
  const searches: Record<string, Partial<LogSearchCriteria>> = {
    'a rare text': { search: 'TIMEOUT' },
    'a text that is everywhere': { search: 'status=200' },
    'a text that is nowhere': { search: 'out of memory' },
    'an expression that begins with a text': { regexp: 'upstream \\w+out$' },
    'an expression without any text': { regexp: '\\d{9}ms' },
  };
  for (const [name, sought] of Object.entries(searches)) {
    const cpu = cpuMs();
    const elapsed = performance.now();
    const { lines } = await searchLogHistory(history, { ...all, ...sought });
    row([name, cpuMs() - cpu, performance.now() - elapsed, String(lines.length)]);
  }
  history.close();
  console.log(`\ndisk: ${(bytesIn(directory) / count).toFixed(1)} bytes a line`);
}

/** Reads the logs of quiet containers in this process, in the same way as a node's telemetry process. */
async function quiet(data: string, durationMs: number): Promise<void> {
  const folder = join(data, 'logs');
  const directory = join(data, 'telemetry', 'logs');
  for (const one of [join(folder, 'containers'), directory]) mkdirSync(one, { recursive: true });
  const files = Array.from({ length: CONTAINERS }, (_, at) => {
    const pod = `pods/default_quiet-${at}_uid-${at}/main`;
    mkdirSync(join(folder, pod), { recursive: true });
    appendFileSync(join(folder, pod, '0.log'), '');
    symlinkSync(`../${pod}/0.log`, join(folder, 'containers', `quiet-${at}_default_main-${at}.log`));
    return join(folder, pod, '0.log');
  });
  const askNode = (question: string, body: unknown): Promise<unknown> => {
    if (question === 'logs.settings') return Promise.resolve({ text: '', secrets: {} });
    return Promise.resolve((body as PodLogIdentity[]).map((pod) => ({ ...pod, labels: {}, ips: [], restarts: [] })));
  };
  const part = createLogSubsystem({
    directory,
    version: 'v0',
    nodeName: 'n1',
    settings: { maxSizeMb: 512, maxAgeHours: 24 },
    clock: createClock(),
    log,
    askNode,
    askPart: () => Promise.reject(new Error('there is no other part')),
    askOthers: () => Promise.resolve({ answers: [], away: [] }),
  });
  await sleep(3000);
  const both = await shareOf(files, durationMs);
  await part.close();
  const share = both - (await shareOf(files, durationMs));
  console.log(`\n## ${CONTAINERS} quiet containers, a line each in ${QUIET_MS / 1000} s\n`);
  console.log(`processor: ${share.toFixed(2)} % of a core`);
}

/** Returns the CPU use of this process while the containers write logs, in percent of a core. */
async function shareOf(files: readonly string[], durationMs: number): Promise<number> {
  const cpu = cpuMs();
  const begun = performance.now();
  for (let number = 0; performance.now() - begun < durationMs; number += 1) {
    const time = new Date().toISOString().replace('Z', '000000Z');
    appendFileSync(files[number % CONTAINERS] ?? '', `${time} stdout F ${lineAt(number).text}\n`);
    await sleep(QUIET_MS / CONTAINERS);
  }
  return ((cpuMs() - cpu) / (performance.now() - begun)) * 100;
}

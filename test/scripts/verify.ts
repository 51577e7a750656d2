/**
 * `npm run verify [-- --seed N] [--port PORT]`: shows the evidence for Kontiki's consensus within five minutes, without
 * root or Docker. All its files are in a temporary folder, which it removes.
 * Read next: verify-steps.ts.
 */
import { type ChildProcess, execFile } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { buildJudge, hasGo } from '#test/support/judge.ts';
import { type CommandReport, type CommandResult, type Verification, verify } from './verify-steps.ts';

const PROGRAM = join(import.meta.dirname, '../../src/kontiki.js');
const COMMAND_TIMEOUT_MS = 240_000;
const SEED_MAX = 1_000_000_000;
const EXPERIMENT = `
name: verify
members: 3
load: { writesPerSecond: 5, readsPerSecond: 10 }
duration: 24s
faults:
  - { at: 2s, isolate: leader, for: 4s }
  - { at: 9s, pause: leader, for: 4s }
  - { at: 16s, kill: leader, for: 3s }
seeds: 1
`;

function readFlags(): { seed: number; port: string } {
  try {
    const { seed, port } = parseArgs({
      options: {
        seed: { type: 'string', default: `${randomInt(1, SEED_MAX)}` },
        port: { type: 'string', default: '18443' },
      },
    }).values;
    if (!/^\d{1,9}$/.test(seed)) throw new Error(`--seed takes a whole number below ${SEED_MAX}, not '${seed}'`);
    if (!/^\d{1,5}$/.test(port)) throw new Error(`--port takes the number of a port, not '${port}'`);
    return { seed: Number(seed), port };
  } catch (error) {
    console.error(`${(error as Error).message}\nusage: npm run verify -- [--seed N] [--port PORT]`);
    return process.exit(2);
  }
}

const { seed, port } = readFlags();
const folder = mkdtempSync(join(tmpdir(), 'verify-kontiki-'));
process.on('exit', () => rmSync(folder, { recursive: true, force: true }));

let running: ChildProcess | undefined;
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => {
    const exit = (): never => process.exit(128 + constants.signals[signal]);
    // The command stops its nodes before their folder is removed.
    if (running === undefined) exit();
    else running.once('exit', exit).kill('SIGTERM');
  });

function kontiki(args: string[]): Promise<CommandResult> {
  const file = join(folder, 'report.json');
  rmSync(file, { force: true });
  const options = { cwd: folder, timeout: COMMAND_TIMEOUT_MS, maxBuffer: Infinity };
  return new Promise((resolve) => {
    running = execFile(process.execPath, [PROGRAM, ...args, '--json', file], options, (error, stdout, stderr) => {
      running = undefined;
      resolve({
        code: error === null ? 0 : Number(error.code) || 2,
        output: `${stderr}${stdout}${error?.killed ? `no result after ${COMMAND_TIMEOUT_MS / 1000} s` : ''}`,
        report: existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as CommandReport) : undefined,
      });
    });
  });
}

const runCluster: Verification['runCluster'] = async () => {
  writeFileSync(join(folder, 'experiment.yaml'), EXPERIMENT);
  const target = ['--target', 'local', '--data', join(folder, 'cluster'), '--port', port];
  const run = ['lab', 'run', 'experiment.yaml', '--seed', `${seed}`, '--quiet'];
  const result = await kontiki([...run, ...target, '--history', folder]);
  return { ...result, history: join(folder, `today-${seed}.jsonl`) };
};

const findJudge: Verification['findJudge'] = async () => {
  if (!hasGo) return 'Porcupine needs Go, which is not on the PATH';
  // The first build downloads Porcupine, which fails without a network.
  return await buildJudge(folder).catch((error: Error) => `Go could not build the judge: ${error.message.trim()}`);
};

console.log(`The first seed is ${seed}. To use it again: npm run verify -- --seed ${seed}`);
process.exitCode = await verify({ seed, kontiki, runCluster, findJudge, print: console.log });
console.log(`  took ${Math.round(process.uptime())} s`);

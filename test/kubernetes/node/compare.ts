/**
 * Runs Pod scenarios on a real Kubernetes node and on Kontiki with each engine, and prints the differences.
 * Read next: README.md, machine.ts (where a node runs), on-machine.ts (what happens there).
 */
import { execFileSync } from 'node:child_process';
import { existsSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isSkippingForbidden, noteSkipped } from '#test/support/skipped.ts';
import { findPrograms } from '../control-plane.ts';
import { compareStories, type Verdict } from './differences.ts';
import { missingForMachines, runOnMachine } from './machine.ts';
import type { NodeKind } from './nodes.ts';
import type { Task } from './on-machine.ts';
import { readRecording, readScenes, type Recording, saveRecording } from './scenes.ts';

const CACHE = join(homedir(), '.cache/kontiki-node-stories');
const ENGINES = ['docker', 'containerd'] as const;

const { values: flags } = parseArgs({
  options: {
    sample: { type: 'boolean' },
    only: { type: 'string', default: '' },
    file: { type: 'string', multiple: true },
    engine: { type: 'string' },
    recorded: { type: 'boolean' },
    record: { type: 'boolean' },
    install: { type: 'boolean' },
    all: { type: 'boolean' },
    'at-once': { type: 'string', default: '10' },
  },
});
const scenes = readScenes(flags.file).filter(
  ({ name, sample, steps }) =>
    (sample === true || !flags.sample) &&
    [name, ...steps.flatMap((step) => step.as ?? [])].some((text) => new RegExp(flags.only).test(text)),
);
const isLive = !flags.sample && !flags.recorded;
const interrupted = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupted.abort());

/**
 * Downloads the programs of a real node in advance, because the isolated machines have no network. Nothing is installed
 * on this computer.
 */
function fetchRealNode(): void {
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: CACHE, stdio: 'inherit' });
  findPrograms();
  if (!existsSync(join(CACHE, 'coredns/bin/coredns')))
    run('micromamba', 'create', '-y', '-q', '-p', join(CACHE, 'coredns'), '-c', 'conda-forge', 'coredns=1.8.4');
  if (existsSync(join(CACHE, 'debian/usr/lib/cni/bridge'))) return;
  run('apt-get', 'download', '-qq', 'containernetworking-plugins');
  for (const file of globSync(join(CACHE, '*.deb'))) run('dpkg', '-x', file, 'debian');
}

async function playOn(kind: NodeKind, parent: string, expected?: Recording): Promise<Recording> {
  interrupted.signal.throwIfAborted();
  const directory = join(parent, kind);
  const task: Task = {
    kind,
    places: { directory, cache: CACHE },
    scenes,
    atOnce: Number(flags['at-once']),
    // The sample is part of CI, which repeats nothing. None of its scenes depends on time or order.
    ...(expected && !flags.sample && { expected }),
  };
  mkdirSync(directory);
  writeFileSync(join(directory, 'task.json'), JSON.stringify(task));
  const command = [process.execPath, join(import.meta.dirname, 'on-machine.ts'), join(directory, 'task.json')];
  const code = await runOnMachine(directory, command, interrupted.signal);
  if (code !== 0)
    throw new Error(`the machine of the node '${kind}' exited with code ${code}; its logs are in ${directory}`);
  return JSON.parse(readFileSync(join(directory, 'seen.json'), 'utf8')) as Recording;
}

/** Prints the differences and returns the number of scenarios that differ. */
function report(real: Recording, ours: Recording, engine: string): number {
  const counts: Record<Verdict, number> = { same: 0, wording: 0, accepted: 0, differs: 0 };
  for (const { name } of scenes)
    for (const { story, verdict, lines } of compareStories(real[name] ?? {}, ours[name] ?? {}, engine)) {
      counts[verdict] += 1;
      const shown = lines.filter((line) => flags.all === true || line.verdict === 'differs');
      if (shown.length > 0) console.log(`\n${engine}: ${story}${story === name ? '' : ` (in: ${name})`}`);
      for (const { step, text } of shown) console.log(`  ${step.padEnd(10)} ${text}`);
    }
  const { same, wording, accepted, differs } = counts;
  console.log(
    `${engine}: ${same + wording + accepted + differs} stories: ${same} same, ${wording} differ in wording, ${accepted} accepted, ${differs} differ`,
  );
  return differs;
}

async function compare(directory: string): Promise<number> {
  const real = isLive ? await playOn('real', directory) : readRecording();
  if (isLive && flags.record) {
    saveRecording(real);
    console.log(`recorded ${scenes.length} scenes`);
    return 0;
  }
  let differing = 0;
  const judge = async (engine: NodeKind): Promise<void> => {
    const ours = await playOn(engine, directory, real);
    differing += report(real, ours, engine);
  };
  const engines = ENGINES.filter((engine) => (flags.engine ?? engine) === engine);
  // No scenario of the short sample run measures time, so its machines may run in parallel and share the CPUs.
  if (!flags.sample) for (const engine of engines) await judge(engine);
  else for (const one of await Promise.allSettled(engines.map(judge))) if (one.status === 'rejected') throw one.reason;
  return differing;
}

async function main(): Promise<number> {
  const missing = missingForMachines();
  if (missing !== undefined) {
    console.log(`skipped: needs ${missing}`);
    noteSkipped(missing);
    return Number(isSkippingForbidden);
  }
  if (flags.engine !== undefined && !ENGINES.some((engine) => engine === flags.engine)) {
    console.error(`--engine must be ${ENGINES.join(' or ')}, not '${flags.engine}'`);
    return 2;
  }
  execFileSync(join(import.meta.dirname, 'images.sh'), [CACHE], { stdio: 'inherit' });
  if (isLive) fetchRealNode();
  if (flags.install) return 0;
  if (scenes.length === 0) {
    console.log(`no scene matches '${flags.only}'`);
    return 0;
  }
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-node-'));
  const differing = await compare(directory);
  if (differing === 0) rmSync(directory, { recursive: true });
  else console.log(`the logs are in ${directory}`);
  return Number(differing > 0);
}

process.exitCode = await main();

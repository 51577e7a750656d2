/**
 * Runs mutation trials (trial.ts), and reports whether the simulator's search detects a mutant and which code its
 * simulated worlds execute.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Mistake } from './mistakes.ts';
import { filesIn, ROOT, worldsOf } from './scope.ts';
import type { Job, Ranges, TrialResult } from './trial.ts';

export const CACHE = join(ROOT, '.cache/mutate');
const FOLDERS = ['src/consensus', 'src/volumes'];
/** The heap limit makes a mutant that leaks memory crash its own process instead of exhausting the machine. */
const NODE_FLAGS = ['--max-old-space-size=2048', '--disable-warning=ExperimentalWarning'];
/**
 * The wall-clock seconds allowed per second of the job. This limit stops a trial that waits forever; the watchdog stops
 * one that computes forever.
 */
const WALL_SECONDS_FACTOR = 100;
/** The search without a mutant gets more time than the one that found it, because processor times vary. */
const CONTROL_TIME_FACTOR = 2;
const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

export interface Effort {
  seed: number;
  seconds: number;
}

export interface Verdict {
  outcome: 'found' | 'survived' | 'not executed';
  seconds: number;
  /** The guarantee that was broken. */
  how?: string;
}

export const sourceOf = (file: string): string => readFileSync(join(ROOT, file), 'utf8');
export const casePathOf = (name: string): string =>
  join(CACHE, `${name.split('#').at(-1)!.replace('/', '-')}.case.json`);

/**
 * Runs the simulator's search with the mutant applied. A mutant counts as found only if the same search passes without
 * it, and so do the steps that found it. Otherwise this throws, because then the product or a simulated world has a bug
 * and the score is meaningless.
 */
export function judge(mistake: Mistake, worlds: readonly string[], effort: Effort, runTrial = run): Verdict {
  const job = { ...effort, worlds, casePath: casePathOf(mistake.id) };
  const result = runTrial({ ...job, mistake });
  if ('crash' in result) {
    // A crash does not tell how far the search had come.
    requireSearchPasses(job, runTrial);
    return { outcome: 'found', seconds: 0, how: `crash: ${result.crash}` };
  }
  const { seconds, broken } = result;
  if (broken === undefined) return { outcome: 'survived', seconds };
  runClean({ ...job, replays: true }, runTrial);
  requireSearchPasses(
    { ...job, seconds: Math.min(effort.seconds, Math.ceil(CONTROL_TIME_FACTOR * seconds)) },
    runTrial,
  );
  return { outcome: 'found', seconds, how: `${broken.rule}: ${broken.message.split('\n')[0]}` };
}

/** For each seed and list of worlds, the seconds for which the search has passed without a mutant. */
const passedSeconds = new Map<string, number>();

function requireSearchPasses({ worlds, seed, seconds }: Job, runTrial: typeof run): void {
  const key = `${seed} ${worlds.join()}`;
  if ((passedSeconds.get(key) ?? -1) >= seconds) return;
  runClean({ worlds, seed, seconds, casePath: casePathOf('without-mistake') }, runTrial);
  passedSeconds.set(key, seconds);
}

/**
 * The code that each simulated world executes. A world is measured on first use, and again after the sources have
 * changed.
 */
export class Execution {
  readonly #effort: Effort;
  readonly #byWorld = new Map<string, Record<string, Ranges>>();

  constructor(effort: Effort) {
    this.#effort = effort;
  }

  worldsAt(file: string, offset: number): string[] {
    return worldsOf(file).filter(
      (world) => this.#of(world)[file]?.findLast(([start, end]) => start <= offset && offset < end)?.[2] === true,
    );
  }

  #of(world: string): Record<string, Ranges> {
    const known = this.#byWorld.get(world);
    if (known !== undefined) return known;
    const covers = filesIn(FOLDERS).filter((file) => worldsOf(file).includes(world));
    const hash = createHash('sha256').update(JSON.stringify(this.#effort));
    for (const file of [...covers, ...filesIn(['src/sim', 'src/search'])]) hash.update(sourceOf(file));
    const path = join(CACHE, `${world.replace('/', '-')}-${hash.digest('hex').slice(0, 12)}.executed.json`);
    if (!existsSync(path)) {
      console.error(`measuring what the world ${world} executes in ${this.#effort.seconds} s`);
      const { executed } = runClean({ ...this.#effort, worlds: [world], covers, casePath: casePathOf(world) });
      writeFileSync(path, JSON.stringify(executed));
    }
    this.#byWorld.set(world, JSON.parse(readFileSync(path, 'utf8')) as Record<string, Ranges>);
    return this.#of(world);
  }
}

function runClean(job: Job, runTrial = run): TrialResult {
  const result = runTrial(job);
  if ('crash' in result) throw new Error(`the search crashes without a mistake: ${result.crash}`);
  if (result.broken === undefined) return result;
  throw new Error(
    `a guarantee breaks without a mistake: ${result.broken.message}\nsee kontiki lab replay ${job.casePath}`,
  );
}

function run(job: Job): TrialResult | { crash: string } {
  mkdirSync(CACHE, { recursive: true });
  const { status, signal, stdout, stderr, error } = spawnSync(
    process.execPath,
    [...NODE_FLAGS, join(import.meta.dirname, 'trial.ts'), JSON.stringify(job)],
    { encoding: 'utf8', maxBuffer: OUTPUT_BYTES_MAX, timeout: 1000 * WALL_SECONDS_FACTOR * job.seconds },
  );
  if (error !== undefined) throw error;
  // V8 aborts when its heap is full. Any other signal came from outside and says nothing about the mutant.
  if (signal !== null && signal !== 'SIGABRT') throw new Error(`a trial was ended by ${signal}`);
  if (status === 0) return JSON.parse(stdout.trimEnd().split('\n').at(-1)!) as TrialResult;
  if (/^SyntaxError/m.test(stderr)) throw new Error(`a trial does not compile:\n${stderr}`);
  return { crash: /^(?:\w*(?:Error|Fault|ERROR)\b|FATAL|✘).*/m.exec(stderr)?.[0] ?? `exit code ${status}` };
}

/**
 * Executes an experiment's runs on all cores, with one worker process per core. A worker that stops sending heartbeats
 * is replaced.
 */
import { fork } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { errorMessageOf } from '#src/base/fault.ts';
import type { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import type { ExperimentRun, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { failedRunOutcome } from '#src/lab/measurement/failed-runs.ts';
import type { ShrunkFailingRun } from '#src/lab/measurement/results.ts';
import { claimCompileCacheDirectory } from '#src/host/compile-cache.js';

/**
 * The CPU time that a worker may use without sending a heartbeat. A worker sends a heartbeat every second unless a
 * user-written rule never returns.
 */
const SILENCE_MS_MAX = 20_000;

/**
 * The number of runs after which a worker is replaced. It reloads the experiment's modules for each run, and Node never frees
 * them.
 */
const READINGS_MAX = 500;

/** How often a run is begun whose worker dies, as under a limit of memory. Runs repeat exactly, so nothing is lost. */
const ATTEMPTS_MAX = 3;

const POLL_MS = 200;
/** The length of a tick in /proc (USER_HZ). */
const CPU_TICK_MS = 10;

/** Returns the CPU time that a process has used, or the real time if the system does not report CPU time. */
function cpuMsOf(pid: number | undefined): number {
  try {
    // Split after the last parenthesis, because the process name before it may contain any character.
    const fields = readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ').at(-1)?.split(' ') ?? [];
    return (Number(fields[11]) + Number(fields[12])) * CPU_TICK_MS;
  } catch {
    // The system has no /proc, or the process has just ended.
    return performance.now();
  }
}

export interface LabWorkerPoolOptions {
  count?: number;
  silenceMs?: number;
  /** Called after each run. */
  progress?: () => void;
  /** Called with the processor time that a worker has used in total. */
  spent?: (cpuMs: number) => void;
}

interface Answer {
  ready?: true;
  alive?: true;
  outcome?: ExperimentRunOutcome;
  shrunk?: ShrunkFailingRun | undefined;
}

/** A child process that executes one run after another. */
class Worker {
  readonly #child = fork(fileURLToPath(new URL('./worker.ts', import.meta.url)), {
    serialization: 'advanced',
    env: { NODE_COMPILE_CACHE: claimCompileCacheDirectory(), ...process.env },
  });
  readonly #silenceMs: number;
  #waiting: { answer: (answer: Answer) => void; gone: (why: string) => void } | undefined;
  #timer: NodeJS.Timeout | undefined;
  isSilent = false;
  readonly #isReady: Promise<void>;

  constructor(silenceMs: number) {
    this.#silenceMs = silenceMs;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#isReady = promise;
    this.#child.on('message', (answer: Answer) => {
      if (answer.ready === true) resolve();
      else if (answer.alive === true) this.#listen();
      else this.#waiting?.answer(answer);
    });
    this.#child.on('exit', (code, signal) => {
      const silent = `no sign of life for ${silenceMs / 1000} s`;
      this.#waiting?.gone(this.isSilent ? silent : `its process ended with ${signal ?? `code ${code}`}`);
      resolve();
    });
  }

  /** Sends a run to the worker and resolves with its response. Rejects with the reason if the process exits. */
  async ask(run: ExperimentRun, shrinks: boolean): Promise<Answer> {
    await this.#isReady;
    try {
      return await new Promise((resolve, reject) => {
        this.#waiting = { answer: resolve, gone: (why) => reject(new Error(why)) };
        if (!this.#child.connected) return reject(new Error('its process ended before the run'));
        this.#listen();
        this.#child.send({ run, shrinks }, (error) => error && reject(error));
      });
    } finally {
      this.#waiting = undefined;
      clearTimeout(this.#timer);
    }
  }

  cpuMs(): number {
    return cpuMsOf(this.#child.pid);
  }

  end(): void {
    if (this.#child.connected) this.#child.disconnect();
  }

  #listen(): void {
    clearTimeout(this.#timer);
    if (this.#waiting === undefined) return;
    const untilMs = cpuMsOf(this.#child.pid) + this.#silenceMs;
    const checkHeartbeat = (): void => {
      const leftMs = untilMs - cpuMsOf(this.#child.pid);
      if (leftMs > 0) this.#timer = setTimeout(checkHeartbeat, Math.max(POLL_MS, leftMs));
      else {
        this.isSilent = true;
        this.#child.kill('SIGKILL');
      }
    };
    this.#timer = setTimeout(checkHeartbeat, this.#silenceMs);
  }
}

/** Executes all runs of a campaign on worker processes, and resolves when none is left. */
export async function runCampaignOnWorkers(
  campaign: ExperimentCampaign,
  options: LabWorkerPoolOptions = {},
): Promise<void> {
  const { silenceMs = SILENCE_MS_MAX, progress = () => undefined } = options;
  const count = Math.min(options.count ?? availableParallelism(), Math.max(1, campaign.total));
  const work = async (): Promise<void> => {
    let worker: Worker | undefined;
    let readings = 0;
    const end = (): void => {
      if (worker !== undefined) options.spent?.(worker.cpuMs());
      worker?.end();
      worker = undefined;
      readings = 0;
    };
    const play = async (run: ExperimentRun, attempt = 1): Promise<ExperimentRunOutcome> => {
      const asked = (worker ??= new Worker(silenceMs));
      try {
        return (await asked.ask(run, false)).outcome!;
      } catch (error) {
        worker = undefined;
        const why = errorMessageOf(error);
        const { rules, core, policy, lifecycle } = run.variant;
        if (asked.isSilent && (rules ?? core ?? policy ?? lifecycle) !== undefined)
          return failedRunOutcome(run, 'hung', `${why}: a rule does not return`);
        if (attempt < ATTEMPTS_MAX) return await play(run, attempt + 1);
        return failedRunOutcome(run, 'not-started', `${why}, in ${attempt} attempts; fewer --workers need less memory`);
      }
    };
    for (let run = campaign.next(); run !== undefined; run = campaign.next()) {
      campaign.done(await play(run));
      progress();
      if ((run.variant.rules ?? run.variant.policy ?? run.variant.lifecycle) !== undefined) readings += 1;
      if (readings >= READINGS_MAX) end();
    }
    end();
  };
  await Promise.all(Array.from({ length: count }, work));
}

/**
 * Uses a worker process to shrink this run to the smallest test case with the same outcome. Returns undefined if there
 * is none.
 */
export async function shrinkFailingRunInWorker(run: ExperimentRun): Promise<ShrunkFailingRun | undefined> {
  const worker = new Worker(SILENCE_MS_MAX);
  try {
    return (await worker.ask(run, true)).shrunk;
  } catch {
    // Shrinking hangs, so the original run is reported without a smaller test case.
    return undefined;
  } finally {
    worker.end();
  }
}

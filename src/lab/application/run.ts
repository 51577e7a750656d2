/**
 * Plays one variant of an application experiment. A client writes the numbers 1, 2, 3 … all the time. After each fault
 * the run waits until the application works again, and reads the numbers back. Each acknowledged one must be there; one
 * whose write failed or timed out may be.
 */
import { errorMessageOf, Fault, isFault } from '#src/base/fault.ts';
import type { ApplicationExperiment } from './experiment.ts';
import { scheduleApplicationFaults, type ScheduledFault } from './schedule.ts';
import type { ApplicationRun, ApplicationTestbed, ClientAttempt, PlayedApplicationFault } from './testbed.ts';
import { missedExpectations } from './verdict.ts';

/** How long an application may take to start, which includes pulling its images. */
export const APPLICATION_START_MS = 300_000;
/** How long it may take to work again after a fault, unless a longer outage is expected. */
const RECOVERY_MS = 120_000;
/** How long a number must stay missing. A replica may be behind, and a false finding is worse than none. */
const SETTLE_MS = 5000;
const FAULT_FREE_MS = 2000;
const READ_TIMEOUT_MS = 30_000;
const POLL_MS = 250;
/** The least time from one write to the next, and from one probe or failed write to the next. */
const WRITE_PERIOD_MS = 20;
const RETRY_PERIOD_MS = 200;
const WRITES_MAX = 500_000;
/** The logs of a failure begin this long before its fault. */
const LOGS_BEFORE_MS = 2000;

export interface ApplicationRunOptions {
  seed: number;
  signal: Pick<AbortSignal, 'aborted'>;
  /** Called when a fault has been judged. */
  onFault?: (run: ApplicationRun) => void;
}

/** Never rejects: whatever keeps the run from going on is in its `end`. */
export const playApplication = (
  experiment: ApplicationExperiment,
  testbed: ApplicationTestbed,
  options: ApplicationRunOptions,
): Promise<ApplicationRun> => new ApplicationPlayer(experiment, testbed, options).play();

/** The application has failed, as opposed to the experiment. */
const APPLICATION_FAILED = 'LAB_APPLICATION_FAILED';

class ApplicationPlayer {
  readonly #experiment: ApplicationExperiment;
  readonly #testbed: ApplicationTestbed;
  readonly #options: ApplicationRunOptions;
  /** Its times are those of the testbed's clock until `play` returns. */
  readonly #run: ApplicationRun = { durationMs: 0, writes: [], probes: [], faults: [], notes: [] };
  #isOver = false;

  constructor(experiment: ApplicationExperiment, testbed: ApplicationTestbed, options: ApplicationRunOptions) {
    this.#experiment = experiment;
    this.#testbed = testbed;
    this.#options = options;
  }

  async play(): Promise<ApplicationRun> {
    const run = this.#run;
    const beganMs = this.#testbed.nowMs();
    const clients = [
      this.#repeat('write'),
      ...(this.#experiment.client.probe === undefined ? [] : [this.#repeat('probe')]),
    ];
    try {
      await this.#playWithoutFaults();
      await this.#playSchedule();
    } catch (error) {
      const hasFailed = isFault(error, APPLICATION_FAILED) && run.faults.length > 0;
      run.end = { outcome: hasFailed ? 'failed' : 'not-judged', reason: errorMessageOf(error) };
    }
    this.#isOver = true;
    const result = this.#soFar();
    await Promise.all(clients);
    const isBad = run.end !== undefined || missedExpectations(this.#experiment, result).length > 0;
    const logsSinceMs = isBad ? (run.faults.at(-1)?.fromMs ?? -Infinity) - LOGS_BEFORE_MS : undefined;
    const zeroMs = run.writes.find(({ isOk }) => isOk)?.atMs ?? beganMs;
    return shifted({ ...result, notes: await this.#testbed.notes(logsSinceMs) }, zeroMs);
  }

  #soFar(): ApplicationRun {
    const { writes, probes } = this.#run;
    return { ...this.#run, writes: [...writes], probes: [...probes], durationMs: this.#testbed.nowMs() };
  }

  async #repeat(command: 'write' | 'probe'): Promise<void> {
    const attempts = command === 'write' ? this.#run.writes : this.#run.probes;
    const { timeoutMs } = this.#experiment.client;
    while (!this.#isOver && attempts.length < WRITES_MAX) {
      const atMs = this.#testbed.nowMs();
      const { isOk, summary } = await this.#testbed.run(command, { timeoutMs, n: attempts.length + 1 });
      const latencyMs = this.#testbed.nowMs() - atMs;
      attempts.push({ atMs, latencyMs, isOk, summary });
      await this.#testbed.sleep(
        Math.max(0, (isOk && command === 'write' ? WRITE_PERIOD_MS : RETRY_PERIOD_MS) - latencyMs),
      );
    }
  }

  /** A client that is wrong without any fault would make every finding worthless. */
  async #playWithoutFaults(): Promise<void> {
    await this.#until('the application did not start', APPLICATION_START_MS, () => this.#whyNotWorking(-Infinity));
    await this.#testbed.sleep(FAULT_FREE_MS);
    const [first, ...others] = await this.#findLost();
    if (first !== undefined) {
      const which = `${first}${others.length === 0 ? '' : ` and ${others.length} more`}`;
      const advice = `'write' must fail unless it has stored $N, and 'read' must print every number`;
      const message = `without any fault, 'read' lacks the acknowledged number ${which} (its write: ${this.#run.writes[first - 1]?.summary}); ${advice}`;
      throw new Fault('LAB_CLIENT', message, 'never');
    }
    await this.#check();
  }

  async #playSchedule(): Promise<void> {
    for (const fault of scheduleApplicationFaults(this.#experiment.faults, this.#options.seed)) {
      await this.#playFault(fault);
      this.#options.onFault?.(this.#soFar());
      if (missedExpectations(this.#experiment, this.#soFar()).length > 0) return;
    }
    // An application may drop writes a moment after it works again, as when an old primary learns of its successor.
    await this.#testbed.sleep(SETTLE_MS);
    await this.#noteLost();
  }

  async #playFault({ entry, calmMs, draw }: ScheduledFault): Promise<void> {
    const { faults } = this.#run;
    const { kind, target, namespace } = entry.request;
    await this.#testbed.sleep(calmMs);
    this.#requireUninterrupted();
    const choices = entry.pods === 'one' ? await this.#testbed.podsOf(target, namespace) : [];
    const chosen = choices[draw % choices.length];
    const fromMs = this.#testbed.nowMs();
    const { pods, ended } = await this.#testbed.inject({
      ...entry.given,
      ...(chosen && { target: `pod/${chosen.name}`, namespace: chosen.namespace }),
      ...(kind === 'power' && { seed: draw }),
    });
    const fault: PlayedApplicationFault = { entry, pods, fromMs, toMs: fromMs, effects: [], lost: [] };
    faults.push(fault);
    fault.effects = await ended;
    fault.toMs = this.#testbed.nowMs();
    await this.#until('the application did not recover', this.#recoveryMs, () => this.#whyNotWorking(fault.toMs));
    await this.#noteLost();
    await this.#check();
  }

  /** Adds newly lost numbers to the latest fault. A number that has returned was not lost. */
  async #noteLost(): Promise<void> {
    const { faults } = this.#run;
    const lost = new Set(await this.#findLost());
    for (const earlier of faults.slice(0, -1)) earlier.lost = earlier.lost.filter((n) => lost.delete(n));
    faults.at(-1)!.lost = [...lost];
  }

  get #recoveryMs(): number {
    return Math.max(RECOVERY_MS, this.#experiment.expect.outageMs ?? 0);
  }

  /** The application works if all Pods that the faults name are ready, and a write and a probe begun after `sinceMs` succeeded. */
  async #whyNotWorking(sinceMs: number): Promise<string | undefined> {
    const { client, faults } = this.#experiment;
    const whyNot = (name: string, attempts: readonly ClientAttempt[]): string | undefined =>
      (attempts.findLast(({ isOk }) => isOk)?.atMs ?? -Infinity) > sinceMs
        ? undefined
        : `'${name}' fails: ${attempts.at(-1)?.summary ?? 'no answer'}`;
    const why = whyNot('write', this.#run.writes) ?? (client.probe && whyNot('probe', this.#run.probes));
    if (why) return why;
    for (const { target, from, namespace } of faults.map(({ request }) => request))
      for (const named of from === undefined ? [target] : [target, from]) {
        const unready = (await this.#testbed.podsOf(named, namespace)).find(({ isReady }) => !isReady);
        if (unready !== undefined) return `the Pod ${unready.name} is not ready`;
      }
    return undefined;
  }

  /** Returns the acknowledged numbers that reads lack. Only writes that ended before the first read began count. */
  async #findLost(): Promise<number[]> {
    const known = new Set(this.#run.faults.flatMap(({ lost }) => lost));
    let missing = this.#run.writes.flatMap(({ isOk }, at) => (isOk ? at + 1 : []));
    let settledMs: number | undefined;
    for (;;) {
      const beganMs = this.#testbed.nowMs();
      const found = await this.#read();
      missing = missing.filter((n) => !found.has(n));
      settledMs ??= this.#testbed.nowMs() + SETTLE_MS;
      if (missing.every((n) => known.has(n)) || beganMs >= settledMs) return missing;
      await this.#testbed.sleep(4 * POLL_MS);
    }
  }

  async #read(): Promise<Set<number>> {
    let words: string[] = [];
    const limitMs = this.#run.faults.length === 0 ? SETTLE_MS : this.#recoveryMs;
    await this.#until("'read' did not succeed", limitMs, async () => {
      const { isOk, stdout, summary } = await this.#testbed.run('read', {
        timeoutMs: Math.max(READ_TIMEOUT_MS, this.#experiment.client.timeoutMs),
      });
      if (!isOk) return summary;
      words = stdout.split(/\s+/).filter((word) => word !== '');
      // Some clients print an error and exit with 0. That must not count as an empty set.
      const odd = words.find((word) => !/^[1-9]\d*$/.test(word) || Number(word) > this.#run.writes.length + 1);
      return odd === undefined
        ? undefined
        : `it must print only numbers that were written, and printed '${odd.slice(0, 60)}' (${summary})`;
    });
    return new Set(words.map(Number));
  }

  async #check(): Promise<void> {
    if (this.#experiment.client.check === undefined) return;
    await this.#until("'check' did not succeed", SETTLE_MS, async () => {
      const { isOk, summary } = await this.#testbed.run('check', {
        timeoutMs: Math.max(READ_TIMEOUT_MS, this.#experiment.client.timeoutMs),
      });
      return isOk ? undefined : summary;
    });
  }

  /** Polls until `whyNot` has no objection. */
  async #until(failure: string, limitMs: number, whyNot: () => Promise<string | undefined>): Promise<void> {
    for (const endMs = this.#testbed.nowMs() + limitMs; ; await this.#testbed.sleep(POLL_MS)) {
      this.#requireUninterrupted();
      const why = await whyNot();
      if (why === undefined) return;
      if (this.#testbed.nowMs() < endMs) continue;
      // A cluster that is gone fails every command too, and is not the application's fault. This call then throws.
      await this.#testbed.podsOf('pod/any', 'default');
      throw new Fault(APPLICATION_FAILED, `${failure} within ${limitMs / 1000} s: ${why}`, 'never');
    }
  }

  #requireUninterrupted(): void {
    if (this.#options.signal.aborted) throw new Fault('LAB_INTERRUPTED', 'the run was interrupted', 'never');
    if (this.#run.writes.length >= WRITES_MAX)
      throw new Fault('LAB_CLIENT', `a run takes at most ${WRITES_MAX} writes; give it fewer faults`, 'never');
  }
}

function shifted(run: ApplicationRun, zeroMs: number): ApplicationRun {
  const shift = <T extends { atMs: number }>(all: readonly T[]): T[] =>
    all.map((one) => ({ ...one, atMs: one.atMs - zeroMs }));
  return {
    ...run,
    durationMs: run.durationMs - zeroMs,
    writes: shift(run.writes),
    probes: shift(run.probes),
    notes: shift(run.notes),
    faults: run.faults.map((one) => ({ ...one, fromMs: one.fromMs - zeroMs, toMs: one.toMs - zeroMs })),
  };
}

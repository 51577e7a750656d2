/**
 * The clients of an experiment on an application. They run the user's `write`, `read` and `probe` commands in a loop,
 * and record each result.
 */
import { missingInRead } from './anomalies.ts';
import { CommandMistakes } from './command-mistakes.ts';
import { toNumberRanges } from './number-ranges.ts';
import type { ApplicationExperiment } from './experiment.ts';
import type { ClientAttempt, ClientHistory, ClientRead } from './history.ts';
import { ReadComplaints } from './read-complaints.ts';
import { type RunControl, describeCommandFailure, runEndError } from './run-control.ts';
import type { ApplicationTestbed } from './testbed.ts';
import type { AttemptSeries } from './levels.ts';
import { stalledMsIn } from './stalls.ts';

/** The least time from one of a client's attempts to the next. Reading a whole set costs more than the others. */
const PERIOD_MS = { write: 20, register: 20, set: 100, probe: 200, retry: 200 };
const READ_TIMEOUT_MS = 30_000;
/** The time of a command includes the start of its processes, which varies widely on a busy machine. */
const SLOW_MS_MIN = 1000;
const ATTEMPTS_MAX = 500_000;

type Command = Parameters<ApplicationTestbed['run']>[0];

export class ApplicationClients {
  /** A write that is under way is listed as one that has failed. */
  readonly history: ClientHistory = { writes: [], reads: [], audits: [] };
  readonly probes: ClientAttempt[] = [];
  readonly mistakes: CommandMistakes;
  readonly #experiment: ApplicationExperiment;
  readonly #testbed: ApplicationTestbed;
  readonly #control: RunControl;
  readonly #complaints = new ReadComplaints();
  readonly #pending = new Set<ClientAttempt>();

  constructor(experiment: ApplicationExperiment, testbed: ApplicationTestbed, control: RunControl) {
    this.#experiment = experiment;
    this.#testbed = testbed;
    this.#control = control;
    this.mistakes = new CommandMistakes(testbed);
  }

  startWriting(): void {
    const { count, probe } = this.#experiment.client;
    for (let client = 1; client <= count; client += 1) this.#repeat(PERIOD_MS.write, () => this.#write(client));
    if (probe !== undefined) this.#repeat(PERIOD_MS.probe, () => this.#probe());
  }

  /** A single client of a set that may read stale numbers has nothing to find out between the audits. */
  get readers(): number {
    const { client, expect } = this.#experiment;
    return client.model === 'set' && client.count === 1 && expect.staleReads === undefined ? 0 : client.count;
  }

  startReading(): void {
    for (let reader = 1; reader <= this.readers; reader += 1)
      this.#repeat(PERIOD_MS[this.#experiment.client.model], () => this.read(reader));
  }

  /** The history so far, in which a write that is under way has lasted until now. */
  snapshot(): ClientHistory & { probes: ClientAttempt[] } {
    const { writes, reads, audits } = this.history;
    const nowMs = this.#testbed.nowMs();
    return {
      writes: writes.map((write) => (this.#pending.has(write) ? { ...write, latencyMs: nowMs - write.atMs } : write)),
      reads: [...reads],
      audits: [...audits],
      probes: [...this.probes],
    };
  }

  /** Says why no write, or no probe, that began after `sinceMs` has succeeded. */
  whyNotServed(sinceMs: number): string | undefined {
    const whyNot = (name: string, attempts: readonly ClientAttempt[]): string | undefined => {
      if ((attempts.findLast(({ isOk }) => isOk)?.atMs ?? -Infinity) > sinceMs) return undefined;
      const last = attempts.findLast((attempt) => !this.#pending.has(attempt));
      return last?.isOk === false ? describeCommandFailure(name, last.summary) : `'${name}' has not answered yet`;
    };
    const { count, probe } = this.#experiment.client;
    const ofWrites = count > 0 ? whyNot('write', this.history.writes) : undefined;
    return ofWrites ?? (probe === undefined ? undefined : whyNot('probe', this.probes));
  }

  /** For each command, the attempts of each client that repeats it, without those that a stall of Kontiki has spoiled. */
  series(): AttemptSeries[][] {
    const stalls = this.#testbed.stalls();
    const isSound = (one: ClientAttempt): boolean =>
      !this.#pending.has(one) && stalledMsIn(stalls, one) <= one.latencyMs / 2;
    const byClient = (noun: string, all: readonly ClientAttempt[], slowMsMin: number): AttemptSeries[] =>
      [...Map.groupBy(all.filter(isSound), ({ client }) => client)].map(([client, attempts], _, { length }) => ({
        noun: length === 1 ? noun : `${noun} of client ${client}`,
        attempts,
        slowMsMin,
      }));
    const reads = this.history.reads.filter(({ client }) => client > 0 || this.readers === 0);
    return [
      byClient('writes', this.history.writes, SLOW_MS_MIN),
      byClient('probes', this.probes, SLOW_MS_MIN),
      // Reading a set takes longer as it grows.
      byClient('reads', reads, this.#experiment.client.model === 'set' ? Infinity : SLOW_MS_MIN),
    ];
  }

  /** The client 0 reads for an audit. */
  async read(client: number): Promise<ClientRead> {
    const { model, timeoutMs } = this.#experiment.client;
    const isQuick = model === 'register' && client > 0;
    const { attempt, stdout, stderr } = await this.#attempt('read', {
      client,
      timeoutMs: isQuick ? timeoutMs : Math.max(READ_TIMEOUT_MS, timeoutMs),
    });
    let read: ClientRead = attempt.isOk ? this.#parseRead(attempt, stdout) : attempt;
    if (read.isOk && this.#complaints.isComplaint(stderr)) {
      const isEmpty = stdout.trim() === '';
      if (!isEmpty && missingInRead(this.history, read, read.atMs).length === 0) this.#complaints.learn(stderr);
      // An audit repeats a read that was cut short. If it stays short, the complaint is about data that is lost.
      else if (isEmpty || client > 0) read = { ...attempt, isOk: false, hasComplained: true };
    }
    this.history.reads.push(read);
    return read;
  }

  async check(): Promise<ClientAttempt> {
    const timeoutMs = Math.max(READ_TIMEOUT_MS, this.#experiment.client.timeoutMs);
    return (await this.#attempt('check', { client: 0, timeoutMs })).attempt;
  }

  #repeat(periodMs: number, once: () => Promise<ClientAttempt>): void {
    const loop = async (): Promise<never> => {
      for (;;) {
        const { isOk, latencyMs } = await once();
        if (Math.max(this.history.writes.length, this.history.reads.length, this.probes.length) >= ATTEMPTS_MAX)
          throw runEndError(
            'nobody',
            `a run takes at most ${ATTEMPTS_MAX} writes, reads or probes; give it fewer faults`,
          );
        await this.#control.sleep((isOk ? periodMs : PERIOD_MS.retry) - latencyMs);
      }
    };
    loop().catch((error: unknown) => this.#control.stop(error as Error));
  }

  async #write(client: number): Promise<ClientAttempt> {
    const { writes } = this.history;
    const begun = { client, atMs: this.#testbed.nowMs(), latencyMs: 0, isOk: false, summary: 'no answer yet' };
    const n = writes.push(begun);
    this.#pending.add(begun);
    const { attempt } = await this.#attempt('write', { client, n, timeoutMs: this.#experiment.client.timeoutMs });
    writes[n - 1] = attempt;
    this.#pending.delete(begun);
    return attempt;
  }

  async #probe(): Promise<ClientAttempt> {
    const { attempt } = await this.#attempt('probe', { client: 0, timeoutMs: this.#experiment.client.timeoutMs });
    this.probes.push(attempt);
    return attempt;
  }

  async #attempt(
    command: Command,
    options: { client: number; timeoutMs: number; n?: number },
  ): Promise<{ attempt: ClientAttempt; stdout: string; stderr: string }> {
    const atMs = this.#testbed.nowMs();
    const result = await this.#testbed.run(command, options);
    const { isOk, summary, stdout, stderr = '', lateMs } = result;
    this.mistakes.judgeResult(command, result);
    return {
      attempt: {
        client: options.client,
        atMs,
        latencyMs: this.#testbed.nowMs() - atMs,
        isOk,
        summary,
        ...(lateMs && { lateMs }),
      },
      stdout,
      stderr,
    };
  }

  #parseRead(attempt: ClientAttempt, stdout: string): ClientRead {
    const { writes } = this.history;
    const { client, expect } = this.#experiment;
    const words = stdout.split(/\s+/).filter((word) => word !== '');
    const refuse = (why: string): ClientRead => ({ ...attempt, isOk: false, summary: `${why} (${attempt.summary})` });
    // Some clients print an error and exit with 0. That must not count as an empty set.
    const odd = words.find((word) => !/^[1-9]\d*$/.test(word) || Number(word) > writes.length);
    if (odd !== undefined) {
      // No error message has zero bytes, or only numbers. Another replica's good answer must not make up for this one.
      const isAnswer = stdout.includes('\0') || words.every((word) => /^-?\d+$/.test(word));
      const refused = refuse(`it must print only numbers that were written, and printed '${odd.slice(0, 60)}'`);
      return isAnswer ? { ...refused, invented: JSON.stringify(odd.slice(0, 20)) } : refused;
    }
    if (client.model === 'register')
      return words.length > 1
        ? refuse('a register has one number, and it printed several')
        : { ...attempt, value: Number(words[0] ?? 0) };
    const printed = new Set<number>();
    const repeated = new Set<number>();
    for (const n of words.map(Number)) (printed.has(n) ? repeated : printed).add(n);
    const lacking = writes.flatMap((write, at) =>
      !printed.has(at + 1) && (write.isOk || this.#pending.has(write)) ? at + 1 : [],
    );
    return {
      ...attempt,
      lacks: toNumberRanges(lacking),
      repeats: toNumberRanges([...repeated].sort((a, b) => a - b)),
      ...(attempt.client === 0 && expect.reordered !== undefined && { order: toNumberRanges(printed) }),
    };
  }
}

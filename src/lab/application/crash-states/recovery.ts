/**
 * Checks that an application recovers from a power cut. It is started on one possible state of its disks, and must
 * accept a new write. One read must then return every number that the client had written and seen acknowledged before
 * the cut.
 *
 * The new write comes first for two reasons. It shows that the application has finished its recovery, so that an empty
 * answer of one that is still loading is not taken for a loss. And it lets `write` create a table that an early cut has
 * left out, so that `read` needs no case for that.
 *
 * But a write can also repair what the cut has lost, such as a pointer to the last record. So one read comes before it.
 * If only that read is wrong, `judgeWithoutWrite` tells an application that was still loading from one that needed the
 * write.
 */
import type { JournalCommits } from '#src/base/crash-states.ts';
import type { ApplicationExperiment } from '../experiment.ts';
import { ReadComplaints } from '../read-complaints.ts';
import { asProgress, describeCommandFailure, runEndError } from '../run-control.ts';
import type { ClientCommandResult } from '../testbed.ts';
import { firstOfTurn } from './record.ts';
import type { CrashTestbed, TestedState, CrashStateCheck } from './testbed.ts';
import { formatNumbers, showControls } from './wording.ts';
import { LastingErrors } from './lasting-errors.ts';

/** How long Kontiki may take to mount the claims and start a container. That time is not the application's. */
const CONTAINER_START_MS = 120_000;
/** How long an answer must stay wrong. A read may go to a part of the application that is still catching up. */
const SETTLE_MS = 3000;
const SHOWN_AFTER_MS = 5000;
const READ_TIMEOUT_MS = 30_000;
const NO_RECOVERY = 'no recovery';
const POLL_MS = { min: 20, max: 500 };

/** A `symptom` is the `reason` without its numbers and outputs. `complaints` has the first failure of each command. */
export type Recovery =
  | { type: 'good'; tookMs: number; exits: number; wasWrongBeforeWrite?: boolean }
  /** The application has answered, and has lost or invented a number. */
  | { type: 'wrong'; reason: string; symptom: string; complaints: string[]; lost: number[] }
  /** It has exited, or the client's commands keep failing. With `isLate`, it might have worked after a longer wait. */
  | {
      type: 'refused';
      reason: string;
      symptom: string;
      complaints: string[];
      isLate?: true;
      unclearAnswer?: string | undefined;
    };

export interface RecoveryLimits {
  ms: number;
  exits: number;
  settleMs?: number;
  /** How long the application must go on without an exit after its right answer. */
  uptimeMs?: number;
}

export class RecoveryJudge {
  readonly #experiment: Pick<ApplicationExperiment, 'client' | 'expect' | 'crashStates'>;
  readonly #testbed: CrashTestbed;
  readonly #signal: Pick<AbortSignal, 'aborted'>;
  readonly #onWait: (why: string) => void;
  /** No number is used twice in a run, because a command that has timed out may still reach a later state. */
  #numbers = { last: 0 };
  readonly #readComplaints = new ReadComplaints();
  readonly #errors: LastingErrors;

  constructor(
    experiment: Pick<ApplicationExperiment, 'client' | 'expect' | 'crashStates'>,
    testbed: CrashTestbed,
    { signal, onWait }: { signal: Pick<AbortSignal, 'aborted'>; onWait: (why: string) => void },
  ) {
    this.#experiment = experiment;
    this.#testbed = testbed;
    this.#signal = signal;
    this.#onWait = onWait;
    this.#errors = new LastingErrors({ runsInContainer: experiment.crashStates?.container !== undefined });
  }

  /** Returns a judge for another cluster of the same run. */
  forTestbed(testbed: CrashTestbed): RecoveryJudge {
    const judge = new RecoveryJudge(this.#experiment, testbed, { signal: this.#signal, onWait: this.#onWait });
    judge.#numbers = this.#numbers;
    return judge;
  }

  get lastNumber(): number {
    return this.#numbers.last;
  }

  takeNumber(): number {
    return (this.#numbers.last += 1);
  }

  /** Goes on from the numbers of an earlier run. */
  skipNumbersTo(n: number): void {
    this.#numbers.last = Math.max(this.#numbers.last, n);
  }

  /** Resolves when a container runs. @throws those of RUN_END_CODES, and of the testbed. */
  async start({ images }: Pick<TestedState, 'images'>, record?: JournalCommits): Promise<void> {
    await this.#testbed.start(images, record);
    for (const beganMs = this.#testbed.nowMs(); !(await this.#testbed.progress()).hasRun; await this.pause(beganMs)) {
      if (this.#testbed.nowMs() - beganMs < CONTAINER_START_MS) continue;
      const event = (await this.#testbed.notes()).findLast(({ lane, atMs }) => lane === 'Events' && atMs >= beganMs);
      throw runEndError(
        'nobody',
        `no container started within ${CONTAINER_START_MS / 1000} s: ${event?.label ?? 'no Event'}`,
      );
    }
  }

  /** Judges the application, which has been started on this state. Adds the checks that it makes to `applied`. */
  async judge(
    state: Omit<TestedState, 'images' | 'diskBytes'>,
    limits: RecoveryLimits,
    applied = new Set<CrashStateCheck>(),
  ): Promise<Recovery> {
    const beganMs = this.#testbed.nowMs();
    if (state.kind === 'crash') applied.add('recovery');
    this.#errors.noteStart();
    const trial: Trial = {
      state,
      applied,
      complaints: new Map(),
      symptom: NO_RECOVERY,
      written: undefined,
      wrong: undefined,
      whyNot: 'the Pod is not ready',
    };
    for (; ; await this.pause(beganMs)) {
      const { isReady, exits } = await this.#testbed.progress();
      if (isReady && (await this.#works(trial))) {
        this.#errors.noteRecovery();
        const tookMs = this.#testbed.nowMs() - beganMs;
        if (limits.uptimeMs) applied.add('uptime');
        if (await this.#staysUp({ exits, uptimeMs: limits.uptimeMs ?? 0 }))
          return { type: 'good', tookMs, exits, wasWrongBeforeWrite: trial.wasWrongBeforeWrite === true };
        trial.written = undefined;
        trial.whyNot = 'it has answered, and then exited';
        trial.complaints.set('uptime', `(${trial.whyNot})`);
      }
      const nowMs = this.#testbed.nowMs();
      if (nowMs - beganMs > SHOWN_AFTER_MS)
        this.#onWait(
          `waiting up to ${Math.round(limits.ms / 1000)} s for the application: ${asProgress(trial.whyNot)}`,
        );
      const complaints = [...trial.complaints.values()];
      const { unclearAnswer } = trial;
      const hasGivenUp = exits >= limits.exits;
      if (trial.wrong !== undefined) {
        if (nowMs - trial.wrong.sinceMs >= (limits.settleMs ?? SETTLE_MS))
          return { type: 'wrong', complaints, ...trial.wrong };
      } else if (hasGivenUp)
        return {
          type: 'refused',
          complaints,
          unclearAnswer,
          symptom: NO_RECOVERY,
          reason: `does not start: it has exited ${exits} times`,
        };
      // The controls have no limit of exits. They wait in full, and so show whether the application needs time to start.
      else if (limits.exits < Infinity && this.#errors.isLasting(nowMs))
        return {
          type: 'refused',
          complaints,
          unclearAnswer,
          symptom: trial.symptom,
          reason: `does not work: ${trial.whyNot}`,
        };
      else if (nowMs - beganMs >= limits.ms)
        return {
          type: 'refused',
          complaints,
          unclearAnswer,
          isLate: true,
          symptom: trial.symptom,
          reason: `does not work within ${Math.round(limits.ms / 1000)} s: ${trial.whyNot}`,
        };
    }
  }

  /** Judges the application, which has been started on this state once more, by reads alone. Returns undefined if it is good. */
  async judgeWithoutWrite(state: TestedState, { ms }: RecoveryLimits): Promise<Recovery | undefined> {
    let wrong: WrongAnswer | undefined;
    for (const beganMs = this.#testbed.nowMs(); this.#testbed.nowMs() - beganMs < ms; await this.pause(beganMs)) {
      const read = (await this.#testbed.progress()).isReady ? await this.#readBeforeWrite(state) : undefined;
      if (read === 'right') return undefined;
      wrong = read ?? wrong;
      this.#onWait(`waiting up to ${Math.round(ms / 1000)} s for a whole read without a new write`);
    }
    // After damage a refusal is allowed, and so a short answer must not pass for one.
    if (wrong !== undefined && (state.kind !== 'crash' || wrong.lost.length === 0)) {
      const { lost, symptom, reason } = wrong;
      return {
        type: 'wrong',
        complaints: [],
        lost,
        symptom: `${symptom} until the next write`,
        reason: `${reason}, until a new write comes`,
      };
    }
    const numbers = wrong === undefined ? '' : ` (${formatNumbers(wrong.lost)})`;
    const reason = `lacks acknowledged writes${numbers} for ${Math.round(ms / 1000)} s, and has them only after a new write`;
    return { type: 'refused', isLate: true, complaints: [], symptom: 'writes missing until the next write', reason };
  }

  /** Returns undefined if the read gives no answer. */
  async #readBeforeWrite(state: Trial['state']): Promise<WrongAnswer | 'right' | undefined> {
    const { client } = this.#experiment;
    // `n` sets $LAST_N in a cluster that has seen no write yet.
    const { isOk, stdout, stderr } = await this.#testbed.run('read', {
      n: this.lastNumber,
      timeoutMs: client.timeoutMs,
    });
    if (!isOk || this.#readComplaints.isComplaint(stderr)) return undefined;
    const { words, odd, garbage } = parseAnswer(stdout, state.kind);
    if (odd !== undefined) return garbage && { ...garbage, lost: [] };
    return this.#whatIsWrong({ state, written: undefined, applied: new Set() }, words.map(Number)) ?? 'right';
  }

  async #staysUp({ exits, uptimeMs }: { exits: number; uptimeMs: number }): Promise<boolean> {
    for (const beganMs = this.#testbed.nowMs(); this.#testbed.nowMs() - beganMs < uptimeMs;) {
      await this.pause(beganMs);
      if ((await this.#testbed.progress()).exits > exits) return false;
    }
    return true;
  }

  /** Waits for longer the longer the wait has lasted. Throws if the run was interrupted. */
  async pause(beganMs: number): Promise<void> {
    if (this.#signal.aborted) throw runEndError('nobody', 'the run was interrupted');
    const ms = (this.#testbed.nowMs() - beganMs) / 10;
    await this.#testbed.sleep(Math.min(POLL_MS.max, Math.max(POLL_MS.min, ms)));
  }

  async #works(trial: Trial): Promise<boolean> {
    const { client } = this.#experiment;
    const timeoutMs = Math.max(READ_TIMEOUT_MS, client.timeoutMs);
    const fails = (command: string, result: Partial<ClientCommandResult> & { summary: string }): false => {
      const { summary, isShellBroken } = result;
      this.#errors.noteFailure(result, this.#testbed.nowMs());
      if (isShellBroken) throw runEndError('instrument', `the client cannot run '${command}': ${summary}`);
      trial.whyNot = describeCommandFailure(command, showControls(summary));
      if (!trial.complaints.has(command)) trial.complaints.set(command, trial.whyNot);
      trial.symptom = command === 'write' ? NO_RECOVERY : `a failing '${command}'`;
      return false;
    };
    if (trial.written === undefined) {
      const before = trial.state.acknowledged.length > 0 ? await this.#readBeforeWrite(trial.state) : undefined;
      if (before !== undefined) trial.wasWrongBeforeWrite = before !== 'right';
      const n = this.takeNumber();
      const written = await this.#testbed.run('write', { n, client: 1, timeoutMs: client.timeoutMs });
      if (written.isOk) trial.written = n;
      else fails('write', written);
      // The application was still starting.
      if (written.isOk) trial.complaints.delete('write');
      // A damaged application may refuse writes, and still give a wrong answer to a read.
      if (!written.isOk && trial.state.kind === 'crash') return false;
    }
    const read = await this.#testbed.run('read', { timeoutMs });
    if (!read.isOk) return fails('read', read);
    const { words, odd, garbage } = parseAnswer(read.stdout, trial.state.kind);
    if (garbage !== undefined) {
      trial.wrong ??= { ...garbage, lost: [], sinceMs: this.#testbed.nowMs() };
      return false;
    }
    trial.unclearAnswer = odd && showControls(odd).slice(0, 60);
    if (odd !== undefined)
      return fails('read', { summary: `it printed '${odd.slice(0, 60)}', which is no number (${read.summary})` });
    if (words.length === 0 && this.#readComplaints.isComplaint(read.stderr)) return fails('read', read);
    const wrong = this.#whatIsWrong(trial, words.map(Number));
    if (wrong === undefined && words.length > 0) this.#readComplaints.learn(read.stderr);
    trial.wrong = wrong && { ...wrong, sinceMs: trial.wrong?.sinceMs ?? this.#testbed.nowMs() };
    if (wrong !== undefined || trial.written === undefined) return false;
    for (const command of ['probe', 'check'] as const) {
      if (client[command] === undefined) continue;
      trial.applied.add(command);
      const result = await this.#testbed.run(command, {
        timeoutMs: command === 'probe' ? client.timeoutMs : timeoutMs,
      });
      if (!result.isOk) return fails(command, result);
    }
    return true;
  }

  #whatIsWrong(
    { state: { acknowledged, unwritten }, written, applied }: Pick<Trial, 'state' | 'written' | 'applied'>,
    printed: readonly number[],
  ): WrongAnswer | undefined {
    const { lostWrites, duplicates = Infinity, reordered = Infinity } = this.#experiment.expect;
    const found = new Set<number>();
    const repeated = new Set<number>();
    for (const n of printed) (found.has(n) ? repeated : found).add(n);
    const lost = acknowledged.filter((n) => !found.has(n));
    const invented = [...found]
      .filter((n) => n < 1 || n > this.#numbers.last || (n >= unwritten.from && n <= unwritten.to))
      .sort((a, b) => a - b);
    // The writes of one turn may have any order, and a write that failed may have any place.
    const isAcknowledged = new Set([...acknowledged, written]);
    let latestTurn = 0;
    const late = [...found].filter((n) => {
      latestTurn = Math.max(
        latestTurn,
        n === written ? n : firstOfTurn(n, acknowledged, this.#experiment.client.count),
      );
      return n < latestTurn && isAcknowledged.has(n);
    });
    applied.add('duplicates');
    if (acknowledged.length > 0) applied.add('lostWrites').add('reordered');
    const rows: [isWrong: boolean, symptom: string, reason: string][] = [
      [
        lost.length > lostWrites,
        'lost writes',
        `has lost ${lost.length} of ${acknowledged.length} acknowledged writes (${formatNumbers(lost)})`,
      ],
      [
        invented.length > 0,
        'invented numbers',
        `answers with ${formatNumbers(invented)}, which nobody had written by then`,
      ],
      [
        written !== undefined && !found.has(written),
        'a lost new write',
        `acknowledges the write of ${written} after its recovery, and then does not have it`,
      ],
      [repeated.size > duplicates, 'duplicates', `has ${formatNumbers([...repeated])} twice`],
      [late.length > reordered, 'reordered writes', `lists ${formatNumbers(late)} after later writes`],
    ];
    const wrong = rows.filter(([isWrong]) => isWrong);
    if (wrong.length === 0) return undefined;
    return {
      lost: lost.length > lostWrites ? lost : [],
      symptom: wrong.map(([, symptom]) => symptom).join(' and '),
      reason: wrong.map(([, , reason]) => reason).join(', and '),
    };
  }
}

function parseAnswer(stdout: string, kind: TestedState['kind']) {
  const words = stdout.split(/\s+/).filter((word) => word !== '');
  const odd = words.find((word) => !/^-?\d+$/.test(word));
  return { words, odd, garbage: odd === undefined ? undefined : describeGarbage(words, odd, kind) };
}

/**
 * Some clients print an error and exit with 0, so `odd`, a word that is no number, need not be an answer. But no message has
 * zero bytes, and each has two letters in a row. A digit with a flipped bit does not.
 */
function describeGarbage(words: readonly string[], odd: string, kind: TestedState['kind']) {
  const answer = `answers with '${showControls(odd).slice(0, 60)}'`;
  if (odd.includes('\0')) return { symptom: 'zeros in the answer', reason: `${answer}, which has zero bytes` };
  if (kind === 'crash' || words.some((word) => /\p{L}{2}/u.test(word))) return undefined;
  return { symptom: 'garbage in the answer', reason: `${answer}, which is no number` };
}

interface WrongAnswer {
  reason: string;
  symptom: string;
  lost: number[];
}

interface Trial {
  /** A word that is no number, in the latest read that has exited with 0. */
  unclearAnswer?: string | undefined;
  state: Omit<TestedState, 'images' | 'diskBytes'>;
  /** The number that the application has taken after its recovery. */
  written: number | undefined;
  /** Set while the latest answer is wrong. */
  wrong: (WrongAnswer & { sinceMs: number }) | undefined;
  wasWrongBeforeWrite?: boolean;
  whyNot: string;
  complaints: Map<string, string>;
  symptom: string;
  applied: Set<CrashStateCheck>;
}

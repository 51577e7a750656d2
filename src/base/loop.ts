/**
 * Work that is done again and again: look, act, and after a pause once more. All loops of a node are of this kind, so that each
 * ends when it is stopped, never has two rounds at a time, goes on after a failure, and reports a streak of failures as a problem.
 */
import { messageOf } from './fault.ts';
import type { Clock, Log, Timer } from './ports/clock.ts';
import type { Companion, CompanionNeeds, Companions } from './ports/companions.ts';
import type { Connection } from './ports/http.ts';
import type { ProblemKind } from './ports/problems.ts';
import { createProblemReceiver, type ProblemMessage } from './problem-relay.ts';

export interface Loop {
  /**
   * Begins with a pause of this length, which is the usual one where none is named; with 0 the first round begins at once. Does
   * nothing while the loop runs.
   */
  start(firstMs?: number): void;
  /** No other round begins. One that is under way ends by itself, and its failure is not told. */
  stop(): void;
  /**
   * The next round begins after this time, if it would not come earlier. So many calls cause one round, and cannot put it off. A
   * round that is under way is followed by another. Does nothing while the loop is stopped.
   */
  soon(delayMs?: number): void;
}

export type LoopOptions = LoopTimes & (Fallible | Infallible);

interface LoopTimes {
  clock: Pick<Clock, 'after' | 'monotonicMs' | 'shared'>;
  /** One round. It may return the pause after it, where that is not the usual one. To be the last round it stops the loop. */
  look: () => Promise<number | void> | number | void;
  /**
   * The usual time from one round to the next, which the clock may move to a moment at which other loops have theirs; Infinity: a round
   * comes only when `soon` asks for it.
   */
  pauseMs: number;
  /** The pause after a failure; the usual one where none is named. It doubles with each further failure, up to `retryMsMax`. */
  retryMs?: number;
  /** As long as `retryMs` where none is named. */
  retryMsMax?: number;
}

interface Fallible {
  log: Log;
  /** What it means for users when rounds keep failing. The first round that succeeds ends the problem, and so does `stop`. */
  problem: ProblemKind;
  /** Handles a failed round, and learns when the next one comes. Absent: the first failure of a streak is logged. */
  failed?: (error: unknown, inMs: number) => void;
}

/** A round cannot fail. If it does, that is a bug, which ends the program. */
interface Infallible {
  log?: undefined;
  problem?: undefined;
  failed?: undefined;
}

export function createLoop(options: LoopOptions): Loop {
  const { clock, look, pauseMs, retryMs = pauseMs, retryMsMax = retryMs, failed, log, problem } = options;
  let state: 'stopped' | 'waiting' | 'looking' = 'stopped';
  let timer: Timer | undefined;
  /** While it waits: when the next round begins. */
  let dueMs = Infinity;
  /** In a round: the pause that others have asked for meanwhile. */
  let askedMs = Infinity;
  let failures = 0;
  /** Grows with each stop, so that a round from before it does not go on after the next start. */
  let run = 0;

  function wait(delayMs: number): void {
    state = 'waiting';
    timer?.cancel();
    dueMs = clock.monotonicMs() + delayMs;
    timer = delayMs === Infinity ? undefined : clock.after(delayMs, () => void round(run));
  }

  function endStreak(): void {
    failures = 0;
    log?.problems.ended(problem);
  }

  async function round(ofRun: number): Promise<void> {
    state = 'looking';
    askedMs = Infinity;
    let restMs: number;
    try {
      const told = look();
      // Most rounds of an idle node end at once, and to wait for them takes longer than they do.
      restMs = (told instanceof Promise ? await told : told) ?? clock.shared?.(pauseMs) ?? pauseMs;
      if (failures > 0 && ofRun === run) endStreak();
    } catch (error) {
      if (problem === undefined && failed === undefined) throw error;
      if (ofRun !== run) return;
      restMs = Math.min(retryMs * 2 ** failures, retryMsMax);
      failures += 1;
      log?.problems.failed(problem, messageOf(error));
      if (failed !== undefined) failed(error, restMs);
      else if (failures === 1) log?.warn(`${problem.part} failed; retrying`, { error: messageOf(error) });
    }
    if (ofRun === run) wait(Math.min(restMs, askedMs));
  }

  return {
    start(firstMs = pauseMs) {
      if (state !== 'stopped') return;
      if (firstMs === 0) void round(run);
      else wait(firstMs);
    },
    stop() {
      run += 1;
      state = 'stopped';
      timer?.cancel();
      endStreak();
    },
    soon(delayMs = 0) {
      if (state === 'looking') askedMs = Math.min(askedMs, delayMs);
      else if (state === 'waiting' && clock.monotonicMs() + delayMs < dueMs) wait(delayMs);
    },
  };
}

/** Resolves after this time. */
export const pause = (clock: Pick<Clock, 'after'>, ms: number): Promise<void> =>
  new Promise((resolve) => void clock.after(ms, resolve));

/** So many answers are awaited at a time, and are in memory besides those that have come. */
const AT_ONCE = 32;

/** One question to many nodes. Those that do not answer delay the others no longer than the question's own time limit. */
export interface Answered<T> {
  answers: { node: string; answer: T }[];
  /** Those without an answer, and the faults. */
  away: { node: string; error: unknown }[];
}

/** Asks each of the nodes. `ask` has a limit of time. Both lists are in the order of `nodes`. It never rejects. */
export async function askEach<T>(nodes: readonly string[], ask: (node: string) => Promise<T>): Promise<Answered<T>> {
  const told = new Map<string, { answer: T } | { error: unknown }>();
  const waiting = [...nodes];
  const lane = async (): Promise<void> => {
    for (let node = waiting.shift(); node !== undefined; node = waiting.shift())
      try {
        told.set(node, { answer: await ask(node) });
      } catch (error) {
        told.set(node, { error });
      }
  };
  await Promise.all(Array.from({ length: Math.min(AT_ONCE, nodes.length) }, lane));
  const result: Answered<T> = { answers: [], away: [] };
  for (const node of nodes) {
    const one = told.get(node)!;
    if ('answer' in one) result.answers.push({ node, answer: one.answer });
    else result.away.push({ node, error: one.error });
  }
  return result;
}

/** A process that ran this long did not die of a failed start, so that the next pause is short again. */
const STEADY_MS = 60_000;
/** A process is no longer a problem when it has run this long, and twice as long as the one that died before it. */
const RECOVERED_MS = 10_000;

export interface KeptCompanion {
  /** Starts the process after this time. Does nothing while it runs or waits for a start. */
  start(inMs?: number): void;
  /** The same, and does not wait for that time any more. */
  startNow(): void;
  /** Asks the process to end; see `Companion.end`. */
  stop(): void;
  /** A message while no process runs is lost, and so is its connection. */
  send(message: object, connection?: Connection): void;
  /** 'ended': it waits for its next start after a failure. */
  readonly state: 'stopped' | 'waiting' | 'running' | 'ended';
}

/** A process beside the node that is kept running. One that ends is started again, and is told all anew. */
export function keepCompanion(options: {
  companions: Companions;
  clock: Clock;
  log: Log;
  /** Of this program. */
  command: string;
  needs?: CompanionNeeds;
  /** `the relay`, for the log. */
  what: string;
  /** What it means for users when the process keeps dying. */
  problem: ProblemKind;
  /** The pause before it is started again; it doubles with each start that fails, up to the longest. */
  retryMs: number;
  retryMsMax: number;
  /** The first messages to each new process. If there are none yet, it fails, and is asked again. */
  first: () => object[] | Promise<object[]>;
  /** Gets all messages but the process's problems, which go to the node's list. */
  message: (message: unknown) => void;
  ended?: (why: string) => void;
}): KeptCompanion {
  const { companions, clock, log, command, needs, what, problem, retryMs, first } = options;
  const reported = createProblemReceiver(log.problems);
  let recovery: Timer | undefined;
  let state: KeptCompanion['state'] = 'stopped';
  let companion: Companion | undefined;
  /** Grows with each stop, which may come while the first messages are awaited. */
  let stops = 0;
  /** How long the last process ran before it died. */
  let lastRunMs = 0;
  let hasFailed = false;

  /** Returns the pause after a long run, and fails after a short one. */
  async function run(): Promise<number> {
    const before = stops;
    state = 'waiting';
    const told = first();
    const messages = told instanceof Promise ? await told : told;
    if (before !== stops) return 0;
    const beganMs = clock.monotonicMs();
    const end = Promise.withResolvers<number>();
    companion = companions.start(
      command,
      {
        message(message) {
          if ((message as { type?: unknown } | undefined)?.type === 'problem') reported.take(message as ProblemMessage);
          else options.message(message);
        },
        ended(why) {
          recovery?.cancel();
          reported.clear();
          companion = undefined;
          state = 'ended';
          options.ended?.(why);
          lastRunMs = Math.min(clock.monotonicMs() - beganMs, STEADY_MS);
          if (lastRunMs < STEADY_MS) end.reject(new Error(why));
          else {
            log.warn(`${what} ended; it is started again`, { why, inMs: retryMs });
            end.resolve(retryMs);
          }
        },
      },
      needs,
    );
    state = 'running';
    if (hasFailed) recovery = clock.after(Math.max(RECOVERED_MS, 2 * lastRunMs), () => log.problems.ended(problem));
    hasFailed = false;
    for (const message of messages) companion.send(message);
    return await end.promise;
  }

  const loop = createLoop({
    ...{ clock, log, problem, look: run, pauseMs: retryMs, retryMs, retryMsMax: options.retryMsMax },
    failed(error: unknown, inMs: number) {
      hasFailed = true;
      log.warn(`${what} ${state === 'ended' ? 'ended; it is started again' : 'does not start'}`, {
        why: messageOf(error),
        inMs,
      });
    },
  });

  return {
    start(inMs = 0) {
      if (state === 'stopped') state = 'waiting';
      loop.start(inMs);
    },
    startNow() {
      loop.stop();
      loop.start(0);
    },
    stop() {
      stops += 1;
      state = 'stopped';
      loop.stop();
      recovery?.cancel();
      reported.clear();
      companion?.end();
      companion = undefined;
    },
    send: (message, connection) => companion?.send(message, connection),
    get state() {
      return state;
    },
  };
}

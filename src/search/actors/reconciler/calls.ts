/**
 * Remembers the runs of a reconciler as a tree: each call leads, by its answer, to the next call. A state of the search holds
 * only the call at which a run waits. To learn what follows a new answer, the process runs again from the beginning.
 *
 * That is sound only if a run depends on nothing but its answers. Two things test it. Every repetition must make the same
 * calls as before, which shows chance, and what the process remembers of earlier runs. And `confirm` repeats each run in a
 * new process, which shows a run that relies on such a memory.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import { isRecord } from '#src/base/is-record.ts';
import { NotLearnedYet } from '../answers.ts';
import { type Mentions, type ObjectPool, type ObjectSlot, ObjectTable, sortedJson } from '../objects.ts';
import {
  parseReconcilerMessage,
  type ReconcilerCommand,
  type ReconcilerMessage,
  type ReconcilerPorts,
  ReconcilerProcess,
  reconcilerUnjudged,
} from './protocol.ts';
import { lineOfAnswer, type ReconcilerAnswer, type ReconcilerRequest, requestOfMessage } from './requests.ts';
import { ReconcilerClock, RUN_MS_MAX } from './timestamps.ts';

/** A reconcile that polls the API within itself would never end, since time stands still. */
const CALLS_MAX = 500;
const SLOW_RUNS_MAX = 3;
/** A run that has waited for longer is begun again, so that it ends within `RUN_MS_MAX`. */
const RESUME_MS_MAX = 2000;
const WITNESSES_AT_ONCE = 2;

/** What begins a run: an object to reconcile, or a change that the reconciler maps to such objects. */
export interface ReconcilerInput {
  /** Equal for equal inputs. */
  readonly key: string;
  readonly title: string;
  readonly nowMs: number;
  readonly message: () => object;
}

export interface ReconcilerCall {
  readonly id: number;
  readonly input: ReconcilerInput;
  /** The earlier calls of its run, each with its answer. */
  readonly before: readonly { call: ReconcilerCall; answer: ReconcilerAnswer }[];
  readonly message: ReconcilerMessage;
  readonly request: ReconcilerRequest;
  readonly mentions: Mentions;
  readonly next: Map<ReconcilerAnswer, ReconcilerCall>;
}

type Tape = Pick<ReconcilerCall, 'input' | 'before'>;

interface CallsSetup {
  readonly ports: ReconcilerPorts;
  readonly command: ReconcilerCommand;
  readonly pool: ObjectPool;
  readonly primary: ApiKind;
  readonly process: ReconcilerProcess;
}

export class ReconcilerCalls {
  /** The number of times that a process has begun a run. */
  runCount = 0;
  readonly #setup: CallsSetup;
  readonly #firsts = new Map<string, ReconcilerCall>();
  /** The last calls of the runs that no new process has repeated yet. */
  readonly #unconfirmed = new Set<ReconcilerCall>();
  /** The call at which the process waits now. */
  #waiting: { call: ReconcilerCall; clock: ReconcilerClock } | undefined;
  #callCount = 0;

  constructor(setup: CallsSetup) {
    this.#setup = setup;
  }

  /** Throws `NotLearnedYet`, like `after`. */
  first(input: ReconcilerInput): ReconcilerCall {
    const known = this.#firsts.get(input.key);
    if (known !== undefined) return known;
    throw new NotLearnedYet(async () => void this.#firsts.set(input.key, await this.#learn({ input, before: [] })));
  }

  after(call: ReconcilerCall, answer: ReconcilerAnswer): ReconcilerCall {
    const known = call.next.get(answer);
    if (known !== undefined) return known;
    const tape = { input: call.input, before: [...call.before, { call, answer }] };
    throw new NotLearnedYet(async () => void call.next.set(answer, await this.#learn(tape)));
  }

  /** Repeats each run in a process of its own. Faults: SIM_RECONCILER_UNJUDGED. */
  async confirm(goesOn: () => boolean): Promise<boolean> {
    const { ports, command, pool, process } = this.#setup;
    const again = { ...command, command: process.hello.again ?? command.command };
    const left = this.#unconfirmed.values();
    const work = async (): Promise<void> => {
      for (let call = left.next().value; call !== undefined && goesOn(); call = left.next().value) {
        const witness = await ReconcilerProcess.start(ports, again, pool.kinds.all);
        try {
          requireSameMessage(call, (await this.#play(witness, call, 'in a new process')).message, 'in a new process');
        } finally {
          witness.stop();
        }
        this.#unconfirmed.delete(call);
      }
    };
    await Promise.all(Array.from({ length: WITNESSES_AT_ONCE }, work));
    return this.#unconfirmed.size === 0;
  }

  async #learn(tape: Tape): Promise<ReconcilerCall> {
    const { pool, primary, process } = this.#setup;
    const { input, before } = tape;
    if (before.length === CALLS_MAX)
      throw reconcilerUnjudged(`${input.title} makes over ${CALLS_MAX} requests; let it requeue instead of polling`);
    const { message, clock } = (await this.#resume(tape)) ?? (await this.#play(process, tape, 'in a later run'));
    const request = requestOfMessage(message, pool, primary);
    const last = before.at(-1);
    const mentions = new Set([...(last?.call.mentions ?? []), ...mentionsOf(last?.answer)]);
    const call = { id: this.#callCount++, input, before, message, request, mentions, next: new Map() };
    this.#waiting = { call, clock };
    if (last !== undefined) this.#unconfirmed.delete(last.call);
    this.#unconfirmed.add(call);
    return call;
  }

  /** Goes on with the run that waits, if it is the right one, and its clock is still exact enough. */
  async #resume({ before }: Tape): Promise<{ message: ReconcilerMessage; clock: ReconcilerClock } | undefined> {
    const { ports, process } = this.#setup;
    const waiting = this.#waiting;
    const last = before.at(-1);
    if (last === undefined || waiting?.call !== last.call) return undefined;
    const { clock } = waiting;
    if (ports.wallMs() - clock.startMs > RESUME_MS_MAX) return undefined;
    const message = await exchange(process, clock, lineOfAnswer(last.call.message, last.call.request, last.answer));
    return ports.wallMs() - clock.startMs > RUN_MS_MAX ? undefined : { message, clock };
  }

  /** Runs from the beginning, and returns the message that follows the tape. */
  async #play(process: ReconcilerProcess, { input, before }: Tape, where: string) {
    const { wallMs } = this.#setup.ports;
    for (let attempt = 0; attempt < SLOW_RUNS_MAX; attempt += 1) {
      await process.abort();
      this.runCount += 1;
      const clock = new ReconcilerClock({ storyMs: input.nowMs, realMs: wallMs() });
      const isInTime = (): boolean => wallMs() - clock.startMs <= RUN_MS_MAX;
      let message = await exchange(process, clock, JSON.stringify(input.message()));
      for (const { call, answer } of before) {
        if (!isInTime()) break;
        requireSameMessage(call, message, where);
        message = await exchange(process, clock, lineOfAnswer(call.message, call.request, answer));
      }
      if (isInTime()) return { message, clock };
    }
    throw reconcilerUnjudged(`${input.title} takes over ${RUN_MS_MAX / 1000} s; let it requeue instead of sleeping`);
  }
}

const exchange = async (process: ReconcilerProcess, clock: ReconcilerClock, line: string): Promise<ReconcilerMessage> =>
  parseReconcilerMessage(clock.toStory(await process.exchange(clock.toReal(line))));

function mentionsOf(answer: ReconcilerAnswer | undefined): (string | ObjectSlot)[] {
  if (typeof answer !== 'object' || answer instanceof Error) return [];
  return (answer instanceof ObjectTable ? answer.versions : [answer]).flatMap(({ mentions }) => [...mentions]);
}

/** The text of an error may have an address in memory, and the objects to wake may come out of a map in any order. */
function comparablePartOf(message: ReconcilerMessage): unknown {
  if (!('done' in message)) return message;
  const { error, requeue = error !== undefined, wake = [] } = message.done;
  return { fails: error !== undefined, requeue, wake: wake.map(sortedJson).sort() };
}

function requireSameMessage(
  { input, before, message: first }: ReconcilerCall,
  second: ReconcilerMessage,
  where: string,
) {
  const a = comparablePartOf(first);
  const b = comparablePartOf(second);
  if (sortedJson(a) === sortedJson(b)) return;
  const was = describeMessage(first);
  const is = describeMessage(second);
  const difference =
    was === is ? `${was} has another ${firstDifferentPath(a, b)} ${where}` : `${was} is ${is} ${where}`;
  throw reconcilerUnjudged(
    `the reconciler keeps state, or depends on chance or on the order of a map: after the same answers, message ${before.length + 1} of ${input.title} differs: ${difference}. Derive it from objects, or use --target local`,
  );
}

function describeMessage(message: ReconcilerMessage): string {
  if ('random' in message) return 'a request for a seed';
  return 'done' in message ? 'its end' : `'${message.method} ${message.path}'`;
}

function firstDifferentPath(a: unknown, b: unknown, path: string[] = []): string {
  const isNested = (isRecord(a) && isRecord(b)) || (Array.isArray(a) && Array.isArray(b));
  if (!isNested) return path.join('.');
  const one = a as Record<string, unknown>;
  const other = b as Record<string, unknown>;
  const key = Object.keys({ ...one, ...other }).find((name) => sortedJson(one[name]) !== sortedJson(other[name]))!;
  return firstDifferentPath(one[key], other[key], [...path, key]);
}

/**
 * Memoizes the executions of a user's reconciler for all states of the model checker. To learn what follows a new
 * answer to an API call, the process runs again from the beginning.
 *
 * That is sound only if a run depends on nothing but its answers. Two things test it. Every repetition must make the
 * same calls as before, which shows chance, and what the process remembers of earlier runs. And `confirm` repeats each
 * run in a new process, which shows a run that relies on such a memory. A reconciler that fails either gets
 * live-calls.ts.
 */
import { isRecord } from '#src/base/is-record.ts';
import { sortedJson } from '../objects.ts';
import {
  type CallsSetup,
  exchangeInStoryTime,
  type ReconcilerCall,
  ReconcilerCallTree,
  type ReconcilerTape,
} from './call-tree.ts';
import {
  type ReconcilerMessage,
  type ReconcilerProcess,
  reconcilerUnjudged,
  reconcilerUnrepeatable,
} from './protocol.ts';
import { lineOfAnswer } from './requests.ts';
import { ReconcilerClock, RUN_MS_MAX } from './timestamps.ts';

const SLOW_RUNS_MAX = 3;
/** A run that has waited for longer is begun again, so that it ends within `RUN_MS_MAX`. */
const RESUME_MS_MAX = 2000;
const WITNESSES_AT_ONCE = 2;

export class ReconcilerCalls extends ReconcilerCallTree {
  readonly #process: ReconcilerProcess;
  /** The last calls of the runs that no new process has repeated yet. */
  readonly #unconfirmed = new Set<ReconcilerCall>();
  /** The call at which the process waits now. */
  #waiting: { call: ReconcilerCall; clock: ReconcilerClock } | undefined;

  constructor(setup: CallsSetup & { process: ReconcilerProcess }) {
    super(setup);
    this.#process = setup.process;
  }

  /** Repeats each run, or a sample of that size, in a process of its own. @throws SIM_RECONCILER_UNREPEATABLE. */
  async confirm(goesOn: () => boolean, sampleSize = Infinity): Promise<boolean> {
    const left = sampleOf([...this.#unconfirmed], sampleSize).values();
    const work = async (): Promise<void> => {
      for (let call = left.next().value; call !== undefined && goesOn(); call = left.next().value) {
        const witness = await this.setup.startProcess();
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

  protected async learn(tape: ReconcilerTape): Promise<ReconcilerCall> {
    const { message, clock } = (await this.#resume(tape)) ?? (await this.#play(this.#process, tape, 'in a later run'));
    const call = this.callOf(tape, message);
    const last = tape.before.at(-1);
    this.#waiting = { call, clock };
    if (last !== undefined) this.#unconfirmed.delete(last.call);
    this.#unconfirmed.add(call);
    return call;
  }

  /** Goes on with the run that waits, if it is the right one, and its clock is still exact enough. */
  async #resume({
    before,
  }: ReconcilerTape): Promise<{ message: ReconcilerMessage; clock: ReconcilerClock } | undefined> {
    const { ports } = this.setup;
    const process = this.#process;
    const waiting = this.#waiting;
    const last = before.at(-1);
    if (last === undefined || waiting?.call !== last.call) return undefined;
    const { clock } = waiting;
    if (ports.wallMs() - clock.startMs > RESUME_MS_MAX) return undefined;
    const message = await exchangeInStoryTime(
      process,
      clock,
      lineOfAnswer(last.call.message, last.call.request, last.answer),
    );
    return ports.wallMs() - clock.startMs > RUN_MS_MAX ? undefined : { message, clock };
  }

  /** Runs from the beginning, and returns the message that follows the tape. */
  async #play(process: ReconcilerProcess, { input, before }: ReconcilerTape, where: string) {
    const { wallMs } = this.setup.ports;
    for (let attempt = 0; attempt < SLOW_RUNS_MAX; attempt += 1) {
      await process.abort();
      this.runCount += 1;
      const clock = new ReconcilerClock({ storyMs: input.nowMs, realMs: wallMs() });
      const isInTime = (): boolean => wallMs() - clock.startMs <= RUN_MS_MAX;
      let message = await exchangeInStoryTime(process, clock, JSON.stringify(input.message()));
      for (const { call, answer } of before) {
        if (!isInTime()) break;
        requireSameMessage(call, message, where);
        message = await exchangeInStoryTime(process, clock, lineOfAnswer(call.message, call.request, answer));
      }
      if (isInTime()) return { message, clock };
    }
    throw reconcilerUnjudged(`${input.title} takes over ${RUN_MS_MAX / 1000} s; let it requeue instead of sleeping`);
  }
}

/** Takes the latest runs, which lead to a finding if there is one, and as many from all over the search. */
function sampleOf(calls: readonly ReconcilerCall[], size: number): readonly ReconcilerCall[] {
  if (calls.length <= size) return calls;
  const reconciles = calls.filter(({ before }) => before.length > 0);
  const stride = Math.ceil(calls.length / (size / 2));
  return [...new Set([...reconciles.slice(-size / 2), ...calls.filter((_, at) => at % stride === 0)])];
}

/** The text of an error may have an address in memory, and the objects to wake may come out of a map in any order. */
function comparablePartOf(message: ReconcilerMessage): unknown {
  if ('method' in message && message.contentType === 'application/json-patch+json')
    return { ...message, body: inSteadyOrder(message.body) };
  if (!('done' in message)) return message;
  const { error, requeue = error !== undefined, wake = [] } = message.done;
  return { fails: error !== undefined, requeue, wake: wake.map(sortedJson).sort() };
}

/** Sorts the operations of a JSON patch, which may come out of a map, if each has a field of its own. */
function inSteadyOrder(patch: unknown): unknown {
  if (!Array.isArray(patch) || !patch.every(isRecord)) return patch;
  const paths = patch.map(({ path, from }) => (from === undefined ? `${String(path)}/` : '/'));
  const matters = (path: string, at: number): boolean =>
    /\/(?:\d+|-)\/$/.test(path) || paths.some((other, otherAt) => otherAt !== at && other.startsWith(path));
  return paths.some(matters) ? patch : patch.map(sortedJson).sort();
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
  throw reconcilerUnrepeatable(
    `after the same answers, message ${before.length + 1} of ${input.title} differs: ${difference}`,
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

/**
 * The executions of a user's reconcile function as a tree: each API call leads, by its response, to the next call. A
 * state of the search holds only the call at which a run waits. calls.ts and live-calls.ts are the two ways to learn a
 * call from a process.
 */
import { deepEqual } from '#src/api/object.ts';
import { NotLearnedYet } from '../answers.ts';
import { type Mentions, type ObjectPool, type ObjectSlot, ObjectTable } from '../objects.ts';
import {
  parseReconcilerMessage,
  type ReconcilerMessage,
  type ReconcilerPorts,
  type ReconcilerProcess,
  reconcilerUnjudged,
} from './protocol.ts';
import { type ReconcilerAnswer, type ReconcilerRequest, requestOfMessage } from './requests.ts';
import type { ReconcilerClock } from './timestamps.ts';

/** A reconcile that polls the API within itself would never end, since time stands still. */
const CALLS_MAX = 500;

/** What begins a run: an object to reconcile, or a change that the reconciler maps to such objects. */
export interface ReconcilerInput {
  /** Equal for equal inputs. */
  readonly key: string;
  readonly title: string;
  readonly nowMs: number;
  readonly message: () => object;
  /** The number of the live process that gets it. */
  readonly instance?: number;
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

export type ReconcilerTape = Pick<ReconcilerCall, 'input' | 'before'>;

export interface CallsSetup {
  readonly ports: ReconcilerPorts;
  readonly pool: ObjectPool;
  readonly startProcess: () => Promise<ReconcilerProcess>;
}

export abstract class ReconcilerCallTree {
  /** The number of times that a process has begun a run. */
  runCount = 0;
  /** The time that the search has waited for its answers. */
  waitedMs = 0;
  protected readonly setup: CallsSetup;
  protected readonly firsts = new Map<string, ReconcilerCall>();
  #callCount = 0;

  constructor(setup: CallsSetup) {
    this.setup = setup;
  }

  /** Throws `NotLearnedYet`, like `after`. */
  first(input: ReconcilerInput): ReconcilerCall {
    const known = this.firsts.get(input.key);
    if (known !== undefined) return known;
    throw new NotLearnedYet(async () => void this.firsts.set(input.key, await this.#learnTimed({ input, before: [] })));
  }

  after(call: ReconcilerCall, answer: ReconcilerAnswer): ReconcilerCall {
    const known = call.next.get(answer);
    if (known !== undefined) return known;
    if (call.before.length === CALLS_MAX)
      throw reconcilerUnjudged(
        `${call.input.title} makes over ${CALLS_MAX} requests; let it requeue instead of polling`,
      );
    const tape = { input: call.input, before: [...call.before, { call, answer }] };
    throw new NotLearnedYet(async () => void call.next.set(answer, await this.#learnTimed(tape)));
  }

  async #learnTimed(tape: ReconcilerTape): Promise<ReconcilerCall> {
    const { wallMs } = this.setup.ports;
    const startMs = wallMs();
    const call = await this.learn(tape);
    this.waitedMs += wallMs() - startMs;
    return call;
  }

  /** Returns the call that follows a tape. */
  protected abstract learn(tape: ReconcilerTape): Promise<ReconcilerCall>;

  protected callOf({ input, before }: ReconcilerTape, message: ReconcilerMessage): ReconcilerCall {
    const request = requestOfMessage(message, this.setup.pool);
    const last = before.at(-1);
    const mentions = new Set([...(last?.call.mentions ?? []), ...mentionsOf(last?.answer)]);
    return { id: this.#callCount++, input, before, message, request, mentions, next: new Map() };
  }
}

export const exchangeInStoryTime = async (
  process: ReconcilerProcess,
  clock: ReconcilerClock,
  line: string,
): Promise<ReconcilerMessage> => parseReconcilerMessage(clock.toStory(await process.exchange(clock.toReal(line))));

/** Returns true if a run makes the same read for the third time in a row, and so waits for a change. */
export function isPolling({ request, message, before }: ReconcilerCall): boolean {
  if ((request.do !== 'get' && request.do !== 'list') || before.length < 2) return false;
  return before.slice(-2).every(({ call }) => deepEqual(call.message, message));
}

function mentionsOf(answer: ReconcilerAnswer | undefined): (string | ObjectSlot)[] {
  if (typeof answer !== 'object' || answer instanceof Error) return [];
  return (answer instanceof ObjectTable ? answer.versions : [answer]).flatMap(({ mentions }) => [...mentions]);
}

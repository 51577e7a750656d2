/**
 * Runs a reconciler that keeps state or is not deterministic in processes that live for one whole run of the model
 * checker, as on a cluster. No call is repeated. The tree of calls (call-tree.ts) only serves a step that is retried
 * after `NotLearnedYet`.
 *
 * A process cannot go back, so each state may be continued in only one way. The exception is a trial reconcile
 * ("rehearsal"), which is stopped before it changes anything. To the process it is a resync in which a request fails,
 * as may happen on a cluster.
 */
import { assert } from '#src/base/errors.ts';
import type { StateDraft } from '../state.ts';
import {
  exchangeInStoryTime,
  type ReconcilerCall,
  ReconcilerCallTree,
  type ReconcilerInput,
  type ReconcilerTape,
} from './call-tree.ts';
import type { ReconcilerProcess } from './protocol.ts';
import { lineOfAnswer } from './requests.ts';
import type { LiveReconcilerState } from './state.ts';
import { ReconcilerClock } from './timestamps.ts';

export class LiveReconcilerCalls extends ReconcilerCallTree {
  readonly #instances = new Map<
    number | undefined,
    { process: ReconcilerProcess; call: ReconcilerCall; clock: ReconcilerClock }
  >();

  /** Ends the processes of a whole run. */
  reset(): void {
    for (const { process } of this.#instances.values()) process.stop();
    this.#instances.clear();
    this.firsts.clear();
  }

  protected async learn(tape: ReconcilerTape): Promise<ReconcilerCall> {
    const last = tape.before.at(-1);
    if (last === undefined) return await this.#begin(tape);
    const instance = this.#instances.get(tape.input.instance);
    assert(instance?.call === last.call, `the live process waits where ${tape.input.title} goes on`);
    const line = lineOfAnswer(last.call.message, last.call.request, last.answer);
    instance.call = this.callOf(tape, await exchangeInStoryTime(instance.process, instance.clock, line));
    return instance.call;
  }

  async #begin(tape: ReconcilerTape): Promise<ReconcilerCall> {
    const { input } = tape;
    const process = this.#instances.get(input.instance)?.process ?? (await this.setup.startProcess());
    await process.abort();
    this.runCount += 1;
    const clock = new ReconcilerClock({ storyMs: input.nowMs, realMs: this.setup.ports.wallMs() });
    const call = this.callOf(tape, await exchangeInStoryTime(process, clock, JSON.stringify(input.message())));
    this.#instances.set(input.instance, { process, call, clock });
    return call;
  }
}

/** Does nothing unless the reconciler is live. */
export function changeLiveState(
  draft: StateDraft,
  change: (live: LiveReconcilerState) => Partial<LiveReconcilerState>,
): void {
  const { live } = draft.reconciler!;
  if (live !== undefined) draft.reconciler = { ...draft.reconciler!, live: { ...live, ...change(live) } };
}

/** For a live process no two inputs are equal. */
export function inputAt(draft: StateDraft, input: ReconcilerInput): ReconcilerInput {
  const { live } = draft.reconciler!;
  if (live === undefined) return input;
  const { instance, inputCount, rehearsal } = live;
  changeLiveState(draft, () => ({ inputCount: inputCount + 1 }));
  return { ...input, instance, key: `${instance} ${inputCount} ${input.key} ${rehearsal}` };
}

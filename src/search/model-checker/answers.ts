/**
 * The model checker's memoization: caches the results of production code by what it has read. The code runs against a
 * state, and all that it learns of that state it learns through recorded reads ("questions"). Being deterministic, it
 * asks the same next question after the same answers, so its runs form a tree. In another state the search only walks
 * down that tree, and runs the code again only where an answer is new. A rollout with a hundred thousand states needs
 * about a thousand runs.
 */
import { assert } from '#src/base/errors.ts';
import type { StateDraft } from './state.ts';

/** A question about a state, which may also change it. Equal answers must be identical, since they are keys of a Map. */
export type StateQuestion<Answer = unknown> = (draft: StateDraft) => Answer;

/** The questions of one run. */
export class Questioning {
  readonly asked: { question: StateQuestion; answer: unknown }[] = [];
  readonly #draft: StateDraft;
  readonly #given: readonly unknown[];

  /** `given` are the answers to the first questions, which have had their effect on the draft already. */
  constructor(draft: StateDraft, given: readonly unknown[] = []) {
    this.#draft = draft;
    this.#given = given;
  }

  ask<Answer>(question: StateQuestion<Answer>): Answer {
    const at = this.asked.length;
    const answer = at < this.#given.length ? (this.#given[at] as Answer) : question(this.#draft);
    this.asked.push({ question, answer });
    return answer;
  }
}

export class AnswerTree<Result> {
  #question: StateQuestion | undefined;
  #branches: Map<unknown, AnswerTree<Result>> | undefined;
  #result: Result | undefined;

  /** Returns the result for this state, or undefined if it is not known. The answers are appended to `answers`. */
  recall(draft: StateDraft, answers?: unknown[]): Result | undefined {
    if (this.#question === undefined) return this.#result;
    const answer = this.#question(draft);
    answers?.push(answer);
    return this.#branches?.get(answer)?.recall(draft, answers);
  }

  remember(asked: Questioning['asked'], result: Result, from = 0): void {
    const next = asked[from];
    const isSameRun = next === undefined ? this.#question === undefined : this.#result === undefined;
    assert(isSameRun, 'the code under test reads the same after the same answers; it keeps no state of its own');
    if (next === undefined) {
      this.#result = result;
      return;
    }
    this.#question ??= next.question;
    this.#branches ??= new Map();
    const branch = this.#branches.get(next.answer) ?? new AnswerTree<Result>();
    this.#branches.set(next.answer, branch);
    branch.remember(asked, result, from + 1);
  }
}

/**
 * Thrown by a step that needs the result of asynchronous code which has not run yet. The caller awaits `learn`, drops
 * its draft, and takes the step again. Steps thereby stay synchronous, which all but the first few thousand can be.
 */
export class NotLearnedYet {
  readonly learn: () => Promise<void>;

  constructor(learn: () => Promise<void>) {
    this.learn = learn;
  }
}

/** Calls `act` until it has all that it needs. The result is a promise only if something had to be learned. */
export function whenLearned<T>(act: () => T): T | Promise<T> {
  try {
    return act();
  } catch (error) {
    if (!(error instanceof NotLearnedYet)) throw error;
    return error.learn().then(() => whenLearned(act));
  }
}

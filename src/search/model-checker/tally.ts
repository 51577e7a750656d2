/** Coverage counters for all runs of one story: how often each check applied, and which faults happened. */
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import type { CheckAnswer, CheckCount, ExcuseCount } from '#src/sim/check.ts';
import { type ModuleCalls, isModuleUncalled, listUncalledParts } from '#src/sim/module-calls.ts';
import { awaitsDeletion, describeUnseenDeletion, type StepOf } from '#src/sim/story/steps.ts';
import type { GuaranteeViolation } from '#src/search/world.ts';
import { NO_LOST_NODE, NOT_AT_REST } from './guarantees.ts';
import type { StoryFacts } from './history.ts';
import type { ServiceReadiness } from './ready-pods.ts';
import {
  ACTOR_FAULT_NAMES,
  ACTOR_FAULTS,
  type ActorFaultCounts,
  type ActorStory,
  type StoryReconcilerSpec,
} from './story.ts';

/** What a check of a user's reconciler says beyond its answer. */
export interface AnswerFacts {
  /** As `Kind/name`. */
  readonly object: string;
  /** A further object that is wrong for the same reason. */
  readonly other?: string;
  /** Of a leak: the deleted object for which it was created. */
  readonly owner?: string;
  /** Of a reconcile that keeps failing. */
  readonly error?: string | undefined;
  /** Set by a comparison with the calm run. It is equal for equal differences. */
  readonly difference?: string;
  readonly isLostUpdate?: boolean;
}

export type StoryViolation = GuaranteeViolation & { readonly about?: AnswerFacts };

export interface StoryAnswer {
  readonly about?: AnswerFacts;
  readonly rule: string;
  /** The object that the answer is about, if the story names it. */
  readonly subject?: string | undefined;
  readonly answer: CheckAnswer;
  /** A line for the verdict. */
  readonly note?: string;
}

/** The answers for one state. Many states share it, so counting it must be cheap. */
export interface StateJudgement {
  /** Those that the story does not accept. */
  readonly violations: readonly StoryViolation[];
  readonly accepted: readonly GuaranteeViolation[];
  readonly applied: readonly CheckCount[];
  readonly excused: readonly ExcuseCount[];
}

/** Most states are not at rest, and most stories lose no node, so any other reason says more. */
const WEAK_REASONS = [undefined, ...[NOT_AT_REST, NO_LOST_NODE].map((one) => 'why' in one && one.why)];
const rankOfReason = (why: string | undefined): number =>
  WEAK_REASONS.includes(why) ? WEAK_REASONS.indexOf(why) : WEAK_REASONS.length;

export class StoryTally {
  /** The first violation of each accepted cause. */
  readonly accepted = new Map<string, GuaranteeViolation>();
  readonly models = new Set<string>();
  /** What the stored objects have had, and the search ignores (understood.ts). */
  readonly unmodelled = new Set<string>();
  /** Lines for the verdict about what the story has, and no run uses. */
  readonly notes = new Set<string>();
  /** The faults that a user's reconciler has had in some state. */
  readonly reconcilerFaults = new Set<string>();
  /** The entries of its `ignore` that have fitted a difference. */
  readonly matchedIgnores = new Set<StoryReconcilerSpec['ignore'][number]>();
  /** How often that reconciler has run, the kinds that it has changed, and the reconciles that have only failed. */
  reconciler:
    | { runCount: number; writtenKinds: string[]; neverSucceeded: { title: string; error: string }[] }
    | undefined;
  /** The waits for a deletion whose object no run has had so far. */
  readonly unseenDeletions: Set<StepOf<'wait'>>;
  /** True if the search took the choice of a node for unimportant, and then the Pods did not fit on one. */
  hasUntriedPlacements = false;
  /** Whether the search has put a Pod on the first of several equal nodes, and whether an invariant has read a Pod's node. */
  readonly nodeChoice = { isSkipped: false, isRead: false };
  readonly lifecycleCalls: ModuleCalls = {};
  /** For each Service, the first state with its fewest ready Pods. */
  readonly services = new Map<string, ServiceReadiness>();
  readonly #excuses = new Map<string, ExcuseCount>();
  readonly #story: ActorStory;
  /** For each rule its total under the subject undefined, and its count for each subject. */
  readonly #counts = new Map<string, Map<string | undefined, CheckCount>>();
  readonly #faults = new Set<ActorFaultCounts>();
  readonly #required = new Set<string>();
  #stepsTaken = 0;

  constructor(story: ActorStory) {
    this.#story = story;
    this.unseenDeletions = new Set(story.steps.filter(awaitsDeletion));
  }

  require(rule: string): void {
    this.#required.add(rule);
  }

  noteServices(measured: readonly ServiceReadiness[]): void {
    for (const one of measured) {
      const key = `${one.namespace} ${one.service}`;
      if (one.ready < (this.services.get(key)?.ready ?? Infinity)) this.services.set(key, one);
    }
  }

  excuses(): ExcuseCount[] {
    return [...this.#excuses.values()].filter(({ applied }) => applied > 0);
  }

  judge(answers: readonly StoryAnswer[]): StateJudgement {
    const { waive, accept = [], reconciler } = this.#story;
    const applied = new Set<CheckCount>();
    const excused = new Set<ExcuseCount>();
    const violations: GuaranteeViolation[] = [];
    const accepted: GuaranteeViolation[] = [];
    for (const { rule, subject, answer, note, about } of answers) {
      if (waive.includes(rule)) continue;
      if (note !== undefined) this.notes.add(note);
      const own = this.#countOf(rule, subject);
      for (const count of [own, this.#countOf(rule, undefined)])
        if (answer.is !== 'notApplicable') applied.add(count);
        else if (rankOfReason(answer.why) >= rankOfReason(count.whyNot)) count.whyNot = answer.why;
      if (answer.is === 'notApplicable' && answer.isExcuse)
        excused.add(
          this.#excuses.getOrInsert(`${own.name} ${answer.why}`, { name: own.name, why: answer.why, applied: 0 }),
        );
      if (answer.is === 'broken' && (reconciler?.only ?? own.name) === own.name)
        (matchesAnyWildcard(accept, own.name) ? accepted : violations).push({
          rule,
          message: answer.why,
          cause: own.name,
          ...(about && { about }),
        });
    }
    return { violations, accepted, applied: [...applied], excused: [...excused] };
  }

  /** Counts one visited state. */
  count({ applied, excused, accepted }: StateJudgement, { faults, told, reconcilerFault }: StoryFacts): void {
    if (reconcilerFault !== undefined) this.reconcilerFaults.add(reconcilerFault);
    this.#stepsTaken = Math.max(this.#stepsTaken, told);
    for (const count of applied) count.applied += 1;
    for (const count of excused) count.applied += 1;
    for (const one of accepted) this.accepted.getOrInsert(one.cause!, one);
    this.#faults.add(faults);
  }

  /** For a search that begins again. The faults and steps that have happened remain possible. Returns what undoes it. */
  resetCounts(): () => void {
    const counts = [...this.#counts.values(), this.#excuses].flatMap((byName): { applied: number }[] => [
      ...byName.values(),
    ]);
    const before = counts.map((count) => ({ count, ...count }));
    for (const count of counts) count.applied = 0;
    return () => {
      for (const { count, applied } of before) count.applied = Math.max(count.applied, applied);
    };
  }

  /** Returns true if the story asks for a check, a step or a fault that no run has reached so far. */
  hasUnreachedParts(): boolean {
    return this.doubts().length > 0 || this.checks().some(({ isRequired, applied }) => isRequired && applied === 0);
  }

  /** A rule that has applied to one object says nothing of another, so those that it never applied to are listed too. */
  checks(): CheckCount[] {
    for (const rule of this.#required) this.#countOf(rule, undefined).whyNot ??= 'the story has nothing of its kind';
    const counts = [...this.#counts].flatMap(([rule, bySubject]) => {
      const total = bySubject.get(undefined)!;
      const left = total.applied === 0 ? [] : [...bySubject.values()].filter(({ applied }) => applied === 0);
      return [total, ...left].map((count) => ({ ...count, isRequired: this.#required.has(rule) }));
    });
    return [...counts, ...listUncalledParts(this.lifecycleCalls)];
  }

  /** Names what the story has, and what never happened. */
  doubts(): string[] {
    if (this.#stepsTaken < this.#story.steps.length) return [`step ${this.#stepsTaken + 1} was never taken`];
    if (this.unseenDeletions.size > 0)
      return [...this.unseenDeletions].map((step) => describeUnseenDeletion(step, this.#story.steps));
    if (this.hasUntriedPlacements)
      return ['the Pods outgrew one node, and not every placement was tried; --target simulator takes that'];
    if (this.nodeChoice.isSkipped && this.nodeChoice.isRead)
      return [
        "an invariant has read a Pod's node, and all were on node-1; 'lab run' without --sample tries the other nodes",
      ];
    if (isModuleUncalled(this.lifecycleCalls))
      return [`nothing of ${this.#story.lifecycle} was ever called; give the story a step that reaches it`];
    return this.missedFaults().map(
      ({ name, most }) =>
        `${most === 0 ? 'no' : `only ${most}`} ${name} could happen in this story; ${most === 0 ? 'remove it from' : 'lower it in'} 'faults'`,
    );
  }

  /** Returns the faults that no run has had as often as the story allows. */
  missedFaults(): { name: string; most: number }[] {
    return ACTOR_FAULT_NAMES.flatMap((name) => {
      const most = this.#faults.values().reduce((count, faults) => Math.max(count, faults[name]), 0);
      return most >= this.#story.faults[name] ? [] : { name: ACTOR_FAULTS[name], most };
    });
  }

  #countOf(rule: string, subject: string | undefined): CheckCount {
    return this.#counts
      .getOrInsertComputed(rule, () => new Map())
      .getOrInsertComputed(subject, () => ({
        name: subject === undefined ? rule : `${rule} of ${subject}`,
        unit: 'state',
        applied: 0,
      }));
  }
}

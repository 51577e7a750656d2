/**
 * The built-in checks of a user's reconciler, which need no invariant from the user. All are evaluated once the cluster
 * has settled.
 */
import type { KubeObject } from '#src/api/object.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '#src/sim/check.ts';
import { shortenDifferentValues } from '#src/sim/story/different-values.ts';
import { CONVERGES, WAKE_UPS } from '../checks.ts';
import type { ObjectSlot } from '../objects.ts';
import type { ServiceAllocations } from '../service-allocations.ts';
import type { StateDraft } from '../state.ts';
import type { ActorStory } from '../story.ts';
import { hasOwner } from '../collector.ts';
import type { AnswerFacts, StoryAnswer } from '../tally.ts';
import { tellChange } from '../words.ts';
import { type EndComparer, EndComparison, type EndDifference, GENERATED_SUFFIX } from './end-comparison.ts';
import { type StoryReconciler, WAITS_MAX } from './reconciler.ts';
import { DELETIONS_COUNTED_MAX } from './state.ts';
import { failsOnOwnObject, refuseLimitsOfModel, saysNotFound } from './limits.ts';
import type { ReconcileTask } from './tasks.ts';
import { draftForRehearsal } from './worker.ts';
import { withoutTimesInNames } from './timestamps.ts';

export class ReconcilerGuarantees {
  readonly ends: EndComparison;
  readonly #story: ActorStory;
  readonly #reconciler: StoryReconciler;
  readonly #notes: Set<string>;
  /** For each task of the calm runs, its last error at rest, or undefined once it has rested without one. */
  readonly #calmErrors = new Map<string, string | undefined>();
  /** By the number of the user's steps, the objects that a check has found wrong in a calm run. */
  readonly #wrongInCalm = new Map<number, string[]>();

  constructor(
    story: ActorStory,
    reconciler: StoryReconciler,
    compareEnds: EndComparer,
    { notes, allocations }: { notes: Set<string>; allocations: ServiceAllocations },
  ) {
    this.ends = new EndComparison({ story, watches: reconciler.watches, compareEnds, allocations });
    this.#notes = notes;
    this.#story = story;
    this.#reconciler = reconciler;
    // A late create brings back what was rightly deleted. To delete that again loses nothing.
    reconciler.worker.isCleanup = (state, slot) => {
      const calm = this.ends.calmStateAt(state.history.facts.told);
      return (
        calm !== undefined &&
        calm.stored(slot) === undefined &&
        countDeletions(state, slot) >= countDeletions(calm, slot)
      );
    };
  }

  /**
   * The reconciles that failed whenever a calm run was at rest. If the story deletes their objects, no check sees that, and
   * a pass would cover none of their work.
   */
  listNeverSucceeded(): { title: string; error: string }[] {
    return [...this.#calmErrors].flatMap(([title, error]) => (error === undefined ? [] : { title, error }));
  }

  /** Throws `NotLearnedYet`. `hasCalmRuns` is false while those are still being played. */
  askAtRest(state: StateDraft, hasCalmRuns: boolean): StoryAnswer[] {
    const { told } = state.history.facts;
    const own = [...this.#askOfReconciles(state, hasCalmRuns), ...this.#askOfDeletions(state)];
    const wrong = own.flatMap(({ answer, about }) =>
      answer.is === 'broken' ? [about!.object, about!.other ?? ''] : [],
    );
    if (!hasCalmRuns) this.#wrongInCalm.set(told, wrong);
    const calm = hasCalmRuns ? this.ends.calmStateAt(told) : undefined;
    // A reconciler that acts every hour has done more or less, by how long the user has waited.
    if (calm === undefined || (calm.reconciler!.waitCount === WAITS_MAX && state.reconciler!.waitCount < WAITS_MAX))
      return own;
    // An object that is wrong on either side differs for that reason, which has its own finding.
    const known = new Set([...wrong, ...(this.#wrongInCalm.get(told) ?? [])]);
    const ends = this.#askOfEnd(state).filter(({ about }) => about === undefined || !known.has(about.object));
    return [...own, ...this.#askOfLostObjects(state, calm), ...ends];
  }

  #askOfReconciles(state: StateDraft, hasCalmRuns: boolean): StoryAnswer[] {
    const { worker, caches, watches, idleParts } = this.#reconciler;
    const { timed } = state.reconciler!;
    const next = this.#story.steps[state.history.facts.told];
    const tasks = new Set([...caches.listOwnTasks(draftForRehearsal(state, 'restart')), ...timed]);
    if (tasks.size === 0) return [{ rule: CONVERGES, answer: next === undefined ? HOLDS : NOT_OVER }];
    return [...tasks].flatMap((task) => {
      const { changed, end } = worker.rehearse(state, task);
      const isAsleep = changed !== undefined && !timed.includes(task);
      const woken = isAsleep
        ? broken(
            `a reconcile of ${task.title} would change ${changed.slot.title}, but nothing wakes it: ${tellChange(
              changed,
            )
              .replace(/^\S+ has/, 'it would get')
              .replace(/^\S+ is/, 'it would be')}`,
          )
        : HOLDS;
      // Until the story's end, it may wait for an object that the user has yet to create.
      const error = timed.includes(task) || end?.requeues === false ? end?.error : undefined;
      const isJudged = next === undefined || failsOnOwnObject(state, error);
      const isStuck = next === undefined ? error !== undefined : next.do === 'wait';
      refuseLimitsOfModel(state, {
        task,
        error,
        isCalmRunStuck: isStuck && !hasCalmRuns,
        primaries: watches.primaries,
        idleParts,
      });
      if (error !== undefined && !hasCalmRuns && !isJudged)
        this.#notes.add(
          `! at rest before step ${state.history.facts.told + 1}, the reconcile of ${task.title} fails: ${error}`,
        );
      if (!hasCalmRuns) this.#noteCalmError(task, isJudged ? undefined : error);
      const how = end?.requeues === true ? 'fails forever' : 'gives up';
      const ends = error === undefined ? HOLDS : broken(`the reconcile of ${task.title} ${how}: ${error}`);
      const why = changed === undefined ? this.#whyOnlyRestsHere(state, task) : undefined;
      if (why !== undefined) return [this.#answer(WAKE_UPS, task, HOLDS), this.#answer(CONVERGES, task, broken(why))];
      return [
        this.#answer(WAKE_UPS, task, woken, changed && { other: steadyTitleOf(changed.slot.title) }),
        isJudged
          ? this.#answer(CONVERGES, task, ends, { error, ...this.#lackOfDeleted(state, task, error) })
          : { rule: CONVERGES, answer: NOT_OVER },
      ];
    });
  }

  /** A reconcile may rightly keep failing if the user has deleted what it needs too early. A control then excuses it. */
  #lackOfDeleted({ history }: StateDraft, task: ReconcileTask, error = ''): { difference: string } | undefined {
    const deleted = this.#story.steps
      .slice(0, history.facts.told)
      .flatMap((step) => (step.do === 'delete' && step.target !== task.slot?.title ? step.target : []))
      .find((target) => saysNotFound(error, target.split('/')[1]!));
    return deleted === undefined ? undefined : { difference: `${task.title} lacks ${deleted}` };
  }

  #noteCalmError({ title }: ReconcileTask, error: string | undefined): void {
    const hasSucceeded = this.#calmErrors.has(title) && this.#calmErrors.get(title) === undefined;
    if (!hasSucceeded) this.#calmErrors.set(title, error);
  }

  /** Here the clock stands still and lists are sorted. A reconcile that needs either to change nothing does not rest in a cluster. */
  #whyOnlyRestsHere(state: StateDraft, task: ReconcileTask): string | undefined {
    const { worker } = this.#reconciler;
    const stamped = worker.findTimestampLoop(state, task);
    if (stamped !== undefined)
      return `each reconcile of ${task.title} renews a timestamp in ${stamped.title}, and that starts the next one`;
    const { changed } = worker.rehearse(state, task, { reversesLists: true });
    return (
      changed &&
      `a reconcile of ${task.title} changes ${changed.slot.title} when a cache lists in another order; sort the list: ${tellChange(changed)}`
    );
  }

  #askOfDeletions(state: StateDraft): StoryAnswer[] {
    const { told } = state.history.facts;
    const { made, deleted } = state.reconciler!;
    const hasDeleted = deleted.length > 0 || this.#story.steps.slice(0, told).some((step) => step.do === 'delete');
    const stuck = state.lanes.flatMap(({ store }) =>
      store.versions.filter(({ object }) => object.metadata?.deletionTimestamp),
    );
    const leaked = made.filter(
      // One that still has an owner is shared, and the garbage collector will remove it with the last.
      ({ slot, isOrphaned }) => isOrphaned && !hasOwner(state, state.stored(slot)!.object),
    );
    return [
      ...['finalizers', 'leaks'].map((rule) => ({
        rule,
        answer: hasDeleted ? HOLDS : notApplicable('nothing was deleted'),
      })),
      ...stuck.map(({ slot, object }) => {
        const why = `${slot.title} is never removed: it keeps the finalizer ${object.metadata?.finalizers?.join(', ')}`;
        return this.#answer('finalizers', slot, broken(why));
      }),
      ...leaked.map(({ slot, owner }) => {
        const why = `${slot.title} has outlived the ${owner!.title} for which it was created`;
        if (namesOwner(state.stored(slot)!.object, owner!))
          return this.#answer('leaks', slot, broken(why), { owner: owner!.title });
        const note = `! ${steadyTitleOf(slot.title)} stays after ${owner!.title}; it does not name that, and may be shared`;
        return { rule: 'leaks', answer: HOLDS, note };
      }),
    ];
  }

  /** An object that was deleted and made again looks as before, but a claim or a password has lost its content. */
  #askOfLostObjects(state: StateDraft, calm: StateDraft): StoryAnswer[] {
    const all = new Set([...state.reconciler!.deleted, ...calm.reconciler!.deleted]);
    if (all.size === 0) return [{ rule: 'deletions', answer: HOLDS }];
    return [...all].map((slot) => {
      const count = countDeletions(state, slot);
      const usual = countDeletions(calm, slot);
      if (usual === DELETIONS_COUNTED_MAX)
        return this.#answer('deletions', slot, notApplicable('it is deleted too often'));
      const why = `the reconciler has deleted ${slot.title} ${count === 1 ? 'once' : `${count} times`}, and in a calm run ${['never', 'once'][usual] ?? `${usual} times`}`;
      return this.#answer('deletions', slot, count > usual ? broken(why) : HOLDS, {
        difference: `${count} deletions of ${slot.title}`,
      });
    });
  }

  #askOfEnd(state: StateDraft): StoryAnswer[] {
    // The first becomes the headline, and a condition's status says more than its time.
    const isTime = ({ expected, found }: EndDifference): number => Number([expected, found].includes('<time>'));
    const differences = this.ends
      .listDifferences(state)
      .toSorted((a, b) => isTime(a) - isTime(b))
      .map(({ object, field, isLostUpdate, ignoredStep, ...values }): StoryAnswer => {
        const { expected, found } = shortenDifferentValues(values);
        const what = field === 'count' ? `there are ${found} of ${object}` : `${object} has ${field} ${found}`;
        const ignored = ignoredStep === undefined ? '' : `, where step ${ignoredStep} has no effect`;
        const subject = `${field} of ${object}`;
        return {
          rule: 'sameEnd',
          subject,
          answer: broken(`${what}, and in a calm run ${expected}${ignored}`),
          about: { object: object.replace(/\/.*\//, '/'), difference: `${subject} ${values.found}`, isLostUpdate },
        };
      });
    return [{ rule: 'sameEnd', answer: HOLDS }, ...differences];
  }

  #answer(
    rule: string,
    of: ObjectSlot | ReconcileTask,
    answer: CheckAnswer,
    about?: Partial<AnswerFacts>,
  ): StoryAnswer {
    const { title } = 'slot' in of ? (of.slot ?? of) : of;
    return { rule, subject: steadyTitleOf(of.title), answer, about: { object: steadyTitleOf(title), ...about } };
  }
}

const countDeletions = ({ reconciler }: StateDraft, slot: ObjectSlot): number =>
  reconciler!.deleted.filter((one) => one === slot).length;

const NOT_OVER = notApplicable('the story never ended');

/** A generated name differs between runs, so it cannot be part of a cause. */
const steadyTitleOf = (title: string): string => withoutTimesInNames(title).replace(GENERATED_SUFFIX, '*');

/** An object that serves all owners, such as a role or a configuration that is made on first use, names none of them. */
function namesOwner({ metadata, ...rest }: KubeObject, owner: ObjectSlot): boolean {
  const { name, labels, annotations, ownerReferences = [] } = metadata ?? {};
  const text = JSON.stringify([name, labels, annotations, { ...rest, apiVersion: '', kind: '' }]);
  return ownerReferences.length > 0 || new RegExp(`(?<![a-z\\d])${RegExp.escape(owner.name)}(?![a-z\\d])`).test(text);
}

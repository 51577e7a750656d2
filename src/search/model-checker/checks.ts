/**
 * Evaluates the built-in guarantees and a user's invariants on one cluster state, which comes from the model checker or
 * from simulated or real nodes.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { broken, notApplicable } from '#src/sim/check.ts';
import { askInvariant, invariantsOfModule, type StoryInvariant } from '#src/sim/story/invariants.ts';
import { manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';
import { AUTOSCALER_GUARANTEES } from './autoscaler-guarantees.ts';
import { BUDGET_GUARANTEES } from './budget-guarantees.ts';
import { CRON_JOB_GUARANTEES } from './cron-job-guarantees.ts';
import { DAEMON_SET_GUARANTEES } from './daemon-set-guarantees.ts';
import { FIELD_GUARANTEES } from './field-guarantees.ts';
import {
  type Guarantee,
  type GuaranteedKind,
  podsOf,
  type StoryView,
  WAITS_FOR_POD,
  WORKLOAD_GUARANTEES,
} from './guarantees.ts';
import { IDLE_DEPLOYMENT_GUARANTEES } from './idle/deployments.ts';
import { JOB_FAILURE_GUARANTEES } from './idle/job-failures.ts';
import { IDLE_JOB_GUARANTEES } from './idle/jobs.ts';
import { IDLE_NODE_GUARANTEES } from './idle/nodes.ts';
import { IDLE_DAEMON_SET_GUARANTEES } from './idle/owners.ts';
import { IDLE_SERVICE_GUARANTEES } from './idle/services.ts';
import { IDLE_STATEFUL_SET_GUARANTEES } from './idle/stateful-sets.ts';
import { checkReadyPods, READY_PODS, type ServiceReadiness } from './ready-pods.ts';
import { type ActorStory, storyError } from './story.ts';
import type { StoryAnswer, StoryTally } from './tally.ts';
import { VOLUME_GUARANTEES } from './volumes.ts';

export const STORY_GUARANTEES = [
  ...WORKLOAD_GUARANTEES,
  ...FIELD_GUARANTEES,
  ...DAEMON_SET_GUARANTEES,
  ...BUDGET_GUARANTEES,
  ...CRON_JOB_GUARANTEES,
  ...AUTOSCALER_GUARANTEES,
  ...VOLUME_GUARANTEES,
  ...IDLE_DEPLOYMENT_GUARANTEES,
  ...IDLE_STATEFUL_SET_GUARANTEES,
  ...IDLE_DAEMON_SET_GUARANTEES,
  ...IDLE_JOB_GUARANTEES,
  ...JOB_FAILURE_GUARANTEES,
  ...IDLE_SERVICE_GUARANTEES,
  ...IDLE_NODE_GUARANTEES,
];
/** The guarantee that every fair run ends, and in what was asked for. */
export const CONVERGES = 'converges';
/** The guarantee that an actor with something to do has been woken. */
export const WAKE_UPS = 'wakeUps';
/** The guarantee that each `wait` and `drain` of the story ends. */
export const WAITS = 'waits';
const BUILT_IN = [...new Set(STORY_GUARANTEES.map(({ name }) => name)), WAKE_UPS, WAITS];
/** Files of earlier releases may have an invariant with the name of any other guarantee, and it then takes that one's place. */
const RESERVED = [...WORKLOAD_GUARANTEES.map(({ name }) => name), WAKE_UPS, WAITS];
/** Those of a story with a user's reconciler (reconciler/guarantees.ts). It edits workloads itself, so the others would blame it. */
const OF_RECONCILERS = [CONVERGES, WAKE_UPS, 'finalizers', 'leaks', 'deletions', 'sameEnd', WAITS];

export class StoryChecks {
  /** The names of the checks that are not waived. */
  readonly names: readonly string[];
  readonly #guarantees: readonly Guarantee[];
  readonly #own: [string, StoryInvariant][];
  readonly #readyPods: Readonly<Record<string, number>>;
  readonly #tally: StoryTally;
  readonly #named: ReadonlySet<string>;

  /** `module` has the exports of the story's `invariants`. @throws LAB_INVARIANT; SIM_STORY for a wrong name. */
  constructor(story: ActorStory, module: Record<string, unknown> | undefined, tally: StoryTally) {
    const { invariants, waive, require = [], readyPods = {} } = story;
    this.#readyPods = readyPods;
    this.#tally = tally;
    const expected = Object.keys(readyPods).length > 0 ? [READY_PODS] : [];
    this.#own = invariants === undefined ? [] : Object.entries(invariantsOfModule(invariants, module?.['default']));
    // Releases have ignored the other exports, and they may be helpers, so they can neither act nor be refused.
    for (const [name, one] of Object.entries(module ?? {}))
      if (name !== 'default' && typeof one === 'function' && !this.#own.some(([, own]) => own === one))
        tally.notes.add(
          `! the export '${name}' of ${invariants} is not checked; if it is an invariant, add it to 'export default'`,
        );
    this.#named = new Set(manifestsOfStory(story).map(titleOfObject));
    const ownNames = this.#own.map(([name]) => name);
    const replaced = ownNames.filter((name) => BUILT_IN.includes(name) && !RESERVED.includes(name));
    for (const name of story.reconciler === undefined ? replaced : [])
      tally.notes.add(`! the invariant '${name}' replaces the built-in guarantee; rename it to check both`);
    this.#guarantees = STORY_GUARANTEES.filter(({ name }) => !replaced.includes(name));
    const builtIn =
      story.reconciler === undefined ? BUILT_IN.filter((name) => !replaced.includes(name)) : OF_RECONCILERS;
    const all = [...builtIn, ...expected, ...ownNames];
    for (const name of ownNames.filter((one) => builtIn.includes(one)))
      throw storyError(story, `the invariant '${name}' has the name of a built-in one; rename it`);
    for (const [field, names] of Object.entries({ waive, require }))
      for (const name of names.filter((one) => !all.includes(one)))
        throw storyError(story, `'${field}' has '${name}'; the guarantees are ${all.join(', ')}`);
    this.names = all.filter((name) => !waive.includes(name));
    for (const name of [...require, ...expected, ...ownNames]) if (this.names.includes(name)) tally.require(name);
  }

  askGuarantees(view: StoryView): StoryAnswer[] {
    return this.#guarantees.flatMap((one) =>
      view.all(one.kind).flatMap((object) => {
        const answer = one.check(object, view);
        if (answer === undefined) return [];
        const title = titleOfObject(object);
        // A generated name differs between runs and engines, so it cannot be part of a cause.
        const subject = this.#named.has(title) ? title : undefined;
        const isEnd = view.isQuiet && view.facts.told === view.story.steps.length;
        if (one.name === CONVERGES && answer === WAITS_FOR_POD && isEnd && subject !== undefined)
          return answerForExcusedEnd(subject, view.story);
        return { rule: one.name, subject, answer: answer.is === 'broken' ? broken(`${title} ${answer.why}`) : answer };
      }),
    );
  }

  /** Also notes the numbers for the verdict. */
  askOfServices(measured: readonly ServiceReadiness[]): StoryAnswer[] {
    this.#tally.noteServices(measured);
    return Object.entries(this.#readyPods).flatMap(([subject, expected]) => {
      const answers = measured.filter(({ service }) => service === subject).map((one) => checkReadyPods(one, expected));
      if (answers.length === 0) answers.push(notApplicable('it never had a ready Pod at rest'));
      return answers.map((answer) => ({ rule: READY_PODS, subject, answer }));
    });
  }

  /** @throws LAB_INVARIANT. */
  askInvariants({ isQuiet, facts }: StoryView, listObjects: () => readonly KubeObject[]): StoryAnswer[] {
    if (this.#own.length === 0) return [];
    const state = { objects: listObjects(), isQuiet, faults: facts.faults };
    return this.#own.map(([rule, invariant]) => ({ rule, answer: askInvariant(rule, invariant, state) }));
  }
}

/** Adds why a Pod waits to each finding that something does not end. The Pods of its subject come first. */
export function withWaitingPods(
  answers: readonly StoryAnswer[],
  view: StoryView,
  whyWaits: (pod: Pod) => string | undefined,
): StoryAnswer[] {
  return answers.map((one) => {
    const { rule, subject = '', answer } = one;
    if (answer.is !== 'broken' || !(rule === CONVERGES || rule === WAITS || (rule === READY_PODS && view.isQuiet)))
      return one;
    const owner = view.all(subject.split('/')[0] as GuaranteedKind).find((object) => titleOfObject(object) === subject);
    const own = owner === undefined ? [] : owner.kind === 'Pod' ? [owner as Pod] : podsOf(owner, view);
    const pod = [...own, ...view.all<Pod>('Pod')].find((each) => whyWaits(each) !== undefined);
    return pod === undefined
      ? one
      : { ...one, answer: broken(`${answer.why}; ${titleOfObject(pod)} waits: ${whyWaits(pod)}`) };
  });
}

/**
 * No controller is to blame for a Pod that the story has made unready or lost. But `converges` has held in other states,
 * such as the first, so its count would hide that this end is stuck.
 */
function answerForExcusedEnd(subject: string, { require = [] }: ActorStory): StoryAnswer {
  const why = `${subject} can end waiting for a Pod that is lost or never ready`;
  if (require.includes(CONVERGES)) return { rule: CONVERGES, subject, answer: broken(why) };
  const note = `! ${why}; 'require: [converges]' makes that a finding`;
  return { rule: CONVERGES, subject, answer: WAITS_FOR_POD, note };
}

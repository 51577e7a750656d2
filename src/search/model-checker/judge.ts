/**
 * Evaluates the built-in guarantees and a user's invariants on the states that the model checker reaches in one
 * story, and memoizes the results.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { broken, HOLDS } from '#src/sim/check.ts';
import { type StoryChecks, WAITS, WAKE_UPS, withWaitingPods } from './checks.ts';
import { isGarbage } from './collector.ts';
import { listNewlyRolledOutDaemonSets } from './daemon-set-guarantees.ts';
import { type GuaranteedKind, type StoryView, listNewlyRolledOut, isPendingPod, podsOf } from './guarantees.ts';
import {
  LANE_KINDS,
  type LaneKind,
  laneOfKind,
  type ObjectPool,
  type ObjectSlot,
  type ObjectVersion,
  remembered,
} from './objects.ts';
import { withScaledVersions } from './periodic.ts';
import { withWatchedNodeName } from './placement.ts';
import { listServing, measureServices } from './ready-pods.ts';
import { factsAfterRecovery } from './recovery.ts';
import type { ActorsState, StateDraft } from './state.ts';
import { type ActorStory, neverBecomesReady } from './story.ts';
import type { StorySurroundings } from './surroundings.ts';
import type { StateJudgement, StoryAnswer, StoryTally } from './tally.ts';
import { listUnmodelled, listUnmodelledEffects } from './understood.ts';
import type { StoryUser } from './user.ts';

interface JudgeSetup {
  readonly story: ActorStory;
  readonly pool: ObjectPool;
  readonly user: StoryUser;
  readonly surroundings: StorySurroundings;
  readonly checks: StoryChecks;
  readonly tally: StoryTally;
}

interface Rest {
  /** True if no process can act, although a timer may still fire. */
  readonly isIdle: boolean;
  readonly isQuiet: boolean;
  /** An actor that has something to write in an idle state. */
  readonly asleep: string | undefined;
  /** In a story with a user's reconciler: what its guarantees say of this state. */
  readonly ofReconciler?: readonly StoryAnswer[] | undefined;
}

export class StoryJudge {
  /** True once the objects of `setup` have come to rest. */
  isEstablished = false;
  readonly #setup: JudgeSetup;
  /** The uids of the workloads of `setup` whose Pods wait for something that a step may bring. */
  readonly #heldUp = new Set<string | undefined>();
  #servingAfterSetup: readonly string[] = [];
  readonly #examined = new Set<ObjectVersion>();
  readonly #judgements = new Map<string, StateJudgement>();

  constructor(setup: JudgeSetup) {
    this.#setup = setup;
    for (const name of listUnmodelledEffects(setup.story)) setup.tally.unmodelled.add(name);
  }

  /** Ends the setup, which has come to rest in this state. */
  establish(state: ActorsState): void {
    const view = this.#viewOf(state, true);
    for (const one of [...view.all('Deployment'), ...view.all('StatefulSet')])
      if (podsOf(one, view).some(isPendingPod)) this.#heldUp.add(one.metadata?.uid);
    this.#servingAfterSetup = listServing(view);
    this.isEstablished = true;
  }

  /** Many states have the same store, so each judgement is remembered. */
  judge(state: StateDraft, { isIdle, isQuiet, asleep, ofReconciler }: Rest): StateJudgement {
    let key = `${state.history.id} ${isIdle} ${isQuiet} ${asleep} ${this.isEstablished}`;
    for (const { store } of state.lanes) key += ` ${store.id}`;
    if (ofReconciler?.length) key += JSON.stringify(ofReconciler);
    return remembered(this.#judgements, key, () => {
      const { story, checks, tally, user } = this.#setup;
      this.#noteUnmodelled(state);
      const view = { ...this.#viewOf(state, isQuiet), isIdle };
      const woken =
        asleep === undefined ? HOLDS : broken(`${asleep} has something to write, but no change has woken its actor`);
      const answers = ofReconciler
        ? [...ofReconciler]
        : [...(isIdle ? [{ rule: WAKE_UPS, answer: woken }] : []), ...checks.askGuarantees(view)];
      const whyWaits = (pod: Pod) => this.#setup.surroundings.whyPodWaits(state, pod);
      // The rest describes the story. While `setup` is being created, there is no ready Pod yet, for example.
      if (!this.isEstablished) return tally.judge(withWaitingPods(answers, view, whyWaits));
      if (isQuiet && story.steps.some((step) => step.do === 'wait' || step.do === 'drain')) {
        const lack = user.waitOf(state)?.lack;
        answers.push({ rule: WAITS, answer: lack === undefined ? HOLDS : broken(`${lack}, and nothing more happens`) });
      }
      answers.push(...this.#askOfServices(state, view));
      const listObjects = () => [
        ...state.lanes.flatMap(({ store }) =>
          store.versions.map(({ object }) => withWatchedNodeName(object, tally.nodeChoice)),
        ),
        ...(ofReconciler ? [] : user.fixed),
      ];
      return tally.judge([...withWaitingPods(answers, view, whyWaits), ...checks.askInvariants(view, listObjects)]);
    });
  }

  /** Reads the store and not the story's text, so that the objects of controllers and reconcilers count too. */
  #noteUnmodelled({ lanes }: ActorsState): void {
    for (const { store } of lanes)
      for (const version of store.versions) {
        if (this.#examined.has(version)) continue;
        this.#examined.add(version);
        for (const name of listUnmodelled(version.object, this.#setup.story)) this.#setup.tally.unmodelled.add(name);
      }
  }

  /** A Service whose owner was deleted is about to go, and nobody misses its Pods. */
  #askOfServices(state: StateDraft, view: StoryView): StoryAnswer[] {
    const { pool, checks } = this.#setup;
    const going = state.lanes[laneOfKind('Service')]!.store.versions.filter((one) => isGarbage(state, one, pool));
    const measured = measureServices(view, [...this.#servingAfterSetup, ...view.facts.serving]);
    return checks.askOfServices(measured.filter(({ service }) => !going.some(({ slot }) => slot.title === service)));
  }

  /** Call this before a step from a state at rest. */
  noteRest(draft: StateDraft): void {
    const view = this.#viewOf(draft, true);
    const serving = new Set([...view.facts.serving, ...listServing(view)]).difference(new Set(this.#servingAfterSetup));
    draft.note({ serving: [...serving].sort(), ...(view.story.reconciler === undefined && factsAfterRecovery(view)) });
  }

  /** Call this before a step of the user. From then on, a workload that is rolled out must stay available. */
  noteRollouts(draft: StateDraft): void {
    const view = this.#viewOf(draft, false);
    for (const uid of [...listNewlyRolledOut(view), ...listNewlyRolledOutDaemonSets(view)])
      draft.history = draft.history.after(`rolled out ${uid}`, ({ rolledOut }) => ({
        rolledOut: [...rolledOut, uid].sort(),
      }));
  }

  #viewOf({ lanes, history: { facts } }: ActorsState, isQuiet: boolean): StoryView {
    const { story, pool, user } = this.#setup;
    const slotOf = ({ kind, metadata }: KubeObject): ObjectSlot =>
      pool.slot(LANE_KINDS.indexOf(kind as LaneKind), metadata?.namespace, metadata?.name ?? '');
    return {
      story,
      facts,
      isQuiet,
      all: <T>(kind: GuaranteedKind) =>
        lanes[LANE_KINDS.indexOf(kind as LaneKind)]?.store.versions.map(({ object }) => object as T) ?? [],
      asked<T extends KubeObject>(object: T, sinceStep = 0) {
        const all = user.asked[facts.told]!.get(slotOf(object)) ?? [object];
        const earlier = user.asked[sinceStep]!.get(slotOf(object)) ?? [object];
        return withScaledVersions(all.slice(earlier.length - 1) as T[], object, facts);
      },
      isEstablished: (object) =>
        this.isEstablished &&
        !this.#heldUp.has(object.metadata?.uid) &&
        user.asked[0]!.has(slotOf(object)) &&
        !neverBecomesReady(
          story,
          (user.asked[0]!.get(slotOf(object))![0] as Deployment | undefined)?.spec?.template?.spec,
        ),
    };
  }
}

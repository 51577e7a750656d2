/** Judges the states of one story by the built-in guarantees and by the invariants of a user's module. */
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { GuaranteeViolation } from '#src/search/world.ts';
import { STORY_GUARANTEES, type StoryView } from './guarantees.ts';
import { LANE_KINDS, type LaneKind, type ObjectPool, type ObjectSlot, remembered } from './objects.ts';
import type { ActorsState } from './state.ts';
import type { ActorFaultCounts, ActorStory } from './story.ts';
import { storyFault, type StoryUser } from './user.ts';

/** The guarantee that every fair run ends, and in what was asked for. */
export const CONVERGES = 'converges';
/** The guarantee that an actor with something to do has been woken. */
export const WAKE_UPS = 'wakeUps';

/** The argument of a user's invariant. */
interface InvariantArguments {
  readonly objects: readonly KubeObject[];
  readonly pods: readonly KubeObject[];
  readonly isQuiet: boolean;
  readonly faults: ActorFaultCounts;
}

interface JudgeSetup {
  readonly story: ActorStory;
  readonly kinds: ReadonlySet<LaneKind>;
  readonly pool: ObjectPool;
  readonly user: StoryUser;
  /** The default export of the story's `invariants` module. */
  readonly exported: unknown;
}

export class StoryJudge {
  /** The names of the guarantees that this story is judged by. */
  readonly guarantees: readonly string[];
  /** True once the objects of `setup` have come to rest. */
  isEstablished = false;
  readonly #setup: JudgeSetup;
  readonly #own: [string, (view: InvariantArguments) => unknown][];
  readonly #verdicts = new Map<string, readonly GuaranteeViolation[]>();

  /** Faults: SIM_STORY for a wrong module, or for a waived name that is no guarantee. */
  constructor(setup: JudgeSetup) {
    const { story, kinds, exported } = setup;
    this.#setup = setup;
    const own = isRecord(exported) ? Object.entries(exported) : [];
    if (story.invariants !== undefined && (own.length === 0 || own.some(([, one]) => typeof one !== 'function')))
      throw storyFault(story, `${story.invariants} must have 'export default { name: ({ objects, pods }) => true }'`);
    this.#own = own as [string, () => unknown][];
    // A guarantee that nothing in the story could break is not claimed.
    const isAtStake: Record<string, boolean> = {
      recreate: JSON.stringify([story.setup, story.steps]).includes('Recreate'),
      restartPolicy: story.faults.crashes > 0,
    };
    const applying = STORY_GUARANTEES.filter(({ name, kind }) => isAtStake[name] ?? kinds.has(kind));
    const ownNames = own.map(([name]) => name);
    const builtIn = [...new Set([...STORY_GUARANTEES.map(({ name }) => name), WAKE_UPS])];
    const taken = ownNames.find((name) => builtIn.includes(name));
    if (taken !== undefined)
      throw storyFault(story, `the invariant '${taken}' has the name of a built-in one; rename it`);
    const unknown = story.waive.find((name) => !builtIn.includes(name) && !ownNames.includes(name));
    if (unknown !== undefined)
      throw storyFault(story, `'waive' has '${unknown}'; the guarantees are ${[...builtIn, ...ownNames].join(', ')}`);
    const names = new Set([...applying.map(({ name }) => name), CONVERGES, WAKE_UPS, ...ownNames]);
    this.guarantees = [...names].filter((name) => !story.waive.includes(name));
  }

  /** Many states have the same store, so each verdict is remembered. */
  judge(state: ActorsState, isQuiet: boolean): readonly GuaranteeViolation[] {
    let key = `${state.history.id} ${isQuiet} ${this.isEstablished}`;
    for (const { store } of state.lanes) key += ` ${store.id}`;
    return remembered(this.#verdicts, key, () => {
      const view = this.#viewOf(state, isQuiet);
      const builtIn = STORY_GUARANTEES.flatMap((one) =>
        view.all(one.kind).flatMap((object) => {
          const wrong = one.check(object, view);
          return wrong === undefined
            ? []
            : [{ rule: one.name, message: `${one.kind}/${object.metadata?.name} ${wrong}` }];
        }),
      );
      return [...builtIn, ...this.#judgeByOwn(view)].filter(({ rule }) => this.guarantees.includes(rule));
    });
  }

  #viewOf({ lanes, history: { facts } }: ActorsState, isQuiet: boolean): StoryView {
    const { story, pool, user } = this.#setup;
    const slotOf = ({ kind, metadata }: KubeObject): ObjectSlot =>
      pool.slot(LANE_KINDS.indexOf(kind as LaneKind), metadata?.namespace, metadata?.name ?? '');
    return {
      story,
      facts,
      isQuiet,
      all: <T>(kind: LaneKind) => lanes[LANE_KINDS.indexOf(kind)]!.store.versions.map(({ object }) => object as T),
      asked: <T extends KubeObject>(object: T) => (user.asked[facts.told]!.get(slotOf(object)) ?? [object]) as T[],
      isEstablished: (object) =>
        this.isEstablished &&
        user.asked[0]!.has(slotOf(object)) &&
        !story.neverReady.some((image) => JSON.stringify(user.asked[0]!.get(slotOf(object))).includes(`"${image}"`)),
    };
  }

  #judgeByOwn(view: StoryView): GuaranteeViolation[] {
    // A user's invariant describes the story. While `setup` is being created, there is no ready Pod yet, for example.
    if (this.#own.length === 0 || !this.isEstablished) return [];
    const { story, isQuiet, facts } = view;
    const given = {
      objects: LANE_KINDS.flatMap((kind) => view.all(kind)),
      pods: view.all('Pod'),
      isQuiet,
      faults: facts.faults,
    };
    return this.#own.flatMap(([rule, check]) => {
      let answer: unknown;
      try {
        answer = check(given);
      } catch (error) {
        throw storyFault(story, `the invariant '${rule}' threw: ${errorMessageOf(error)}`);
      }
      if (answer === true) return [];
      // A function that forgets to return must not count as a proof.
      if (answer !== false && typeof answer !== 'string')
        throw storyFault(
          story,
          `the invariant '${rule}' returned no verdict; return true, false, or a text that says what is wrong`,
        );
      return [{ rule, message: answer || 'the invariant returned false' }];
    });
  }
}

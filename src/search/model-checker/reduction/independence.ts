/**
 * The partial-order reduction. It finds a step that is independent of everything that can happen before it. The search takes
 * that step at once, and leaves out the orders in which it comes later. There are three such steps:
 *
 * - A cache sees a change whose readers all wait for it anyway.
 * - A status write arrives that is certain to conflict. That changes nothing but its actor.
 * - A status write arrives that was just sent, and that only its own actor will read. Guarantees do read it, but no content
 *   of the store is lost: while it is in flight, the others can do exactly what they can if it was never sent.
 *
 * Read next: footprints.ts (who reads what), reduction.ts (why cycles stay visible).
 */
import type { StoryLeader } from '../leader.ts';
import { LANE_KINDS, type ObjectSlot } from '../objects.ts';
import { type Actor, type ActorsState, isWriteRequest, type StateDraft } from '../state.ts';
import type { ActorStep, PossibleStep } from '../steps.ts';
import { type ActorStory, POD_FAULTS } from '../story.ts';
import type { CachedChange, CacheReader, ReadFootprints } from './footprints.ts';

/** The models read the store without a footprint. These are the kinds whose status none of them looks at. */
const KINDS_WITH_PRIVATE_STATUS = new Set(['Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'Job']);
const LANES_WITH_PRIVATE_STATUS = LANE_KINDS.flatMap((kind, lane) => (KINDS_WITH_PRIVATE_STATUS.has(kind) ? lane : []));

interface IndependenceSetup {
  readonly story: ActorStory;
  readonly leader: StoryLeader;
  readonly footprints: ReadFootprints;
  /** Takes a step. It may throw `NotLearnedYet`. */
  readonly apply: (state: ActorsState, step: PossibleStep) => StateDraft;
}

/** Something that is assumed of each object until a step shows otherwise. */
class SlotAssumption {
  isRefuted = false;
  readonly #exceptions = new Set<ObjectSlot>();
  readonly #reliedOn = new Set<ObjectSlot>();

  holdsOf(slot: ObjectSlot): boolean {
    return !this.#exceptions.has(slot);
  }

  relyOn(slot: ObjectSlot): void {
    this.#reliedOn.add(slot);
  }

  except(slot: ObjectSlot): void {
    this.#exceptions.add(slot);
    this.isRefuted ||= this.#reliedOn.has(slot);
  }

  forgetReliance(): void {
    this.isRefuted = false;
    this.#reliedOn.clear();
  }
}

export class IndependentSteps {
  readonly #setup: IndependenceSetup;
  /** An actor whose object is deleted and created again has forgotten what it waited for. */
  readonly #isNeverDeleted = new SlotAssumption();
  /** After the user's last step, only the object's own actor sends requests about it. */
  readonly #hasOneWriter = new SlotAssumption();

  constructor(setup: IndependenceSetup) {
    this.#setup = setup;
  }

  get isRefuted(): boolean {
    return this.#setup.footprints.isRefuted || this.#isNeverDeleted.isRefuted || this.#hasOneWriter.isRefuted;
  }

  forgetReliance(): void {
    for (const one of [this.#setup.footprints, this.#isNeverDeleted, this.#hasOneWriter]) one.forgetReliance();
  }

  /** Tests the assumptions on a step. Every step that the search chooses must pass through here. */
  observe(from: ActorsState, { actor }: PossibleStep, to: StateDraft): void {
    const isUserDone = this.#isUserDone(from);
    for (let lane = 0; lane < from.lanes.length; lane += 1) {
      const { store } = from.lanes[lane]!;
      if (store === to.lanes[lane]!.store) continue;
      const notesWriters = isUserDone && LANES_WITH_PRIVATE_STATUS.includes(lane);
      for (const version of store.versions) {
        const next = to.stored(version.slot);
        if (next === undefined) this.#isNeverDeleted.except(version.slot);
        if (notesWriters && next !== version && version.slot !== actor) this.#hasOneWriter.except(version.slot);
      }
    }
    if (!isUserDone || actor === undefined) return;
    // A quorum read, or a write that is refused, changes nothing and still depends on the stored version.
    for (const request of from.actors.find(({ slot }) => slot === actor)?.flight?.pending.requests ?? []) {
      const slot = isWriteRequest(request) ? request.slot : request;
      if (slot !== undefined && slot !== actor) this.#hasOneWriter.except(slot);
    }
  }

  /**
   * Takes the independent steps that follow `last`, and appends them to `taken`. This ends, since each removes a flight or
   * an unseen change, and only the first can add one.
   */
  takeAll(after: StateDraft, last: PossibleStep, taken: ActorStep[]): StateDraft {
    let state = (last.step.do === 'reconcile' && this.#writePrivateStatus(after, last.actor!, taken)) || after;
    for (let next = this.#findInvisible(state); next !== undefined; next = this.#findInvisible(state)) {
      const to = this.#setup.apply(state, next);
      if (this.#mayEndExcuses(to)) break;
      taken.push(next.step);
      state = to;
    }
    return state;
  }

  /** A step of the user or a lost Pod ends excuses only if it comes at rest. So the last step before a rest is not independent. */
  #mayEndExcuses(state: StateDraft): boolean {
    const { faults } = state.history.facts;
    const mayLosePods = POD_FAULTS.some((name) => faults[name] < this.#setup.story.faults[name]);
    return (
      (mayLosePods || !this.#isUserDone(state)) &&
      state.lanes.every(({ unseen }) => unseen.length === 0) &&
      state.actors.every(({ isWoken, flight }) => !isWoken && flight === undefined)
    );
  }

  #findInvisible(state: StateDraft): PossibleStep | undefined {
    for (const actor of state.actors) {
      // The full graph may hold a budget's steps back (budgets.ts), and an edge must be a path of that graph.
      if (actor.slot.kind === 'PodDisruptionBudget') continue;
      const step =
        actor.flight === undefined ? this.#findAwaitedChange(state, actor) : this.#findConflict(state, actor);
      if (step !== undefined) return step;
    }
    return undefined;
  }

  #findConflict(state: StateDraft, actor: Actor): PossibleStep | undefined {
    if (actor.flight!.outdated === 0 || !this.#isNeverDeleted.holdsOf(actor.slot)) return undefined;
    const arrival = this.#soleArrivalOfStatus(state, actor);
    if (arrival !== undefined) this.#isNeverDeleted.relyOn(actor.slot);
    return arrival;
  }

  #findAwaitedChange(state: StateDraft, { awaited }: Actor): PossibleStep | undefined {
    for (let lane = 0; awaited !== undefined && lane < awaited.length; lane += 1) {
      if (awaited[lane] === 0) continue;
      const { cache, unseen } = state.lanes[lane]!;
      const { slot, to } = unseen[0]!;
      // An actor with a flight may read for its next intent. One that is not woken would depend on the handlers.
      const waitsForIt = (reader: ObjectSlot): boolean => {
        const actor = state.actor(reader);
        return actor?.isWoken === true && actor.flight === undefined && (actor.awaited?.[lane] ?? 0) > 0;
      };
      if (this.#concernsOnly(state, { slot, from: cache.get(slot), to }, waitsForIt))
        return this.#setup.leader.seeStep(lane);
    }
    return undefined;
  }

  #writePrivateStatus(state: StateDraft, slot: ObjectSlot, taken: ActorStep[]): StateDraft | undefined {
    const { story, leader, apply } = this.#setup;
    const { lane } = slot;
    if (!LANES_WITH_PRIVATE_STATUS.includes(lane) || !this.#hasOneWriter.holdsOf(slot)) return undefined;
    // The user's waits read a status, the time goes into a write, and earlier changes must be seen first.
    if (!this.#isUserDone(state) || story.faults.earlyTimers > 0 || state.lanes[lane]!.unseen.length > 0)
      return undefined;
    const actor = state.actor(slot);
    const arrival = actor?.flight && this.#soleArrivalOfStatus(state, actor);
    if (arrival === undefined) return undefined;
    const written = apply(state, arrival);
    const isUnseen = written.lanes[lane]!.unseen.length > 0;
    if (written.history !== state.history || (isUnseen && !written.actor(slot)?.awaited?.[lane])) return undefined;
    const change = { slot, from: state.stored(slot), to: written.stored(slot) };
    if (!this.#concernsOnly(state, change, (reader) => reader === slot)) return undefined;
    this.#hasOneWriter.relyOn(slot);
    taken.push(arrival.step);
    if (!isUnseen) return written;
    const seen = apply(written, leader.seeStep(lane));
    if (this.#mayEndExcuses(seen)) return written;
    taken.push(leader.seeStep(lane).step);
    return seen;
  }

  /** Returns the arrival of a flight that only writes its status, and reads nothing after it, unless a fault can still hit it. */
  #soleArrivalOfStatus(state: StateDraft, actor: Actor): PossibleStep | undefined {
    const { intents } = actor.flight!.decision;
    if (intents.length !== 1 || intents[0]!.intent.kind !== 'writeStatus') return undefined;
    const arrivals: PossibleStep[] = [];
    this.#setup.leader.addArrivals(state, actor, arrivals);
    return arrivals.length === 1 ? arrivals[0] : undefined;
  }

  /**
   * Returns true if only such actors read the change or are woken by it, and relies on that. Waking another one early could
   * hide that its own wake-up was lost.
   */
  #concernsOnly(state: StateDraft, change: CachedChange, isAllowed: (actor: ObjectSlot) => boolean): boolean {
    const { footprints, leader } = this.#setup;
    const isHarmless = (reader: CacheReader): reader is ObjectSlot =>
      typeof reader !== 'number' && isAllowed(reader) && this.#isNeverDeleted.holdsOf(reader);
    const known = footprints.readersOf(change);
    const { readers } = known;
    if (!readers.every(isHarmless) || !leader.wouldWake(state, change).every(isHarmless)) return false;
    known.isReliedOn = true;
    for (const reader of readers) this.#isNeverDeleted.relyOn(reader);
    return true;
  }

  #isUserDone({ history }: ActorsState): boolean {
    return history.facts.told === this.#setup.story.steps.length;
  }
}

/**
 * The model of the node that runs the controllers, as steps of the model checker: a change reaches a cache, a
 * controller reconciles, a write is applied, a timer fires, and the faults of these. It replaces
 * actors/controllers/actor-host.ts, with a nondeterministic choice wherever that waits.
 */
import { fenceOfWrite, type HostSafeguards, mustCatchUpAsLeader } from '#actors/safeguards.ts';
import { ApiError } from '#src/api/api-error.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { KontikiError } from '#src/base/errors.ts';
import { AnswerTree, Questioning } from './answers.ts';
import { isGarbage } from './collector.ts';
import type { StoryControllers } from './controllers.ts';
import { KindDecisions } from './decisions.ts';
import { noteExcuse } from './excuses.ts';
import { type IntentProgress, IntentRunner, PROPOSAL_REQUESTS_MAX } from './intents.ts';
import { LANE_KINDS, type ObjectPool, type ObjectSlot, type ObjectVersion, remembered } from './objects.ts';
import type { CachedChange } from './reduction/footprints.ts';
import {
  type Actor,
  type Flight,
  isWriteRequest,
  type PendingRequests,
  type Proposal,
  StateDraft,
  type StoreRequest,
} from './state.ts';
import { type PossibleStep, processOf, TIME_PROCESS } from './steps.ts';
import { NOT_FOUND, type StoreAnswer, type StoryStore } from './store.ts';
import type { ActorFaultCounts } from './story.ts';
import { noteEviction, notePodRemoval } from './surroundings.ts';

interface LeaderSetup {
  readonly pool: ObjectPool;
  readonly store: StoryStore;
  readonly controllers: StoryControllers;
  readonly safeguards: HostSafeguards;
  readonly faults: ActorFaultCounts;
  /** The most changes by which a cache may lag. */
  readonly lag: number;
  readonly isReduced: boolean;
  /** Lines for the verdict. */
  readonly notes: Set<string>;
  readonly settle: () => Promise<void>;
  readonly mark: (name: (typeof LEADER_MARKS)[number]) => void;
}

export const LEADER_MARKS = [
  'actors: a write conflicts',
  'actors: a repeated create finds its first attempt',
  'actors: a proposal is in flight when the leader changes',
] as const;

const REFUSED = new ApiError(403, 'Forbidden', 'the write was refused');
const UNANSWERED = new KontikiError(
  'REPLICA_OUTCOME_UNKNOWN',
  'the write timed out; it may or may not be applied',
  'later',
);

/** What goes wrong with a proposal: the write of this index is refused, or the answer or the request is lost. */
type Mishap = number | 'answer' | 'request';

export class StoryLeader {
  readonly models = ['caches', "the actors' host with its queue and writer"];
  /** The decisions of each lane's controller. */
  readonly decisions: readonly (KindDecisions | undefined)[];
  readonly #setup: LeaderSetup;
  readonly #intents: IntentRunner;
  /** The actors that a change wakes, by the cached version (or the empty slot) before and after it. */
  readonly #wakes = new Map<object, Map<object, AnswerTree<ObjectSlot[]>>>();

  constructor(setup: LeaderSetup) {
    const { controllers, isReduced } = setup;
    this.#setup = setup;
    this.#intents = new IntentRunner(setup);
    this.decisions = controllers.kinds.map((kind) => kind && new KindDecisions(kind, controllers, isReduced));
  }

  /** Adds the steps that are possible, apart from the passing of time. It does not change `state`. */
  addSteps(state: StateDraft, steps: PossibleStep[]): void {
    state.lanes.forEach(({ cache, unseen }, lane) => {
      if (unseen.length > 0) steps.push(this.seeStep(lane));
      if (this.decisions[lane] === undefined) return;
      for (const { slot } of cache.versions)
        if (state.actor(slot) === undefined) this.#addReconcile(state, this.#asleep(slot), steps);
    });
    for (const actor of state.actors) {
      const { slot, memory, flight } = actor;
      if (flight !== undefined) this.addArrivals(state, actor, steps);
      else if (actor.awaited === undefined) this.#addReconcile(state, actor, steps);
      if (flight !== undefined || !memory.isBackingOff) continue;
      steps.push({
        step: { do: 'retry', of: slot.title },
        process: processOf(slot, 'retryTimer'),
        take: (to) => to.putActor({ ...woken(actor), memory: this.decisions[slot.lane]!.retry(memory) }),
      });
    }
    state.late.forEach((proposal, nth) => {
      const take = (to: StateDraft): void => {
        this.#apply(to, proposal, undefined);
        to.late = to.late.toSpliced(nth, 1);
      };
      steps.push({ step: { do: 'arrive-late', nth }, process: undefined, take });
    });
    if (this.#mayHappen(state, 'leaderChanges'))
      steps.push({ step: { do: 'change-leader' }, process: undefined, take: (to) => this.#changeLeader(to) });
  }

  /**
   * Returns the step in which time jumps to the next timer. When all is quiet it must happen. Otherwise it is a fault,
   * since everything else would have to stand still for that long.
   */
  timeStep(state: StateDraft, isQuiet: boolean): PossibleStep | undefined {
    if (!isQuiet && !this.#mayHappen(state, 'earlyTimers')) return undefined;
    const nextMs = state.actors.reduce((least, { dueAtMs = Infinity }) => Math.min(least, dueAtMs), Infinity);
    if (nextMs === Infinity) return undefined;
    const take = (to: StateDraft): void => {
      if (!isQuiet) to.history = to.history.afterFault('earlyTimers');
      to.history = to.history.afterTime(nextMs);
      to.actors = to.actors.map((actor) => (actor.dueAtMs === nextMs ? woken(actor) : actor));
    };
    return { step: { do: 'pass-time' }, process: isQuiet ? TIME_PROCESS : undefined, take };
  }

  /**
   * Ends a step. A woken actor that would neither write nor change its memory reconciles at once, since the moment at
   * which it does nothing would only multiply the states. No behaviour is lost: if it had waited for a change that does
   * not wake it, and acted then, that is the unprompted reconcile which `#addReconcile` always allows.
   */
  endStep(draft: StateDraft): void {
    const { lag, isReduced } = this.#setup;
    // A late proposal whose writes will all conflict is the same as one that never arrives.
    if (draft.late.length > 0)
      draft.late = draft.late.filter(({ pending, outdated }) => outdated >>> 0 !== 2 ** pending.requests.length - 1);
    for (let lane = 0; lag < Infinity && lane < draft.lanes.length; lane += 1)
      while (draft.lanes[lane]!.unseen.length > lag) this.#see(draft, lane);
    for (const actor of draft.actors) {
      const { slot, memory, isWoken, awaited, flight } = actor;
      if (flight !== undefined) continue;
      // The host forgets the actor of a deleted object, with its back-off and its expectations.
      if (draft.lanes[slot.lane]!.cache.get(slot) === undefined) draft.dropActor(slot);
      else if (isReduced && isWoken && awaited === undefined) {
        const { intents, after } = this.decisions[slot.lane]!.decide(draft, slot, memory);
        if (intents.length === 0 && after.memory === memory) this.#rest(draft, { ...actor, ...after });
      }
    }
  }

  seeStep(lane: number): PossibleStep {
    return { step: { do: 'see', of: LANE_KINDS[lane]! }, process: lane, take: (to) => this.#see(to, lane) };
  }

  /** Returns the actors that would be woken if the cache saw this change now. */
  wouldWake(state: StateDraft, change: CachedChange): ObjectSlot[] {
    const { slot, to } = change;
    const draft = new StateDraft(state);
    const lane = draft.lanes[slot.lane]!;
    draft.lanes[slot.lane] = { ...lane, cache: lane.cache.with(slot, to) };
    return this.#askHandlers(draft, change);
  }

  wake(draft: StateDraft, slot: ObjectSlot): void {
    const actor = draft.actor(slot) ?? this.#asleep(slot);
    // After a flight the host reconciles again in any case.
    if (!actor.isWoken && actor.flight === undefined) draft.putActor(woken(actor));
  }

  #mayHappen({ history }: StateDraft, fault: keyof ActorFaultCounts): boolean {
    return history.facts.faults[fault] < this.#setup.faults[fault];
  }

  #asleep(slot: ObjectSlot): Actor {
    const memory = this.decisions[slot.lane]!.fresh;
    return { slot, memory, isWoken: false, dueAtMs: undefined, awaited: undefined, flight: undefined };
  }

  #rest(draft: StateDraft, actor: Actor): void {
    const { slot, memory, isWoken, dueAtMs, awaited } = actor;
    const isAsleep = memory === this.decisions[slot.lane]!.fresh && !isWoken && dueAtMs === undefined && !awaited;
    if (isAsleep) draft.dropActor(slot);
    else draft.putActor(actor);
  }

  /**
   * Safety must not depend on when an actor is woken, and liveness must not depend on luck. So an actor with something
   * to write may always reconcile, but a fair run has to let it only if it was woken.
   */
  #addReconcile(state: StateDraft, actor: Actor, steps: PossibleStep[]): void {
    const { slot, memory, isWoken } = actor;
    const decision = this.decisions[slot.lane]!.decide(state, slot, memory);
    if (!isWoken && decision.intents.length === 0) return;
    const take = (to: StateDraft): void => {
      to.events?.push({ type: 'decided', decision });
      to.awaited = undefined;
      this.#carryOut(to, slot, { decision, at: 0, progress: undefined });
    };
    steps.push({
      step: { do: 'reconcile', of: slot.title },
      process: isWoken ? processOf(slot, 'actor') : undefined,
      actor: slot,
      take,
    });
  }

  addArrivals(state: StateDraft, actor: Actor, steps: PossibleStep[]): void {
    const { slot, flight } = actor;
    const of = slot.title;
    const { requests } = flight!.pending;
    const arrive = (mishap?: Mishap) => (to: StateDraft) => this.#arrive(to, actor, mishap);
    steps.push({ step: { do: 'arrive', of }, process: processOf(slot, 'actor'), actor: slot, take: arrive() });
    if (this.#mayHappen(state, 'refusedWrites'))
      requests.forEach((_, nth) =>
        steps.push({ step: { do: 'refuse', of, nth }, process: undefined, actor: slot, take: arrive(nth) }),
      );
    if (!this.#mayHappen(state, 'lostAnswers')) return;
    steps.push({ step: { do: 'lose-answer', of }, process: undefined, actor: slot, take: arrive('answer') });
    steps.push({ step: { do: 'lose-request', of }, process: undefined, actor: slot, take: arrive('request') });
  }

  #arrive(draft: StateDraft, { slot, flight, awaited }: Actor, mishap: Mishap | undefined): void {
    const { decision, at, pending } = flight!;
    if (mishap !== undefined)
      draft.history = draft.history.afterFault(typeof mishap === 'number' ? 'refusedWrites' : 'lostAnswers');
    const owner = typeof mishap === 'string' ? draft.stored(slot) : undefined;
    if (owner !== undefined) noteExcuse(draft, 'lostAnswers', [owner.object]);
    const answers = this.#apply(draft, flight!, mishap);
    draft.awaited = awaited;
    this.#carryOut(draft, slot, { decision, at, progress: this.#intents.resume(draft, pending, answers) });
    if (pending.requests.some((request) => this.#hasCreatedGarbage(draft, request))) this.#learnOfDeletion(draft, slot);
  }

  #hasCreatedGarbage(draft: StateDraft, request: StoreRequest): boolean {
    if (!isWriteRequest(request) || request.write.verb !== 'create') return false;
    const created = request.slot && draft.stored(request.slot);
    return created !== undefined && isGarbage(draft, created, this.#setup.pool);
  }

  /**
   * While its cache still shows a deleted object, an actor creates again what the garbage collector removes. With any lag that
   * has no end, and no story with a deletion could be judged. So after one such round, the cache of its kind catches up.
   */
  #learnOfDeletion(draft: StateDraft, { lane }: ObjectSlot): void {
    if (draft.lanes[lane]!.unseen.length === 0) return;
    this.#setup.notes.add(
      'a bound: once a controller has created something for a deleted object, its cache catches up',
    );
    while (draft.lanes[lane]!.unseen.length > 0) this.#see(draft, lane);
  }

  #apply(draft: StateDraft, { pending, outdated }: Proposal, mishap: Mishap | undefined): StoreAnswer[] {
    const { store, mark } = this.#setup;
    return pending.requests.map((request, at) => {
      if (mishap === 'request') return UNANSWERED;
      if (mishap === at) return REFUSED;
      if (!isWriteRequest(request)) {
        mark('actors: a repeated create finds its first attempt');
        return mishap === 'answer' ? UNANSWERED : (draft.stored(request) ?? NOT_FOUND);
      }
      const isOutdated = (outdated & (1 << at)) !== 0;
      if (isOutdated) mark('actors: a write conflicts');
      const before = request.slot && draft.stored(request.slot);
      const answer = store.write(draft, request, isOutdated);
      if (before?.slot.kind === 'Pod' && draft.stored(before.slot) === undefined) notePodRemoval(draft, before);
      if (before?.slot.kind === 'Pod') noteEviction(draft, before);
      if (request.slot?.kind === 'ReplicaSet' && !(answer instanceof Error)) noteStuckSurplus(draft, answer);
      return mishap === 'answer' ? UNANSWERED : answer;
    });
  }

  /** Carries out the intents from `at` on, until one waits for the store or fails. `progress` is that of the first. */
  #carryOut(
    draft: StateDraft,
    slot: ObjectSlot,
    from: Pick<Flight, 'decision' | 'at'> & { progress: IntentProgress | undefined },
  ): void {
    const { decision } = from;
    const idle = this.#asleep(slot);
    for (let at = from.at; at < decision.intents.length; at += 1) {
      const step = decision.intents[at]!;
      const progress = (at === from.at ? from.progress : undefined) ?? this.#intents.begin(draft, slot, step);
      if (progress === 'done') continue;
      const { awaited } = draft;
      if (progress instanceof Error) {
        const refused = this.decisions[slot.lane]!.refuse(step.memory, step.intent, progress);
        return this.#rest(draft, { ...idle, ...refused, awaited });
      }
      draft.events?.push({ type: 'sent', requests: progress.requests });
      const outdated = outdatedWrites(draft, progress, from.progress === undefined);
      return draft.putActor({
        ...idle,
        memory: step.memory,
        awaited,
        flight: { decision, at, pending: progress, outdated },
      });
    }
    this.#rest(draft, { ...idle, ...decision.after, awaited: draft.awaited });
  }

  /** Lets a cache see its next change, and wakes the actors that the controllers' handlers name. */
  #see(draft: StateDraft, lane: number): void {
    const { cache, unseen, store } = draft.lanes[lane]!;
    const { slot, to } = unseen[0]!;
    const from = cache.get(slot);
    draft.events?.push({ type: 'seen', slot, from, to });
    draft.lanes[lane] = { cache: cache.with(slot, to), unseen: unseen.slice(1), store };
    for (const actor of draft.actors) {
      const count = actor.awaited?.[lane] ?? 0;
      if (count === 0) continue;
      const awaited = actor.awaited!.with(lane, count - 1);
      draft.putActor({ ...actor, awaited: awaited.some((left) => left > 0) ? awaited : undefined });
    }
    for (const one of this.#askHandlers(draft, { slot, from, to })) this.wake(draft, one);
  }

  #askHandlers(draft: StateDraft, { slot, from, to }: CachedChange): ObjectSlot[] {
    const { controllers, isReduced } = this.#setup;
    const byNext = remembered(this.#wakes, from ?? slot, () => new Map<object, AnswerTree<ObjectSlot[]>>());
    const tree = remembered(byNext, to ?? slot, () => new AnswerTree());
    let slots = tree.recall(draft);
    if (slots === undefined) {
      const questioning = new Questioning(draft);
      controllers.begin({ questioning, reader: slot.lane });
      slots = controllers.notify(slot, from, to);
      if (isReduced) tree.remember(questioning.asked, slots);
    }
    return slots;
  }

  /**
   * A proposal that the old leader's log holds is applied before the new term begins, which is the step `arrive` before
   * this one. The others carry an old term. The successor's caches may lag as far as those of its predecessor did.
   */
  #changeLeader(draft: StateDraft): void {
    const { safeguards, mark } = this.#setup;
    // The order of actors depends on what the model has met before, and a replay names a late proposal by its index.
    const flights = draft.actors
      .toSorted((a, b) => (a.slot.title < b.slot.title ? -1 : 1))
      .flatMap(({ flight }) => flight ?? []);
    if (flights.length > 0) mark('actors: a proposal is in flight when the leader changes');
    if (fenceOfWrite(safeguards, 1).term === undefined)
      draft.late = [...draft.late, ...flights.map(({ pending, outdated }) => ({ pending, outdated }))];
    draft.history = draft.history
      .afterFault('leaderChanges')
      .after('elect', ({ lostNodes, taintedAtMs, nowMs }) =>
        Object.keys({ ...lostNodes, ...taintedAtMs }).length > 0 ? { electedMs: nowMs } : {},
      );
    draft.actors = [];
    draft.openNames = [];
    draft.lanes.forEach(({ store, unseen }, lane) => {
      if (unseen.length > 0 && mustCatchUpAsLeader(safeguards)) draft.lanes[lane] = { cache: store, unseen: [], store };
      if (this.decisions[lane] !== undefined)
        for (const { slot } of draft.lanes[lane]!.cache.versions) this.wake(draft, slot);
    });
  }
}

/** A woken actor observes again and so replaces its timer. Forgetting the timer now makes more states equal. */
const woken = (actor: Actor): Actor => ({ ...actor, isWoken: true, dueAtMs: undefined });

/** Returns `Proposal.outdated` for requests that are sent now. `isFromCache` says that no answer has gone into them. */
function outdatedWrites(draft: StateDraft, { requests }: PendingRequests, isFromCache: boolean): number {
  if (requests.length > PROPOSAL_REQUESTS_MAX)
    throw new KontikiError(
      'SIM_STORY',
      `a controller sends ${requests.length} writes at once, and the search takes ${PROPOSAL_REQUESTS_MAX}; use fewer replicas`,
      'never',
    );
  return requests.reduce((bits, request, at) => {
    if (!isWriteRequest(request) || request.requires === undefined) return bits;
    const { store, unseen } = draft.lanes[request.lane]!;
    const isOld =
      store.get(request.slot!)?.object.metadata?.resourceVersion !== request.requires ||
      (isFromCache && unseen.some(({ slot }) => slot === request.slot));
    return isOld ? bits | (1 << at) : bits;
  }, 0);
}

function noteStuckSurplus(draft: StateDraft, { object }: ObjectVersion): void {
  const { spec, status } = object as ReplicaSet;
  if (isConditionTrue(status?.conditions, 'ReplicaFailure') && (status?.replicas ?? 0) > (spec?.replicas ?? 1))
    noteExcuse(draft, 'stuckSets', [object]);
}

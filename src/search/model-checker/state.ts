/**
 * A state of the controllers' model checker: the store, each cache with the changes that it has not seen, each
 * controller's memory and writes in flight, and the little of the past that faults and invariants depend on. States are
 * immutable; a step works on a draft.
 */
import type { IntentRetryState } from '#actors/machine.ts';
import type { ActorIntent } from '#actors/plan.ts';
import type { KubeObject } from '#src/api/object.ts';
import {
  LANE_COUNT,
  type LaneKind,
  laneOfKind,
  type Mentions,
  type ObjectChange,
  type ObjectSlot,
  type ObjectTable,
  type ObjectVersion,
  OTHER_LANE,
  POD_LANE,
  type PooledWrite,
} from './objects.ts';
import type { StoryFacts, StoryHistory } from './history.ts';
import {
  addReconcilerToKey,
  reconcilerAfterCommit,
  reconcilerMentions,
  type ReconcilerState,
} from './reconciler/state.ts';

/** The objects of one kind. Applying `unseen` to `cache`, in order, gives `store`. */
export interface Lane {
  readonly cache: ObjectTable;
  readonly unseen: readonly ObjectChange[];
  readonly store: ObjectTable;
}

/**
 * What a machine keeps between two reconciles. Its state is not among that, because every observation begins at
 * `observing`, unless the actor is backing off.
 */
export interface MachineMemory {
  readonly id: number;
  readonly isBackingOff: boolean;
  readonly context: IntentRetryState;
}

/** What a machine decides from one observation, with all later steps that it takes if every intent succeeds. */
export interface ActorDecision {
  readonly id: number;
  /** The state of the chart to which the observation led. */
  readonly state: string;
  /** Each intent, and the machine's memory while it is carried out. */
  readonly intents: readonly { intent: ActorIntent; text: string; memory: MachineMemory }[];
  /** The actor after the last intent. */
  readonly after: Pick<Actor, 'memory' | 'isWoken' | 'dueAtMs'>;
  readonly mentions: Mentions;
}

/** A write, or a quorum read of one object. */
export type StoreRequest = PooledWrite | ObjectSlot;

/** The point at which the code of an intent waits for the answers to its requests. They travel as one proposal. */
export interface PendingRequests {
  readonly id: number;
  readonly requests: readonly StoreRequest[];
  readonly mentions: Mentions;
}

export interface Proposal {
  readonly pending: PendingRequests;
  /**
   * One bit for each conditional write that will conflict. A `resourceVersion` here is a hash of the content, so it
   * would match again after a change that was undone; a real one never does.
   */
  readonly outdated: number;
}

export interface Flight extends Proposal {
  readonly decision: ActorDecision;
  /** The index of the intent that is being carried out. */
  readonly at: number;
}

export interface Actor {
  readonly slot: ObjectSlot;
  readonly memory: MachineMemory;
  /** True if the host will reconcile the object without any further change: it is queued, or `recheck` is running. */
  readonly isWoken: boolean;
  /** The time at which the timer of an actor that is not woken will wake it. */
  readonly dueAtMs: number | undefined;
  /** For each lane, how many of its unseen changes must arrive before the actor may observe; undefined if none. */
  readonly awaited: readonly number[] | undefined;
  readonly flight: Flight | undefined;
}

/** A generated name whose create has an unknown outcome (actors/controllers/idempotent-creates.ts). */
export interface OpenName {
  readonly id: number;
  readonly create: PooledWrite;
  readonly slot: ObjectSlot;
}

export interface ActorsState {
  readonly lanes: readonly Lane[];
  /** The actors that differ from one that was never woken, ordered by the numbers of their slots. */
  readonly actors: readonly Actor[];
  /** The proposals of former leaders that no fence stops. */
  readonly late: readonly Proposal[];
  readonly openNames: readonly OpenName[];
  readonly history: StoryHistory;
  /** Set in a story with a user's reconciler, once that has started. */
  readonly reconciler?: ReconcilerState | undefined;
}

/** Something that a step has done, recorded to tell the step to the user. */
export type StepEvent =
  | { type: 'stored'; slot: ObjectSlot; from: ObjectVersion | undefined; to: ObjectVersion | undefined }
  | { type: 'seen'; slot: ObjectSlot; from: ObjectVersion | undefined; to: ObjectVersion | undefined }
  | { type: 'decided'; decision: ActorDecision }
  | { type: 'sent'; requests: readonly StoreRequest[] }
  | { type: 'refused'; write: PooledWrite; reason: string }
  | { type: 'said'; text: string };

export class StateDraft implements ActorsState {
  readonly lanes: Lane[];
  actors: readonly Actor[];
  late: readonly Proposal[];
  openNames: readonly OpenName[];
  history: StoryHistory;
  reconciler: ReconcilerState | undefined;
  /** The `awaited` of the actor whose intent is being carried out in this step. */
  awaited: readonly number[] | undefined;
  readonly events: StepEvent[] | undefined;

  constructor(from: ActorsState, events?: StepEvent[]) {
    this.lanes = from.lanes.slice();
    this.actors = from.actors;
    this.late = from.late;
    this.openNames = from.openNames;
    this.history = from.history;
    this.reconciler = from.reconciler;
    this.events = events;
  }

  stored(slot: ObjectSlot): ObjectVersion | undefined {
    return this.lanes[slot.lane]!.store.get(slot);
  }

  /** Changes an object in the store. Its cache learns of that later. */
  commit(slot: ObjectSlot, to: ObjectVersion | undefined): void {
    const { cache, unseen, store } = this.lanes[slot.lane]!;
    const from = store.get(slot);
    if (from === to) return;
    this.events?.push({ type: 'stored', slot, from, to });
    const changed = store.with(slot, to);
    this.lanes[slot.lane] =
      slot.lane === OTHER_LANE
        ? { cache: changed, unseen, store: changed }
        : { cache, unseen: [...unseen, { slot, to }], store: changed };
    if (this.reconciler !== undefined) this.reconciler = reconcilerAfterCommit(this.reconciler, slot, to, from);
    if (this.late.length > 0) this.late = this.late.map((proposal) => outdate(proposal, slot));
    for (const actor of this.actors) {
      const flight = actor.flight && outdate(actor.flight, slot);
      if (flight !== actor.flight) this.putActor({ ...actor, flight });
    }
  }

  /** Sets facts of the history. */
  note(changed: Partial<StoryFacts>): void {
    this.history = this.history.after(JSON.stringify(Object.entries(changed)), () => changed);
  }

  actor(slot: ObjectSlot): Actor | undefined {
    for (const actor of this.actors) if (actor.slot === slot) return actor;
    return undefined;
  }

  putActor(actor: Actor): void {
    const at = this.actors.findIndex(({ slot }) => slot.id >= actor.slot.id);
    if (at < 0) this.actors = [...this.actors, actor];
    else this.actors = this.actors.toSpliced(at, this.actors[at]!.slot === actor.slot ? 1 : 0, actor);
  }

  dropActor(slot: ObjectSlot): void {
    this.actors = this.actors.filter((actor) => actor.slot !== slot);
  }

  /** Makes the acting actor wait for the first `count` unseen changes of a lane. */
  await(lane: number, count: number): void {
    if (count > (this.awaited?.[lane] ?? 0)) this.awaited = (this.awaited ?? NOTHING_AWAITED).with(lane, count);
  }

  /** Returns true if anything in this state refers to the uid or slot. */
  mentions(what: string | ObjectSlot): boolean {
    const inLane = ({ cache, unseen }: Lane): boolean =>
      cache.versions.some(({ mentions }) => mentions.has(what)) || unseen.some(({ to }) => to?.mentions.has(what));
    const inFlight = ({ flight }: Actor): boolean =>
      flight !== undefined && (flight.decision.mentions.has(what) || flight.pending.mentions.has(what));
    return (
      this.lanes.some(inLane) ||
      this.actors.some(inFlight) ||
      this.late.some(({ pending }) => pending.mentions.has(what)) ||
      this.openNames.some(({ create, slot }) => slot === what || create.mentions.has(what)) ||
      this.history.mentions.has(what) ||
      (this.reconciler !== undefined && reconcilerMentions(this.reconciler, what))
    );
  }
}

export const storedObjectsOf = <T extends KubeObject>({ lanes }: ActorsState, ...kinds: LaneKind[]): T[] =>
  kinds.flatMap((kind) => lanes[laneOfKind(kind)]!.store.versions.map(({ object }) => object as T));

const NOTHING_AWAITED: readonly number[] = Array.from({ length: LANE_COUNT }, () => 0);

export const isWriteRequest = (request: StoreRequest): request is PooledWrite => 'write' in request;

function outdate<P extends Proposal>(proposal: P, slot: ObjectSlot): P {
  let { outdated } = proposal;
  proposal.pending.requests.forEach((request, at) => {
    if (isWriteRequest(request) && request.slot === slot && request.requires !== undefined) outdated |= 1 << at;
  });
  return outdated === proposal.outdated ? proposal : { ...proposal, outdated };
}

/**
 * Returns the whole state as a short text, with seven bits of a number in each character. It is no hash, so two states
 * are never mistaken for each other. Every list is preceded by its length. `addPods` replaces the lane of the Pods.
 */
export function keyOfActorsState(
  state: ActorsState,
  addPods?: (state: ActorsState, add: (value: number) => void) => void,
): string {
  const { lanes, actors, late, openNames, history, reconciler } = state;
  const codes: number[] = [];
  const add = (value: number): void => {
    let left = value;
    for (; left > 127; left >>>= 7) codes.push(128 | (left & 127));
    codes.push(left);
  };
  addPods?.(state, add);
  for (let lane = 0; lane < lanes.length; lane += 1) {
    if (lane === POD_LANE && addPods !== undefined) continue;
    const { cache, unseen } = lanes[lane]!;
    // Most lanes of a story are empty. The others are known by their objects.
    if (cache.versions.length + unseen.length === 0) continue;
    add(1 + unseen.length);
    add(cache.id);
    for (const { slot, to } of unseen) add(to === undefined ? 2 * slot.id + 1 : 2 * to.id);
  }
  add(0);
  add(actors.length);
  for (const { slot, memory, isWoken, dueAtMs, awaited, flight } of actors) {
    add(slot.id);
    add(16 * memory.id + (isWoken ? 8 : 0) + (dueAtMs === undefined ? 0 : 4) + (awaited ? 2 : 0) + (flight ? 1 : 0));
    if (dueAtMs !== undefined) for (const part of [Math.floor(dueAtMs / 2 ** 24), dueAtMs % 2 ** 24]) add(part);
    awaited?.forEach((count, lane) => count > 0 && add(LANE_COUNT * count + lane));
    if (awaited !== undefined) add(0);
    if (flight !== undefined)
      for (const part of [flight.decision.id, flight.at, flight.pending.id, flight.outdated >>> 0]) add(part);
  }
  add(late.length);
  for (const { pending, outdated } of late) for (const part of [pending.id, outdated >>> 0]) add(part);
  add(history.id);
  if (reconciler !== undefined) addReconcilerToKey(reconciler, add);
  for (const { id } of openNames) add(id);
  return String.fromCharCode(...codes);
}

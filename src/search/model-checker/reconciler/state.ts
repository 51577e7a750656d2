/**
 * The part of a model checker's state that belongs to a user's reconciler: its caches, its work queue, and the API
 * calls at which its reconciles wait. It is immutable.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { Mentions, ObjectChange, ObjectSlot, ObjectTable, ObjectVersion, PooledWrite } from '../objects.ts';
import type { ReconcileTask } from './tasks.ts';

/** The informer of one kind. Applying `unseen` to `cache` gives the objects of that kind in the store. */
export interface ReconcilerView {
  readonly resource: ApiKind;
  /** The number of its kind among those of the story. */
  readonly kindId: number;
  readonly cache: ObjectTable;
  readonly unseen: readonly ObjectChange[];
}

/** What a state needs of the call at which a run waits (calls.ts). */
interface WaitingCall {
  readonly id: number;
  readonly mentions: Mentions;
}

export interface ReconcilerRun<Call extends WaitingCall = WaitingCall> {
  readonly task: ReconcileTask;
  readonly call: Call;
  /** The seed that it has drawn, while it has stored nothing that could come from it. */
  readonly unusedSeed: number | undefined;
}

export interface MadeObject {
  readonly slot: ObjectSlot;
  /** The object that was being reconciled. */
  readonly owner: ObjectSlot | undefined;
  /** True once that object is gone, also if another has its name now. */
  readonly isOrphaned: boolean;
}

export interface SeenChange extends ObjectChange {
  readonly from: ObjectVersion | undefined;
}

/** What only a reconciler in a live process has (live-calls.ts). */
export interface LiveReconcilerState {
  readonly instance: number;
  readonly inputCount: number;
  /** Identifies the rehearsal that this draft belongs to; otherwise empty. */
  readonly rehearsal: string;
  /** The changes that its caches have seen during the present reconcile. Its handlers get them afterwards. */
  readonly unhandled: readonly SeenChange[];
  /** The tasks that have begun since anything last changed, so that their timers would only repeat them. */
  readonly settled: readonly ReconcileTask[];
}

export interface ReconcilerState {
  readonly live?: LiveReconcilerState | undefined;
  /** The last versions of removed objects, ordered by slot. The next object of such a name counts on from there. */
  readonly removed: readonly ObjectVersion[];
  /** The count of writes with which any other object begins. */
  readonly firstSerial: number;
  /** How often time has passed for it. */
  readonly waitCount: number;
  /** Ordered by `kindId`. A kind that it does not watch gets its informer at the first read, as in controller-runtime. */
  readonly views: readonly ReconcilerView[];
  /** The objects that wait for the worker, and those that wait for a retry or a timer. Both are ordered by number. */
  readonly queued: readonly ReconcileTask[];
  readonly timed: readonly ReconcileTask[];
  readonly run: ReconcilerRun | undefined;
  /** The run of an instance that has been replaced, and goes on for a moment. */
  readonly former: ReconcilerRun | undefined;
  /** The write of an instance that has been replaced. It may arrive at any time, or never. */
  readonly late: { readonly task: ReconcileTask; readonly write: PooledWrite } | undefined;
  /** The caches that the reconciler would get from an API server that has fallen behind. */
  readonly stale: readonly ReconcilerView[] | undefined;
  readonly seedCount: number;
  /** The objects that it has created for a deleted owner since its caches were last made to catch up. */
  readonly futileCreates: number;
  /** The objects that it has created and that still exist, ordered by number. */
  readonly made: readonly MadeObject[];
  /** The objects with fixed names that it has deleted, once for each time, up to `DELETIONS_COUNTED_MAX`. */
  readonly deleted: readonly ObjectSlot[];
}

/** A count without a bound would turn a cycle of states, which the search can find, into an endless path. */
export const DELETIONS_COUNTED_MAX = 4;

export const FIRST_RECONCILER_STATE: ReconcilerState = {
  removed: [],
  firstSerial: 0,
  waitCount: 0,
  views: [],
  queued: [],
  timed: [],
  run: undefined,
  former: undefined,
  late: undefined,
  stale: undefined,
  seedCount: 0,
  futileCreates: 0,
  made: [],
  deleted: [],
};

export const FIRST_LIVE_STATE: LiveReconcilerState = {
  instance: 0,
  inputCount: 0,
  rehearsal: '',
  unhandled: [],
  settled: [],
};

export const byId = (a: { id: number }, b: { id: number }): number => a.id - b.id;

export function reconcilerAfterCommit(
  state: ReconcilerState,
  slot: ObjectSlot,
  to: ObjectVersion | undefined,
  from?: ObjectVersion,
): ReconcilerState {
  const append = (views: readonly ReconcilerView[]): ReconcilerView[] =>
    views.map((view) => (view.resource === slot.resource ? { ...view, unseen: [...view.unseen, { slot, to }] } : view));
  const { write } = state.late ?? {};
  return {
    ...state,
    views: append(state.views),
    stale: state.stale && append(state.stale),
    live: state.live && { ...state.live, settled: [] },
    removed: to === undefined && from !== undefined ? removedAfter(state, from) : state.removed,
    // A write that will conflict is the same as one that never arrives.
    late: write?.slot === slot && write.requires !== undefined ? undefined : state.late,
    made:
      to === undefined
        ? state.made
            .filter((one) => one.slot !== slot)
            .map((one) => (one.owner === slot ? { ...one, isOrphaned: true } : one))
        : state.made,
  };
}

/** A live process may remember any name and uid, so none is given out again. Otherwise a generated name is forgotten. */
function removedAfter({ removed, live }: ReconcilerState, last: ObjectVersion): readonly ObjectVersion[] {
  if (
    live === undefined &&
    last.object.metadata?.generateName &&
    last.slot.name !== last.object.metadata.labels?.['statefulset.kubernetes.io/pod-name']
  )
    return removed;
  const kept = live === undefined ? removed.filter(({ slot }) => slot !== last.slot) : removed;
  return [...kept, last].sort((a, b) => byId(a.slot, b.slot));
}

export function reconcilerMentions(state: ReconcilerState, what: string | ObjectSlot): boolean {
  const inView = ({ cache, unseen }: ReconcilerView): boolean =>
    cache.versions.some(({ mentions }) => mentions.has(what)) || unseen.some(({ to }) => to?.mentions.has(what));
  return (
    [...state.views, ...(state.stale ?? [])].some(inView) ||
    (state.live !== undefined && state.removed.some(({ mentions }) => mentions.has(what))) ||
    [state.run?.call, state.former?.call, state.late?.write].some((one) => one?.mentions.has(what))
  );
}

/** Adds the state to a key. Every list is preceded by its length. */
export function addReconcilerToKey(state: ReconcilerState, add: (value: number) => void): void {
  for (const views of [state.views, state.stale]) {
    add(views === undefined ? 0 : views.length + 1);
    for (const { kindId, cache, unseen } of views ?? []) {
      for (const part of [kindId, cache.id, unseen.length]) add(part);
      for (const { slot, to } of unseen) add(to === undefined ? 2 * slot.id + 1 : 2 * to.id);
    }
  }
  const made = state.made.flatMap(({ slot, owner }) => [slot, owner ?? slot]);
  for (const slots of [state.queued, state.timed, state.deleted, made]) {
    add(slots.length);
    for (const { id } of slots) add(id);
  }
  for (const { isOrphaned } of state.made) add(Number(isOrphaned));
  for (const run of [state.run, state.former]) {
    add(run === undefined ? 0 : run.call.id + 1);
    if (run !== undefined) add(run.unusedSeed ?? 0);
  }
  add(state.late === undefined ? 0 : state.late.write.id + 1);
  if (state.late !== undefined) add(state.late.task.id);
  add(state.removed.length);
  for (const { slot, serial } of state.removed) for (const part of [slot.id, serial]) add(part);
  if (state.live !== undefined) for (const part of [state.live.instance, state.live.inputCount]) add(part);
  add(state.waitCount);
  add(state.seedCount);
  add(state.futileCreates);
}

/** The part of a state that belongs to a user's reconciler: its caches, its queue, and where its runs wait. Never changed. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { Mentions, ObjectChange, ObjectSlot, ObjectTable, ObjectVersion, PooledWrite } from '../objects.ts';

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
  readonly slot: ObjectSlot;
  readonly call: Call;
  /** The seed that it has drawn, while it has stored nothing that could come from it. */
  readonly unusedSeed: number | undefined;
}

export interface MadeObject {
  readonly slot: ObjectSlot;
  /** The object that was being reconciled. */
  readonly owner: ObjectSlot;
  /** True once that object is gone, also if another has its name now. */
  readonly isOrphaned: boolean;
}

export interface ReconcilerState {
  /** Ordered by `kindId`. A kind that it does not watch gets its informer at the first read, as in controller-runtime. */
  readonly views: readonly ReconcilerView[];
  /** The objects that wait for the worker, and those that wait for a retry or a timer. Both are ordered by number. */
  readonly queued: readonly ObjectSlot[];
  readonly timed: readonly ObjectSlot[];
  readonly run: ReconcilerRun | undefined;
  /** The run of an instance that has been replaced, and goes on for a moment. */
  readonly former: ReconcilerRun | undefined;
  /** The write of an instance that has been replaced. It may arrive at any time, or never. */
  readonly late: { readonly slot: ObjectSlot; readonly write: PooledWrite } | undefined;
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

export const byId = (a: ObjectSlot, b: ObjectSlot): number => a.id - b.id;

export function reconcilerAfterCommit(
  state: ReconcilerState,
  slot: ObjectSlot,
  to: ObjectVersion | undefined,
): ReconcilerState {
  const append = (views: readonly ReconcilerView[]): ReconcilerView[] =>
    views.map((view) => (view.resource === slot.resource ? { ...view, unseen: [...view.unseen, { slot, to }] } : view));
  const { write } = state.late ?? {};
  return {
    ...state,
    views: append(state.views),
    stale: state.stale && append(state.stale),
    // A `resourceVersion` here is a hash of the content, and could match again. A real one never does.
    late: write?.slot === slot && write.requires !== undefined ? undefined : state.late,
    made:
      to === undefined
        ? state.made
            .filter((one) => one.slot !== slot)
            .map((one) => (one.owner === slot ? { ...one, isOrphaned: true } : one))
        : state.made,
  };
}

export function reconcilerMentions(state: ReconcilerState, what: string | ObjectSlot): boolean {
  const inView = ({ cache, unseen }: ReconcilerView): boolean =>
    cache.versions.some(({ mentions }) => mentions.has(what)) || unseen.some(({ to }) => to?.mentions.has(what));
  return (
    [...state.views, ...(state.stale ?? [])].some(inView) ||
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
  const made = state.made.flatMap(({ slot, owner }) => [slot, owner]);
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
  if (state.late !== undefined) add(state.late.slot.id);
  add(state.seedCount);
  add(state.futileCreates);
}

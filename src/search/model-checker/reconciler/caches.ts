/** The informers of a user's reconciler: what it reads from them, and which objects their changes put into its queue. */
import type { ApiKind } from '#src/api/kinds.ts';
import { controllerOf } from '#src/api/object.ts';
import {
  type ObjectPool,
  type ObjectSlot,
  type ObjectTable,
  type ObjectVersion,
  type PooledWrite,
  remembered,
} from '../objects.ts';
import type { StateDraft } from '../state.ts';
import { NOT_FOUND } from '../store.ts';
import type { ReconcilerCall, ReconcilerCallTree } from './call-tree.ts';
import { changeLiveState, inputAt } from './live-calls.ts';
import { type ReconcilerHello, reconcilerMistake, reconcilerUnjudged } from './protocol.ts';
import type { ReconcileEnd, ReconcilerAnswer, ReconcilerRequest } from './requests.ts';
import { byId, type ReconcilerState, type ReconcilerView, type SeenChange } from './state.ts';
import { type ReconcileKey, type ReconcileTask, ReconcileTasks, type UserController } from './tasks.ts';

export interface ReconcilerWatches {
  readonly controllers: readonly UserController[];
  readonly primaries: readonly ApiKind[];
  /** The kinds whose changes wake their controlling owner. */
  readonly owned: readonly ApiKind[];
  /** The kinds whose changes the reconciler maps itself. */
  readonly mapped: readonly ApiKind[];
}

type ReadRequest = Extract<ReconcilerRequest, { do: 'get' | 'list' }>;
type ApiRequest = Extract<ReconcilerRequest, { do: 'get' | 'list' | 'write' }>;

/** A handler that writes can keep its own cache behind. */
const CATCH_UP_CHANGES_MAX = 1000;

/** @throws LAB_CONTROLLER. */
export function watchesOfHello(hello: ReconcilerHello, { kinds }: ObjectPool): ReconcilerWatches {
  const find = ({ apiVersion, kind }: { apiVersion: string; kind: string }): ApiKind => {
    const found = kinds.named(kind, apiVersion);
    if (found === undefined)
      throw reconcilerMistake(`the reconciler watches ${kind} of ${apiVersion}; add its definition to 'setup'`);
    if (!kinds.isServedAs(found, apiVersion))
      throw reconcilerUnjudged(
        `the reconciler watches ${kind} of ${apiVersion}, and the search has only ${found.apiVersion}`,
      );
    return found;
  };
  const named = hello.controllers ?? (hello.for === undefined ? [] : [{ name: 'reconciler', for: hello.for }]);
  if (named.length === 0)
    throw reconcilerMistake("the reconciler did not say what it watches: give 'for' or 'controllers'");
  const controllers = named.map((one) => ({ name: one.name, primary: one.for && find(one.for) }));
  const primaries = [...new Set(controllers.flatMap(({ primary }) => primary ?? []))];
  return { controllers, primaries, owned: (hello.owns ?? []).map(find), mapped: (hello.watches ?? []).map(find) };
}

export function changeReconciler(draft: StateDraft, change: Partial<ReconcilerState>): void {
  draft.reconciler = { ...draft.reconciler!, ...change };
}

export class ReconcilerCaches {
  readonly watched: readonly ApiKind[];
  readonly #pool: ObjectPool;
  readonly #calls: ReconcilerCallTree;
  readonly #watches: ReconcilerWatches;
  readonly #tasks: ReconcileTasks;
  readonly #tables = new Map<ObjectTable, Map<ApiKind, ObjectTable>>();

  readonly #writeOfHandler: (draft: StateDraft, write: PooledWrite) => ReconcilerAnswer;

  constructor(
    pool: ObjectPool,
    calls: ReconcilerCallTree,
    watches: ReconcilerWatches,
    writeOfHandler: (draft: StateDraft, write: PooledWrite) => ReconcilerAnswer,
  ) {
    this.#writeOfHandler = writeOfHandler;
    this.#pool = pool;
    this.#calls = calls;
    this.#watches = watches;
    this.#tasks = new ReconcileTasks(pool, watches.controllers);
    this.watched = [...new Set([...watches.primaries, ...watches.owned, ...watches.mapped])];
  }

  /** Returns the objects of a kind in the store. */
  stored(draft: StateDraft, resource: ApiKind): ObjectTable {
    const { store } = draft.lanes[this.#pool.laneOf(resource)]!;
    const byKind = remembered(this.#tables, store, () => new Map<ApiKind, ObjectTable>());
    return remembered(byKind, resource, () =>
      this.#pool.table(store.versions.filter(({ slot }) => slot.resource === resource)),
    );
  }

  syncedViews(draft: StateDraft, resources: readonly ApiKind[]): ReconcilerView[] {
    const { all } = this.#pool.kinds;
    return resources
      .map((resource) => ({ resource, kindId: all.indexOf(resource), cache: this.stored(draft, resource), unseen: [] }))
      .sort((a, b) => a.kindId - b.kindId);
  }

  /** Returns the view of a kind, which begins now if there is none. */
  viewOf(draft: StateDraft, resource: ApiKind): ReconcilerView {
    const { views } = draft.reconciler!;
    const known = views.find((view) => view.resource === resource);
    if (known !== undefined) return known;
    const view = this.syncedViews(draft, [resource])[0]!;
    changeReconciler(draft, { views: [...views, view].sort((a, b) => a.kindId - b.kindId) });
    return view;
  }

  read(draft: StateDraft, request: ReadRequest): ReconcilerAnswer {
    const table = request.isLive ? this.stored(draft, request.resource) : this.viewOf(draft, request.resource).cache;
    return request.do === 'list' ? request.select(table) : (table.get(request.slot) ?? NOT_FOUND);
  }

  /** Starts the informers of a new process, whose first lists count as creations. */
  start(draft: StateDraft, views: readonly ReconcilerView[]): void {
    changeReconciler(draft, { views, queued: [], timed: [] });
    for (const { cache } of views) for (const to of cache.versions) this.#notify(draft, to.slot, undefined, to);
  }

  seeNext(draft: StateDraft, resource: ApiKind): void {
    const view = this.viewOf(draft, resource);
    const { slot, to } = view.unseen[0]!;
    this.#replace(draft, { ...view, cache: view.cache.with(slot, to), unseen: view.unseen.slice(1) });
    draft.events?.push({ type: 'seen', slot, from: view.cache.get(slot), to });
    this.#notify(draft, slot, view.cache.get(slot), to);
  }

  /** @throws SIM_RECONCILER_UNJUDGED. */
  catchUp(draft: StateDraft, resource: ApiKind, lag: number, seeNext = () => this.seeNext(draft, resource)): void {
    for (let count = 0; this.viewOf(draft, resource).unseen.length > lag; count += 1) {
      if (count === CATCH_UP_CHANGES_MAX)
        throw reconcilerUnjudged(`the handler of ${resource.kind} writes again at each change that it has made`);
      seeNext();
    }
  }

  /** After its watch has expired, an informer lists again, and reports only the difference. */
  listAgain(draft: StateDraft, resource: ApiKind): void {
    const view = this.viewOf(draft, resource);
    const cache = this.stored(draft, resource);
    this.#replace(draft, { ...view, cache, unseen: [] });
    for (const slot of new Set(view.unseen.map((change) => change.slot)))
      if (view.cache.get(slot) ?? cache.get(slot)) this.#notify(draft, slot, view.cache.get(slot), cache.get(slot));
  }

  #replace(draft: StateDraft, view: ReconcilerView): void {
    changeReconciler(draft, { views: draft.reconciler!.views.map((one) => (one.kindId === view.kindId ? view : one)) });
  }

  /** Calls the handlers that had to wait for a live process. */
  handleWaitingChanges(draft: StateDraft): void {
    const { live, run } = draft.reconciler!;
    if (live === undefined || run !== undefined) return;
    changeLiveState(draft, () => ({ unhandled: [] }));
    for (const { slot, from, to } of live.unhandled) this.#notify(draft, slot, from, to);
  }

  /** Returns what a restart would reconcile. An object that the predicates filter out is not the reconciler's business. */
  listOwnTasks(draft: StateDraft): ReconcileTask[] {
    return this.#watches.primaries
      .flatMap((primary) => this.stored(draft, primary).versions)
      .flatMap((to) => this.#wokenBy(draft, { slot: to.slot, from: undefined, to }));
  }

  #notify(draft: StateDraft, slot: ObjectSlot, from: ObjectVersion | undefined, to: ObjectVersion | undefined): void {
    const change = { slot, from, to };
    const { live, run } = draft.reconciler!;
    changeLiveState(draft, () => ({ settled: [] }));
    // The process waits for an answer now. A real informer calls its handlers some time after it has updated its cache, too.
    if (live !== undefined && run !== undefined)
      return changeLiveState(draft, ({ unhandled }) => ({ unhandled: [...unhandled, change] }));
    const woken = this.#wokenBy(draft, change);
    if (woken.length === 0) return;
    changeReconciler(draft, { queued: [...new Set([...draft.reconciler!.queued, ...woken])].sort(byId) });
  }

  #wokenBy(draft: StateDraft, change: SeenChange): ReconcileTask[] {
    const { controllers, owned, mapped } = this.#watches;
    const { resource, namespace, name } = change.slot;
    if (mapped.includes(resource)) return this.#askWhomToWake(draft, change).map((key) => this.#tasks.of(key));
    const owners = (owned.includes(resource) ? [change.from, change.to] : [])
      .flatMap((version) => (version && controllerOf(version.object)) ?? [])
      .map((owner) => ({ resource: this.#pool.kinds.named(owner.kind, owner.apiVersion), name: owner.name }));
    return [{ resource, name }, ...owners].flatMap((one) =>
      controllers.flatMap(({ primary }, controller) =>
        primary !== undefined && primary === one.resource
          ? this.#tasks.of({ controller, namespace, name: one.name })
          : [],
      ),
    );
  }

  #askWhomToWake(draft: StateDraft, { slot, from, to }: SeenChange): readonly ReconcileKey[] {
    const { nowMs } = draft.history.facts;
    const { object } = (to ?? from)!;
    const type = to === undefined ? 'DELETED' : from === undefined ? 'ADDED' : 'MODIFIED';
    const title = `the handler of ${slot.title}`;
    const message = () => ({ event: { type, object, ...(type === 'MODIFIED' && { old: from!.object }) } });
    const first = this.#calls.first(inputAt(draft, { key: `${nowMs} ${from?.id} ${to?.id}`, title, nowMs, message }));
    const { error, wakes } = answerRequests(this.#calls, first, (request) =>
      request.do === 'write' ? this.#writeOfHandler(draft, request.write) : this.read(draft, request),
    );
    if (error !== undefined) throw reconcilerMistake(`${title} failed: ${error}`);
    return wakes;
  }
}

/** Takes a handler or a webhook to its end. Throws `NotLearnedYet`. */
export function answerRequests(
  calls: ReconcilerCallTree,
  first: ReconcilerCall,
  answer: (request: ApiRequest) => ReconcilerAnswer,
): ReconcileEnd {
  for (let call = first; ;) {
    const { request } = call;
    if (request.do === 'end') return request;
    if (request.do === 'random') call = calls.after(call, 0);
    else call = calls.after(call, request.do === 'constant' ? request.answer : answer(request));
  }
}

export function readStored(draft: StateDraft, request: ReadRequest, pool: ObjectPool): ReconcilerAnswer {
  if (request.do === 'get') return draft.stored(request.slot) ?? NOT_FOUND;
  const { versions } = draft.lanes[pool.laneOf(request.resource)]!.store;
  return request.select(pool.table(versions.filter(({ slot }) => slot.resource === request.resource)));
}

/** The informers of a user's reconciler: what it reads from them, and which objects their changes put into its queue. */
import type { ApiKind } from '#src/api/kinds.ts';
import { controllerOf } from '#src/api/object.ts';
import { type ObjectPool, type ObjectSlot, type ObjectTable, type ObjectVersion, remembered } from '../objects.ts';
import type { StateDraft } from '../state.ts';
import { NOT_FOUND } from '../store.ts';
import type { ReconcilerCalls } from './calls.ts';
import { type ReconcilerHello, reconcilerMistake, reconcilerUnjudged } from './protocol.ts';
import type { ReconcilerAnswer, ReconcilerRequest } from './requests.ts';
import { byId, type ReconcilerState, type ReconcilerView } from './state.ts';

export interface ReconcilerWatches {
  readonly primary: ApiKind;
  readonly owned: readonly ApiKind[];
  /** The kinds whose changes the reconciler maps itself. */
  readonly mapped: readonly ApiKind[];
}

type ReadRequest = Extract<ReconcilerRequest, { do: 'get' | 'list' }>;

/** Faults: LAB_CONTROLLER. */
export function watchesOfHello(hello: ReconcilerHello, { kinds }: ObjectPool): ReconcilerWatches {
  const find = ({ apiVersion, kind }: ReconcilerHello['for']): ApiKind => {
    const found = kinds.named(kind, apiVersion);
    if (found === undefined)
      throw reconcilerMistake(`the reconciler watches ${kind} of ${apiVersion}; add its definition to 'setup'`);
    if (found.apiVersion !== apiVersion)
      throw reconcilerUnjudged(
        `the reconciler watches ${kind} of ${apiVersion}, and the search has only ${found.apiVersion}`,
      );
    return found;
  };
  return { primary: find(hello.for), owned: (hello.owns ?? []).map(find), mapped: (hello.watches ?? []).map(find) };
}

export function changeReconciler(draft: StateDraft, change: Partial<ReconcilerState>): void {
  draft.reconciler = { ...draft.reconciler!, ...change };
}

export class ReconcilerCaches {
  readonly watched: readonly ApiKind[];
  readonly #pool: ObjectPool;
  readonly #calls: ReconcilerCalls;
  readonly #watches: ReconcilerWatches;
  readonly #tables = new Map<ObjectTable, Map<ApiKind, ObjectTable>>();

  constructor(pool: ObjectPool, calls: ReconcilerCalls, watches: ReconcilerWatches) {
    this.#pool = pool;
    this.#calls = calls;
    this.#watches = watches;
    this.watched = [...new Set([watches.primary, ...watches.owned, ...watches.mapped])];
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

  #notify(draft: StateDraft, slot: ObjectSlot, from: ObjectVersion | undefined, to: ObjectVersion | undefined): void {
    const { primary, owned, mapped } = this.#watches;
    const { resource } = slot;
    const woken = mapped.includes(resource)
      ? this.#askWhomToWake(draft, from, to)
      : [
          ...(resource === primary ? [slot] : []),
          ...(owned.includes(resource) ? [from, to].flatMap((version) => this.#ownerOf(version) ?? []) : []),
        ];
    if (woken.length === 0) return;
    changeReconciler(draft, { queued: [...new Set([...draft.reconciler!.queued, ...woken])].sort(byId) });
  }

  #ownerOf(version: ObjectVersion | undefined): ObjectSlot | undefined {
    const { primary } = this.#watches;
    const owner = version && controllerOf(version.object);
    if (owner === undefined || this.#pool.kinds.named(owner.kind, owner.apiVersion) !== primary) return undefined;
    return this.#pool.slotOf(primary, primary.namespaced ? version!.slot.namespace : undefined, owner.name);
  }

  #askWhomToWake(
    draft: StateDraft,
    from: ObjectVersion | undefined,
    to: ObjectVersion | undefined,
  ): readonly ObjectSlot[] {
    const { nowMs } = draft.history.facts;
    const { slot, object } = (to ?? from)!;
    const type = to === undefined ? 'DELETED' : from === undefined ? 'ADDED' : 'MODIFIED';
    const title = `the handler of ${slot.title}`;
    const message = () => ({ event: { type, object, ...(type === 'MODIFIED' && { old: from!.object }) } });
    let call = this.#calls.first({ key: `${nowMs} ${from?.id} ${to?.id}`, title, nowMs, message });
    for (let { request } = call; request.do !== 'end'; { request } = call) {
      if (request.do !== 'get' && request.do !== 'list') throw reconcilerUnjudged(`${title} does more than read`);
      call = this.#calls.after(call, this.read(draft, request));
    }
    const { error, wakes } = call.request as Extract<ReconcilerRequest, { do: 'end' }>;
    if (error !== undefined) throw reconcilerMistake(`${title} failed: ${error}`);
    return wakes;
  }
}

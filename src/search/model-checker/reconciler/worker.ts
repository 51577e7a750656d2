/**
 * The one worker of a user's reconciler. A step takes its run through the reads of its caches, up to and including one request
 * to the store.
 *
 * Joining those loses no order. Nobody else reads these caches, and they may lag by any amount. So a run that reads now and
 * writes later is the same as one that does both later, on caches that have stayed behind.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import { assert } from '#src/base/errors.ts';
import { terminatingNamespaceError } from '#src/server/registry/namespaces.ts';
import { notFoundError } from '#src/server/registry/refusals.ts';
import {
  type ObjectPool,
  type ObjectSlot,
  ObjectTable,
  type ObjectVersion,
  type PooledWrite,
  sortedJson,
} from '../objects.ts';
import { keyOfActorsState, StateDraft, type StepEvent } from '../state.ts';
import type { StoreAnswer, StoryStore } from '../store.ts';
import { isGarbage } from '../collector.ts';
import { tablesOfEviction } from '../drain.ts';
import { changeReconciler, type ReconcilerCaches } from './caches.ts';
import { isPolling, type ReconcilerCall, type ReconcilerCallTree } from './call-tree.ts';
import { changeLiveState, inputAt } from './live-calls.ts';
import type { ReconcileTask } from './tasks.ts';
import type { ReconcileEnd, ReconcilerAnswer, ReconcilerRequest } from './requests.ts';
import { byId, DELETIONS_COUNTED_MAX, type ReconcilerRun, type SeenChange } from './state.ts';
import { listRestlessTimestamps, withoutTimestamps } from './timestamps.ts';

const TIMED_OUT = new ApiError(504, 'Timeout', 'the request timed out; it may or may not have been applied');

/** A stamp that is old may be renewed once, and one that wakes a second reconcile twice. */
const RENEWALS_OF_A_LOOP = 3;

/** What becomes of the write of a step: it is answered, applied without an answer, or not sent yet. */
export type WriteFate = 'answered' | 'unanswered' | 'held';

export interface Rehearsal {
  /** Undefined if it was stopped before a change. */
  readonly end: ReconcileEnd | undefined;
  /** The first change that the run would make, apart from timestamps. */
  readonly changed: SeenChange | undefined;
}

interface WorkerSetup {
  readonly pool: ObjectPool;
  readonly store: StoryStore;
  readonly calls: ReconcilerCallTree;
  readonly caches: ReconcilerCaches;
}

export class ReconcilerWorker {
  /** The kinds that the reconciler has changed in any state. */
  readonly writtenKinds = new Set<ApiKind>();
  /** Whether a further deletion only removes what should not be there. The calm runs decide that (guarantees.ts). */
  isCleanup: (state: StateDraft, slot: ObjectSlot) => boolean = () => false;
  readonly #setup: WorkerSetup;
  /** Equal answers must be identical. */
  readonly #refusals = new Map<string, Error>();

  constructor(setup: WorkerSetup) {
    this.#setup = setup;
  }

  /** Takes an object out of the queue. Its timer goes too: it may always have fired just before, to no effect. */
  begin(draft: StateDraft, task: ReconcileTask): ReconcilerRun<ReconcilerCall> {
    const { queued, timed } = draft.reconciler!;
    const { nowMs } = draft.history.facts;
    const isOther = (one: ReconcileTask): boolean => one !== task;
    changeReconciler(draft, { queued: queued.filter(isOther), timed: timed.filter(isOther) });
    changeLiveState(draft, ({ settled }) => ({ settled: [...settled, task] }));
    const message = () => ({ reconcile: task.key });
    const input = { key: `${nowMs} ${task.id}`, title: `the reconcile of ${task.title}`, nowMs, message };
    return { task, call: this.#setup.calls.first(inputAt(draft, input)), unusedSeed: undefined };
  }

  /** Returns the run where it waits after one step, or has ended. With `held`, it stops before a write. */
  step(draft: StateDraft, from: ReconcilerRun, fate: WriteFate, reversesLists = false): ReconcilerRun<ReconcilerCall> {
    const { calls, caches, pool } = this.#setup;
    const readKinds = new Set<ApiKind>();
    let { call, unusedSeed } = from as ReconcilerRun<ReconcilerCall>;
    let hasAskedStore = false;
    for (let { request } = call; request.do !== 'end'; { request } = call) {
      let answer: ReconcilerAnswer;
      if (request.do === 'constant') answer = request.answer;
      else if (request.do === 'random') {
        answer = draft.reconciler!.seedCount + 1;
        unusedSeed = answer;
        changeReconciler(draft, { seedCount: answer });
      } else if (hasAskedStore || (request.do === 'write' && fate === 'held')) break;
      else if (request.do === 'write') {
        const { lanes } = draft;
        const before = lanes[request.write.lane];
        answer = this.write(draft, from.task.slot, request.write);
        if (lanes[request.write.lane] !== before) unusedSeed = undefined;
        if (fate === 'unanswered') answer = TIMED_OUT;
        hasAskedStore = true;
      } else {
        // A cache may move on between two reads.
        const mayMove = !request.isLive && caches.viewOf(draft, request.resource).unseen.length > 0;
        if ((mayMove || isPolling(call)) && readKinds.has(request.resource)) break;
        if (request.isLive) hasAskedStore = true;
        else readKinds.add(request.resource);
        answer = caches.read(draft, request);
        if (reversesLists && answer instanceof ObjectTable && !request.isLive)
          answer = pool.table(answer.versions.toReversed());
        draft.events?.push(readEventOf(request, answer, mayMove));
      }
      call = calls.after(call, answer);
    }
    if (call.request.do === 'end') this.#end(draft, call, unusedSeed);
    return { task: from.task, call, unusedSeed };
  }

  /**
   * Goes on through reads and idle writes. Each step of a live process is the place for several whole runs, and many operators
   * write all their objects in every reconcile.
   */
  stepToChange(draft: StateDraft, from: ReconcilerRun<ReconcilerCall>): ReconcilerRun<ReconcilerCall> {
    let run = from;
    while (!this.waitsAtChange(draft, run)) {
      run = this.step(draft, run, run.call.request.do === 'write' ? 'answered' : 'held');
      if (run.call.request.do === 'end' || isPolling(run.call)) break;
    }
    return run;
  }

  waitsAtChange(state: StateDraft, run: ReconcilerRun | undefined): boolean {
    const request = (run?.call as ReconcilerCall | undefined)?.request;
    return request?.do === 'write' && this.#changeOf(state, request.write) !== undefined;
  }

  /** A seed from which nothing was stored is given out again. Otherwise each retry that draws one would be a new state. */
  #end(draft: StateDraft, { request }: ReconcilerCall, unusedSeed: number | undefined): void {
    if (draft.reconciler!.live === undefined && unusedSeed === draft.reconciler!.seedCount)
      changeReconciler(draft, { seedCount: unusedSeed - 1 });
    draft.events?.push({ type: 'said', text: tellEnd(request as ReconcileEnd) });
  }

  /** `owner` is the object that is being reconciled. */
  write(draft: StateDraft, owner: ObjectSlot | undefined, write: PooledWrite): StoreAnswer {
    const { pool } = this.#setup;
    const before = write.slot && draft.stored(write.slot);
    const answer = this.#send(draft, write);
    if (answer instanceof Error) return answer;
    const { slot } = answer;
    const after = draft.stored(slot);
    if (after === before) draft.events?.push({ type: 'said', text: `its write changes nothing in ${slot.title}` });
    else this.writtenKinds.add(slot.resource);
    const { made, deleted } = draft.reconciler!;
    // What it changes for another object of the same name, it has taken over.
    const others = made.filter((one) => one.slot !== slot || !one.isOrphaned);
    if (after !== undefined && after !== before && (before === undefined || others.length < made.length)) {
      const entry = { slot, owner, isOrphaned: owner !== undefined && draft.stored(owner) === undefined };
      changeReconciler(draft, { made: [...others, entry].sort((a, b) => byId(a.slot, b.slot)) });
    }
    if (before === undefined && after !== undefined && isGarbage(draft, after, pool))
      changeReconciler(draft, { futileCreates: draft.reconciler!.futileCreates + 1 });
    const isDeletion = write.write.verb === 'delete' && after !== before && !before?.object.metadata?.generateName;
    const isCounted = isDeletion && !this.isCleanup(draft, slot);
    if (isCounted && deleted.filter((one) => one === slot).length < DELETIONS_COUNTED_MAX)
      changeReconciler(draft, { deleted: [...deleted, slot].sort(byId) });
    return answer;
  }

  /** Adds what the registry does with a view of other objects. */
  #send(draft: StateDraft, pooled: PooledWrite): StoreAnswer {
    const { pool, store } = this.#setup;
    const { write, slot } = pooled;
    const before = slot && draft.stored(slot);
    const refuse = (error: Error): Error => {
      draft.events?.push({ type: 'refused', write: pooled, reason: error.message });
      return error;
    };
    const creates = write.verb === 'create' || (write.verb === 'patch' && write.patch.type === 'apply');
    if (write.namespace !== undefined && before === undefined) {
      const refuseAlike = (error: Error): Error => refuse(this.#refusals.getOrInsert(error.message, error));
      const namespace = draft.stored(pool.slotOf(pool.kinds.named('Namespace', 'v1')!, '', write.namespace));
      if (namespace === undefined) return refuseAlike(notFoundError(NAMESPACES, write.namespace));
      if (creates && namespace.object.metadata?.deletionTimestamp !== undefined)
        return refuseAlike(terminatingNamespaceError(pooled.resource, write.namespace, slot?.name ?? ''));
    }
    if (write.verb !== 'evict') return store.write(draft, pooled);
    const outcome = store.outcomeAmong(draft, write, tablesOfEviction(draft));
    if (outcome instanceof Error) return refuse(outcome);
    for (const change of outcome) draft.commit(change.slot, change.to);
    return before!;
  }

  /**
   * Plays a reconcile on a copy of the state, `laterMs` from now. A real cache lists in any order. The run stops before its
   * first change, since a live process would remember that.
   */
  rehearse(state: StateDraft, task: ReconcileTask, { laterMs = 0, reversesLists = false } = {}): Rehearsal {
    const draft = draftForRehearsal(state, `reverses ${reversesLists}`);
    if (laterMs > 0) draft.history = draft.history.afterTime(draft.history.facts.nowMs + laterMs);
    for (let run = this.begin(draft, task); ;) {
      const { request } = run.call;
      if (request.do === 'end') return { end: request, changed: undefined };
      const changed = request.do === 'write' ? this.#changeOf(draft, request.write) : undefined;
      if (changed !== undefined) return { end: undefined, changed };
      run = this.step(draft, run, request.do === 'write' ? 'answered' : 'held', reversesLists);
    }
  }

  /** Returns what a write would change, apart from timestamps, and from the order of a live reconciler's lists. */
  #changeOf(state: StateDraft, write: PooledWrite): SeenChange | undefined {
    const events: StepEvent[] = [];
    this.#send(new StateDraft(state, events), write);
    const text = state.reconciler!.live === undefined ? textOf : unorderedTextOf;
    return events.filter((event) => event.type === 'stored').find(({ from, to }) => text(from) !== text(to));
  }

  /**
   * A renewed timestamp differs here only when time has passed. So this lets a
   * second pass before each reconcile. It returns the object whose renewed stamp starts the next one every time.
   */
  findTimestampLoop(state: StateDraft, first: ReconcileTask): ObjectSlot | undefined {
    const { caches } = this.#setup;
    if (!state.lanes.some(({ store }) => store.versions.some((one) => restlessStampsOf(one) !== ''))) return undefined;
    const events: StepEvent[] = [];
    const draft = draftForRehearsal(state, `stamps of ${first.id}`, events);
    let renewed: ObjectSlot | undefined;
    for (let round = 0; round < RENEWALS_OF_A_LOOP; round += 1) {
      draft.history = draft.history.afterTime(draft.history.facts.nowMs + 1000);
      for (const task of round === 0 ? [first] : draft.reconciler!.queued) this.#runToEnd(draft, task);
      const stored = events.splice(0).filter((event) => event.type === 'stored');
      const stamped = stored.filter(({ from, to }) => restlessStampsOf(from) !== restlessStampsOf(to));
      renewed = stamped[0]?.slot;
      if (renewed === undefined) return undefined;
      for (const { resource } of draft.reconciler!.views)
        caches.catchUp(draft, resource, 0, () => {
          const { queued } = draft.reconciler!;
          const { to } = caches.viewOf(draft, resource).unseen[0]!;
          caches.seeNext(draft, resource);
          // Any other stamp is the same in the next real reconcile, so it keeps no loop going.
          if (!stamped.some((event) => event.to === to)) changeReconciler(draft, { queued });
        });
    }
    return renewed;
  }

  #runToEnd(draft: StateDraft, task: ReconcileTask): void {
    let run = this.begin(draft, task);
    while (run.call.request.do !== 'end') {
      const { call } = run;
      run = this.step(draft, run, 'answered');
      assert(run.call !== call, `each step of the reconcile of ${task.title} reads or writes something`);
    }
  }
}

/** `purpose` tells the rehearsals of one state apart. */
export function draftForRehearsal(state: StateDraft, purpose: string, events?: StepEvent[]): StateDraft {
  const draft = new StateDraft(state, events);
  changeLiveState(draft, () => ({ rehearsal: `${purpose} ${keyOfActorsState(state)}` }));
  return draft;
}

/** Each state at rest asks for those of all objects, and a definition can have megabytes. */
const RESTLESS_STAMPS = new WeakMap<ObjectVersion, string>();

const restlessStampsOf = (version: ObjectVersion | undefined): string =>
  version === undefined
    ? ''
    : RESTLESS_STAMPS.getOrInsertComputed(version, ({ object }) => listRestlessTimestamps(object).join());

const TEXTS = new WeakMap<ObjectVersion, string>();

function textOf(version: ObjectVersion | undefined): string {
  if (version === undefined) return '';
  const { object } = version;
  const metadata = { ...object.metadata, resourceVersion: '', managedFields: undefined };
  return TEXTS.getOrInsertComputed(version, () => withoutTimestamps(sortedJson({ ...object, metadata })));
}

const unorderedTextOf = (version: ObjectVersion | undefined): string =>
  JSON.stringify(
    JSON.parse(textOf(version) || 'null', (key, value: unknown) => {
      if (key === 'generation') return undefined;
      return Array.isArray(value) ? value.map(sortedJson).sort() : value;
    }),
  );

function readEventOf(
  request: Extract<ReconcilerRequest, { do: 'get' | 'list' }>,
  answer: ReconcilerAnswer,
  isBehind: boolean,
): StepEvent {
  const count = (answer as { versions?: unknown[] }).versions?.length;
  const what = request.do === 'list' ? `${count} of the kind ${request.resource.kind}` : request.slot.title;
  const where = request.isLive ? ' in the store' : isBehind ? ' in an old cache' : '';
  return { type: 'said', text: `${answer instanceof Error ? 'finds no' : 'reads'} ${what}${where}` };
}

function tellEnd({ error, requeues }: ReconcileEnd): string {
  const end = error === undefined ? 'returns' : `returns the error '${error}'`;
  return requeues ? `${end}, and will be called again` : end;
}

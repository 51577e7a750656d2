/**
 * Model checking of a user's reconcile function, which runs in a process of its own. This file has its steps and
 * faults. It replaces controller-runtime's manager, with a nondeterministic choice wherever that waits.
 * Read next: call-tree.ts (how the process is run), worker.ts, caches.ts, guarantees.ts.
 */
import type { OperatorFault } from '#src/sim/story/operator-faults.ts';
import type { ObjectPool } from '../objects.ts';
import { StateDraft } from '../state.ts';
import { type ActorStep, type PossibleStep, RECONCILER_PROCESSES } from '../steps.ts';
import type { StoryStore } from '../store.ts';
import type { StoryReconcilerSpec } from '../story.ts';
import { precedesReconciler } from '../whole-runs/deviations.ts';
import { changeReconciler, readStored, ReconcilerCaches, type ReconcilerWatches, watchesOfHello } from './caches.ts';
import { type CallsSetup, isPolling, type ReconcilerCall } from './call-tree.ts';
import { ReconcilerCalls } from './calls.ts';
import { ClusterLoops } from './cluster-loops.ts';
import { changeLiveState, LiveReconcilerCalls } from './live-calls.ts';
import { lineOfAnswer, requestOfMessage } from './requests.ts';
import type { ReconcileTask } from './tasks.ts';
import { ReconcilerWebhooks } from './webhooks.ts';
import { type ReconcilerApiCall, type ReconcilerPorts, ReconcilerProcess, reconcilerUnjudged } from './protocol.ts';
import { byId, FIRST_LIVE_STATE, FIRST_RECONCILER_STATE, type ReconcilerRun, type ReconcilerState } from './state.ts';
import { ReconcilerWorker, type WriteFate } from './worker.ts';
import { hasTimeInName } from './timestamps.ts';

/** The time by which the clock jumps for a reconciler that waits for it. The delay that it asks for often comes from the real clock. */
const WAIT_MS = 3_600_000;
/** A reconciler that acts every hour has no end, so time then stands still for good. */
export const WAITS_MAX = 3;
/** The first seed and the first count of writes in a varied run. */
const VARIATION = 1000;
/**
 * While its cache still shows a deleted owner, every sound reconciler creates again what the garbage collector removes. With any
 * lag that has no end, and each round is a new state. So after this many rounds its caches catch up.
 */
const FUTILE_CREATES_MAX = 2;

interface ReconcilerSetup {
  readonly spec: StoryReconcilerSpec;
  readonly ports: ReconcilerPorts;
  readonly pool: ObjectPool;
  readonly store: StoryStore;
  /** The most changes by which one of its caches may lag. */
  readonly lag: number;
  /** What it reads before it has said what it watches. */
  readonly objectsAtStart: StateDraft;
}

type AddStep = (step: ActorStep, process: number | undefined, take: PossibleStep['take']) => void;

export class StoryReconciler {
  readonly models: readonly string[];
  readonly calls: ReconcilerCalls | LiveReconcilerCalls;
  /** The parts of the operator that do not run here. */
  readonly idleParts: readonly string[];
  readonly caches: ReconcilerCaches;
  readonly worker: ReconcilerWorker;
  readonly watches: ReconcilerWatches;
  readonly #loops: ClusterLoops;
  readonly #setup: ReconcilerSetup;

  /** Starts the process. @throws LAB_CONTROLLER, SIM_RECONCILER_UNJUDGED. */
  static async create(setup: ReconcilerSetup): Promise<StoryReconciler> {
    const { ports, spec, pool, store } = setup;
    const options = {
      otherVersions: pool.kinds.otherVersions,
      answer: (call: ReconcilerApiCall) => answerAtStart(call, setup),
    };
    // This process stays even if it gets no run, since `go run` removes the program of `again` when it ends.
    const process = await ReconcilerProcess.start(ports, spec, pool.kinds.all, options);
    const { again = spec.command, mutates = [], validates = [] } = process.hello;
    const startProcess = () => ReconcilerProcess.start(ports, { ...spec, command: again }, pool.kinds.all, options);
    const callsSetup = { ports, pool, startProcess };
    if (mutates.length + validates.length > 0) {
      const calls = new ReconcilerCalls({ ...callsSetup, process: await startProcess() });
      store.webhooks = new ReconcilerWebhooks(pool, calls, process.hello);
    }
    return new StoryReconciler(setup, callsSetup, process);
  }

  private constructor(setup: ReconcilerSetup, callsSetup: CallsSetup, process: ReconcilerProcess) {
    const { spec, pool, store } = setup;
    this.#setup = setup;
    this.#loops = new ClusterLoops(pool, store);
    this.models = ["the reconciler's manager with its caches and one worker", ...this.#loops.models];
    this.idleParts = [...new Set(process.hello.idle)];
    this.watches = watchesOfHello(process.hello, pool);
    this.calls =
      spec.isLive === true ? new LiveReconcilerCalls(callsSetup) : new ReconcilerCalls({ ...callsSetup, process });
    this.caches = new ReconcilerCaches(pool, this.calls, this.watches, (draft, write) =>
      this.worker.write(draft, undefined, write),
    );
    this.worker = new ReconcilerWorker({ pool, store, calls: this.calls, caches: this.caches });
  }

  /** Begins the story anew. A varied run has other seeds and resourceVersions, and so shows what is derived from them. */
  reset({ isVaried }: { isVaried: boolean }): ReconcilerState {
    const first = { ...FIRST_RECONCILER_STATE, ...(isVaried && { seedCount: VARIATION, firstSerial: VARIATION }) };
    if (!(this.calls instanceof LiveReconcilerCalls)) return first;
    this.calls.reset();
    return { ...first, live: FIRST_LIVE_STATE };
  }

  /** See `ReconcilerCalls.confirm`. Nothing of a live process is taken on trust. */
  async confirm(goesOn: () => boolean, sampleSize?: number): Promise<boolean> {
    return this.calls instanceof LiveReconcilerCalls || (await this.calls.confirm(goesOn, sampleSize));
  }

  /** Starts the reconciler in a state, for the first time or after its process has ended. */
  start(draft: StateDraft, views = this.caches.syncedViews(draft, this.caches.watched)): void {
    changeReconciler(draft, { run: undefined });
    changeLiveState(draft, ({ instance }) => ({ instance: instance + 1, unhandled: [] }));
    this.caches.start(draft, views);
  }

  /** Adds the steps that are possible, apart from the passing of time. `slow` is set in the calm order. Throws `NotLearnedYet`. */
  addSteps(state: StateDraft, steps: PossibleStep[], slow?: readonly string[]): void {
    const add: AddStep = (step, process, take) => steps.push({ step, process, take });
    const { views, run, former, late, stale } = state.reconciler!;
    for (const { resource, kindId, unseen } of views)
      if (unseen.length > 0)
        add({ do: 'reconciler-sees', of: resource.kind }, RECONCILER_PROCESSES.firstCache + kindId, (to) =>
          this.caches.seeNext(to, resource),
        );
    this.#loops.addSteps(state, steps);
    // A run that polls sleeps in real time between its reads, which is long enough for everybody else.
    const sleeps = (one: ReconcilerRun): boolean =>
      isPolling(one.call as ReconcilerCall) && steps.some(({ process }) => process !== undefined);
    // Whether a timer is due, and which faults can strike, takes a reconcile to learn. In most states of a run nobody asks.
    const looksAhead = slow === undefined || !precedesReconciler(steps, state, slow);
    for (const task of run === undefined ? this.#dueTasks(state, looksAhead) : [run.task]) {
      if (run !== undefined && sleeps(run)) break;
      // Fairness is by object, since a queue serves each in its turn.
      add({ do: 'reconciler-acts', of: task.title }, RECONCILER_PROCESSES.firstObject + task.id, (to) =>
        this.#work(to, task, 'answered'),
      );
      if (looksAhead) this.#addFaultsOfWrite(state, task, add);
    }
    if (former !== undefined && !sleeps(former))
      add({ do: 'former-acts', of: former.task.title }, RECONCILER_PROCESSES.former, (to) =>
        changeReconciler(to, { former: unlessEnded(this.worker.step(to, former, 'answered')) }),
      );
    if (late !== undefined)
      add({ do: 'former-write-arrives' }, undefined, (to) => {
        changeReconciler(to, { late: undefined });
        this.worker.write(to, late.task.slot, late.write);
      });
    if (stale !== undefined)
      add({ do: 'restart-stale' }, undefined, (to) => {
        changeReconciler(to, { stale: undefined });
        to.history = to.history.afterReconcilerFault('stale-state');
        this.start(to, [...stale]);
      });
    this.#addFaultsOfProcess(state, add);
  }

  /**
   * Returns the step in which an hour passes, if the reconciler has asked to be called again and would act then. Call it only
   * when nothing else is left to do.
   */
  timeStep(state: StateDraft): PossibleStep | undefined {
    const { timed, waitCount, made } = state.reconciler!;
    // Its real clock would give it the same name in the next hour, and it would be blamed for the collision.
    if (waitCount > 0 && made.some(({ slot }) => hasTimeInName(slot.name))) return undefined;
    const actsLater = (one: ReconcileTask): boolean =>
      this.worker.rehearse(state, one, { laterMs: WAIT_MS }).changed !== undefined;
    if (waitCount === WAITS_MAX || !timed.some(actsLater)) return undefined;
    const take = (to: StateDraft): void => {
      to.history = to.history.afterTime(to.history.facts.nowMs + WAIT_MS);
      changeReconciler(to, { waitCount: waitCount + 1 });
      changeLiveState(to, () => ({ settled: [] }));
    };
    return { step: { do: 'pass-time' }, process: RECONCILER_PROCESSES.time, take };
  }

  endStep(draft: StateDraft): void {
    this.caches.handleWaitingChanges(draft);
    const isFighting = draft.reconciler!.futileCreates >= FUTILE_CREATES_MAX;
    if (isFighting) changeReconciler(draft, { futileCreates: 0 });
    // A cache that has gone back is behind by more than any bound.
    const lag = isFighting ? 0 : draft.history.facts.reconcilerFault === 'stale-state' ? Infinity : this.#setup.lag;
    if (lag === Infinity) return;
    for (const { resource } of draft.reconciler!.views) this.caches.catchUp(draft, resource, lag);
  }

  /** A timer that would only start itself again is no step. Otherwise a periodic reconcile would never come to rest. */
  #dueTasks(state: StateDraft, looksAhead: boolean): ReconcileTask[] {
    const { queued, timed, live } = state.reconciler!;
    const isDue = (task: ReconcileTask): boolean => {
      if (live !== undefined) return !live.settled.includes(task);
      return !looksAhead || this.worker.rehearse(state, task).end?.requeues !== true;
    };
    return [...queued, ...timed.filter((task) => !queued.includes(task) && isDue(task))];
  }

  #work(draft: StateDraft, task: ReconcileTask, fate: WriteFate): ReconcilerRun<ReconcilerCall> {
    const { live, run: waiting } = draft.reconciler!;
    const from = (waiting as ReconcilerRun<ReconcilerCall> | undefined) ?? this.worker.begin(draft, task);
    // Nobody can look ahead in a live process, so a write becomes a step of its own, which faults can replace.
    const run =
      live !== undefined && fate === 'answered' && !this.worker.waitsAtChange(draft, waiting)
        ? this.worker.stepToChange(draft, from)
        : this.worker.step(draft, from, fate);
    const { request } = run.call;
    const { timed } = draft.reconciler!;
    const isTimed = request.do === 'end' && request.requeues;
    changeReconciler(draft, { run: unlessEnded(run), ...(isTimed && { timed: [...timed, task].sort(byId) }) });
    return run;
  }

  /** As on a real cluster, each run has at most one fault. */
  #mayHappen({ history, reconciler }: StateDraft, fault: OperatorFault): boolean {
    const isFirst = history.facts.reconcilerFault === undefined && reconciler!.stale === undefined;
    return isFirst && this.#setup.spec.faults.includes(fault);
  }

  #addFault(state: StateDraft, add: AddStep, fault: OperatorFault, of: string | undefined, take: PossibleStep['take']) {
    if (!this.#mayHappen(state, fault)) return;
    add({ do: fault, ...(of !== undefined && { of }) }, undefined, (to) => {
      to.history = to.history.afterReconcilerFault(fault);
      take(to);
    });
  }

  #addFaultsOfWrite(state: StateDraft, task: ReconcileTask, add: AddStep): void {
    if (!WRITE_FAULTS.some((fault) => this.#mayHappen(state, fault))) return;
    const { live, run } = state.reconciler!;
    if (live !== undefined && !this.worker.waitsAtChange(state, run)) return;
    const request = requestOf(live === undefined ? this.#runUpToWrite(new StateDraft(state), task) : run);
    if (request?.do !== 'write') return;
    this.#addFault(state, add, 'lost-answer', task.title, (to) => void this.#work(to, task, 'unanswered'));
    this.#addFault(state, add, 'leader-change', task.title, (to) => {
      this.#work(to, task, 'held');
      to.events?.push({ type: 'sent', requests: [request.write] });
      changeReconciler(to, { late: { task, write: request.write } });
      this.start(to);
    });
    // The moment just before a write is the worst one: the former instance has decided, and the new one sees nothing of it.
    this.#addFault(state, add, 'second-instance', task.title, (to) => {
      const former = this.#work(to, task, 'held');
      changeReconciler(to, { former });
      this.start(to);
    });
  }

  /** Returns the run before its write, if the next step would make one. A step that reads the store makes none. */
  #runUpToWrite(draft: StateDraft, task: ReconcileTask): ReconcilerRun<ReconcilerCall> | undefined {
    const known = (draft.reconciler!.run?.call as ReconcilerCall | undefined)?.before.length ?? 0;
    const run = this.#work(draft, task, 'held');
    const readsStore = run.call.before
      .slice(known)
      .some(({ call: { request } }) => 'isLive' in request && request.isLive);
    return readsStore ? undefined : run;
  }

  #addFaultsOfProcess(state: StateDraft, add: AddStep): void {
    const { views } = state.reconciler!;
    this.#addFault(state, add, 'kill', undefined, (to) => this.start(to));
    // The fault counts when the reconciler restarts there. Until then nobody sees that server.
    if (this.#mayHappen(state, 'stale-state'))
      add({ do: 'stale-state' }, undefined, (to) => {
        const resources = views.map(({ resource }) => resource);
        changeReconciler(to, { stale: this.caches.syncedViews(to, resources) });
      });
    for (const { resource, unseen } of views)
      if (new Set(unseen.map(({ slot }) => slot)).size < unseen.length)
        this.#addFault(state, add, 'missed-state', resource.kind, (to) => this.caches.listAgain(to, resource));
  }
}

function answerAtStart(call: ReconcilerApiCall, { pool, objectsAtStart }: ReconcilerSetup): string {
  const request = requestOfMessage(call, pool);
  if (request.do === 'constant') return lineOfAnswer(call, request, request.answer);
  if (request.do === 'get' || request.do === 'list')
    return lineOfAnswer(call, request, readStored(objectsAtStart, request, pool));
  throw reconcilerUnjudged(
    `the reconciler sends ${call.method} ${call.path} before it starts; put that object into 'setup'`,
  );
}

const requestOf = (run: ReconcilerRun | undefined) => (run?.call as ReconcilerCall | undefined)?.request;

const WRITE_FAULTS = ['lost-answer', 'leader-change', 'second-instance'] as const;

const unlessEnded = (run: ReconcilerRun<ReconcilerCall>): ReconcilerRun | undefined =>
  run.call.request.do === 'end' ? undefined : run;

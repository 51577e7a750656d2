/**
 * Computes a controller's next decision for the model checker with the production code (`observe`, the facts derived
 * from it, and the state machine), and memoizes it by what that code has read.
 */
import type { ActorKind } from '#actors/controllers/actor-host.ts';
import {
  ActorReconciler,
  displayedStateOf,
  RECONCILE_STEPS_MAX,
  type ReconcileMemory,
} from '#actors/controllers/reconcile.ts';
import { type IntentRetryState, planExecutorMachine } from '#actors/machine.ts';
import type { ActorIntent } from '#actors/plan.ts';
import { assert } from '#src/base/errors.ts';
import { AnswerTree, Questioning } from './answers.ts';
import { ChartCoverage } from './charts.ts';
import type { StoryControllers } from './controllers.ts';
import { type ObjectSlot, remembered, sortedJson, uidsIn } from './objects.ts';
import type { Actor, ActorDecision, MachineMemory, StateDraft } from './state.ts';

type Snapshot = ReconcileMemory['snapshot'];
type TimerName = Parameters<ReconcileMemory['arm']>[0];

/** An actor's memory whose timers are only noted. */
class NotedMemory implements ReconcileMemory {
  snapshot: Snapshot;
  readonly timers = new Map<TimerName, number>();

  constructor(snapshot: Snapshot) {
    this.snapshot = snapshot;
    if (snapshot.value === 'backingOff') this.timers.set('retry', 0);
  }

  get hasTimers(): boolean {
    return this.timers.size > 0;
  }

  arm(name: TimerName, delayMs: number): void {
    this.timers.set(name, Math.max(1, Math.ceil(delayMs)));
  }

  cancel(...names: readonly TimerName[]): void {
    for (const name of names) this.timers.delete(name);
  }
}

/** The decisions of one controller. */
export class KindDecisions {
  /** The memory of an actor that has not been woken yet. */
  readonly fresh: MachineMemory;
  readonly coverage: ChartCoverage;
  readonly #kind: ActorKind<ActorIntent>;
  readonly #controllers: StoryControllers;
  readonly #reconciler: ActorReconciler<ActorIntent>;
  readonly #isReduced: boolean;
  readonly #memories = new Map<string, MachineMemory>();
  readonly #snapshots: Snapshot[] = [];
  readonly #decisions = new Map<string, ActorDecision>();
  /** By the numbers of the slot and of the memory. */
  readonly #trees: AnswerTree<ActorDecision>[][] = [];
  readonly #refusals = new Map<string, Pick<Actor, 'memory' | 'isWoken'>>();
  readonly #retries = new Map<MachineMemory, MachineMemory>();

  constructor(kind: ActorKind<ActorIntent>, controllers: StoryControllers, isReduced: boolean) {
    this.#kind = kind;
    this.#controllers = controllers;
    this.#isReduced = isReduced;
    this.#reconciler = new ActorReconciler(kind.life);
    this.coverage = new ChartCoverage(kind.life);
    this.fresh = this.#memoryOf(this.#reconciler.stepper.initial);
  }

  /** Returns what the actor decides if it observes the draft's caches now. */
  decide(draft: StateDraft, slot: ObjectSlot, memory: MachineMemory): ActorDecision {
    const tree = ((this.#trees[slot.id] ??= [])[memory.id] ??= new AnswerTree());
    const known = tree.recall(draft);
    if (known !== undefined) return known;
    const questioning = new Questioning(draft);
    this.#controllers.begin({ questioning, reader: slot });
    const decision = this.#run(questioning, slot, memory);
    if (this.#isReduced) tree.remember(questioning.asked, decision);
    return decision;
  }

  refuse(memory: MachineMemory, intent: ActorIntent, error: Error): Pick<Actor, 'memory' | 'isWoken'> {
    return remembered(this.#refusals, `${memory.id} ${intent.kind} ${error.message}`, () => {
      const noted = new NotedMemory(this.#snapshots[memory.id]!);
      const { isReported } = this.#reconciler.refuse(noted, intent, error);
      assert(noted.timers.has('retry'), 'a refusal starts the timer that ends the back-off');
      return { memory: this.#memoryOf(noted.snapshot), isWoken: isReported };
    });
  }

  retry(memory: MachineMemory): MachineMemory {
    return remembered(this.#retries, memory, () => {
      const noted = new NotedMemory(this.#snapshots[memory.id]!);
      this.#reconciler.retry(noted);
      return this.#memoryOf(noted.snapshot);
    });
  }

  #run(questioning: Questioning, slot: ObjectSlot, before: MachineMemory): ActorDecision {
    const asleep = { memory: this.fresh, isWoken: false, dueAtMs: undefined };
    const facts = this.#kind.observe(slot.key, before.context.failure);
    if (facts === undefined) return this.#pooled({ state: 'deleted', intents: [], after: asleep });
    const noted = new NotedMemory(this.#snapshots[before.id]!);
    let step = this.#reconciler.observe(noted, facts);
    const state = displayedStateOf(step.snapshot, facts);
    if (!before.isBackingOff) this.coverage.observed(state, step.guards);
    if (step.intents.length === 0) {
      if (this.#reconciler.canDrop(noted, state)) return this.#pooled({ state, intents: [], after: asleep });
      const after = { ...asleep, memory: this.#memoryOf(noted.snapshot), dueAtMs: dueAtMsOf(noted, questioning) };
      return this.#pooled({ state, intents: [], after });
    }
    const intents: ActorDecision['intents'][number][] = [];
    for (let steps = 1; step.intents.length > 0; steps += 1) {
      assert(steps <= RECONCILE_STEPS_MAX, `${slot.title} takes at most ${RECONCILE_STEPS_MAX} steps at a time`);
      const memory = this.#memoryOf(noted.snapshot);
      for (const intent of step.intents) intents.push({ intent, text: sortedJson(intent), memory });
      const from = displayedStateOf(step.snapshot, facts);
      step = this.#reconciler.finish(noted, facts, step);
      this.coverage.finished(from, step.guards);
    }
    const after = { ...asleep, memory: this.#memoryOf(noted.snapshot), isWoken: noted.timers.has('recheck') };
    return this.#pooled({ state, intents, after });
  }

  #pooled({ state, intents, after }: Omit<ActorDecision, 'id' | 'mentions'>): ActorDecision {
    const steps = intents.map(({ text, memory }) => `${text} ${memory.id}`).join();
    const key = `${state} ${steps} ${after.memory.id} ${after.isWoken} ${after.dueAtMs}`;
    const id = this.#decisions.size;
    return remembered(this.#decisions, key, () => ({ id, state, intents, after, mentions: new Set(uidsIn(steps)) }));
  }

  /**
   * A refused write may be refused any number of times while a cache lags, so the count of failures must be bounded. It
   * sets the length of a back-off, which means nothing here, and the built-in guards only compare it with zero.
   */
  #memoryOf(snapshot: Snapshot): MachineMemory {
    const actual = snapshot.context as IntentRetryState;
    const context = { ...actual, failures: Math.min(actual.failures, this.#isReduced ? 1 : 2) };
    const isBackingOff = snapshot.value === 'backingOff';
    return remembered(this.#memories, sortedJson([isBackingOff, context]), () => {
      const machine = this.#kind.life.machine ?? planExecutorMachine;
      this.#snapshots.push(machine.resolveState({ value: isBackingOff ? 'backingOff' : 'catchingUp', context }));
      return { id: this.#memories.size, isBackingOff, context };
    });
  }
}

function dueAtMsOf({ timers }: NotedMemory, questioning: Questioning): number | undefined {
  const delayMs = timers.get('due');
  // The grace period of a live node has no end (controllers.ts).
  if (delayMs === undefined || delayMs === Infinity) return undefined;
  return questioning.ask(({ history }) => history.facts.nowMs) + delayMs;
}

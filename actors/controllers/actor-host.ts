/**
 * Hosts the actors of one kind. An actor reconciles its object when something about it changed or a timer fired: it has a
 * plan made, carries out the intents under the leader's term, waits until its own writes are seen, and reconciles again. When
 * nothing is left to do the actor is dropped.
 *
 *   (state named by the plan) ──intents──▶ catchingUp ──writes seen──▶ (state named by the next plan)
 *                                └refused─▶ backingOff ──TIMER.retry─▶ …
 *
 * Owns: live actors, their memories, the last transitions of each object.
 * Read next: actors/life.ts (the states of a kind).
 */
import type { AboutState, Life } from '#actors/life.ts';
import type { Intent, Plan } from '#actors/plan.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { ActorMemory, type Attempt, type LookEvent } from './actor-memory.ts';
import { createExpectations, type Expectations, type InformerFor } from './expectations.ts';
import { type Change, type Transition, Transitions } from './transitions.ts';
import { createWorkQueue, type WorkQueue } from './work-queue.ts';

export type { Transition } from './transitions.ts';

/** The time until the next reconcile after a write whose effect is not observed. */
export const RECHECK_MS = 5_000;
/** A timer does not notice that the clock on the wall jumped, so a plan that waits for a time is made again this often. */
const WAKE_MS_MAX = 60_000;
/** The log message when a machine of actors/ has no transition between two states. Tests and the simulator look for it. */
export const IMPOSSIBLE_TRANSITION =
  'impossible transition: a mistake of the program, or a status that was edited by hand';

/** A live actor as `kontiki actors` prints it. */
export interface ActorView {
  kind: string;
  namespace: string;
  name: string;
  uid: string;
  state: string;
  /** The change that would move the object on, in words. */
  waitsFor: string;
  transitions: Transition[];
}

/** The context in which an intent is performed: the term that fences its writes, and the record of what it wrote. */
export interface ReconcileContext {
  readonly term: number;
  readonly expectations: Expectations;
  /** Attempts that failed since the last success. */
  readonly failures: number;
}

export type WriteStatusIntent = { readonly kind: 'writeStatus'; readonly status: object };

/** One kind of actor: how its objects are planned, and how the plans are carried out. */
export interface ActorKind<I extends Intent> {
  readonly kind: string;
  readonly life: Life;
  /** The life of the parts that a plan names. */
  readonly partLife?: Life | undefined;
  object(key: string): KubeObject | undefined;
  /** Plans an object; undefined when it is gone. Synchronous and without any effect: `kontiki why` calls it, too. */
  plan(key: string, attempt: Attempt): Plan<I> | undefined;
  /** A plan that is carried out now; undefined: the object is gone. */
  planned?(key: string, plan: Plan<I> | undefined): void;
  /** Throws when the intent was refused. */
  perform(intent: I | WriteStatusIntent, key: string, reconcile: ReconcileContext): Promise<void>;
}

export interface ActorHost {
  readonly kind: string;
  /** Reports a change that concerns this object; `change` is its human-readable description. */
  changed(key: string, change?: Change): void;
  /** Reports that the object was deleted. A new object of this name begins a life of its own. */
  ended(key: string): void;
  start(term: number): void;
  /** Cancels every timer and drops every actor; writes under way are fenced by their term. */
  stop(): void;
  list(): ActorView[];
  /** The view of one object, settled or not; undefined when there is none. */
  view(key: string): ActorView | undefined;
  /** The life of its kind, to be drawn. */
  readonly life: Life;
  /**
   * Registers a handler for tests that end a leader at a transition. It is called before anything follows from the transition.
   */
  onTransition(handler: TransitionHandler): void;
}

export type TransitionHandler = (of: { kind: string; key: string; from: string; to: string }) => void;

interface Actor {
  /** The displayed state: that of the last plan, `catchingUp` or `backingOff`. */
  state: string;
  /** The last state that says something of the object: not `catchingUp`. */
  reported: string;
  /** The last state that a plan named; '' when none is known. */
  planned: string;
  parts: ReadonlyMap<number, string>;
  /** The reason why the last intent was refused, until the actor reconciles again. */
  refusal: string | undefined;
  /** The change because of which the actor looks now. */
  change: Change | undefined;
}

interface HostSetup<I extends Intent> {
  kind: ActorKind<I>;
  clock: Clock;
  log: Log;
  informerFor: InformerFor;
  metrics?: Metrics | undefined;
  /** Objects handled side by side; by default as many as a queue does. */
  workers?: number;
}

export function createActorHost<I extends Intent>(setup: HostSetup<I>): ActorHost {
  return new Host(setup);
}

/** The attempt for a plan that only displays the state of an object. */
const UNDISTURBED: Attempt = { failures: 0, failure: undefined };
const NO_PARTS: ReadonlyMap<number, string> = new Map();

class Host<I extends Intent> implements ActorHost {
  readonly #kind: ActorKind<I>;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #informerFor: InformerFor;
  readonly #queue: WorkQueue;
  readonly #actors = new Map<string, Actor>();
  readonly #memories = new Map<string, ActorMemory>();
  readonly #transitions = new Transitions();
  /** The changes since the actor last looked, for the record of its transitions. */
  readonly #changes = new Map<string, Change>();
  #term = 0;
  #run = 0;
  #handler: TransitionHandler | undefined;

  constructor({ kind, clock, metrics, workers, informerFor, ...setup }: HostSetup<I>) {
    const log = setup.log.scope(`actor-${kind.kind}`);
    this.#kind = kind;
    this.#clock = clock;
    this.#log = log;
    this.#informerFor = informerFor;
    const handle = (key: string): Promise<void> => this.#reconcile(key);
    const width = workers === undefined ? {} : { workers };
    this.#queue = createWorkQueue({ name: kind.kind, clock, log, metrics, handle, ...width });
  }

  get kind(): string {
    return this.#kind.kind;
  }

  get life(): Life {
    return this.#kind.life;
  }

  changed(key: string, change?: Change): void {
    if (this.#term === 0) return;
    if (change !== undefined) this.#changes.set(key, change);
    this.#queue.add(key);
  }

  ended(key: string): void {
    this.#actors.delete(key);
    this.#transitions.forget(key);
  }

  start(term: number): void {
    this.#term = term;
    this.#run += 1;
    this.#queue.start();
  }

  stop(): void {
    this.#term = 0;
    this.#run += 1;
    this.#queue.stop();
    for (const memory of this.#memories.values()) memory.cancelAll();
    this.#memories.clear();
    this.#actors.clear();
    this.#changes.clear();
  }

  onTransition(handler: TransitionHandler): void {
    this.#handler = handler;
  }

  list(): ActorView[] {
    return [...this.#actors.keys()].flatMap((key) => this.view(key) ?? []);
  }

  view(key: string): ActorView | undefined {
    const actor = this.#actors.get(key);
    const plan = this.#kind.plan(key, UNDISTURBED);
    if (plan === undefined) return undefined;
    const { namespace = '', name = key, uid = '' } = this.#kind.object(key)?.metadata ?? {};
    const state = actor?.state ?? plan.state;
    const waitsFor = actor?.refusal ?? waitsForOf(this.#kind.life.states.get(state), state, plan);
    return { kind: this.kind, namespace, name, uid, state, waitsFor, transitions: this.#transitions.of(key) };
  }

  async #reconcile(key: string): Promise<void> {
    const run = this.#run;
    const memory = this.#memories.get(key) ?? this.#remember(key);
    const event = memory.takeEvent();
    // No plan is made until the actor's own writes are seen: many changes arrive before.
    const isCaughtUp = memory.expectations.caughtUp();
    const plan = isCaughtUp ? this.#kind.plan(key, memory) : undefined;
    if (plan === undefined && (isCaughtUp || this.#kind.object(key) === undefined)) {
      this.#forget(key, memory);
      return;
    }
    const state = plan === undefined ? 'catchingUp' : memory.isBackingOff ? 'backingOff' : plan.state;
    if (plan !== undefined) this.#kind.planned?.(key, plan);
    const actor = this.#actors.get(key) ?? this.#activate(key, state);
    actor.change = this.#changes.get(key);
    this.#changes.delete(key);
    this.#enter(key, actor, state, event);
    actor.refusal = undefined;
    memory.cancel('due', 'recheck');
    if (plan === undefined) {
      memory.arm('recheck', RECHECK_MS);
      // A list reports its changes before the copy has its revision, so no change follows that would wake the actor.
      void memory.expectations.listed()?.then(() => this.changed(key));
      return;
    }
    this.#follow(key, actor, plan, event);
    if (plan.wakeAfterMs !== undefined) memory.arm('due', Math.min(plan.wakeAfterMs, WAKE_MS_MAX));
    const intents = intentsOf(plan, memory.isBackingOff);
    for (const intent of intents) {
      try {
        // Intents run one after the other, so that a status never overtakes the write that it reports.
        await this.#kind.perform(intent, key, this.#reconcileContext(memory));
        if (run !== this.#run) return;
      } catch (error) {
        if (run === this.#run) this.#failed(key, { actor, memory, intent, error });
        return;
      }
    }
    if (intents.length === 0) {
      this.#settle(key, actor, memory);
      return;
    }
    this.#enter(key, actor, 'catchingUp', event);
    memory.succeeded();
    // Every write comes back as a change. If one does not (it changed nothing), reconcile again rather than wait forever.
    memory.arm('recheck', RECHECK_MS);
  }

  #reconcileContext({ expectations, failures }: ActorMemory): ReconcileContext {
    return { term: this.#term, expectations, failures };
  }

  /** Reports a transition that no event of the machine leads to, and continues from what was observed. */
  #follow(key: string, actor: Actor, { state, parts }: Plan<I>, event: LookEvent): void {
    const { life, partLife } = this.#kind;
    const report = (transition: { part?: number; from: string; to: string }): void => {
      const cause = this.#transitions.of(key).at(-1)?.cause;
      const why = cause === undefined ? event : `${event}: ${cause}`;
      this.#log.error(IMPOSSIBLE_TRANSITION, { kind: this.kind, key, ...transition, event: why });
    };
    const from = actor.planned;
    if (from !== state && from !== '' && !life.canFollow(from, state)) report({ from, to: state });
    actor.planned = state;
    if (partLife === undefined || parts === undefined) return;
    for (const [part, before] of actor.parts) {
      const after = parts.get(part) ?? before;
      if (after !== before && !partLife.canFollow(before, after)) report({ part, from: before, to: after });
    }
    actor.parts = parts;
  }

  #failed(key: string, with_: { actor: Actor; memory: ActorMemory; intent: Intent; error: unknown }): void {
    const { actor, memory, intent, error } = with_;
    if (isFenced(error)) {
      this.#log.info('the term has ended; leaving the duties', { term: this.#term });
      return;
    }
    const wasBackingOff = memory.isBackingOff;
    memory.cancel('due', 'recheck');
    const isNews = memory.failed(intent.kind, error);
    const message = messageOf(error);
    // A conflict says that the copy was old, and the next look repairs it: no news for the operator.
    this.#log[isNews ? 'warn' : 'debug']('an intent failed', { key, intent: intent.kind, error: message });
    this.#enter(key, actor, 'backingOff', 'INTENT.FAILED');
    actor.refusal = `retry after: ${message}`;
    // Look once more, so that the failure gets into the status; not again if that is what fails.
    if (!wasBackingOff) this.#queue.add(key);
  }

  #remember(key: string): ActorMemory {
    const expectations = createExpectations(this.#informerFor);
    const memory = new ActorMemory({ clock: this.#clock, expectations, wake: () => this.#queue.add(key) });
    this.#memories.set(key, memory);
    return memory;
  }

  #activate(key: string, state: string): Actor {
    const transition = this.#transitions.last(key);
    const planned = this.#kind.life.states.has(transition) ? transition : '';
    const actor = { state, reported: transition, planned, parts: NO_PARTS, refusal: undefined, change: undefined };
    this.#actors.set(key, actor);
    return actor;
  }

  #enter(key: string, actor: Actor, to: string, event: LookEvent | 'INTENT.FAILED'): void {
    const from = actor.state;
    actor.state = to;
    if (to !== from) this.#handler?.({ kind: this.kind, key, from, to });
    if (to === actor.reported || to === 'catchingUp') return;
    const { reported, change } = actor;
    actor.reported = to;
    // A new leader finds most objects settled, and nothing ever happens to them.
    if (reported === '' && this.#isSettled(to)) return;
    this.#transitions.record(key, { atMs: this.#clock.wallMs(), event, from: reported, to }, change);
  }

  #isSettled(state: string): boolean {
    return this.#kind.life.states.get(state)?.isSettled === true;
  }

  #settle(key: string, { state }: Actor, memory: ActorMemory): void {
    if (!this.#isSettled(state) || memory.hasTimers) return;
    this.#actors.delete(key);
    this.#memories.delete(key);
  }

  #forget(key: string, memory: ActorMemory): void {
    this.#kind.planned?.(key, undefined);
    memory.cancelAll();
    this.#memories.delete(key);
    this.#changes.delete(key);
    this.ended(key);
  }
}

/** The intents of a plan. While an actor backs off only the status is written, which gives the reason. */
function intentsOf<I extends Intent>(plan: Plan<I>, isBackingOff: boolean): readonly (I | WriteStatusIntent)[] {
  if (plan.intents.length > 0 && !isBackingOff) return plan.intents;
  return plan.status === undefined ? [] : [{ kind: 'writeStatus', status: plan.status }];
}

function waitsForOf(about: AboutState | undefined, state: string, plan: Plan<Intent>): string {
  if (state === 'catchingUp') return 'its own writes to be seen';
  if (state === 'backingOff') return 'the next attempt';
  const { waitsFor = 'a change' } = about ?? {};
  return typeof waitsFor === 'string' ? waitsFor : waitsFor(plan as never);
}

/** The write came from an ended term (WriteOptions.term). */
export function isFenced(error: unknown): boolean {
  return isApiError(error) && (error.details?.causes ?? []).some((cause) => cause.reason === 'FENCED');
}

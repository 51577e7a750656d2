/**
 * Defines the states that objects of a kind can be in, and the allowed transitions between them. A kind has either a
 * state machine, which decides what its controller does (machine.ts), or a plain table of the states that its plan
 * function returns (plan.ts).
 * Imports: xstate.
 * Read next: replicaset/life.ts for a machine, volume-claim/life.ts for a table.
 */
import { type AnyStateMachine, StateMachine } from 'xstate';

/**
 * The description of a state: a row of a state table, or the `meta` of a machine's state. `Facts` is the input from
 * which its text is generated.
 */
export interface LifecycleStateDescription<Facts = never> {
  /** The text that completes "waits for …"; by default "a change". */
  readonly waitsFor?: string | ((facts: Facts) => string);
  /** True if an object in this state needs nothing until something changes, so that no actor is kept. */
  readonly isSettled?: true;
  /**
   * The states that may come next; by default any state. A transition to a state that is not reachable through these
   * lists is reported as impossible.
   */
  readonly next?: readonly string[];
  /**
   * The state's name in earlier releases, on which programs rely. JSON output has it as `state`, next to the current
   * name.
   */
  readonly formerName?: string;
}

/** The states of a kind, keyed by name. A new object is in the first state. */
export type LifecycleStateTable<Facts = never> = Readonly<Record<string, LifecycleStateDescription<Facts>>>;

export interface KindLifecycle {
  /**
   * The states of an object. They exclude a machine's transient states, `catchingUp` and `backingOff`, which are states
   * of the actor.
   */
  readonly states: ReadonlyMap<string, LifecycleStateDescription>;
  /** The kind's state machine; absent if it has a state table. */
  readonly machine?: AnyStateMachine;
  /**
   * Returns true if state `to` is reachable from state `from`, directly or through other states. Indirect paths are
   * allowed because a controller observes an object only periodically, and a new leader has not seen the earlier
   * states.
   */
  readonly canFollow: (from: string, to: string) => boolean;
}

export function buildLifecycle(source: AnyStateMachine | LifecycleStateTable): KindLifecycle {
  const states = isMachine(source) ? describedStates(source) : new Map(Object.entries(source));
  const reachable = new Map([...states.keys()].map((name) => [name, reachableFrom(name, states)]));
  return {
    states,
    ...(isMachine(source) ? { machine: source } : {}),
    canFollow: (from, to) => reachable.get(from)?.has(to) ?? true,
  };
}

function isMachine(source: AnyStateMachine | LifecycleStateTable): source is AnyStateMachine {
  return source instanceof StateMachine;
}

function describedStates({ states }: AnyStateMachine): Map<string, LifecycleStateDescription> {
  const described = Object.values(states).filter(({ meta }) => meta !== undefined);
  return new Map(described.map(({ key, meta }) => [key, meta as LifecycleStateDescription]));
}

function reachableFrom(from: string, states: KindLifecycle['states']): ReadonlySet<string> {
  const reached = new Set([from]);
  // Iterating over a Set also visits the elements that are added meanwhile.
  for (const name of reached) for (const next of states.get(name)?.next ?? states.keys()) reached.add(next);
  return reached;
}

/**
 * The states that objects of a kind can be in. The plan of a controller names the state in which it finds an object
 * (plan.ts). For a kind whose objects have a life, an xstate machine defines the transitions; its events are the possible
 * changes of an object, and docs/reference/lifecycles.md draws them. A duty without a life has a table of states and no machine.
 * Imports: xstate.
 * Read next: job/jobs.ts, for an example; actors/controllers/actor-host.ts, which reports impossible transitions.
 */
import {
  type AnyMachineSnapshot,
  type AnyStateMachine,
  type StateFrom,
  StateMachine,
  type StateValue,
  transition,
} from 'xstate';

/**
 * The human-readable description of a state; in a machine it is the state's `meta`. `Told` is the plan that the text is made
 * from.
 */
export interface AboutState<Told = never> {
  /** Completes "waits for …"; by default "a change". */
  readonly waitsFor?: string | ((plan: Told) => string);
  /** An object in this state needs nothing until something changes, so no actor is kept. */
  readonly isSettled?: true;
}

/** The states of a duty, by name. */
export type StateTable<Told = never> = Readonly<Record<string, AboutState<Told>>>;

/** The names of a machine's states. States may be nested in groups, whose names are never seen outside of the machine. */
export type StateOf<M extends AnyStateMachine> = Innermost<StateFrom<M>['value']>;
type Innermost<Value> = Value extends string ? Value : Extract<Value[keyof Value], string>;

export interface Life {
  readonly states: ReadonlyMap<string, AboutState>;
  /** The machine of a life; absent for a duty, where any state may follow any other. */
  readonly machine?: AnyStateMachine;
  /**
   * Returns true if events lead from one state to the other, directly or through other states: a controller observes an
   * object only periodically, and a new leader has not seen the states before.
   */
  readonly canFollow: (from: string, to: string) => boolean;
}

export function lifeOf(source: AnyStateMachine | StateTable): Life {
  if (!isMachine(source)) return { states: new Map(Object.entries(source)), canFollow: () => true };
  const values = new Map<string, StateValue>();
  const states = new Map<string, AboutState>();
  for (const node of Object.values(source.states)) {
    const inner = Object.values(node.states);
    for (const { key, meta } of inner.length === 0 ? [node] : inner) {
      values.set(key, inner.length === 0 ? key : { [node.key]: key });
      states.set(key, (meta ?? {}) as AboutState);
    }
  }
  // The machine is asked once for each state: to ask it for each object would cost more than the object's plan.
  const asked = new Map<string, readonly string[]>();
  const next = (name: string): readonly string[] => {
    const known = asked.get(name);
    if (known !== undefined) return known;
    const before = source.resolveState({ value: values.get(name) ?? name, context: {} });
    const answers = source.events.map((type) => nameOf(transition(source, before, { type })[0] as AnyMachineSnapshot));
    const found = [...new Set(answers)];
    asked.set(name, found);
    return found;
  };
  const reached = new Map<string, ReadonlySet<string>>();
  return {
    states,
    machine: source,
    canFollow(from, to) {
      const known = reached.get(from) ?? closureOf(from, next);
      reached.set(from, known);
      return known.has(to);
    },
  };
}

function isMachine(source: AnyStateMachine | StateTable): source is AnyStateMachine {
  return source instanceof StateMachine;
}

function nameOf({ value }: AnyMachineSnapshot): string {
  return typeof value === 'string' ? value : String(Object.values(value as object)[0]);
}

/** `from` and all that follows it. */
function closureOf(from: string, next: (name: string) => readonly string[]): ReadonlySet<string> {
  const reached = new Set([from]);
  // A set that grows is walked to its new end.
  for (const name of reached) for (const other of next(name)) reached.add(other);
  return reached;
}

/**
 * The states that objects of a kind can be in. The plan of a controller names the state in which it finds an object
 * (plan.ts). For a kind whose objects have a life, an xstate machine defines the transitions; its events are the possible
 * changes of an object, and docs/reference/lifecycles.md draws them. A duty without a life has a table of states and no machine.
 * Imports: xstate.
 * Read next: job/jobs.ts, for an example; actors/controllers/actor-host.ts, which reports impossible transitions.
 */
import {
  StateMachine,
  transition,
  type AnyMachineSnapshot,
  type AnyStateMachine,
  type StateFrom,
  type StateValue,
  type AnyStateNode,
} from 'xstate';

/**
 * The description of a state for people; in a machine it is the state's `meta`. `Told` is the plan that the text is made from.
 */
export interface AboutState<Told = never> {
  /** Completes "waits for …"; by default "a change". */
  readonly waitsFor?: string | ((plan: Told) => string);
  /** An object in this state needs nothing until something changes, so no actor is kept. */
  readonly isSettled?: true;
}

/** The states of a duty, by name. */
export type StateTable<Told = never> = Readonly<Record<string, AboutState<Told>>>;

/** The names of a machine's states. States may stand in groups, whose names are never seen outside of the machine. */
export type StateOf<M extends AnyStateMachine> = Innermost<StateFrom<M>['value']>;
type Innermost<Value> = Value extends string ? Value : Extract<Value[keyof Value], string>;

export interface Life {
  readonly states: ReadonlyMap<string, AboutState>;
  /** The machine of a life; absent for a duty, where any state may follow any other. */
  readonly machine?: AnyStateMachine;
  /**
   * Returns true if events lead from one state to the other, directly or through other states: a controller looks at an object
   * only now and then, and a new leader has not seen the states before.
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

// Draws the lives of objects as Mermaid text, which GitHub shows as a picture, and lists the states of duties.
// Imports: xstate's types.

/** A machine as data, for a drawing of one's own. */
export interface Graph {
  initial: string;
  /** `group`: the state is in it, and events lead from any state of the group to any other. */
  states: { name: string; group?: string; waitsFor: string; isSettled: boolean }[];
  /** `from` may be a group. */
  arrows: { from: string; to: string; events: string[] }[];
}

export function graphOf({ root }: AnyStateMachine): Graph {
  const graph: Graph = { initial: initialOf(root), states: [], arrows: [] };
  const add = (node: AnyStateNode, group?: string): void => {
    for (const [to, events] of arrowsOf(node, () => true))
      graph.arrows.push({ from: node.key, to, events: [...events] });
    const inner = Object.values(node.states);
    for (const one of inner) add(one, node.key);
    if (inner.length > 0) return;
    const about = node.meta as AboutState | undefined;
    const place = group === undefined ? {} : { group };
    graph.states.push({ name: node.key, ...place, waitsFor: wordsOf(about), isSettled: about?.isSettled === true });
  };
  for (const node of Object.values(root.states)) add(node);
  return graph;
}

export function chartOf(machine: AnyStateMachine): string {
  return ['stateDiagram-v2', `  [*] --> ${initialOf(machine.root)}`, ...inside(machine.root)].join('\n');
}

/** The states of a duty, as a list. */
export function listOf({ states }: Life): string {
  return [...states].map(([name, about]) => `- \`${name}\` waits for ${wordsOf(about) || 'a change'}`).join('\n');
}

function inside(group: AnyStateNode): string[] {
  const nodes = Object.values(group.states);
  return nodes.flatMap((node) => {
    const waitsFor = wordsOf(node.meta as AboutState | undefined);
    const about = waitsFor === '' ? [] : [`  ${node.key}: ${node.key}`, `  ${node.key}: waits for ${waitsFor}`];
    return [...(isGroup(node) ? groupOf(node) : []), ...edgesOf(node, node.key, (to) => to.parent !== node), ...about];
  });
}

/** Events of a group lead to any of its states from any other: they are drawn as one choice. */
function groupOf(node: AnyStateNode): string[] {
  const choice = [`  state look <<choice>>`, `  [*] --> look`, ...edgesOf(node, 'look', (to) => to.parent === node)];
  return [`  state ${node.key} {`, ...[...choice, ...inside(node)].map((line) => `  ${line}`), '  }'];
}

function edgesOf(node: AnyStateNode, from: string, isDrawn: (to: AnyStateNode) => boolean): string[] {
  return [...arrowsOf(node, isDrawn)].map(([to, names]) => `  ${from} --> ${to}: ${[...names].join(', ')}`);
}

/** The events that lead to each state. */
function arrowsOf(node: AnyStateNode, isDrawn: (to: AnyStateNode) => boolean): Map<string, Set<string>> {
  const events = new Map<string, Set<string>>();
  for (const [event, transitions] of node.transitions) {
    for (const { target } of transitions) {
      const to = target?.[0] ?? node;
      if (isDrawn(to)) events.set(to.key, (events.get(to.key) ?? new Set()).add(plain(event)));
    }
  }
  return events;
}

const isGroup = (node: AnyStateNode): boolean => Object.keys(node.states).length > 0;

function initialOf({ initial }: AnyStateNode): string {
  return initial.target[0]?.key ?? '';
}

function wordsOf({ waitsFor = '' }: AboutState = {}): string {
  if (typeof waitsFor === 'string') return plain(waitsFor);
  try {
    return plain(waitsFor(ANY_PLAN).replaceAll('NaN', '…'));
  } catch {
    // A time that is not known cannot be written.
    return 'a moment that it knows';
  }
}

/** Mermaid ends a text at a semicolon, and takes # for the beginning of a character's code. */
function plain(text: string): string {
  return text.replace(/[;:#]/g, ',').replace(/\s+/g, ' ').replace(/, ?$/, '');
}

/** Stands for a plan that is not known: every number and name in a sentence about it is "…". */
const ANY_PLAN = new Proxy(() => undefined, {
  get(_target, property) {
    if (property === Symbol.toPrimitive) return (hint: string) => (hint === 'number' ? NaN : '…');
    if (property === Symbol.iterator) return () => [][Symbol.iterator]();
    return ANY_PLAN;
  },
  apply: () => ANY_PLAN,
}) as never;

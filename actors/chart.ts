/**
 * Draws the lives of objects as Mermaid text, which GitHub shows as a picture, and lists the states of duties.
 * Imports: xstate's types.
 */
import type { AnyStateMachine, AnyStateNode } from 'xstate';
import type { AboutState, Life } from './life.ts';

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

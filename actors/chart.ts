/**
 * Draws the lives of objects: as data for the dashboard, and as Mermaid text, which GitHub shows as a picture. Guards, actions and
 * timers are read from the machines that run.
 * Imports: xstate's types.
 */
import type { AnyStateNode } from 'xstate';
import type { AboutState, Life } from './life.ts';

/** The source of the transitions that a machine takes in any state that has none of its own for the event. */
export const ANY_STATE = '*';

export interface Graph {
  initial: string;
  states: GraphState[];
  /** Those from one state are in the order in which their guards are tried. */
  arrows: Arrow[];
}

interface GraphState {
  name: string;
  waitsFor: string;
  isSettled: boolean;
  /** A machine passes through it within one step. */
  isChoice: boolean;
  /** The actions on entry. */
  actions: string[];
  /** For a table: each state of the group may follow each other. */
  group?: string;
}

interface Arrow {
  /** A state, a group, or ANY_STATE. */
  from: string;
  /** The same as `from` if the state stays. */
  to: string;
  /** Absent in a choice and in a table. */
  event?: string;
  guard?: string;
  actions: string[];
  /** The entry actions of `to` follow. */
  isEntering: boolean;
}

export function graphOf({ machine, states }: Life): Graph {
  if (machine === undefined) return graphOfTable(states);
  const nodes: AnyStateNode[] = Object.values(machine.states);
  return {
    initial: machine.root.initial.target[0]?.key ?? '',
    states: nodes.map((node) => ({
      ...stateOf(node.key, node.meta as AboutState | undefined),
      isChoice: node.always !== undefined,
      actions: actionNames(node.entry),
    })),
    arrows: [...arrowsOf(machine.root, ANY_STATE), ...nodes.flatMap((node) => arrowsOf(node, node.key))],
  };
}

const GROUP = 'any';

function graphOfTable(table: Life['states']): Graph {
  const rows = [...table];
  const closed = rows.filter(([, { next }]) => next !== undefined);
  const fromGroup =
    closed.length < rows.length ? closed.map(([to]) => ({ from: GROUP, to, actions: [], isEntering: true })) : [];
  return {
    initial: rows[0]?.[0] ?? '',
    states: rows.map(([name, about]) => ({ ...stateOf(name, about), ...(about.next ? {} : { group: GROUP }) })),
    arrows: [
      ...fromGroup,
      ...closed.flatMap(([from, { next = [] }]) => next.map((to) => ({ from, to, actions: [], isEntering: true }))),
    ],
  };
}

function stateOf(name: string, about: AboutState | undefined): GraphState {
  return { name, waitsFor: wordsOf(about), isSettled: about?.isSettled === true, isChoice: false, actions: [] };
}

function arrowsOf(node: AnyStateNode, from: string): Arrow[] {
  return [...(node.always ?? []), ...[...node.transitions.values()].flat()].map(
    ({ eventType, target, guard, actions }): Arrow => ({
      from,
      to: target?.[0]?.key ?? from,
      ...(eventType === '' ? {} : { event: eventType }),
      ...(typeof guard === 'string' ? { guard } : {}),
      actions: actionNames(actions),
      isEntering: target !== undefined,
    }),
  );
}

/** Unnamed changes of the context are left out. */
function actionNames(actions: readonly unknown[]): string[] {
  return actions.flatMap((action) => {
    if (typeof action === 'string') return [action];
    if (typeof action === 'function') return [];
    const { type, params } = action as { type: string; params: unknown };
    if (type === 'timer') return [`timer(${params as string})`];
    // The machines of the kubelet have one action, whose parameter is the intent.
    const intent = (typeof params === 'function' ? params(ANY_FACTS) : params) as { kind: string; name?: string };
    return [intent.kind === 'timer' ? `timer(${intent.name})` : intent.kind];
  });
}

/** The label of a transition as state charts write it: `EVENT [guard] / action`. */
function labelOf({ event, guard, actions }: Arrow): string {
  const parts = [event, guard && `[${guard}]`, actions.length > 0 && `/ ${actions.join(', ')}`];
  return parts.filter(Boolean).join(' ');
}

/** With `isShared`, an arrow is left out: the page draws what all controllers share once. */
export function chartOf(graph: Graph, isShared: (arrow: Arrow) => boolean = () => false): string {
  const arrows = graph.arrows.filter((arrow) => !isShared(arrow));
  const drawn = new Set(arrows.flatMap(({ from, to }) => [from, to]));
  const choices = new Set(graph.states.filter(({ isChoice }) => isChoice).map(({ name }) => name));
  const lines = [`[*] --> ${drawn.has(graph.initial) ? graph.initial : arrows[0]?.from}`];
  if (drawn.has(ANY_STATE)) lines.push('any: any state');
  for (const [from, own] of Map.groupBy(arrows, (arrow) => arrow.from)) {
    own.forEach((arrow, at) => {
      const label = choices.has(from) ? `${at + 1}. ${arrow.guard ? '' : 'else '}${labelOf(arrow)}` : labelOf(arrow);
      lines.push(`${from === ANY_STATE ? 'any' : from} --> ${arrow.to}: ${label.trimEnd()}`);
    });
  }
  for (const { name, actions, waitsFor } of graph.states.filter((state) => drawn.has(state.name))) {
    const about = [actions.length > 0 && `entry / ${actions.join(', ')}`, waitsFor && `waits for ${waitsFor}`];
    if (about.some(Boolean)) lines.push(...[name, ...about.filter(Boolean)].map((text) => `${name}: ${text}`));
  }
  return ['stateDiagram-v2', ...lines.map((line) => `  ${line}`)].join('\n');
}

/** The states of a table, as a list. */
export function listOf({ states }: Life): string {
  const lines = [...states].map(([name, about]) => {
    const { next } = about;
    const then = next === undefined ? '' : next.length === 0 ? '; final' : `; next: \`${next.join('`, `')}\``;
    return `- \`${name}\` waits for ${wordsOf(about) || 'a change'}${then}`;
  });
  return lines.join('\n');
}

function wordsOf({ waitsFor = '' }: AboutState = {}): string {
  if (typeof waitsFor === 'string') return plain(waitsFor);
  try {
    return plain(waitsFor(ANY_FACTS).replaceAll('NaN', '…'));
  } catch {
    // A time that is not known cannot be written.
    return 'a scheduled time';
  }
}

/** Mermaid ends a text at a semicolon, and takes # for the beginning of a character's code. */
function plain(text: string): string {
  return text.replace(/[;:#]/g, ',').replace(/\s+/g, ' ').replace(/, ?$/, '');
}

/** Stands for facts that are not known: every number and name in a sentence about them is "…". */
const ANY_FACTS = new Proxy(() => undefined, {
  get(_target, property) {
    if (property === Symbol.toPrimitive) return (hint: string) => (hint === 'number' ? NaN : '…');
    if (property === Symbol.iterator) return () => [][Symbol.iterator]();
    return ANY_FACTS;
  },
  apply: () => ANY_FACTS,
}) as never;

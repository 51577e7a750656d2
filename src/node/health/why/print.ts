/** An explanation for people: from the object to the cause, then what helps. */
import type { Explanation, Link, Placement, Step } from './look.ts';
import { problemLines } from './node-problems.ts';

const STEPS_SHOWN = 3;
const NODES_SHOWN = 5;

/** An explanation for people: from the object to the cause, then what helps. */
export function explanationText({ chain, remedy, problems = [] }: Explanation): string {
  const lines = chain.flatMap((link, depth) => linkLines(link).map((line) => `${'  '.repeat(depth)}${line}`));
  if (problems.length > 0) lines.push('', ...problemLines(problems));
  if (remedy !== undefined) lines.push('', `Suggested fix: ${remedy}`);
  return lines.join('\n');
}

function linkLines({
  cluster,
  kind,
  namespace,
  name,
  state,
  waitsFor,
  warning,
  placement,
  transitions,
}: Link): string[] {
  const place = namespace === undefined ? name : `${namespace}/${name}`;
  return [
    `${cluster === undefined ? '' : `in cluster ${cluster}: `}${kind} ${place}: ${state}`,
    ...(waitsFor === undefined ? [] : [`  waits for ${waitsFor}`]),
    ...(warning === undefined ? [] : [`  last warning: ${warning}`]),
    ...(placement === undefined ? [] : placementLines(placement).map((line) => `  ${line}`)),
    ...transitions.slice(-STEPS_SHOWN).map((step) => `  ${stepText(step)}`),
  ];
}

export function stepText({ at, event, from, to, cause }: Step): string {
  const reason = cause ?? eventText(event);
  const change = from === '' ? `started as ${stateText(to)}` : `${stateText(from)} → ${stateText(to)}`;
  return `${at}  ${change}${reason === '' ? '' : `  (${reason})`}`;
}

/** `scalingUp` as `scaling up`. */
const stateText = (state: string): string =>
  state.replaceAll(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

/** Events of state machines that name no container. A controller's ordinary reconciliation needs no explanation. */
const EVENT_TEXTS: Readonly<Record<string, string>> = {
  OBSERVED: '',
  'TIMER.due': 'timer',
  'TIMER.retry': 'retry',
  'INTENT.FAILED': 'a write failed',
};

/** `web.STARTED` as `web: started`. */
const eventText = (event: string): string =>
  EVENT_TEXTS[event] ?? stateText(event).replaceAll('.', ': ').replaceAll('_', ' ').toLowerCase();

function placementLines({ fits, refused }: Placement): string[] {
  return [
    ...refused.map(({ reason, nodes }) => `rejected by ${namesOf(nodes)}: ${reason}`),
    ...fits.slice(0, NODES_SHOWN).map(({ node, score, parts }) => {
      const points = Object.entries(parts).map(([name, part]) => `${name} ${Math.round(part)}`);
      return `fits ${node}: ${Math.round(score)} points${points.length === 0 ? '' : ` (${points.join(', ')})`}`;
    }),
  ];
}

function namesOf(nodes: readonly string[]): string {
  const more = nodes.length - NODES_SHOWN;
  return `${nodes.slice(0, NODES_SHOWN).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

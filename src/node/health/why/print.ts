/** Formats an explanation for users: the chain from the object to the cause, then the suggested fix. */
import { describeCauseChainLinkState, describeLifecycleTransition } from '#src/base/state-texts.ts';
import type {
  ActorTransitionStep,
  CauseChainExplanation,
  CauseChainLink,
  SchedulingExplanation,
} from './read-objects.ts';
import { formatNodeProblems } from './node-problems.ts';

const STEPS_SHOWN = 3;
const NODES_SHOWN = 5;

export function formatWhyCommandOutput({ chain, remedy, problems = [] }: CauseChainExplanation): string {
  const lines = chain.flatMap((link, depth) => linkLines(link).map((line) => `${'  '.repeat(depth)}${line}`));
  if (problems.length > 0) lines.push('', ...formatNodeProblems(problems));
  if (remedy !== undefined) lines.push('', `Suggested fix: ${remedy}`);
  return lines.join('\n');
}

function linkLines(link: CauseChainLink): string[] {
  const { cluster, kind, namespace, name, waitsFor, warning, placement, transitions } = link;
  const place = namespace === undefined ? name : `${namespace}/${name}`;
  return [
    `${cluster === undefined ? '' : `in cluster ${cluster}: `}${kind} ${place}: ${describeCauseChainLinkState(link)}`,
    ...(waitsFor === undefined ? [] : [`  waits for ${waitsFor}`]),
    ...(warning === undefined ? [] : [`  last warning: ${warning}`]),
    ...(placement === undefined ? [] : placementLines(placement).map((line) => `  ${line}`)),
    ...transitions.slice(-STEPS_SHOWN).map((step) => `  ${formatTransitionStep(kind, step)}`),
  ];
}

export const formatTransitionStep = (kind: string, step: ActorTransitionStep): string =>
  `${step.at}  ${describeLifecycleTransition(kind, step)}`;

function placementLines({ fits, refused }: SchedulingExplanation): string[] {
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

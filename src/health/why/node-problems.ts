/** Finds the node problems that affect a Service, an Ingress or a Pod. Pure. */
import { nodeProblemsOf } from '#src/api/node-problems.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Problem } from '#src/base/ports/problems.ts';
import { formatNodeProblem } from '#src/base/problems.ts';

const NETWORK = ['service-rules', 'service-proxy', 'pod-network', 'pod-routes', 'network-policies', 'firewall'];
const SERVICES = [...NETWORK, 'dns', 'conntrack', 'load-balancers', 'kernel-settings'];
/** For each kind, the node components whose problems affect its objects. */
const PARTS: Readonly<Record<string, readonly string[]>> = {
  Service: SERVICES,
  Ingress: [
    'ingress-proxy',
    'ingress-routes',
    'ingress-certificates',
    'site-address',
    'pod-network',
    'pod-routes',
    'firewall',
  ],
  Pod: [
    ...SERVICES,
    'container-runtime',
    'pressure',
    'kubelet',
    'host-ports',
    'plugins',
    'image-credentials',
    'loaded-images',
    'volumes',
  ],
};
const LISTED_MAX = 5;

export interface NodeProblem extends Problem {
  node: string;
}

export const isAffectedByNodeProblems = (kind: string): boolean => kind === 'Node' || Object.hasOwn(PARTS, kind);

/** Returns the node problems that affect objects of a kind, with those that block new Pods first. */
export const nodeProblemsAffecting = (kind: string, nodes: readonly Node[]): NodeProblem[] =>
  nodes
    .flatMap((node) => nodeProblemsOf(node).map((problem) => ({ node: node.metadata.name ?? '', ...problem })))
    .filter(({ part }) => kind === 'Node' || PARTS[kind]?.includes(part))
    .toSorted((a, b) => Number(b.blocks === 'new-pods') - Number(a.blocks === 'new-pods'));

/** Formats each problem as one line. */
export function formatNodeProblems(problems: readonly NodeProblem[]): string[] {
  const lines = problems
    .slice(0, LISTED_MAX)
    .map((problem) => `problem on ${problem.node}: ${formatNodeProblem(problem)}`);
  const more = problems.length - LISTED_MAX;
  return more > 0 ? [...lines, `${more} more problems: see 'kontiki status'`] : lines;
}

/**
 * Adjusts the verdict of `kontiki net why`, which is derived from objects alone, with the problems that the nodes have
 * observed.
 */
export function verdictWithNodeProblems<T extends { passes: boolean; steps: string[]; decides: string }>(
  verdict: T,
  problems: readonly NodeProblem[],
): T {
  const steps = [...verdict.steps, ...formatNodeProblems(problems)];
  const dead = problems.find(({ blocks }) => blocks === 'new-pods');
  if (dead === undefined || !verdict.passes) return { ...verdict, steps };
  return {
    ...verdict,
    steps,
    passes: false,
    decides: `the network of node ${dead.node} fails its self-test: ${dead.cause}`,
  };
}

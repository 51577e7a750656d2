/** Resolves a target such as `leader`, `minority` or `n1,n2` to nodes. Pure. */
import { countVictims, drawVictims, isVictimCount, NO_FAULTS_LABEL, whyNoVictims } from '#src/base/fault-targets.ts';
import { podFaultRefusal } from './targets.ts';

export interface NodeRoles {
  nodes: readonly string[];
  voters: readonly string[];
  /** The nodes that answer. */
  running: readonly string[];
  spared: readonly string[];
  leader: string | undefined;
}

/** @throws POD_FAULT_REFUSED. */
export function resolveNodeVictims(target: string, roles: NodeRoles, draw: number): string[] {
  const { nodes, voters, running, spared, leader } = roles;
  const free = running.filter((node) => !spared.includes(node));
  if (target === 'all') return take(free, Math.max(1, free.length));
  if (isVictimCount(target)) {
    // A minority must leave a quorum, and a majority must end it. So both count only voters.
    const among =
      target === 'minority' || target === 'majority' ? voters : nodes.filter((node) => !spared.includes(node));
    const why = whyNoVictims(target, among.length);
    if (why !== undefined) throw podFaultRefusal(`cannot choose '${target}' of the nodes: ${why}`);
    return take(
      free.filter((node) => among.includes(node)),
      countVictims(target, among.length),
    );
  }
  const words = target.split(',');
  const isDrawn = (word: string): boolean => word === 'follower' || word === 'any';
  const victims = new Set(words.filter((word) => !isDrawn(word)).map(named));
  for (const word of words.filter(isDrawn)) {
    const fitting = free.filter((node) => word === 'any' || (node !== leader && voters.includes(node)));
    victims.add(
      take(
        fitting.filter((node) => !victims.has(node)),
        1,
      )[0]!,
    );
  }
  return [...victims];

  function take(candidates: readonly string[], count: number): string[] {
    if (candidates.length < count)
      throw podFaultRefusal(`too few nodes for '${target}': only ${running.join(', ')} can be reached`);
    return drawVictims(candidates, { count, draw });
  }

  function named(word: string): string {
    const node = word === 'leader' ? leader : word;
    if (node === undefined) throw podFaultRefusal("the cluster has no leader; 'kontiki status' shows why");
    if (!nodes.includes(node))
      throw podFaultRefusal(
        `there is no node ${node}, only ${nodes.join(', ')}; for Pods, write pod/${node} or deployment/${node}`,
      );
    if (spared.includes(node)) throw podFaultRefusal(`${node} has the label ${NO_FAULTS_LABEL}`);
    return node;
  }
}

/**
 * Orders the members of a cluster by network distance, for a measurement that has to choose one. A choice by name would
 * give the same cluster other figures under other names. Pure.
 */
import { CLIENTS, type ExperimentWorld } from './experiment.ts';

type Topology = Pick<ExperimentWorld, 'members' | 'leader' | 'network'>;

/**
 * Returns the members, beginning with the nearest to `end`: a node or clients. Of equally near ones the file's leader
 * comes first, then whichever is nearer to that leader, to the clients, and to all members. Only then the name decides.
 */
export function membersNearestTo(end: string, { members, leader, network }: Topology): string[] {
  const names = Array.from({ length: members }, (_, at) => `n${at + 1}`);
  const delays = new Map(network.links?.map(({ from, to, delayMs }) => [`${from} ${to}`, delayMs]));
  const roundTripMs = (a: string, member: string): number => {
    const usualMs = a === member || a === CLIENTS ? 0 : network.delayMs;
    return (delays.get(`${a} ${member}`) ?? usualMs) + (delays.get(`${member} ${a}`) ?? usualMs);
  };
  const ranksOf = (member: string): number[] => [
    roundTripMs(end, member),
    member === leader ? -1 : roundTripMs(leader ?? member, member),
    roundTripMs(CLIENTS, member),
    ...names.map((other) => roundTripMs(other, member)).sort((a, b) => a - b),
  ];
  return names
    .map((name) => ({ name, ranks: ranksOf(name) }))
    .sort((a, b) => a.ranks.map((rank, at) => rank - b.ranks[at]!).find((by) => by !== 0) ?? 0)
    .map(({ name }) => name);
}

/** False if all links are equal, so that it does not matter which member leads. */
export const hasDistances = ({ network }: Pick<Topology, 'network'>): boolean =>
  network.links?.some(({ delayMs }) => delayMs !== network.delayMs) === true;

/** Returns the indexes of the members in the order in which clients turn to them, beginning with `via` if there is one. */
export function memberTurnsOf(world: Topology, { via, end = CLIENTS }: { via?: string; end?: string }): number[] {
  const names = membersNearestTo(end, world);
  const first = via === undefined ? 0 : Math.max(0, names.indexOf(via));
  return [...names.slice(first), ...names.slice(0, first)].map((name) => Number(name.slice(1)) - 1);
}

export const serverOfAgent = (agent: string, world: ExperimentWorld): string =>
  world.agentsVia?.[agent] ?? membersNearestTo(agent, world)[0]!;

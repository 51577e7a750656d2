/** Draws the requests of a run from its seed. Each group of clients has random streams of its own, so it changes no other. Pure. */
import { createPrng, type Prng } from '#src/sim/random.ts';
import {
  type ClientDemand,
  clientGroupsOf,
  type ClientGroupSpec,
  CLIENTS,
  type ExperimentWorld,
  type LoadChange,
} from './experiment.ts';
import { hasDistances, memberTurnsOf } from './nearness.ts';

export interface LoadRequest {
  atMs: number;
  kind: 'write' | 'read';
  key: number;
  /** The index of the member that receives the request first. */
  member: number;
  group: AskingGroup;
}

export interface AskingGroup extends ClientGroupSpec {
  /** The indexes of the members, in the order in which the group turns to them. */
  turns: number[];
  /** False if all its requests go to the first of them. */
  isSpread: boolean;
  stream: string;
  drawKey: (prng: Prng) => number;
}

/** The most requests in one run. More would take hours. */
export const EXPERIMENT_RUN_REQUESTS_MAX = 1_000_000;

/** Returns the index of the member that gets a request after so many others have failed it. */
export const memberOfAttempt = (
  { member, group: { turns } }: Pick<LoadRequest, 'member' | 'group'>,
  attempt: number,
): number => turns[(turns.indexOf(member) + attempt) % turns.length]!;

/** Generates the requests of all groups in the order of their times, which do not depend on how fast earlier ones complete. */
export function* generateLoadRequests(world: ExperimentWorld, seed: number): Generator<LoadRequest, void, void> {
  const streams = askingGroupsOf(world).map((group) => requestsOf(group, world, seed));
  const heads = streams.map((stream) => stream.next().value);
  const timeOf = (at: number): number => heads[at]?.atMs ?? Infinity;
  for (;;) {
    const first = heads.reduce((best, _, at) => (timeOf(at) < timeOf(best) ? at : best), 0);
    const request = heads[first];
    if (request === undefined) return;
    yield request;
    heads[first] = streams[first]!.next().value;
  }
}

function* requestsOf(
  group: AskingGroup,
  { members, durationMs }: ExperimentWorld,
  seed: number,
): Generator<LoadRequest, undefined, void> {
  const prng = createPrng(seed, `${group.stream}/load`);
  for (const { fromMs, toMs, writesPerSecond, readsPerSecond } of ratePeriodsOf(group)) {
    const perSecond = writesPerSecond + readsPerSecond;
    // These intervals have no memory, so each period may begin its own.
    for (let atMs = fromMs; perSecond > 0;) {
      atMs += (-Math.log(1 - prng.uint32() / 2 ** 32) * 1000) / perSecond;
      if (atMs >= Math.min(toMs, durationMs)) break;
      const kind = prng.uint32() / 2 ** 32 < writesPerSecond / perSecond ? 'write' : 'read';
      const key = group.drawKey(prng);
      const member = prng.below(members);
      yield { atMs, kind, key, member: group.isSpread ? member : group.turns[0]!, group };
    }
  }
}

/** Divides all time into periods in which the rates are constant. */
export function ratePeriodsOf({ changes = [], ...usual }: ClientDemand): LoadChange[] {
  const moments = [...new Set([0, ...changes.flatMap(({ fromMs, toMs }) => [fromMs, toMs])])].sort((a, b) => a - b);
  return moments.map((fromMs, at) => {
    const { writesPerSecond, readsPerSecond } =
      changes.findLast((one) => one.fromMs <= fromMs && fromMs < one.toMs) ?? usual;
    return { fromMs, toMs: moments[at + 1] ?? Infinity, writesPerSecond, readsPerSecond };
  });
}

/**
 * Returns the clients that wait for their answers, each as a function that gives its next request. A client stays with
 * one member, and its keys do not depend on how fast it is answered.
 */
export function createWaitingClients(world: ExperimentWorld, seed: number): (() => Omit<LoadRequest, 'atMs'>)[] {
  return askingGroupsOf(world).flatMap((group) => {
    const { writers = 0, readers = 0 } = group.clients ?? {};
    return Array.from({ length: writers + readers }, (_, at) => {
      const prng = createPrng(seed, `${group.stream}/client/${at}`);
      const member = group.turns[group.isSpread ? at % world.members : 0]!;
      return () => ({ kind: at < writers ? 'write' : 'read', key: group.drawKey(prng), member, group }) as const;
    });
  });
}

export const askingGroupsOf = (world: ExperimentWorld): AskingGroup[] =>
  clientGroupsOf(world.load).map((group, at) => ({
    ...group,
    turns: memberTurnsOf(world, group),
    isSpread: group.via === 'all' || (group.via === undefined && !hasNearestMember(world, group)),
    stream: at === 0 ? 'lab' : `lab/group/${at}`,
    drawKey: keyDrawerOf(group),
  }));

/** Clients without a place are beside every member. Where the others are far from the file's leader, they ask that. */
const hasNearestMember = (world: ExperimentWorld, { end }: ClientGroupSpec): boolean =>
  end !== CLIENTS ||
  world.network.links?.some(({ from }) => from === CLIENTS) === true ||
  (world.leader !== undefined && hasDistances(world));

/** Each key takes one random number, so that variants with another skew still get their requests at the same times. */
function keyDrawerOf({ keys, skew = 0, firstKey = 0 }: ClientDemand): AskingGroup['drawKey'] {
  if (skew === 0) return (prng) => firstKey + prng.below(Math.max(1, keys));
  let sum = 0;
  const upTo = Float64Array.from({ length: keys }, (_, at) => (sum += (at + 1) ** -skew));
  return (prng) => {
    const drawn = (prng.uint32() / 2 ** 32) * sum;
    let low = 0;
    for (let high = keys - 1; low < high;) {
      const middle = (low + high) >> 1;
      if (upTo[middle]! > drawn) high = middle;
      else low = middle + 1;
    }
    return firstKey + low;
  };
}

/**
 * Draws a run's faults and link delays (and requests.ts its requests) from only its seed and virtual time, independently of the code under
 * test. Two variants with the same seed therefore see the same faults, the same requests and the same delays on each
 * link.
 */
import type { FaultOrder } from '#src/sim/fault-injector.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import {
  CLIENTS,
  type DelayDistribution,
  type ExperimentNetworkSpec,
  type ExperimentWorld,
  type FaultTimelineEntry,
} from './experiment.ts';
import { membersNearestTo, serverOfAgent } from './nearness.ts';

export interface TimedFault extends FaultOrder {
  atMs: number;
  victims: string[];
  amount: number;
  /** The index of its entry in the file's `faults`. */
  entry: number;
}

/**
 * Draws the faults of a run. Each timeline entry has its own random stream, so adding an entry does not change the
 * others.
 */
export function generateTimedFaults(world: ExperimentWorld, seed: number): TimedFault[] {
  const { faults, durationMs } = world;
  const planned = faults.flatMap((plan, at) =>
    momentsOf(plan, durationMs)
      .map((moment, turn): TimedFault => {
        const prng = createPrng(seed, `lab/fault/${at}/${turn}`);
        const within = plan.everyMs === undefined ? 0 : Math.max(0, plan.everyMs - plan.lastsMs);
        const atMs = moment + (prng.below(1_000_000) / 1_000_000) * within;
        const kind = plan.kinds[prng.below(plan.kinds.length)] ?? 'kill';
        return {
          atMs,
          kind,
          victims: drawn(plan.victims, memberOrSiteNames(world), prng),
          lastsMs: plan.lastsMs,
          ...(plan.awaitsSuccessor && { awaitsSuccessor: true }),
          ...(plan.staysDown && { staysDown: true }),
          ...(plan.restarts !== undefined && { restarts: plan.restarts }),
          amount: plan.amount,
          part: prng.below(1_000_000) / 1_000_000,
          entry: at,
        };
      })
      .flatMap((fault) => cutsOf(fault, plan, world)),
  );
  return planned.sort((a, b) => a.atMs - b.atMs);
}

/** Returns what the hash of a run's conditions takes of its faults. */
export const timedFaultsAsText = (world: ExperimentWorld, seed: number): string =>
  JSON.stringify(generateTimedFaults(world, seed).map(({ entry: _entry, ...fault }) => fault));

/**
 * Expands a partition into a cut between every pair of members that share no group. Other faults are returned
 * unchanged.
 */
function cutsOf(fault: TimedFault, { groups }: FaultTimelineEntry, world: ExperimentWorld): TimedFault[] {
  if (fault.kind !== 'split' && fault.kind !== 'bridge') return [fault];
  const names = [...memberOrSiteNames(world), ...agentNames(world)];
  const together = groups ?? halvesAround(fault.victims[0] ?? '', world);
  const reaches = (a: string, b: string): boolean => together.some((group) => group.includes(a) && group.includes(b));
  return names.flatMap((a, at) =>
    names
      .slice(at + 1)
      .filter((b) => !reaches(a, b))
      .map((b): TimedFault => ({ ...fault, kind: 'cut', victims: [a, b] })),
  );
}

/** Divides the other members into the nearer and the farther half. An agent goes with its server, and sites by the file's order. */
function halvesAround(middle: string, world: ExperimentWorld): string[][] {
  const ranked = world.sites === undefined ? membersNearestTo(middle, world) : memberOrSiteNames(world);
  const others = ranked.filter((name) => name !== middle);
  const half = Math.ceil(others.length / 2);
  return [others.slice(0, half), others.slice(half)]
    .map((part) => [middle, ...part])
    .map((part) => [...part, ...agentNames(world).filter((agent) => part.includes(serverOfAgent(agent, world)))]);
}

function momentsOf({ atMs = 0, everyMs }: FaultTimelineEntry, durationMs: number): number[] {
  if (everyMs === undefined) return [atMs];
  return Array.from({ length: Math.max(0, Math.floor((durationMs - atMs) / everyMs)) }, (_, i) => atMs + i * everyMs);
}

/** Returns the names of an experiment's sites, or of its members if it has no sites. */
export const memberOrSiteNames = ({ members, sites }: Pick<ExperimentWorld, 'members' | 'sites'>): string[] =>
  sites?.map(({ name }) => name) ?? Array.from({ length: members }, (_, i) => `n${i + 1}`);

export const agentNames = ({ agents = 0 }: Pick<ExperimentWorld, 'agents'>): string[] =>
  Array.from({ length: agents }, (_, i) => `a${i + 1}`);

/** A story calls its agents node-1, node-2 and so on. */
export const agentNameOf = (name: string): string => name.replace(/^node-(?=\d+$)/, 'a');

function drawn(victims: readonly string[], names: readonly string[], prng: Prng): string[] {
  const free = names.filter((name) => !victims.includes(name));
  return victims.map((name) =>
    name === 'any' ? (free.splice(prng.below(Math.max(1, free.length)), 1)[0] ?? names[0] ?? 'n1') : name,
  );
}

/** Delay and loss of a message, by link and time. The ends of a link are numbered by `linkEndIndexOf`. */
export interface SeededLinkConditions {
  delayMs(from: number, to: number, nowMs: number): number;
  isLost(from: number, to: number, nowMs: number): boolean;
}

/** The number of time slots per ms. Two messages on one link in the same slot have the same delay. */
const SLOTS_PER_MS = 100;

export function createLinkConditions(
  { network }: Pick<ExperimentWorld, 'network'>,
  seed: number,
): SeededLinkConditions {
  const own = new Map(
    (network.links ?? []).map((link) => [linkIndexOf(linkEndIndexOf(link.from), linkEndIndexOf(link.to)), link]),
  );
  const conditionsOf = (link: number): Omit<ExperimentNetworkSpec, 'links'> =>
    own.size === 0 ? network : (own.get(link) ?? network);
  return {
    delayMs(from, to, nowMs) {
      const link = linkIndexOf(from, to);
      const { delayMs, jitterMs, delay } = conditionsOf(link);
      if (delay !== undefined) return delayQuantile(delay, deterministicLinkRandom(seed, link, nowMs));
      return delayMs + (jitterMs === 0 ? 0 : jitterMs * deterministicLinkRandom(seed, link, nowMs));
    },
    isLost(from, to, nowMs) {
      const link = linkIndexOf(from, to);
      const { loss } = conditionsOf(link);
      return loss > 0 && deterministicLinkRandom(seed + 1, link ^ 0x5bd1, nowMs) < loss;
    },
  };
}

/**
 * Returns the number, below 256, of a member, an agent or clients. The numbers of links seed their delays, so those of
 * ends below 64 stay as releases have had them.
 */
export function linkEndIndexOf(name: string): number {
  if (name === CLIENTS) return 63;
  const at = Number(name.slice(1)) - 1;
  if (name.startsWith('c')) return 192 + at;
  return name.startsWith('a') ? at + (at < 47 ? 16 : 17) : at;
}

export const linkIndexOf = (from: number, to: number): number =>
  from < 64 && to < 64 ? from * 64 + to : 64 * 64 + from * 256 + to;

/** Returns the quantile of a delay distribution: the delay below which the fraction `part` of all delays falls. */
export function delayQuantile(delay: DelayDistribution, part: number): number {
  if ('uniform' in delay) return delay.uniform[0] + part * (delay.uniform[1] - delay.uniform[0]);
  if ('measured' in delay) return delay.measured[Math.floor(part * delay.measured.length)] ?? 0;
  if ('exponential' in delay) return -delay.exponential * Math.log(1 - part);
  if ('normal' in delay) return Math.max(0, delay.normal[0] + delay.normal[1] * normalQuantile(part));
  const [median, p99] = delay.longTailed;
  return median * Math.exp((Math.log(p99 / median) / normalQuantile(0.99)) * normalQuantile(part));
}

/** The inverse of the standard normal CDF, computed by Newton steps from a logistic guess. Accurate to about 1e-9. */
export function normalQuantile(part: number): number {
  const p = Math.min(Math.max(part, 1e-12), 1 - 1e-12);
  let z = Math.log(p / (1 - p)) / 1.702;
  for (let i = 0; i < 30; i += 1) {
    const step = (normalBelow(z) - p) / (Math.exp((-z * z) / 2) / Math.sqrt(2 * Math.PI));
    z -= Math.max(-0.5, Math.min(0.5, step));
    if (Math.abs(step) < 1e-9) break;
  }
  return z;
}

/** The standard normal CDF, computed by a power series near the mean and by a continued fraction in the tails. */
function normalBelow(z: number): number {
  const density = Math.exp((-z * z) / 2) / Math.sqrt(2 * Math.PI);
  if (Math.abs(z) < 3) {
    let sum = z;
    let term = z;
    for (let i = 3; Math.abs(term) > 1e-14; i += 2) sum += term = (term * z * z) / i;
    return 0.5 + density * sum;
  }
  let fraction = 0;
  for (let i = 40; i > 0; i -= 1) fraction = i / (Math.abs(z) + fraction);
  const tail = density / (Math.abs(z) + fraction);
  return z < 0 ? tail : 1 - tail;
}

/** A number in [0, 1) that depends on the arguments alone: the last steps of MurmurHash3, twice. */
export function deterministicLinkRandom(seed: number, link: number, nowMs: number): number {
  const slot = Math.floor(nowMs * SLOTS_PER_MS);
  return mix(mix(mix(seed | 0) ^ link) ^ (slot | 0) ^ Math.floor(slot / 2 ** 32)) / 2 ** 32;
}

function mix(value: number): number {
  let h = (value + 0x9e3779b9) | 0;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}

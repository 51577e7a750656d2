/** Reads the conditions of a measurement's runs: members, network, load, Pods, faults and times. */
import type { YamlField } from '#src/lab/fields.ts';
import { FITTED_WORK_COSTS } from '#src/sim/work-costs.ts';
import { agentNames, delayQuantile, memberOrSiteNames } from './chance.ts';
import {
  type ExperimentSiteSpec,
  type ExperimentWorld,
  type LabVariant,
  type SchedulerWorkloadSpec,
} from './experiment.ts';
import type { FieldEffects } from './field-effects.ts';
import { readBandwidth } from './read-bandwidth.ts';
import { isTimedFault, MEASUREMENT_MS_MAX, readMeasurementFaults } from './read-faults.ts';
import { locatedFile, readDistribution, readNetwork, readPlaces } from './read-network.ts';
import type { LabCapabilities, StoryCheckFields } from './tiers.ts';
import { readClientLoad } from './read-load.ts';

const MEMBERS_MAX = 9;
const AGENTS_MAX = 100;
const PODS_MAX = 2000;
export const DEFAULT_SYNC_MS = 0.5;
const DEFAULT_DURATION_MS = 10_000;
const WARMUP_MS_MIN = 1000;

/**
 * The fields that describe an experiment's simulated conditions. Each can be varied, and so can their subfields, such
 * as `network.delay`.
 */
export const EXPERIMENT_WORLD_FIELDS = [
  'members',
  'agents',
  'nodes',
  'agentsVia',
  'places',
  'leader',
  'sites',
  'pods',
  'setup',
  'story',
  'workload',
  'network',
  'disk',
  'work',
  'load',
  'faults',
  'warmup',
  'duration',
] as const;
export type ExperimentWorldFields = Record<(typeof EXPERIMENT_WORLD_FIELDS)[number], YamlField>;

export function readExperimentWorld(
  top: ExperimentWorldFields,
  {
    tier,
    variants,
    subject,
    isPlayed,
    effects,
    checks,
    waive,
  }: {
    tier: ExperimentWorld['tier'];
    variants: readonly LabVariant[];
    subject: LabCapabilities;
    isPlayed: boolean;
    effects: FieldEffects;
    /** Set if the file is a story that keeps its nodes, faults and invariants. */
    checks: StoryCheckFields | undefined;
    /** For the story of `pods`. */
    waive: readonly string[];
  },
): ExperimentWorld {
  const members = top.members.number(3, { min: 1, max: MEMBERS_MAX, whole: true });
  const sites = tier === 'federation' ? { sites: readSites(top.sites) } : {};
  const names = memberOrSiteNames({ members, ...sites });
  const timedFaults = top.faults.items().filter((one) => checks === undefined || isTimedFault(one));
  const story = top.setup.isGiven || top.story.isGiven ? subject.readStory?.(top, checks) : undefined;
  if (story?.checked === undefined && top.nodes.isGiven)
    top.nodes.refuse("is the number of a story's nodes; without 'setup' and 'story', write 'members' or 'agents'");
  if (story?.checked !== undefined && top.agents.isGiven)
    top.agents.refuse(
      "cannot be beside a story's nodes, faults or invariants; write 'nodes', which are node-1 and so on",
    );
  const agents = story?.checked?.nodes ?? top.agents.number(0, { min: 0, max: AGENTS_MAX, whole: true });
  const nodes = [...names, ...agentNames({ agents })];
  const work = workOf(top.work, subject);
  const durationMs = top.duration.duration(DEFAULT_DURATION_MS, { minMs: 1, maxMs: MEASUREMENT_MS_MAX });
  if (story !== undefined && top.pods.hasFields)
    top.pods.refuse("is the built-in workload, which 'setup' and 'story' replace; leave it out");
  const network = top.network.hasFields ? top.network.entries() : undefined;
  const hasBandwidth = network?.has('bandwidth') === true || network?.has('links') === true;
  const { load, groupPlaces } = readClientLoad(top.load, { names, tier, durationMs, effects, hasBandwidth });
  const places = readPlaces(top.places, nodes);
  const world: ExperimentWorld = {
    tier,
    ...(story && { story }),
    pods: {
      ...podsOf(story?.checked ? top.pods.absentFields(['pods']).pods : top.pods, tier),
      ...(waive.length > 0 && { waive }),
    },
    members,
    ...(agents > 0 && { agents }),
    ...(top.agentsVia.isGiven && isPlayed && { agentsVia: serversOf(top.agentsVia, agentNames({ agents }), names) }),
    ...(top.leader.isGiven ? { leader: top.leader.choice(names, names[0] ?? 'n1') } : {}),
    ...(tier === 'scheduler' ? { workload: workloadOf(top.workload, subject, effects) } : {}),
    ...sites,
    network: readNetwork(top, { names: nodes, tier, subject, isPlayed, places, groupPlaces }),
    ...(tier === 'nodes' && places.size > 0 && { zones: zonesOf(places, nodes) }),
    disk: diskOf(top.disk),
    ...(work && { work }),
    load,
    faults: readMeasurementFaults(timedFaults, nodes, { tier, subject, durationMs, effects, places }),
    warmupMs: top.warmup.duration(warmupFor(variants), { maxMs: MEASUREMENT_MS_MAX }),
    durationMs,
  };
  if (story?.checked === undefined) requireAgentsOfSteps(world, top.story);
  return world;
}

function diskOf(field: YamlField): ExperimentWorld['disk'] {
  const { sync, bandwidth } = field.fields(['sync', 'bandwidth']);
  const bytesPerSecond = readBandwidth(bandwidth);
  return { syncMs: sync.duration(DEFAULT_SYNC_MS, { maxMs: 60_000 }), ...(bytesPerSecond && { bytesPerSecond }) };
}

/** A place may have any name, and a label's value may not. */
function zonesOf(places: ReadonlyMap<string, readonly string[]>, nodes: readonly string[]): Record<string, string> {
  const zones = [...places].flatMap(([place, guests], at) => {
    const zone = place
      .slice(0, 63)
      .replaceAll(/[^\w.-]/g, '-')
      .replaceAll(/^[_.-]+|[_.-]+$/g, '');
    return guests.filter((name) => nodes.includes(name)).map((name) => [name, zone || `place-${at + 1}`] as const);
  });
  return Object.fromEntries(zones);
}

/** As in other stories, these steps act on the nodes that run only Pods. Servers are for `faults`. */
function requireAgentsOfSteps(world: ExperimentWorld, field: YamlField): void {
  const agents = agentNames(world);
  for (const step of world.story?.steps ?? []) {
    if (step.do !== 'lose' && step.do !== 'drain' && step.do !== 'load') continue;
    if (agents.length === 0) field.refuse(`has the step '${step.do}', which acts on agents; set 'agents'`);
    if (step.do !== 'load' && !agents.some((name) => step.target === `Node/${name}`))
      field.refuse(`has '${step.do}: ${step.target}', which is no agent; there are ${agents.join(', ')}`);
  }
}

/** Reads one member for all agents, or `{ a1: n2, a2: n3 }`. */
function serversOf(field: YamlField, agents: readonly string[], members: readonly string[]): Record<string, string> {
  if (agents.length === 0) field.refuse("names the servers of agents, and there are none; set 'agents'");
  const given = field.isMap ? [...field.entries()] : agents.map((agent) => [agent, field] as const);
  for (const [agent, one] of given)
    if (!agents.includes(agent)) one.refuse(`is no agent; there are ${agents.join(', ')}`);
  return Object.fromEntries(given.map(([agent, one]) => [agent, one.choice(members, 'n1')]));
}

function workloadOf(field: YamlField, subject: LabCapabilities, effects: FieldEffects): SchedulerWorkloadSpec {
  const { pods, nodes, order, ask } = field.fields(['pods', 'nodes', 'order', 'ask']);
  const file = (one: YamlField): string => locatedFile(one, subject) ?? '';
  if (pods.isGiven !== nodes.isGiven)
    field.fail("needs both files, 'pods' and 'nodes', or neither: then they are drawn");
  const chosen = order.choice(['arrival', 'random'], pods.isGiven ? 'arrival' : 'random');
  effects.note(ask, chosen === 'random', "is only for 'order: random'; leave it out");
  return {
    ...(pods.isGiven ? { pods: file(pods) } : {}),
    ...(nodes.isGiven ? { nodes: file(nodes) } : {}),
    order: chosen,
    ask: ask.number(1, { min: 0.01, max: 10 }),
  };
}

function podsOf(field: YamlField, tier: ExperimentWorld['tier']): ExperimentWorld['pods'] {
  const { replicas, cpu, quota, rollouts, starts, burst, waterfall } = field.fields([
    'replicas',
    'cpu',
    'quota',
    'rollouts',
    'starts',
    'burst',
    'waterfall',
  ]);
  for (const one of [quota, rollouts, starts, burst, waterfall])
    if (one.isGiven && tier === 'federation') one.refuse("belongs to 'tier: nodes'");
  if (burst.isGiven && !starts.isGiven) burst.fail("is the number of Pods that each start adds; set 'pods.starts' too");
  if (waterfall.flag() && !starts.isGiven && !rollouts.isGiven)
    waterfall.fail("follows the Pods of a change, and there is none; set 'pods.starts' or 'pods.rollouts' too");
  const count = replicas.number(6, { min: 1, max: PODS_MAX, whole: true });
  return {
    replicas: count,
    cpu: cpu.number(100, { min: 0, max: 64_000, whole: true }),
    ...(quota.isGiven ? { quota: quota.number(count, { min: count, max: 10_000, whole: true }) } : {}),
    ...(rollouts.isGiven ? { rollouts: rollouts.number(0, { min: 0, max: 1000, whole: true }) } : {}),
    ...(starts.isGiven ? { starts: starts.number(0, { min: 0, max: 1000, whole: true }) } : {}),
    ...(burst.isGiven ? { burst: burst.number(1, { min: 1, max: PODS_MAX, whole: true }) } : {}),
    ...(waterfall.flag() ? { waterfall: true } : {}),
  };
}

/** Reads `none`, `fitted`, or costs such as `{ message: 50us }`; those that are left out are the fitted ones. */
function workOf(field: YamlField, subject: LabCapabilities): ExperimentWorld['work'] {
  if (!field.hasFields) return field.choice(['none', 'fitted'], 'none') === 'none' ? undefined : FITTED_WORK_COSTS;
  const { message, kilobyte, request, read, apply, turn, queue, order } = field.fields([
    'message',
    'kilobyte',
    'request',
    'read',
    'apply',
    'turn',
    'queue',
    'order',
  ]);
  const requestTimes = request.isMap ? readDistribution(request, subject) : undefined;
  const hasTurns = turn.isGiven || !(request.isGiven || message.isGiven);
  return {
    messageMs: message.duration(FITTED_WORK_COSTS.messageMs, { maxMs: 1000 }),
    kilobyteMs: kilobyte.duration(FITTED_WORK_COSTS.kilobyteMs, { maxMs: 1000 }),
    requestMs: requestTimes
      ? delayQuantile(requestTimes, 0.5)
      : request.duration(FITTED_WORK_COSTS.requestMs, { maxMs: 1000 }),
    ...(requestTimes && { requestTimes }),
    // The fitted ones are parts of the fitted request. Beside another, they keep the meaning that releases gave it.
    ...((read.isGiven || !request.isGiven) && { readMs: read.duration(FITTED_WORK_COSTS.readMs, { maxMs: 1000 }) }),
    ...((apply.isGiven || !request.isGiven) && { applyMs: apply.duration(FITTED_WORK_COSTS.applyMs, { maxMs: 1000 }) }),
    ...(hasTurns && { turnMs: turn.duration(FITTED_WORK_COSTS.turnMs, { maxMs: 1000 }) }),
    ...(queue.isGiven && queue.text('') !== 'none' && { queueMax: queue.number(1, { min: 1, max: 1e6, whole: true }) }),
    ...(order.choice(['fifo', 'lifo'], 'fifo') === 'lifo' && { isLifo: true }),
  };
}

/** Returns a warm-up time that is long enough for the first election of the slowest variant. */
function warmupFor(variants: readonly LabVariant[]): number {
  return Math.max(WARMUP_MS_MIN, ...variants.map(({ settings }) => 6 * Number(settings['electionMs'] ?? 0)));
}

const SITES_MAX = 7;
const NODES_MAX = 5;
const NAME = /^[a-z][a-z0-9]{0,20}$/;
const DEFAULT: readonly ExperimentSiteSpec[] = ['amsterdam', 'berlin', 'cairo'].map((name) => ({ name, nodes: 1 }));

/**
 * Reads the sites of a federation experiment: each cluster's name and number of nodes, as in `{ amsterdam: 3, berlin: 1
 * }`.
 */
function readSites(field: YamlField): readonly ExperimentSiteSpec[] {
  if (!field.isGiven) return DEFAULT;
  const sites = [...field.entries()].map(([name, nodes]) => {
    if (!NAME.test(name) || name === 'any' || name === 'all')
      nodes.refuse('is no name of a site: up to 21 small letters and digits, and neither any nor all');
    return { name, nodes: nodes.number(1, { min: 1, max: NODES_MAX, whole: true }) };
  });
  if (sites.length < 2 || sites.length > SITES_MAX)
    field.fail(`has ${sites.length} sites; a federation of an experiment has 2 to ${SITES_MAX}`);
  return sites;
}

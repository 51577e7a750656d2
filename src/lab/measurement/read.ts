/** Reads an experiment's file (docs/laboratory.md), with the allowed values and the default of each field. */
import type { ConsensusCoreChoice } from '#src/sim/cores/core.ts';
import { LEADER_FAULTS } from '#src/sim/fault-injector.ts';
import { countSafetyRuns } from './campaign.ts';
import { agentNames, EXPERIMENT_RUN_REQUESTS_MAX, memberOrSiteNames } from './chance.ts';
import {
  type ClientLoadSpec,
  EXPECTATION_STATISTICS,
  type Experiment,
  EXPERIMENT_FAULTS,
  EXPERIMENT_TIERS,
  type ExperimentExpectation,
  type ExperimentSiteSpec,
  type ExperimentWorld,
  type FaultTimelineEntry,
  type LabVariant,
  SAFETY_RUN_PROFILES,
  SAFETY_RUN_TIERS,
  type SafetyRunSpec,
  type SchedulerWorkloadSpec,
  hasRequests,
} from './experiment.ts';
import { FieldEffects } from './field-effects.ts';
import { type YamlField, YamlSource } from '#src/lab/fields.ts';
import { EXPERIMENT_MEASURES } from './measures.ts';
import { DELAY_MS_MAX, locatedFile, readNetwork } from './read-network.ts';
import { faultsOfTier, type LabCapabilities, rejectOtherSimTierFields } from './tiers.ts';
import { rejectWhatCannotAct } from './variant-limits.ts';
import { FITTED_WORK_COSTS, type WorkCosts } from '#src/sim/work-costs.ts';
import { readAcceptedCauses } from '#src/lab/verdict/accept.ts';

const MEMBERS_MAX = 9;
const AGENTS_MAX = 20;
const DURATION_MS_MAX = 24 * 3_600_000;
/** The default duration of a fault. */
const LASTS_MS = 1000;
const SEEDS_MAX = 1_000_000;
const VARIANTS_MAX = 400;
const TODAY = 'today';
export const DEFAULT_SYNC_MS = 0.5;
const DEFAULT_DURATION_MS = 10_000;
const WARMUP_MS_MIN = 1000;

/**
 * The fields that describe an experiment's simulated conditions. Each can be varied, and so can their subfields, such
 * as `network.delay`.
 */
const WORLD_FIELDS = [
  'members',
  'agents',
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
type WorldFields = Record<(typeof WORLD_FIELDS)[number], YamlField>;
/** The fields of an experiment's conditions that have subfields. */
const PARTED = ['pods', 'workload', 'network', 'disk', 'work', 'load', 'faults'];

/**
 * Invariants are asked about every stored state, and learn when all is at rest. A measurement has neither to offer: it
 * ends at its `duration`, and the watches of all kinds would be load on the members whose times it measures.
 */
const WHY_NO_INVARIANTS =
  'is not for a measurement, which never waits for rest, and whose figures would include the watches that feed them; ' +
  "put 'setup', 'story' and 'invariants' in a file without 'tier', and play that with --target simulator or --target local";

/** Parses an experiment's file. Faults: LAB_FILE, listing every error with its line. */
export function readExperiment(path: string, text: string, subject: LabCapabilities): Experiment {
  const source = new YamlSource(path, text);
  const { root } = source;
  root.entries().get('invariants')?.refuse(WHY_NO_INVARIANTS);
  const top = (root.isMap ? root.without('invariants') : root).fields([
    'name',
    'question',
    'tier',
    ...WORLD_FIELDS,
    'settings',
    'rules',
    'core',
    'policy',
    'lifecycle',
    'without',
    'vary',
    'variants',
    'safety',
    'seeds',
    'measures',
    'expect',
    'accept',
  ]);
  const drafts = variantsOf(top, subject);
  const tier = top.tier.choice(EXPERIMENT_TIERS, 'consensus');
  rejectOtherSimTierFields(top, tier, subject);
  const plain = drafts.map(({ varied: _varied, ...variant }) => variant);
  const effects = new FieldEffects();
  const read = (fields: WorldFields, isPlayed = true): ExperimentWorld =>
    worldFrom(fields, { tier, variants: plain, subject, isPlayed, effects: isPlayed ? effects : new FieldEffects() });
  const world = read(
    top,
    drafts.some(({ varied }) => varied.length === 0),
  );
  const variants = drafts.map(({ varied, ...variant }): LabVariant => {
    if (varied.length === 0) return variant;
    const own = varied.reduce<WorldFields>((fields, [path, field]) => replaced(fields, path, field), top);
    return { ...variant, world: read(own) };
  });
  const experiment: Experiment = {
    name: top.name.text(nameOf(path)),
    question: top.question.text(''),
    world,
    variants,
    safety: huntOf(top.safety, { tier, variants }),
    seeds: seedsOf(top.seeds),
    measures: top.measures.items().map((field) => measureOf(field)),
    expectations: top.expect.items().map((field) => expectationOf(field, variants)),
    accept: readAcceptedCauses(top.accept),
  };
  effects.noteIdle();
  rejectWhatCannotAct(experiment, top);
  source.end();
  return { ...experiment, ...(source.idleNotes.size > 0 && { idleNotes: [...source.idleNotes] }) };
}

function worldFrom(
  top: WorldFields,
  {
    tier,
    variants,
    subject,
    isPlayed,
    effects,
  }: {
    tier: ExperimentWorld['tier'];
    variants: readonly LabVariant[];
    subject: LabCapabilities;
    isPlayed: boolean;
    effects: FieldEffects;
  },
): ExperimentWorld {
  const members = top.members.number(3, { min: 1, max: MEMBERS_MAX, whole: true });
  const sites = tier === 'federation' ? { sites: readSites(top.sites) } : {};
  const names = memberOrSiteNames({ members, ...sites });
  const agents = top.agents.number(0, { min: 0, max: AGENTS_MAX, whole: true });
  const nodes = [...names, ...agentNames({ agents })];
  const work = workOf(top.work);
  const durationMs = top.duration.duration(DEFAULT_DURATION_MS, { minMs: 1, maxMs: DURATION_MS_MAX });
  const story = top.setup.isGiven || top.story.isGiven ? subject.readStory?.(top) : undefined;
  if (story !== undefined && top.pods.hasFields)
    top.pods.refuse("is the built-in workload, which 'setup' and 'story' replace; leave it out");
  const world: ExperimentWorld = {
    tier,
    ...(story && { story }),
    pods: podsOf(top.pods, tier),
    members,
    ...(agents > 0 && { agents }),
    ...(top.leader.isGiven ? { leader: top.leader.choice(names, names[0] ?? 'n1') } : {}),
    ...(tier === 'scheduler' ? { workload: workloadOf(top.workload, subject, effects) } : {}),
    ...sites,
    network: readNetwork(top, { names: nodes, tier, subject, isPlayed }),
    disk: { syncMs: top.disk.fields(['sync']).sync.duration(DEFAULT_SYNC_MS, { maxMs: 60_000 }) },
    ...(work && { work }),
    load: loadOf(top.load, names, effects),
    faults: top.faults.items().map((field) => faultOf(field, nodes, { tier, subject, durationMs, effects })),
    warmupMs: top.warmup.duration(warmupFor(variants), { maxMs: DURATION_MS_MAX }),
    durationMs,
  };
  // In the tier `nodes`, it also names the member that gets the writes of the workload.
  const via = top.load.entries().get('via');
  if (via !== undefined)
    effects.note(
      via,
      tier === 'nodes' || hasRequests(world.load),
      "is for requests, and there are none; set 'writesPerSecond'",
    );
  const requests = ((world.load.writesPerSecond + world.load.readsPerSecond) * world.durationMs) / 1000;
  if (requests > EXPERIMENT_RUN_REQUESTS_MAX)
    top.load.fail(
      `makes ${Math.round(requests)} requests in ${world.durationMs} ms; a run has at most ${EXPERIMENT_RUN_REQUESTS_MAX}`,
    );
  const { writers = 0, readers = 0, thinkMs = 1 } = world.load.clients ?? {};
  const waiting = Math.round(((writers + readers) * world.durationMs) / thinkMs);
  if (waiting > EXPERIMENT_RUN_REQUESTS_MAX)
    top.load.fail(
      `lets its clients make up to ${waiting} requests; a run has at most ${EXPERIMENT_RUN_REQUESTS_MAX}: raise 'think', or shorten 'duration'`,
    );
  return world;
}

/** Returns the fields with a new value for one field, or for a subfield such as `network.delay`. */
function replaced(fields: WorldFields, path: string, value: YamlField): WorldFields {
  const [name, part] = path.split('.') as [keyof WorldFields, string | undefined];
  if (name === 'faults' && part !== undefined && !fields.faults.isGiven)
    value.fail("varies every entry of 'faults', and there is none");
  return { ...fields, [name]: part === undefined ? value : fields[name].with(part, value) };
}

const isOfWorld = (path: string): boolean => {
  const [name = '', part] = path.split('.');
  return (WORLD_FIELDS as readonly string[]).includes(name) && (part === undefined || PARTED.includes(name));
};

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

const nameOf = (path: string): string => path.replace(/^.*[\\/]/, '').replace(/\.ya?ml$/, '');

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
  const count = replicas.number(6, { min: 1, max: 500, whole: true });
  return {
    replicas: count,
    cpu: cpu.number(100, { min: 0, max: 64_000, whole: true }),
    ...(quota.isGiven ? { quota: quota.number(count, { min: count, max: 10_000, whole: true }) } : {}),
    ...(rollouts.isGiven ? { rollouts: rollouts.number(0, { min: 0, max: 1000, whole: true }) } : {}),
    ...(starts.isGiven ? { starts: starts.number(0, { min: 0, max: 1000, whole: true }) } : {}),
    ...(burst.isGiven ? { burst: burst.number(1, { min: 1, max: 500, whole: true }) } : {}),
    ...(waterfall.flag() ? { waterfall: true } : {}),
  };
}

/** Reads `none`, `fitted`, or costs such as `{ message: 50us }`; those that are left out are the fitted ones. */
function workOf(field: YamlField): WorkCosts | undefined {
  if (!field.hasFields) return field.choice(['none', 'fitted'], 'none') === 'none' ? undefined : FITTED_WORK_COSTS;
  const { message, kilobyte, request } = field.fields(['message', 'kilobyte', 'request']);
  return {
    messageMs: message.duration(FITTED_WORK_COSTS.messageMs, { maxMs: 1000 }),
    kilobyteMs: kilobyte.duration(FITTED_WORK_COSTS.kilobyteMs, { maxMs: 1000 }),
    requestMs: request.duration(FITTED_WORK_COSTS.requestMs, { maxMs: 1000 }),
  };
}

/** Returns a warm-up time that is long enough for the first election of the slowest variant. */
function warmupFor(variants: readonly LabVariant[]): number {
  return Math.max(WARMUP_MS_MIN, ...variants.map(({ settings }) => 6 * Number(settings['electionMs'] ?? 0)));
}

const WAITING_CLIENTS_MAX = 1000;

function loadOf(field: YamlField, names: readonly string[], effects: FieldEffects): ClientLoadSpec {
  const load = field.fields([
    'writesPerSecond',
    'readsPerSecond',
    'reads',
    'valueBytes',
    'keys',
    'writers',
    'readers',
    'think',
    'via',
  ]);
  const count = { min: 0, max: WAITING_CLIENTS_MAX, whole: true };
  const writers = load.writers.number(0, count);
  const readers = load.readers.number(0, count);
  const thinkMs = load.think.duration(1, { minMs: 0.1, maxMs: DELAY_MS_MAX });
  if (load.think.isGiven && !load.writers.isGiven && !load.readers.isGiven)
    load.think.refuse("is the pause of 'writers' and 'readers', and there are none");
  const rate = { min: 0, max: 100_000 };
  const writesPerSecond = load.writesPerSecond.number(0, rate);
  const readsPerSecond = load.readsPerSecond.number(0, rate);
  const writes = writesPerSecond + writers > 0;
  const reads = readsPerSecond + readers > 0;
  effects.note(load.reads, reads, "is for reads, and there are none; set 'readsPerSecond' or 'readers'");
  effects.note(load.valueBytes, writes, "is for writes, and there are none; set 'writesPerSecond' or 'writers'");
  effects.note(load.keys, writes || reads, "is for requests, and there are none; set 'writesPerSecond'");
  return {
    writesPerSecond,
    readsPerSecond,
    reads: load.reads.choice(['linearizable', 'local'], 'linearizable'),
    valueBytes: load.valueBytes.number(100, { min: 0, max: 1_000_000, whole: true }),
    keys: load.keys.number(10, { min: 1, max: 10_000, whole: true }),
    ...(writers + readers > 0 && { clients: { writers, readers, thinkMs } }),
    ...(load.via.isGiven && { via: load.via.choice(names, 'n1') }),
  };
}

const FAULTS_WITH_OPTION: Record<'for' | 'by' | 'loss' | 'restart', readonly string[]> = {
  for: EXPERIMENT_FAULTS.filter((kind) => kind !== 'clock-jump' && kind !== 'transfer' && kind !== 'remove'),
  by: ['slow-link', 'slow-disk', 'clock-jump'],
  loss: ['lossy-link'],
  restart: ['hung-disk'],
};

/** Reads one fault: `kill: leader`, or `draw: [kill, pause]` with `whom`, and its times. */
function faultOf(
  field: YamlField,
  own: readonly string[],
  {
    tier,
    subject,
    durationMs,
    effects,
  }: { tier: ExperimentWorld['tier']; subject: LabCapabilities; durationMs: number; effects: FieldEffects },
): FaultTimelineEntry {
  const members = tier === 'federation' ? own : ['leader', 'follower', ...own];
  const fault = field.fields(['at', 'every', 'for', 'by', 'loss', 'restart', 'draw', 'whom', ...EXPERIMENT_FAULTS]);
  const named = EXPERIMENT_FAULTS.filter((kind) => fault[kind].isGiven);
  const drawn = fault.draw.items().map((kind) => kind.choice(EXPERIMENT_FAULTS, 'kill'));
  if (named.length + (drawn.length > 0 ? 1 : 0) !== 1)
    field.fail(
      `needs one fault, as 'kill: leader', or 'draw: [kill, pause]'; there are ${EXPERIMENT_FAULTS.join(', ')}`,
    );
  const possible = faultsOfTier(tier, subject);
  const foreign = `is no fault of 'tier: ${tier}', which has ${possible.join(', ')}`;
  for (const one of named) if (!possible.includes(one)) fault[one].refuse(foreign);
  for (const one of drawn) if (!possible.includes(one)) fault.draw.fail(`has '${one}', which ${foreign}`);
  const [kind] = named;
  const kinds = kind === undefined ? drawn : [kind];
  const whom = kind === undefined ? fault.whom : fault[kind];
  const names = kinds.includes('bridge') ? ['any', ...own] : ['any', 'all', ...members];
  const groups = kind === 'split' ? groupsOf(whom, own) : [];
  const victims = kind === 'split' ? [] : whom.items().map((one) => one.choice(names, 'any'));
  if (drawn.includes('split'))
    field.fail("cannot draw 'split', which names groups; draw 'bridge', or write it as 'split: …'");
  if (kinds.includes('bridge') && whom.isGiven && victims.length !== 1)
    whom.fail(`is ${whom.told}; it must name one, which reaches all others`);
  if (kind === 'cut' && victims.length !== 2)
    whom.fail(`is ${whom.told}; it must name two, as [${members.slice(0, 2).join(', ')}]`);
  if (drawn.includes('cut') && victims.length < 2 && victims[0] !== 'all')
    fault.draw.noteIdle("has 'cut', which cuts nothing unless 'whom' names two");
  const everyMs = fault.every.isGiven ? fault.every.duration(1000, { minMs: 1, maxMs: DURATION_MS_MAX }) : undefined;
  // The default duration of a periodic fault is shortened, because a fault as long as its period would leave no room to
  // randomize its start.
  const lastsMs = everyMs !== undefined && everyMs <= LASTS_MS ? everyMs / 2 : LASTS_MS;
  // Only crashes read it. Saved results of 'consensus' have it for every kind, and `lab compare` needs equal worlds.
  const mayAwait = tier === 'consensus' || kinds.includes('kill') || kinds.includes('power');
  const awaitsSuccessor = mayAwait && !fault.for.isGiven && victims.includes('leader');
  const lossy = kinds.includes('lossy-link');
  if (lossy && kinds.some((one) => FAULTS_WITH_OPTION.by.includes(one)))
    fault.draw.fail("cannot mix 'lossy-link' with a fault that takes 'by'; give each an entry of its own");
  if (kind !== undefined && LEADER_FAULTS.includes(kind) && victims.some((one) => one !== 'leader' && one !== 'any'))
    whom.noteIdle(`always hits the leader; write '${kind}: leader'`);
  for (const option of ['for', 'by', 'loss', 'restart'] as const) {
    const takers = FAULTS_WITH_OPTION[option];
    effects.note(
      fault[option],
      kinds.some((one) => takers.includes(one)),
      `is not for ${kinds.join(' or ')}, only for ${takers.join(', ')}; leave it out`,
    );
  }
  effects.note(fault.whom, kind === undefined, `is only for 'draw'; '${kind}' names its victims itself`);
  const restarts = fault.restart.isGiven ? fault.restart.flag() : undefined;
  const atMs = fault.at.duration(0, { maxMs: DURATION_MS_MAX });
  const isInTime = atMs < durationMs && atMs + (everyMs ?? 0) <= durationMs;
  effects.note(
    field,
    isInTime,
    `never happens: a run is over after ${durationMs} ms; lower 'at' or 'every', or raise 'duration'`,
  );
  return {
    kinds,
    victims: victims.length > 0 ? victims : ['any'],
    ...(groups.length > 0 ? { groups } : {}),
    atMs,
    ...(everyMs === undefined ? {} : { everyMs }),
    lastsMs: fault.for.duration(lastsMs, { maxMs: DURATION_MS_MAX }),
    ...(awaitsSuccessor && { awaitsSuccessor }),
    ...(restarts !== undefined && { restarts }),
    amount: lossy ? fault.loss.number(0.5, { min: 0, max: 1 }) : fault.by.duration(100, { maxMs: DURATION_MS_MAX }),
  };
}

/**
 * Reads groups such as `[n1 n2, n2 n3]`. Members can reach each other if they share a group; a member in no group is
 * isolated.
 */
function groupsOf(field: YamlField, names: readonly string[]): string[][] {
  const groups = field.items().map((group) => group.words());
  const unknown = groups.flat().find((name) => !names.includes(name));
  if (unknown !== undefined || groups.length === 0)
    field.fail(`is ${field.told}; it must list groups of ${names.join(', ')}, as [n1 n2, n2 n3]`);
  return groups;
}

function seedsOf(field: YamlField): Experiment['seeds'] {
  if (field.isMap) {
    const { first, count } = field.fields(['first', 'count']);
    return {
      first: first.number(1, { min: 0, max: 2 ** 31, whole: true }),
      count: count.number(20, { min: 0, max: SEEDS_MAX, whole: true }),
    };
  }
  return { first: 1, count: field.number(20, { min: 0, max: SEEDS_MAX, whole: true }) };
}

function huntOf(
  field: YamlField,
  { tier, variants }: { tier: ExperimentWorld['tier']; variants: readonly LabVariant[] },
): SafetyRunSpec {
  const hunt = field.fields(['tier', 'profile', 'seeds', 'first']);
  const count = hunt.seeds.isGiven ? hunt.seeds.number(1, { min: 0, max: SEEDS_MAX, whole: true }) : undefined;
  const hasRuns = variants.some((variant) => countSafetyRuns(variant, count) > 0);
  if (hasRuns && count !== undefined && (tier === 'federation' || tier === 'scheduler'))
    field.noteIdle(`plays Kontiki's replicas, and examines nothing of 'tier: ${tier}'`);
  for (const one of [hunt.tier, hunt.profile, hunt.first])
    if (!hasRuns) one.noteIdle("is for runs under random faults, and there are none; set 'safety.seeds'");
  return {
    tier: hunt.tier.choice(SAFETY_RUN_TIERS, 'consensus'),
    profile: hunt.profile.choice(SAFETY_RUN_PROFILES, 'hostile'),
    first: hunt.first.number(1, { min: 0, max: 2 ** 31, whole: true }),
    count,
  };
}

function measureOf(field: YamlField): string {
  return field.choice(Object.keys(EXPERIMENT_MEASURES), 'leaderlessMs');
}

function expectationOf(field: YamlField, variants: readonly LabVariant[]): ExperimentExpectation {
  const given = field.fields(['measure', 'of', 'variant', 'below', 'above', 'lessThan', 'moreThan']);
  const names = variants.map(({ name }) => name);
  const bounds = { min: -1e12, max: 1e12 };
  const ways = [given.below, given.above, given.lessThan, given.moreThan].filter(({ isGiven }) => isGiven);
  if (ways.length === 0) field.fail("needs a bound: 'below' or 'above' a number, 'lessThan' or 'moreThan' a variant");
  if ((given.lessThan.isGiven || given.moreThan.isGiven) && !given.variant.isGiven)
    field.fail("compares two variants: 'variant' must name the first");
  if (given.of.choice(EXPECTATION_STATISTICS, 'mean') !== 'mean' && (given.lessThan.isGiven || given.moreThan.isGiven))
    given.of.noteIdle("is for 'below' and 'above'; variants are compared by their means");
  return {
    measure: measureOf(given.measure),
    of: given.of.choice(EXPECTATION_STATISTICS, 'mean'),
    variant: given.variant.isGiven ? given.variant.choice(names, names[0] ?? '') : undefined,
    ...(given.below.isGiven ? { below: given.below.number(0, bounds) } : {}),
    ...(given.above.isGiven ? { above: given.above.number(0, bounds) } : {}),
    ...(given.lessThan.isGiven ? { lessThan: given.lessThan.choice(names, names[0] ?? '') } : {}),
    ...(given.moreThan.isGiven ? { moreThan: given.moreThan.choice(names, names[0] ?? '') } : {}),
  };
}

// ── variants ────────────────────────────────────────────────────────────────────────────────────

/** A variant together with the simulated conditions that it overrides. */
type Draft = LabVariant & { varied: (readonly [path: string, value: YamlField])[] };

/** The variants: listed one by one, or every combination of the values in `vary`. Settings at the top apply to all of them. */
function variantsOf(
  top: Record<'settings' | 'rules' | 'core' | 'policy' | 'lifecycle' | 'without' | 'vary' | 'variants', YamlField>,
  subject: LabCapabilities,
): Draft[] {
  const base = {
    settings: settingsOf(top.settings, subject),
    rules: rulesOf(top.rules, subject),
    core: coreOf(top.core, subject),
    policy: rulesOf(top.policy, subject),
    lifecycle: rulesOf(top.lifecycle, subject),
    ...withoutOf(top.without, subject),
  };
  const axes = [...top.vary.entries()].map(([name, field]) => ({ name, field }));
  const names = [...MODULES, 'without', ...Object.keys(subject.settings)];
  const varies = (name: string): boolean => names.includes(name) || isOfWorld(name);
  for (const { name, field } of axes)
    if (!varies(name))
      field.refuse(`cannot vary; what can is ${[...WORLD_FIELDS, ...names].join(', ')}, and parts as network.delay`);
  const known = axes.filter(({ name }) => varies(name));
  let variants: Draft[] = [{ name: '', mutations: [], factors: {}, varied: [], ...base }];
  for (const { name, field } of known) {
    // If the values are given as a map, each key is the short name of its value.
    const values = field.isMap
      ? [...field.entries()].map(([short, value]) => ({ short, value }))
      : field.items().map((value) => ({ short: undefined, value }));
    if (values.length === 0) field.fail('has no value; list some, or leave it out');
    if (variants.length * values.length > VARIANTS_MAX) {
      field.fail(`makes more than ${VARIANTS_MAX} variants together with the others`);
      break;
    }
    variants = values.flatMap((value) => variants.map((one) => varied(one, name, value, subject)));
  }
  const listed = top.variants.items().map((field) => variantOf(field, base, subject));
  if (listed.length > 0 && known.length > 0) top.vary.fail("cannot be beside 'variants': give one of them");
  const all = listed.length > 0 ? listed : variants.map((one) => ({ ...one, name: one.name || plainName(one) }));
  const twice = all.find(({ name }, i) => all.findIndex((other) => other.name === name) !== i);
  if (twice !== undefined) top.variants.fail(`two variants are called '${twice.name}'`);
  return all;
}

/** Returns the default name for an experiment's only variant. */
const plainName = ({ settings, rules, core, policy, lifecycle, without }: LabVariant): string =>
  (rules ?? core ?? policy ?? lifecycle ?? without) === undefined && Object.keys(settings).length === 0
    ? TODAY
    : 'as written';

const MODULES = ['rules', 'core', 'policy', 'lifecycle'];

function varied(
  one: Draft,
  axis: string,
  given: { short: string | undefined; value: YamlField },
  subject: LabCapabilities,
): Draft {
  const { value } = given;
  const core = axis === 'core' ? coreOf(value, subject) : undefined;
  const isModule = MODULES.includes(axis);
  const short =
    given.short ??
    (isModule ? moduleName(typeof core === 'object' ? core.run.join(' ') : value.text('')) : value.short);
  const isNamed = isModule || given.short !== undefined;
  const name = [one.name, isNamed ? short : `${axis}=${short}`].filter((part) => part !== '').join(' ');
  const factors = { ...one.factors, [axis]: short };
  if (axis === 'core') return { ...one, name, factors, core };
  if (axis === 'without') return { ...one, name, factors, ...withoutOf(value, subject) };
  if (isModule) return { ...one, name, factors, [axis]: rulesOf(value, subject) };
  if (isOfWorld(axis)) return { ...one, name, factors, varied: [...one.varied, [axis, value]] };
  return { ...one, name, factors, settings: { ...one.settings, [axis]: settingOf(value, axis, subject) } };
}

/** Derives a short name from a module path: `./rules/gpu.ts#bestFit` gives bestFit. */
const moduleName = (path: string): string =>
  /\.[mc]?[jt]s#(\w+)$/.exec(path)?.[1] ?? nameOf(path).replace(/\.[mc]?[jt]s$/, '');

function variantOf(
  field: YamlField,
  base: Pick<LabVariant, 'settings' | 'rules' | 'core' | 'policy' | 'lifecycle' | 'without'>,
  subject: LabCapabilities,
): Draft {
  const given = field.fields([
    'name',
    'settings',
    'rules',
    'core',
    'policy',
    'lifecycle',
    'without',
    'mutations',
    ...WORLD_FIELDS,
  ]);
  if (!given.name.isGiven) field.fail("needs a 'name'");
  return {
    name: given.name.text('?'),
    settings: { ...base.settings, ...settingsOf(given.settings, subject) },
    policy: given.policy.isGiven ? rulesOf(given.policy, subject) : base.policy,
    lifecycle: given.lifecycle.isGiven ? rulesOf(given.lifecycle, subject) : base.lifecycle,
    rules: given.rules.isGiven ? rulesOf(given.rules, subject) : base.rules,
    core: given.core.isGiven ? coreOf(given.core, subject) : base.core,
    ...(base.without && { without: base.without }),
    ...withoutOf(given.without, subject),
    mutations: given.mutations
      .items()
      .map((one) =>
        subject.isProgram?.(one.text('')) === true
          ? one.text('')
          : one.choice(subject.mutations, subject.mutations[0] ?? ''),
      ),
    factors: {},
    varied: WORLD_FIELDS.filter((name) => given[name].isGiven).map((name) => [name, given[name]]),
  };
}

/** Reads the safeguards that are switched off: `[fence, catchUp]`, `fence` or `nothing`. */
function withoutOf(field: YamlField, { safeguards = [] }: LabCapabilities): Pick<LabVariant, 'without'> {
  if (!field.isGiven) return {};
  const names = field.items().map((one) => one.choice([...safeguards, 'nothing'], 'nothing'));
  return { without: names.filter((name) => name !== 'nothing') };
}

/** Reads the path of a module. A `#name` suffix selects one of its exports. */
function rulesOf(field: YamlField, subject: LabCapabilities): string | undefined {
  const text = field.text(TODAY);
  if (text === TODAY) return undefined;
  const [, path = text, name] = /^(.*\.[mc]?[jt]s)(?:#(\w+))?$/.exec(text) ?? [];
  if (!/\.[mc]?[jt]s$/.test(path)) field.fail(`is '${text}'; it must be '${TODAY}' or a module, as ./rules.ts`);
  const found = subject.locate(path);
  if (found === undefined) field.fail(`is '${path}', and there is no such file beside the experiment`);
  return found === undefined || name === undefined ? found : `${found}#${name}`;
}

/**
 * Reads the consensus implementation: the path of a module, `kontiki`, or a program such as `{ run: [python3,
 * my_raft.py] }`.
 */
function coreOf(field: YamlField, subject: LabCapabilities): ConsensusCoreChoice | undefined {
  if (!field.isMap) return field.text(TODAY) === OWN_CORE ? OWN_CORE : rulesOf(field, subject);
  const { run } = field.fields(['run']);
  const words = run.items().map((word) => word.text(''));
  if (words.length === 0) field.fail("needs the program with its arguments, as 'run: [python3, my_raft.py]'");
  return { run: words.map((word) => subject.locate(word) ?? word) };
}
const OWN_CORE = 'kontiki';

function settingsOf(field: YamlField, subject: LabCapabilities): LabVariant['settings'] {
  const known = field.fields(Object.keys(subject.settings));
  return Object.fromEntries(
    Object.entries(known)
      .filter(([, one]) => one.isGiven)
      .map(([name, one]) => [name, settingOf(one, name, subject)]),
  );
}

function settingOf(field: YamlField, name: string, subject: LabCapabilities): number | string {
  const bounds = subject.settings[name];
  if (bounds === undefined) return 0;
  if ('min' in bounds) return field.number(bounds.min, bounds);
  const choices = 'choices' in bounds ? bounds.choices : bounds;
  return field.choice(choices, choices[0] ?? '');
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

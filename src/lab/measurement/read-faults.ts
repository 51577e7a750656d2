/** Reads the list `faults` of a measurement. */
import type { YamlField } from '#src/lab/fields.ts';
import { LEADER_FAULTS } from '#src/sim/fault-injector.ts';
import { FAULT_TABLE, type MeasuredFaultOption } from '#src/base/fault-table.ts';
import { parseShare } from '#src/base/fault-request.ts';
import { countVictims, isVictimCount, whyNoVictims } from '#src/base/fault-targets.ts';
import { agentNameOf } from './chance.ts';
import { EXPERIMENT_FAULTS, type ExperimentWorld, type FaultTimelineEntry } from './experiment.ts';
import type { FieldEffects } from './field-effects.ts';
import { faultsOfTier, type LabCapabilities } from './tiers.ts';

export const MEASUREMENT_MS_MAX = 24 * 3_600_000;
/** The default duration of a fault. */
const LASTS_MS = 1000;

const faultsWithOption = (option: MeasuredFaultOption): string[] =>
  EXPERIMENT_FAULTS.filter((kind) => FAULT_TABLE[kind].measured?.includes(option));

/** A story names its faults, as in `[leader-change]` or `{ lost-pod: 2 }`. A timed one has a kind with its victims. */
export const isTimedFault = (field: YamlField): boolean =>
  field.isMap &&
  [...field.entries().keys()].some((name) => ['draw', 'at', 'every', ...EXPERIMENT_FAULTS].includes(name));

const isAgent = (name: string): boolean => /^a\d+$/.test(name);

/**
 * Reads all faults. A machine that crashes once, without `for`, stays down, since its return would hide the damage. If the
 * cluster could not go on without all such machines, they are back after a second, as those of a periodic crash are.
 */
export function readMeasurementFaults(
  fields: readonly YamlField[],
  own: readonly string[],
  reading: Parameters<typeof readMeasurementFault>[2],
): FaultTimelineEntry[] {
  const faults = fields.map((field) => readMeasurementFault(field, own, reading));
  const final = faults.filter(
    ({ kinds, everyMs }, at) =>
      everyMs === undefined &&
      kinds.every((kind) => kind === 'kill' || kind === 'power') &&
      fields[at]!.entries().get('for')?.isGiven !== true,
  );
  const countOf = ({ victims }: FaultTimelineEntry, ofAgents: boolean): number =>
    victims.includes('all') ? own.length : victims.filter((name) => isAgent(name) === ofAgents).length;
  const sumOf = (ofAgents: boolean): number => final.reduce((sum, one) => sum + countOf(one, ofAgents), 0);
  const others = faults.filter(
    (one) => !final.includes(one) && one.kinds.some((kind) => FAULT_TABLE[kind].keepsVote !== true),
  );
  const agents = own.filter(isAgent).length;
  const hasMajority =
    2 * (sumOf(false) + Math.max(0, ...others.map((one) => countOf(one, false)))) < own.length - agents;
  const staysDown = (one: FaultTimelineEntry): boolean =>
    final.includes(one) && one.victims.every((name) => (isAgent(name) ? sumOf(true) < agents : hasMajority));
  return faults.map((one) => (staysDown(one) ? { ...one, staysDown: true } : one));
}

/** Reads one fault: `kill: leader`, or `draw: [kill, pause]` with `whom`, and its times. */
function readMeasurementFault(
  field: YamlField,
  own: readonly string[],
  {
    tier,
    subject,
    durationMs,
    effects,
    places,
  }: {
    tier: ExperimentWorld['tier'];
    subject: LabCapabilities;
    durationMs: number;
    effects: FieldEffects;
    places: ReadonlyMap<string, readonly string[]>;
  },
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
  const whom = kind === undefined ? fault.whom : fault[kind];
  const machinesOf = (name: string): string[] =>
    places.get(name)?.filter((one) => own.includes(one)) ?? [agentNameOf(name)];
  const groups =
    kind === 'split' ? groupsOf(whom, own, machinesOf) : groupsAroundPlaces(kind, whom, { own, places, machinesOf });
  const kinds = kind === undefined ? drawn : [groups.length > 0 ? 'split' : kind];
  const names = kinds.includes('bridge') ? ['any', ...own] : ['any', 'all', ...members];
  const victims =
    kinds[0] === 'split' && kind !== undefined
      ? []
      : whom.items().flatMap((one) => victimsOf(one, { names, own, places }));
  if (drawn.includes('split'))
    field.fail("cannot draw 'split', which names groups; draw 'bridge', or write it as 'split: …'");
  if (kinds.includes('bridge') && whom.isGiven && victims.length !== 1)
    whom.fail(`is ${whom.told}; it must name one, which reaches all others`);
  if (kind === 'cut' && groups.length === 0 && victims.length !== 2)
    whom.fail(`is ${whom.told}; it must name two, as [${members.slice(0, 2).join(', ')}]`);
  if (drawn.includes('cut') && victims.length < 2 && victims[0] !== 'all')
    fault.draw.noteIdle("has 'cut', which cuts nothing unless 'whom' names two");
  const everyMs = fault.every.isGiven ? fault.every.duration(1000, { minMs: 1, maxMs: MEASUREMENT_MS_MAX }) : undefined;
  // The default duration of a periodic fault is shortened, because a fault as long as its period would leave no room to
  // randomize its start.
  const lastsMs = everyMs !== undefined && everyMs <= LASTS_MS ? everyMs / 2 : LASTS_MS;
  // Only crashes read it. Saved results of 'consensus' have it for every kind, and `lab compare` needs equal worlds.
  const mayAwait = tier === 'consensus' || kinds.includes('kill') || kinds.includes('power');
  const awaitsSuccessor = mayAwait && !fault.for.isGiven && victims.includes('leader');
  const lossy = kinds.includes('lossy-link');
  if (lossy && kinds.some((one) => faultsWithOption('by').includes(one)))
    fault.draw.fail("cannot mix 'lossy-link' with a fault that takes 'by'; give each an entry of its own");
  if (kind !== undefined && LEADER_FAULTS.includes(kind) && victims.some((one) => one !== 'leader' && one !== 'any'))
    whom.noteIdle(`always hits the leader; write '${kind}: leader'`);
  for (const option of ['for', 'by', 'loss', 'restart'] as const) {
    const takers = faultsWithOption(option);
    effects.note(
      fault[option],
      kinds.some((one) => takers.includes(one)),
      `is not for ${kinds.join(' or ')}, only for ${takers.join(', ')}; leave it out`,
    );
  }
  effects.note(fault.whom, kind === undefined, `is only for 'draw'; '${kind}' names its victims itself`);
  const restarts = fault.restart.isGiven ? fault.restart.flag() : undefined;
  const atMs = fault.at.duration(0, { maxMs: MEASUREMENT_MS_MAX });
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
    lastsMs: fault.for.duration(lastsMs, { maxMs: MEASUREMENT_MS_MAX }),
    ...(awaitsSuccessor && { awaitsSuccessor }),
    ...(restarts !== undefined && { restarts }),
    amount: lossy
      ? (parseShare(fault.loss.text('')) ?? fault.loss.number(0.5, { min: 0, max: 1 }))
      : fault.by.duration(100, { maxMs: MEASUREMENT_MS_MAX }),
  };
}

/** A number, a share, a minority or a majority stands for that many times `any`, which draws among the members. */
function victimsOf(
  field: YamlField,
  { names, own, places }: { names: string[]; own: readonly string[]; places: ReadonlyMap<string, readonly string[]> },
): string[] {
  const text = agentNameOf(field.text(''));
  if (names.includes(text)) return [text];
  const guests = places.get(text)?.filter((name) => own.includes(name));
  if (guests?.length === 0) field.fail(`is '${text}', a place without a machine; name another`);
  if (guests !== undefined) return guests;
  if (!isVictimCount(text)) return [field.choice([...names, ...places.keys()], 'any')];
  const members = own.filter((name) => !isAgent(name)).length;
  const why = whyNoVictims(text, members);
  if (why !== undefined) field.fail(`is ${field.told}, but ${why}`);
  return Array.from({ length: countVictims(text, members) }, () => 'any');
}

/** The machines of a place that is isolated or cut off still reach each other, so such a fault is a `split`. */
function groupsAroundPlaces(
  kind: string | undefined,
  whom: YamlField,
  {
    own,
    places,
    machinesOf,
  }: { own: readonly string[]; places: ReadonlyMap<string, unknown>; machinesOf: (name: string) => string[] },
): string[][] {
  const named = kind === 'isolate' || kind === 'cut' ? whom.items().map((one) => one.text('')) : [];
  if (!named.some((name) => places.has(name))) return [];
  const parts = named.map(machinesOf);
  if (parts.some((part) => part.length === 0 || !own.includes(part[0]!)) || (kind === 'cut' && parts.length !== 2))
    whom.fail(`is ${whom.told}; it must name ${kind === 'cut' ? 'two' : 'only'} machines, or places that have one`);
  const allBut = (left: readonly string[]): string[] => own.filter((name) => !left.includes(name));
  return kind === 'cut' ? parts.map(allBut) : [...parts, allBut(parts.flat())];
}

/**
 * Reads groups such as `[n1 n2, n2 n3]`. Members can reach each other if they share a group; a member in no group is
 * isolated.
 */
function groupsOf(field: YamlField, names: readonly string[], machinesOf: (name: string) => string[]): string[][] {
  const groups = field.items().map((group) => group.words().flatMap(machinesOf));
  const unknown = groups.flat().find((name) => !names.includes(name));
  if (unknown !== undefined || groups.length === 0)
    field.fail(`is ${field.told}; it must list groups of ${names.join(', ')}, as [n1 n2, n2 n3]`);
  return groups;
}

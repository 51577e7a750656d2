/**
 * Reads a measurement's file (docs/laboratory.md), with the allowed values and the default of each field.
 * Read next: read-world.ts, read-variants.ts, read-faults.ts.
 */
import { type YamlField, YamlSource } from '#src/lab/fields.ts';
import { readAcceptedCauses } from '#src/lab/verdict/accept.ts';
import { countSafetyRuns } from './campaign.ts';
import {
  EXPECTATION_STATISTICS,
  type Experiment,
  EXPERIMENT_TIERS,
  type ExperimentExpectation,
  type ExperimentWorld,
  type LabVariant,
  SAFETY_RUN_PROFILES,
  SAFETY_RUN_TIERS,
  type SafetyRunSpec,
  writesToKeys,
} from './experiment.ts';
import { FieldEffects } from './field-effects.ts';
import { EXPERIMENT_MEASURES, measuresOfGroups, measuresOfSteps } from './measures.ts';
import { isTimedFault } from './read-faults.ts';
import { baseNameOf, readLabVariants, withVariedField } from './read-variants.ts';
import { EXPERIMENT_WORLD_FIELDS, type ExperimentWorldFields, readExperimentWorld } from './read-world.ts';
import { type LabCapabilities, rejectOtherSimTierFields, STORY_CHECK_FIELDS } from './tiers.ts';
import { rejectWhatCannotAct } from './variant-limits.ts';

const SEEDS_MAX = 1_000_000;

/** Parses an experiment's file. @throws LAB_FILE, listing every error with its line. */
export function readExperiment(path: string, text: string, subject: LabCapabilities): Experiment {
  const source = new YamlSource(path, text);
  const top = source.root.fields([
    'name',
    'question',
    'tier',
    ...EXPERIMENT_WORLD_FIELDS,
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
    ...STORY_CHECK_FIELDS,
  ]);
  const drafts = readLabVariants(top, subject);
  const isGiven = (name: string): boolean =>
    top[name as keyof typeof top].isGiven || drafts.some(({ varied }) => varied.some(([path]) => path === name));
  const hasStory = isGiven('setup') || isGiven('story');
  const tier = top.tier.choice(EXPERIMENT_TIERS, hasStory ? 'nodes' : 'consensus');
  const expectsPods = hasStory && top.expect.isMap && !top.expect.entries().has('measure');
  const hasChecks =
    expectsPods ||
    [...STORY_CHECK_FIELDS, 'nodes'].some(isGiven) ||
    !top.faults.items().every(isTimedFault) ||
    !(top.tier.isGiven || isGiven('agents'));
  const noExpect = top.expect.absentFields(['expect']);
  const checks = hasStory && hasChecks ? { ...top, ...(!expectsPods && noExpect) } : undefined;
  for (const name of hasStory ? [] : STORY_CHECK_FIELDS)
    if (top[name].isGiven && !(name === 'waive' && tier === 'nodes'))
      top[name].refuse("is for a story, and this file has neither 'setup' nor 'story'");
  rejectOtherSimTierFields(top, tier, subject);
  const plain = drafts.map(({ varied: _varied, ...variant }) => variant);
  const effects = new FieldEffects();
  const read = (fields: ExperimentWorldFields, isPlayed = true): ExperimentWorld =>
    readExperimentWorld(fields, {
      tier,
      variants: plain,
      subject,
      isPlayed,
      checks,
      waive: hasStory ? [] : top.waive.words(),
      effects: isPlayed ? effects : new FieldEffects(),
    });
  // If every variant changes something, the top of the file may lack it. The variants report all other mistakes.
  const written = drafts.some(({ varied }) => varied.length === 0)
    ? read(top)
    : source.readLeniently(() => read(top, false));
  const asWritten = drafts.map(({ varied, ...variant }): LabVariant => {
    if (varied.length === 0) return variant;
    const own = varied.reduce<ExperimentWorldFields>(
      (fields, [path, field]) => withVariedField(fields, path, field),
      top,
    );
    return { ...variant, world: read(own) };
  });
  // Variants that differ in their keys must not also differ in the kind of their writes.
  const hasKeys = asWritten.some((variant) => writesToKeys((variant.world ?? written).load));
  const withKeys = (one: ExperimentWorld): ExperimentWorld =>
    hasKeys && !writesToKeys(one.load) ? { ...one, load: { ...one.load, skew: 0 } } : one;
  const world = asWritten.some((variant) => variant.world === undefined) ? withKeys(written) : written;
  const variants = asWritten.map((one) => (one.world === undefined ? one : { ...one, world: withKeys(one.world) }));
  const ofParts = variants.flatMap(({ world: { load, story } = world }) => [
    ...measuresOfGroups(load),
    ...measuresOfSteps(story ?? { steps: [] }).map(({ name }) => name),
  ]);
  const measures = [...new Set([...Object.keys(EXPERIMENT_MEASURES), ...ofParts])];
  const seeds = seedsOf(top.seeds);
  const hasMembers = isGiven('members');
  const experiment: Experiment = {
    name: top.name.text(baseNameOf(path)),
    question: top.question.text(''),
    world,
    variants,
    safety: huntOf(top.safety, { tier, variants, repeatsSim: seeds.count === 0 && !hasMembers }),
    seeds,
    measures: top.measures.items().map((field) => measureOf(field, measures)),
    expectations: (expectsPods ? [] : top.expect.items()).map((field) => expectationOf(field, variants, measures)),
    accept: readAcceptedCauses(top.accept),
    ...(isGiven('work') && { namesWork: true }),
  };
  effects.noteIdle();
  rejectWhatCannotAct(experiment, top);
  source.end();
  return { ...experiment, ...(source.idleNotes.size > 0 && { idleNotes: [...source.idleNotes] }) };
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
  {
    tier,
    variants,
    repeatsSim,
  }: { tier: ExperimentWorld['tier']; variants: readonly LabVariant[]; repeatsSim: boolean },
): SafetyRunSpec {
  const hunt = field.fields(['tier', 'profile', 'seeds', 'first', 'members']);
  const count = hunt.seeds.isGiven ? hunt.seeds.number(1, { min: 0, max: SEEDS_MAX, whole: true }) : undefined;
  const hasRuns = variants.some((variant) => countSafetyRuns(variant, count) > 0);
  if (hasRuns && count !== undefined && (tier === 'federation' || tier === 'scheduler'))
    field.noteIdle(`plays Kontiki's replicas, and examines nothing of 'tier: ${tier}'`);
  for (const one of [hunt.tier, hunt.profile, hunt.first, hunt.members])
    if (!hasRuns) one.noteIdle("is for runs under random faults, and there are none; set 'safety.seeds'");
  return {
    tier: hunt.tier.choice(SAFETY_RUN_TIERS, 'consensus'),
    profile: hunt.profile.choice(SAFETY_RUN_PROFILES, 'hostile'),
    first: hunt.first.number(1, { min: 0, max: 2 ** 31, whole: true }),
    count,
    ...(hunt.members.choice(['own', 'drawn'], repeatsSim ? 'drawn' : 'own') === 'own' && { hasOwnMembers: true }),
  };
}

function measureOf(field: YamlField, measures: readonly string[]): string {
  return field.choice(measures, 'leaderlessMs');
}

function expectationOf(
  field: YamlField,
  variants: readonly LabVariant[],
  measures: readonly string[],
): ExperimentExpectation {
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
    measure: measureOf(given.measure, measures),
    of: given.of.choice(EXPECTATION_STATISTICS, 'mean'),
    variant: given.variant.isGiven ? given.variant.choice(names, names[0] ?? '') : undefined,
    ...(given.below.isGiven ? { below: given.below.number(0, bounds) } : {}),
    ...(given.above.isGiven ? { above: given.above.number(0, bounds) } : {}),
    ...(given.lessThan.isGiven ? { lessThan: given.lessThan.choice(names, names[0] ?? '') } : {}),
    ...(given.moreThan.isGiven ? { moreThan: given.moreThan.choice(names, names[0] ?? '') } : {}),
  };
}

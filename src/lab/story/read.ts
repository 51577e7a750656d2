/**
 * The one parser of stories. A story is a scripted scenario: initial objects (`setup`), the user's steps (`story`),
 * `faults` and `invariants` (docs/experiments.md). It is parsed for the engine that will run it, such as the model
 * checker or the simulator, and each line that this engine would ignore is refused.
 * Read next: engines.ts, read-steps.ts; ../exhaustive/exhaustive.ts, on-nodes.ts and ../controllers/ (the engines).
 */
import { HOST_SAFEGUARD_NAMES } from '#actors/safeguards.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Service } from '#src/api/objects/service.ts';
import { type YamlField, YamlSource } from '#src/lab/fields.ts';
import type { MeasuredStorySpec } from '#src/lab/measurement/experiment.ts';
import { isTimedFault } from '#src/lab/measurement/read-faults.ts';
import type { StoryCheckFields } from '#src/lab/measurement/tiers.ts';
import { readAcceptedCauses } from '#src/lab/verdict/accept.ts';
import { type ActorFaultCounts, type ActorStory, storyNodeName } from '#src/search/model-checker/story.ts';
import { listFieldValues } from '#src/sim/story/field-values.ts';
import { manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';
import {
  namesOfAnyEngine,
  STORY_FAULT_COUNTERS,
  type StoryEngine,
  type StoryFieldName,
  type StoryTarget,
  whyEngineRefuses,
} from './engines.ts';
import { presentFaultName, withBoundsBelowExhaustive, withNamespacesOfManifests } from './former-forms.ts';
import { withPodOutputs } from './pod-outputs.ts';
import { readFilePath, readManifests, type StoryFiles, type StoryReading } from './read-manifests.ts';
import { readSteps } from './read-steps.ts';

type StoryFields = Record<StoryFieldName, YamlField>;

/** Reads what every story has. `top` has all its fields, for those that belong to one engine. */
export function readStoryBase(source: YamlSource, reading: StoryReading, nameSuffix = '') {
  const { engine, files } = reading;
  const top = withBoundsBelowExhaustive(source.root, engine).fields(namesOfAnyEngine('fields') as StoryFieldName[]);
  for (const [name, field] of Object.entries(top)) {
    const refusal = field.isGiven ? whyEngineRefuses(engine, 'fields', name) : undefined;
    if (refusal !== undefined) field.refuse(refusal);
  }
  return {
    top,
    name: top.name.text(source.path.replace(/^.*\/|\.ya?ml$/g, '') + nameSuffix),
    question: top.question.text(''),
    setup: readManifests(top.setup, reading),
    steps: readSteps(top.story, reading),
    accept: readAcceptedCauses(top.accept),
    ...(top.invariants.isGiven && { invariants: readFilePath(top.invariants, files) ?? '' }),
  };
}

/** Reads `[leader-change]` or `{ leader-change: 2 }`, and returns how often each fault may happen in one run. */
export function readStoryFaults(field: YamlField, engine: StoryEngine): Map<string, number> {
  const known = namesOfAnyEngine('faults');
  const bounds = { min: 0, max: engine === 'controller' ? 1 : 10, whole: true };
  const faults = new Map<string, number>();
  let unknown = field;
  for (const [given, one] of field.isMap
    ? field.entries()
    : field.items().map((item) => [item.text(''), item] as const)) {
    const name = presentFaultName(given);
    if (!field.isMap && name === given) one.choice(known, name);
    if (!known.includes(name)) continue;
    unknown = unknown.without(given);
    const count = field.isMap ? one.number(1, bounds) : 1;
    const refusal = whyEngineRefuses(engine, 'faults', name);
    if (count > 0 && refusal !== undefined) one.refuse(refusal);
    else if (count > 0) faults.set(name, (faults.get(name) ?? 0) + count);
    else one.noteIdle('is 0');
  }
  if (field.isMap) unknown.fields(known);
  return faults;
}

/** Reads each document of a file as one story of Kontiki's own controllers. @throws LAB_FILE. */
export function readStories(
  { path, text }: { path: string; text: string },
  reading: { engine: StoryTarget; files: StoryFiles },
): { story: ActorStory; question: string; idleNotes: string[] }[] {
  // Each document is preceded by empty lines, so that its mistakes get the numbers of the file's lines.
  const parts = text.split(/(?<!^%.*\r?\n)^(?=---\s)/m);
  const all = parts.map(
    (part, at) => new YamlSource(path, parts.slice(0, at).join('').replaceAll(/[^\n]/g, '') + part),
  );
  const sources = all.filter(({ root }) => root.isGiven);
  const names = new Set<string>();
  return (sources.length > 0 ? sources : all).map((source, at) => {
    const { top, question, ...base } = readStoryBase(source, reading, sources.length > 1 ? `, story ${at + 1}` : '');
    // Findings are saved under the story's name.
    if (names.has(base.name)) base.name += `, story ${at + 1}`;
    names.add(base.name);
    const story = {
      ...base,
      steps: withNamespacesOfManifests(base.setup, base.steps),
      ...readConditions(top, reading),
      ...(top.expect.isGiven && { readyPods: readExpectedPods(top.expect, base) }),
    };
    source.end();
    refuseWhatCannotAct(story, top);
    source.end();
    return { story: withPodOutputs(story), question, idleNotes: [...source.idleNotes] };
  });
}

/** Reads the story of a measurement. With `checks`, it keeps its nodes, faults and invariants, as on `--target simulator`. */
export function readMeasuredStory(
  fields: Pick<StoryFields, 'setup' | 'story' | 'nodes' | 'faults' | 'pods'>,
  checks: StoryCheckFields | undefined,
  files: StoryFiles,
): MeasuredStorySpec {
  const reading = { engine: checks === undefined ? 'measurement' : 'simulator', files } as const;
  const setup = readManifests(fields.setup, reading);
  const base = { setup, steps: withNamespacesOfManifests(setup, readSteps(fields.story, reading)) };
  if (checks === undefined) return base;
  // The variants have the `lifecycle` and `without`.
  const absent = fields.setup.absentFields(namesOfAnyEngine('fields') as StoryFieldName[]);
  const { lifecycle, without, pods } = absent;
  const faults = fields.faults.keeping((one) => !isTimedFault(one));
  const top = { ...absent, ...checks, ...fields, lifecycle, without, faults, pods };
  if (fields.pods.isGiven && !fields.pods.isMap && fields.pods.text('') !== 'pretended')
    fields.pods.refuse("is for --target local; to measure real Pods there, write 'tier: nodes' in its place");
  const story = {
    name: top.name.text(top.setup.source.path.replace(/^.*\/|\.ya?ml$/g, '')),
    ...base,
    ...readConditions(top, reading),
    accept: readAcceptedCauses(top.accept),
    ...(top.invariants.isGiven && { invariants: readFilePath(top.invariants, files) ?? '' }),
    ...(top.expect.isGiven && { readyPods: readExpectedPods(top.expect, base) }),
  };
  refuseWhatCannotAct(story, top);
  const { setup: supplied, steps, ...checked } = withPodOutputs(story);
  return { setup: [...supplied], steps, checked };
}

/** Reads `{ Service/web: { readyPods: 2 } }`. */
function readExpectedPods(field: YamlField, story: Pick<ActorStory, 'setup' | 'steps'>): Record<string, number> {
  const services = (manifestsOfStory(story) as Service[])
    .filter(({ kind, spec }) => kind === 'Service' && spec?.selector !== undefined)
    .map(titleOfObject);
  const example = `'{ ${services[0] ?? 'Service/web'}: { readyPods: 1 } }'`;
  if (!field.isMap) field.fail(`is ${field.told}; it must be like ${example}`);
  const entries = [...(field.isMap ? field.entries() : [])].map(([title, one]) => {
    const { readyPods } = one.fields(['readyPods']);
    if (!services.includes(title))
      one.fail(`is no Service with a selector; the story has ${[...new Set(services)].join(', ') || 'none'}`);
    else if (!readyPods.isGiven) one.fail(`needs 'readyPods', as in ${example}`);
    return [title, readyPods.number(1, { min: 1, max: 1000, whole: true })] as const;
  });
  return Object.fromEntries(entries);
}

export function readSearchBounds(
  field: YamlField,
): Pick<ActorStory, 'needsAllStates' | 'lag' | 'maxPods' | 'pods' | 'schedules' | 'budgets' | 'claims'> {
  const { lag, maxPods, pods, schedules, budgets, claims } = field.fields([
    'lag',
    'maxPods',
    'pods',
    'schedules',
    'budgets',
    'claims',
  ]);
  return {
    ...(field.isGiven && { needsAllStates: true }),
    ...(lag.isGiven && { lag: lag.number(0, { min: 0, max: 100, whole: true }) }),
    ...(maxPods.isGiven && { maxPods: maxPods.number(1, { min: 1, max: 100, whole: true }) }),
    ...(schedules.isGiven && { schedules: schedules.number(1, { min: 0, max: 10, whole: true }) }),
    ...(budgets.choice(['last', 'stepwise'], 'last') === 'stepwise' && { budgets: 'stepwise' }),
    ...(claims.choice(['instant', 'stepwise'], 'instant') === 'stepwise' && { claims: 'stepwise' }),
    pods: pods.choice(['instant', 'stepwise'], 'instant'),
  };
}

function readConditions(
  top: StoryFields,
  { engine, files }: StoryReading,
): Omit<ActorStory, 'name' | 'setup' | 'steps'> {
  const bounds = readSearchBounds(top.exhaustive);
  const hasRealPods = top.pods.choice(['pretended', 'real'], 'pretended') === 'real';
  const faults = readStoryFaults(top.faults, engine);
  const counts = Object.entries(STORY_FAULT_COUNTERS).map(([name, counter]) => [counter, faults.get(name) ?? 0]);
  const texts = (field: YamlField): string[] => field.items().map((item) => item.text(''));
  return {
    ...(engine === 'exhaustive' ? bounds : { pods: hasRealPods ? 'real' : 'stepwise', spansRollouts: true }),
    faults: Object.fromEntries(counts) as ActorFaultCounts,
    nodes: top.nodes.number(2, { min: 1, max: 5, whole: true }),
    neverReady: texts(top.neverReady),
    without: top.without.items().map((item) => item.choice(HOST_SAFEGUARD_NAMES, 'fence')),
    waive: texts(top.waive),
    require: texts(top.require),
    ...(top.lifecycle.isGiven && { lifecycle: readFilePath(top.lifecycle, files) ?? '' }),
  };
}

function refuseWhatCannotAct(story: ActorStory, top: StoryFields): void {
  const { steps, faults, neverReady, require = [], waive } = story;
  if (manifestsOfStory(story).length === 0)
    top.setup.fail("is missing; it must be a list of manifests, unless 'story' applies some");
  const patches = steps.map((step): unknown => (step.do === 'patch' ? JSON.parse(step.patch) : undefined));
  const images = [
    ...listFieldValues([manifestsOfStory(story), patches], 'image'),
    ...steps.flatMap((step) => (step.do === 'image' ? step.to : [])),
  ];
  for (const image of neverReady.filter((one) => !images.includes(one)))
    top.neverReady.noteIdle(`has '${image}', and no manifest or step has that image; check its spelling`);
  const has = (kind: string): boolean => manifestsOfStory(story).some((one) => one.kind === kind);
  if (story.schedules !== undefined && !has('CronJob'))
    top.exhaustive.noteIdle("has 'schedules', and the story has no CronJob");
  const scaled = (manifestsOfStory(story) as HorizontalPodAutoscaler[]).map(
    ({ spec }) => `${spec?.scaleTargetRef?.kind}/${spec?.scaleTargetRef?.name}`,
  );
  for (const step of steps)
    if (step.do === 'load' && !scaled.includes(step.target))
      top.story.fail(
        `puts a load on ${step.target}, which no HorizontalPodAutoscaler scales; add one, or correct its scaleTargetRef`,
      );
  for (const name of require.filter((one) => waive.includes(one)))
    top.require.fail(`has '${name}', and so has 'waive'; keep one`);
  const nodes = Array.from({ length: story.nodes }, (_, at) => `Node/${storyNodeName(at)}`);
  const lost = new Set(steps.flatMap((step) => (step.do === 'lose' ? step.target : [])));
  for (const name of [...lost].filter((one) => !nodes.includes(one)))
    top.story.fail(`loses ${name}; there are ${nodes.join(', ')}`);
  if (lost.size >= story.nodes) top.story.fail("loses every node; raise 'nodes'");
  if (
    story.pods === 'real' &&
    (top.nodes.isGiven || lost.size + neverReady.length + faults.lostNodes + faults.crashes > 0)
  )
    top.pods.fail(
      "is 'real', so Pods run on the three servers; leave out 'nodes', 'neverReady', 'lose', 'lost-node' and 'container-crash'",
    );
}

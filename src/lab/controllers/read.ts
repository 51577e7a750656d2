/**
 * Parses an experiment on a controller: the fields that a story's file has in addition if it names a `controller`.
 */
import type { KubeObject } from '#src/api/object.ts';
import { type YamlField, YamlSource } from '#src/lab/fields.ts';
import { readFilePath, type StoryFiles } from '#src/lab/story/read-manifests.ts';
import { readTextMap } from '#src/lab/story/read-steps.ts';
import { readSearchBounds, readStoryBase, readStoryFaults } from '#src/lab/story/read.ts';
import {
  CONTROLLER_FAULT_KINDS,
  type ControllerExperiment,
  type ControllerFaultKind,
  type ControllerSpec,
  type ControllerVariant,
  type IgnoredDifference,
} from './experiment.ts';

const HOUR_MS = 3_600_000;
const CONTROLLER_TYPES = ['builtIn', 'module', 'run', 'deployment'] as const;

export type ExperimentFileContext = StoryFiles & { builtIns: readonly string[] };

/** Parses a controller experiment, for the search or else for a cluster. @throws LAB_FILE, listing every error with its line. */
export function readControllerExperiment(
  path: string,
  text: string,
  around: ExperimentFileContext,
  engine: 'controller' | 'reconciler' = 'controller',
): ControllerExperiment {
  const source = new YamlSource(path, text);
  const { top, steps: story, ...base } = readStoryBase(source, { engine, files: around });
  const variants = variantsOf(top, { around, setup: base.setup, isSearched: engine === 'reconciler' });
  if (top.story.items().length === 0) top.story.fail("has no steps; begin with one such as '- apply: cluster.yaml'");
  const pods = top.pods.choice(['pretended', 'real'], 'pretended');
  if (pods === 'real' && variants.some(({ controller }) => isSimulatedController(controller)))
    top.pods.fail("is 'real', but the simulator runs no containers; use 'pretended', or a controller with 'run'");
  if (pods === 'real' && story.some((step) => step.do === 'pods'))
    top.pods.fail("is 'real', but a step 'pods' works only on pretended Pods; use 'pretended'");
  if (pods === 'real') top.nodes.noteIdle("counts pretended nodes, and 'pods' is 'real'");
  if (engine === 'reconciler')
    for (const field of [top.quiet, top.patience, top.references, top.runsMax, top.unjudgedMax])
      field.noteIdle('is for --target local');
  const quietMs = top.quiet.duration(0, { minMs: 10, maxMs: HOUR_MS });
  const patienceMs = top.patience.duration(0, { minMs: Math.max(10, quietMs), maxMs: HOUR_MS });
  const experiment: ControllerExperiment = {
    ...base,
    variants,
    story,
    pods,
    bounds: readSearchBounds(top.exhaustive),
    nodes: top.nodes.number(1, { min: 0, max: 100, whole: true }),
    // At least two fault-free runs are needed to show what varies between runs.
    references: top.references.number(3, { min: 2, max: 100, whole: true }),
    runsMax: top.runsMax.number(2000, { min: 1, max: 1_000_000, whole: true }),
    unjudgedMax: top.unjudgedMax.number(0, { min: 0, max: 1_000_000, whole: true }),
    ignore: top.ignore.items().map(ignoredOf),
    idleNotes: [...source.idleNotes],
    ...(quietMs > 0 ? { quietMs } : {}),
    ...(patienceMs > 0 ? { patienceMs } : {}),
  };
  source.end();
  return experiment;
}

export const isSimulatedController = ({ type }: ControllerSpec): boolean => type === 'builtIn' || type === 'module';

interface Context {
  around: ExperimentFileContext;
  setup: readonly KubeObject[];
  isSearched: boolean;
}

function variantsOf(
  top: Record<'controller' | 'faults' | 'expect' | 'variants', YamlField>,
  context: Context,
): ControllerVariant[] {
  const variantOf = (
    name: string,
    own: Partial<Record<'controller' | 'env' | 'faults' | 'expect', YamlField>>,
  ): ControllerVariant => {
    const field = (which: 'controller' | 'faults' | 'expect'): YamlField =>
      own[which]?.isGiven ? own[which] : top[which];
    const faults = field('faults').isGiven ? kindsOf(field('faults')) : [...CONTROLLER_FAULT_KINDS];
    const expect = kindsOf(field('expect'));
    for (const kind of expect.filter((one) => !faults.includes(one)))
      field('expect').fail(`has ${kind}, which is not played; add it to 'faults'`);
    return {
      name,
      controller: controllerOf(field('controller'), own.env, context),
      faults,
      isSearchable: field('controller').hasFields && field('controller').entries().has('reconcile'),
      namesFaults: field('faults').isGiven,
      expect,
    };
  };
  const named = [...top.variants.entries()];
  if (named.length === 0) return [variantOf('controller', {})];
  return named.map(([name, field]) => variantOf(name, field.fields(['controller', 'env', 'faults', 'expect'])));
}

const kindsOf = (field: YamlField) => [...readStoryFaults(field, 'controller').keys()] as ControllerFaultKind[];

function controllerOf(field: YamlField, moreEnv: YamlField | undefined, context: Context): ControllerSpec {
  const { around, setup } = context;
  const fallback = { type: 'builtIn', name: 'all' } as const;
  const fields = field.fields([...CONTROLLER_TYPES, 'reconcile', 'env']);
  const [onCluster, ...others] = CONTROLLER_TYPES.filter((one) => fields[one].isGiven);
  const type = context.isSearched ? 'reconcile' : onCluster;
  if (type === undefined || others.length > 0) {
    if (type === undefined && fields.reconcile.isGiven)
      field.fail("has only 'reconcile', which is for --target exhaustive; add 'run', which starts the whole operator");
    else field.fail(`must have exactly one of ${CONTROLLER_TYPES.join(', ')}, as in '{ run: [python3, operator.py] }'`);
    return fallback;
  }
  if (!fields[type].isGiven) {
    field.fail(
      "has no 'reconcile', which --target exhaustive needs; 'kontiki lab init --reconciler' writes an example",
    );
    return fallback;
  }
  const env = { ...readTextMap(fields.env), ...(moreEnv && readTextMap(moreEnv)) };
  const given = fields[type];
  switch (type) {
    case 'builtIn':
      if (Object.keys(env).length > 0) field.fail("is built in and takes no 'env'; remove it");
      return { type, name: given.choice(['all', ...around.builtIns], 'all') };
    case 'module':
      return { type, path: readFilePath(given, around) ?? '', env };
    case 'reconcile':
    case 'run': {
      if (!given.isList || given.items().length === 0)
        given.fail(`is ${given.told}; it must be a list of the program and its arguments, as [python3, operator.py]`);
      return { type, command: given.items().map((one) => one.text('')), directory: around.directory, env };
    }
    case 'deployment': {
      const [name = '', namespace = 'default'] = given.text('').split('/').reverse();
      const isIt = ({ kind, metadata }: KubeObject): boolean =>
        kind === 'Deployment' && metadata?.name === name && (metadata.namespace ?? 'default') === namespace;
      if (!setup.some(isIt))
        given.fail(`is ${given.told}, but 'setup' has no such Deployment; name one as NAMESPACE/NAME`);
      return { type, namespace, name, env };
    }
  }
}

function ignoredOf(field: YamlField): IgnoredDifference {
  const fields = field.fields(['object', 'field', 'faults']);
  const object = fields.object.text('');
  if (!/[/*]/.test(object)) field.fail("needs 'object' as Kind/name, in which * stands for any text: 'ConfigMap/*'");
  return {
    object,
    field: fields.field.text('*'),
    ...(fields.faults.isGiven ? { faults: kindsOf(fields.faults) } : {}),
  };
}

/** Reads the file of an experiment on a controller, with the allowed values and the default of each field. */
import { isNode } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { topLevelFieldNames, type YamlField, YamlSource } from '#src/lab/fields.ts';
import {
  CONTROLLER_FAULT_KINDS,
  type ControllerExperiment,
  type ControllerFaultKind,
  type ControllerScenarioStep,
  type ControllerSpec,
  type ControllerVariant,
  type IgnoredDifference,
  type ScenarioObjectSelector,
} from './experiment.ts';
import { extractManifestObjects, missingManifestFields } from '#src/lab/story/manifests.ts';
import { FAKE_POD_STATE } from '#src/lab/story/pretended-nodes.ts';

const HOUR_MS = 3_600_000;
const CONTROLLER_TYPES = ['builtIn', 'module', 'run', 'deployment'] as const;
const TARGET_FIELDS = ['namespace', 'selector'];
/** The fields that each step has apart from its own name. */
const STEP_FIELDS: Record<ControllerScenarioStep['type'], string[]> = {
  apply: [],
  patch: ['with', 'subresource', ...TARGET_FIELDS],
  scale: ['replicas', ...TARGET_FIELDS],
  delete: ['cascade', ...TARGET_FIELDS],
  wait: ['until', 'timeout', ...TARGET_FIELDS],
  pods: ['state', ...TARGET_FIELDS],
  sleep: [],
};

/** The context needed to read an experiment's file. */
export interface ExperimentFileContext {
  directory: string;
  builtIns: readonly string[];
  /** The absolute path of a file that the experiment names; undefined if there is none. */
  locate(name: string): string | undefined;
  read(path: string): string;
  /** Lists the manifest files in a folder, by name; undefined if the path is not a folder. */
  manifestsIn(path: string): string[] | undefined;
}

/**
 * Returns true if the file is a controller experiment, or a failure saved by one. Other experiments have none of these
 * fields.
 */
export function isControllerExperiment(text: string): boolean {
  return topLevelFieldNames(text).some((name) => ['controller', 'story', 'finding'].includes(name));
}

/** Parses a controller experiment. Faults: LAB_FILE, listing every error with its line. */
export function readControllerExperiment(
  path: string,
  text: string,
  around: ExperimentFileContext,
): ControllerExperiment {
  const source = new YamlSource(path, text);
  const top = source.root.fields([
    ...(['name', 'question', 'controller', 'setup', 'story', 'pods', 'nodes', 'faults', 'references'] as const),
    ...(['quiet', 'patience', 'runsMax', 'unjudgedMax', 'ignore', 'invariants', 'expect', 'variants'] as const),
  ]);
  const setup = manifestsOf(top.setup, around);
  const variants = variantsOf(top, { around, setup });
  const story = top.story.items().flatMap((field) => stepOf(field, around) ?? []);
  if (top.story.items().length === 0) top.story.fail("has no steps; begin with one such as '- apply: cluster.yaml'");
  const pods = top.pods.choice(['pretended', 'real'], 'pretended');
  if (pods === 'real' && variants.some(({ controller }) => isSimulatedController(controller)))
    top.pods.fail("is 'real', but the simulator runs no containers; use 'pretended', or a controller with 'run'");
  if (pods === 'real' && story.some(({ type }) => type === 'pods'))
    top.pods.fail("is 'real', but a step 'pods' works only on pretended Pods; use 'pretended'");
  const quietMs = top.quiet.duration(0, { minMs: 10, maxMs: HOUR_MS });
  const patienceMs = top.patience.duration(0, { minMs: Math.max(10, quietMs), maxMs: HOUR_MS });
  const experiment: ControllerExperiment = {
    name: top.name.text(path.replace(/^.*\/|\.ya?ml$/g, '')),
    question: top.question.text(''),
    variants,
    setup,
    story,
    pods,
    nodes: top.nodes.number(1, { min: 0, max: 100, whole: true }),
    // At least two fault-free runs are needed to show what varies between runs.
    references: top.references.number(3, { min: 2, max: 100, whole: true }),
    runsMax: top.runsMax.number(2000, { min: 1, max: 1_000_000, whole: true }),
    unjudgedMax: top.unjudgedMax.number(0, { min: 0, max: 1_000_000, whole: true }),
    ignore: top.ignore.items().map(ignoredOf),
    ...(quietMs > 0 ? { quietMs } : {}),
    ...(patienceMs > 0 ? { patienceMs } : {}),
    ...(top.invariants.isGiven ? { invariants: fileOf(top.invariants, around) ?? '' } : {}),
  };
  source.end();
  return experiment;
}

export const isSimulatedController = ({ type }: ControllerSpec): boolean => type === 'builtIn' || type === 'module';

interface Context {
  around: ExperimentFileContext;
  setup: readonly KubeObject[];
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
    return { name, controller: controllerOf(field('controller'), own.env, context), faults, expect };
  };
  const named = [...top.variants.entries()];
  if (named.length === 0) return [variantOf('controller', {})];
  return named.map(([name, field]) => variantOf(name, field.fields(['controller', 'env', 'faults', 'expect'])));
}

const kindsOf = (field: YamlField): ControllerFaultKind[] => [
  ...new Set(field.items().map((one) => one.choice(CONTROLLER_FAULT_KINDS, 'crash'))),
];

function controllerOf(field: YamlField, moreEnv: YamlField | undefined, { around, setup }: Context): ControllerSpec {
  const fallback = { type: 'builtIn', name: 'all' } as const;
  const fields = field.fields([...CONTROLLER_TYPES, 'env']);
  const [type, ...others] = CONTROLLER_TYPES.filter((one) => fields[one].isGiven);
  if (type === undefined || others.length > 0) {
    field.fail(`must have exactly one of ${CONTROLLER_TYPES.join(', ')}, as in '{ run: [python3, operator.py] }'`);
    return fallback;
  }
  const env = { ...textsOf(fields.env), ...(moreEnv && textsOf(moreEnv)) };
  const given = fields[type];
  switch (type) {
    case 'builtIn':
      if (Object.keys(env).length > 0) field.fail("is built in and takes no 'env'; remove it");
      return { type, name: given.choice(['all', ...around.builtIns], 'all') };
    case 'module':
      return { type, path: fileOf(given, around) ?? '', env };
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

function stepOf(field: YamlField, around: ExperimentFileContext): ControllerScenarioStep | undefined {
  const types = Object.keys(STEP_FIELDS) as ControllerScenarioStep['type'][];
  const entries = field.isMap ? field.entries() : new Map<string, YamlField>();
  const [type, ...others] = types.filter((one) => entries.has(one));
  if (type === undefined || others.length > 0) {
    field.fail(`is ${field.told}; a step has exactly one of ${types.join(', ')}`);
    return undefined;
  }
  const fields = field.fields([type, ...STEP_FIELDS[type]]);
  const get = (name: string): YamlField => fields[name]!;
  const needed = (name: string, example: string): YamlField => {
    if (!get(name).isGiven) field.fail(`needs '${name}', as in '${name}: ${example}'`);
    return get(name);
  };
  if (type === 'sleep') return { type, ms: needed(type, '10s').duration(0, { maxMs: HOUR_MS }) };
  if (type === 'apply') return { type, objects: manifestsOf(needed(type, 'cluster.yaml'), around) };
  const target = selectionOf(needed(type, 'Deployment/web'), {
    namespace: get('namespace'),
    selector: get('selector'),
  });
  switch (type) {
    case 'patch': {
      const patch = mapOf(needed('with', '{ spec: { size: 3 } }'));
      return { type, target, patch, subresource: get('subresource').text('') };
    }
    case 'scale':
      return { type, target, replicas: needed('replicas', '3').number(0, { min: 0, max: 10_000, whole: true }) };
    case 'delete':
      return { type, target, cascade: get('cascade').choice(['background', 'foreground', 'orphan'], 'background') };
    case 'wait': {
      const until = get('until').told === "'deleted'" ? 'deleted' : mapOf(get('until'));
      return { type, target, until, timeoutMs: get('timeout').duration(60_000, { maxMs: HOUR_MS }) };
    }
    case 'pods': {
      const state = needed('state', "'exit:1'").text('ready');
      if (!FAKE_POD_STATE.test(state))
        get('state').fail(`is '${state}'; it must be ready, unready, nopull, restarts:N or exit:N`);
      return { type, target, state };
    }
  }
}

function selectionOf(
  field: YamlField,
  { namespace, selector }: Record<'namespace' | 'selector', YamlField>,
): ScenarioObjectSelector {
  const [kind = '', name, ...rest] = field.text('Pod').split('/');
  if (kind === '' || name === '' || rest.length > 0)
    field.fail(`is ${field.told}; it must be Kind/name, or Kind for all of a kind`);
  if (name !== undefined && selector.isGiven)
    selector.refuse(`cannot be used with a name; write '${kind}' for ${field.told}`);
  return {
    kind,
    namespace: namespace.text('default'),
    ...(name === undefined ? { selector: textsOf(selector) } : { name }),
  };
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

/** Loads the objects of a field that holds a file, a folder, an inline manifest, or a list of these. */
function manifestsOf(field: YamlField, around: ExperimentFileContext): KubeObject[] {
  return field.items().flatMap((item) => {
    const path = item.isMap ? undefined : fileOf(item, around);
    if (!item.isMap && path === undefined) return [];
    const files = path === undefined ? [] : (around.manifestsIn(path) ?? [path]);
    if (path !== undefined && files.length === 0)
      item.fail(`is ${item.told}, a folder without .yaml, .yml or .json files`);
    const documents =
      path === undefined
        ? documentsOf(item, () => yamlOf(item))
        : files.flatMap((file) => documentsOf(item, () => around.read(file)));
    const objects = extractManifestObjects(documents);
    for (const [at, object] of objects.entries())
      for (const name of missingManifestFields(object))
        item.fail(`${path === undefined ? 'the manifest' : `manifest ${at + 1} of ${item.told}`} needs ${name}`);
    return objects;
  });
}

function mapOf(field: YamlField): object {
  if (field.isMap) return documentsOf(field, () => yamlOf(field))[0] ?? {};
  if (field.isGiven) field.fail(`is ${field.told}; it must hold fields of the object, as { status: { phase: Ready } }`);
  return {};
}

/**
 * Returns a field's source text, so that it can be parsed by kubectl's YAML rules, which differ from those of an
 * experiment's file: for kubectl, `0400` is octal.
 */
function yamlOf({ node, source }: YamlField): string {
  const [from = 0, to] = (isNode(node) && node.range) || [];
  return ' '.repeat(from - (source.text.lastIndexOf('\n', from - 1) + 1)) + source.text.slice(from, to);
}

function documentsOf(field: YamlField, text: () => string): unknown[] {
  try {
    return readYamlDocuments(text());
  } catch (error) {
    field.fail(`cannot be read: ${errorMessageOf(error)}`);
    return [];
  }
}

function fileOf(field: YamlField, around: ExperimentFileContext): string | undefined {
  const name = field.text('');
  const path = name === '' ? undefined : around.locate(name);
  if (path === undefined) field.fail(`is ${field.told}; there is no such file in ${around.directory}`);
  return path;
}

const textsOf = (field: YamlField): Record<string, string> =>
  Object.fromEntries([...field.entries()].map(([name, value]) => [name, value.text('')]));

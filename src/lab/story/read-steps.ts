/** Parses the list `story` of an experiment's file: the user's steps, such as `apply`, `scale` and `wait`. */
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import { parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { YamlField } from '#src/lab/fields.ts';
import { LOADED_KINDS } from '#src/sim/story/load.ts';
import { CASCADES, type StepTarget, type StoryStep } from '#src/sim/story/steps.ts';
import { type StoryEngine, whyEngineRefuses } from './engines.ts';
import { appliesServerSideByDefault } from './former-forms.ts';
import { FAKE_POD_STATE } from './pretended-nodes.ts';
import { readAsKubectl, type StoryReading, readManifestsWithNulls, withoutNulls } from './read-manifests.ts';

const HOUR_MS = 3_600_000;
const TARGET = ['namespace', 'selector'];
/** Every engine that takes their step takes these. */
const OWN_OPTIONS = ['until', 'cpu', 'memory'];
/** For each step, an example of each field that it needs, and its options. */
const STEPS: Record<StoryStep['do'], { needs: Record<string, string>; options: string[] }> = {
  apply: { needs: { apply: 'web.yaml' }, options: ['serverSide'] },
  patch: {
    needs: { patch: 'Deployment/web', with: '{ spec: { paused: true } }' },
    options: ['subresource', ...TARGET],
  },
  scale: { needs: { scale: 'Deployment/web', replicas: '3' }, options: TARGET },
  image: { needs: { image: 'Deployment/web', to: 'app:2' }, options: TARGET },
  undo: { needs: { undo: 'Deployment/web' }, options: TARGET },
  delete: { needs: { delete: 'Deployment/web' }, options: ['cascade', ...TARGET] },
  lose: { needs: { lose: 'Node/node-1' }, options: [] },
  drain: { needs: { drain: 'Node/node-1' }, options: [] },
  load: { needs: { load: 'Deployment/web' }, options: ['cpu', 'memory', 'namespace'] },
  wait: { needs: { wait: 'Deployment/web' }, options: ['until', 'timeout', ...TARGET] },
  pods: { needs: { pods: 'Pod/db-0', state: "'exit:1'" }, options: TARGET },
  sleep: { needs: { sleep: '10s' }, options: [] },
};

export const readSteps = (field: YamlField, reading: StoryReading): StoryStep[] =>
  field.items().flatMap((item) => stepOf(item, reading) ?? []);

function stepOf(field: YamlField, reading: StoryReading): StoryStep | undefined {
  const verbs = Object.keys(STEPS) as StoryStep['do'][];
  const [verb, ...others] = verbs.filter((one) => field.isMap && field.entries().has(one));
  if (verb === undefined || others.length > 0) {
    field.fail(`is ${field.told}; a step has exactly one of ${verbs.join(', ')}`);
    return undefined;
  }
  const { needs, options } = STEPS[verb];
  const fields = field.fields([...Object.keys(needs), ...options]);
  const get = (name: string): YamlField => fields[name]!;
  for (const [name, example] of Object.entries(needs))
    if (!get(name).isGiven) field.fail(`needs '${name}', as in '${name}: ${example}'`);
  for (const name of [verb, ...options].filter((one) => !OWN_OPTIONS.includes(one) && get(one).isGiven)) {
    const refusal = whyEngineRefuses(reading.engine, 'steps', name);
    if (refusal !== undefined) get(name).refuse(refusal);
  }
  if (verb === 'sleep') return { do: verb, ms: get(verb).duration(0, { maxMs: HOUR_MS }) };
  if (verb === 'apply') {
    const written = readManifestsWithNulls(get(verb), reading);
    const objects = withoutNulls(written, reading);
    const nulls = objects !== written &&
      JSON.stringify(objects) !== JSON.stringify(written) && { withNulls: JSON.stringify(written) };
    const isServerSide = get('serverSide').flag(appliesServerSideByDefault(reading.engine));
    return { do: verb, objects, ...nulls, ...(isServerSide && { isServerSide }) };
  }
  const target = targetOf(get(verb), fields, reading.engine);
  switch (verb) {
    case 'patch': {
      const subresource = get('subresource').text('');
      return { do: verb, ...target, patch: jsonOf(get('with')), ...(subresource !== '' && { subresource }) };
    }
    case 'scale':
      return { do: verb, ...target, replicas: get('replicas').number(0, { min: 0, max: 10_000, whole: true }) };
    case 'image':
      return { do: verb, ...target, to: get('to').text('') };
    case 'undo':
      return { do: verb, ...target };
    case 'load': {
      if (!LOADED_KINDS.some((kind) => target.target.startsWith(`${kind}/`)))
        get(verb).fail(`is ${get(verb).told}; it must name a ${LOADED_KINDS.join(' or ')}, such as Deployment/web`);
      if (!get('cpu').isGiven && !get('memory').isGiven) field.fail("needs 'cpu' or 'memory', as in 'cpu: 500m'");
      const memoryBytes = Math.ceil(milliOf(get('memory'), '512Mi') / 1000);
      return { do: verb, ...target, cpuMillis: milliOf(get('cpu'), '500m'), memoryBytes };
    }
    case 'drain':
    case 'lose':
      if (!target.target.startsWith('Node/'))
        get(verb).fail(
          `is ${get(verb).told}; only a Node can be ${verb === 'lose' ? 'lost' : 'drained'}, such as Node/node-1`,
        );
      return { do: verb, ...target };
    case 'delete': {
      const cascade = get('cascade').choice(Object.keys(CASCADES) as (keyof typeof CASCADES)[], 'background');
      return { do: verb, ...target, ...(get('cascade').isGiven && { cascade }) };
    }
    case 'wait': {
      if (/^(Event|Lease)(\/|$)/.test(target.target))
        get(verb).fail(`is ${get(verb).told}; a story does not see Events and Leases`);
      const until = get('until').told === "'deleted'" ? '"deleted"' : jsonOf(get('until'));
      const timeoutMs = get('timeout').duration(0, { maxMs: HOUR_MS });
      return { do: verb, ...target, until, ...(get('timeout').isGiven && { timeoutMs }) };
    }
    case 'pods': {
      const state = get('state').text('ready');
      if (!FAKE_POD_STATE.test(state))
        get('state').fail(`is '${state}'; it must be ready, unready, nopull, restarts:N or exit:N`);
      return { do: verb, ...target, state };
    }
  }
}

const NODE_NAME_PREFIXES: Partial<Record<StoryEngine, string>> = { reconciler: 'node-', controller: 'pretended-' };

function targetOf(
  field: YamlField,
  { namespace, selector }: Record<string, YamlField>,
  engine: StoryEngine,
): StepTarget {
  const [word = '', name, ...rest] = field.text('Pod/a').split('/');
  const takesAll = whyEngineRefuses(engine, 'steps', 'selector') === undefined;
  if (word === '' || name === '' || rest.length > 0 || (name === undefined && !takesAll))
    field.fail(
      `is ${field.told}; it must be Kind/name${takesAll ? ', or Kind for all of a kind' : ', like Deployment/web'}`,
    );
  if (name !== undefined && selector?.isGiven)
    selector.refuse(`cannot be used with a name; write '${word}' for ${field.told}`);
  // A custom kind is resolved by the cluster that defines it.
  const builtIn = BUILT_IN_KINDS.find(({ kind, resource, shortNames }) =>
    [kind.toLowerCase(), resource, ...shortNames].includes(word.toLowerCase()),
  );
  const kind = builtIn?.kind ?? word;
  // One file serves the search and a real cluster, which give their nodes different names.
  const prefix = kind === 'Node' ? NODE_NAME_PREFIXES[engine] : undefined;
  const own = prefix === undefined ? name : name?.replace(/^(?:node|pretended)-(?=\d+$)/, prefix);
  return {
    target: `${kind}${own === undefined ? '' : `/${own}`}`,
    ...(namespace?.isGiven && { namespace: namespace.text('default') }),
    ...(selector?.isGiven && { selector: readTextMap(selector) }),
  };
}

function milliOf(field: YamlField, example: string): number {
  const text = field.text('0');
  if (/^\d{1,12}(?:\.\d+)?(?:[mkMG]|[KMG]i)?$/.test(text)) {
    const value = quantityMilliValue(parseQuantity(text));
    if (Number.isSafeInteger(value)) return value;
  }
  field.fail(`is ${field.told}; it must be what all Pods use together, such as ${example}`);
  return 0;
}

function jsonOf(field: YamlField): string {
  try {
    if (field.isMap) return JSON.stringify(readAsKubectl(field));
    if (field.isGiven)
      field.fail(`is ${field.told}; it must hold fields of the object, as { status: { phase: Ready } }`);
  } catch (error) {
    field.fail(`cannot be read: ${errorMessageOf(error)}`);
  }
  return '{}';
}

export const readTextMap = (field: YamlField): Record<string, string> =>
  Object.fromEntries([...field.entries()].map(([name, value]) => [name, value.text('')]));

/**
 * Backward compatibility for story files of releases up to 0.7.0: translates their names and syntax, so that no code
 * after the parser knows them.
 */
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { YamlField } from '#src/lab/fields.ts';
import type { StoryInvariant } from '#src/sim/story/invariants.ts';
import { manifestsOfStory, type StoryStep, titleOfObject } from '#src/sim/story/steps.ts';
import { STORY_FAULT_COUNTERS, type StoryEngine } from './engines.ts';

const FAULT_NAMES = new Map<string, string>([
  ['crash', 'kill'],
  ...Object.entries(STORY_FAULT_COUNTERS).map(([name, former]) => [former, name] as const),
]);

export const presentFaultName = (name: string): string => FAULT_NAMES.get(name) ?? name;

/** `--json` keeps the former name of `kill`, which programs read. */
export const withFormerFaultNames = (value: object): unknown =>
  JSON.parse(JSON.stringify(value, (key, one: unknown) => (key === 'kind' && one === 'kill' ? 'crash' : one)));

/**
 * An operator's manifests have always been applied server-side, and nothing in a file says for which release it was
 * written. Client-side apply would remove fields that the operator shares, and replace the keyed lists of a custom resource.
 */
export const appliesServerSideByDefault = (engine: StoryEngine): boolean =>
  engine === 'controller' || engine === 'reconciler';

/** Moves the bounds of the search from the top of a file into `exhaustive`. */
export function withBoundsBelowExhaustive(root: YamlField, engine: StoryEngine): YamlField {
  let moved = root;
  for (const [name, field] of root.entries()) {
    if (name !== 'lag' && name !== 'maxPods' && !(name === 'pods' && /^'(instant|stepwise)'$/.test(field.told)))
      continue;
    moved = moved.without(name);
    const bounds = moved.entries().get('exhaustive') ?? root.absentFields(['exhaustive']).exhaustive;
    if (engine === 'exhaustive' && !bounds.entries().has(name))
      moved = moved.with('exhaustive', bounds.with(name, field));
    else field.refuse(`bounds only the exhaustive search; write it once, as 'exhaustive: { ${name}: ${field.short} }'`);
  }
  return moved;
}

/** A step without `namespace` means that of its object's manifest, of its owner's, or of all manifests. */
export function withNamespacesOfManifests(setup: readonly KubeObject[], steps: readonly StoryStep[]): StoryStep[] {
  const manifests = manifestsOfStory({ setup, steps }).filter(
    ({ kind }) => kind !== 'Namespace' && kind !== 'PriorityClass',
  );
  return steps.map((step) => {
    if (!('target' in step) || step.namespace !== undefined) return step;
    const own = manifests.filter((one) => titleOfObject(one) === step.target);
    const owners = manifests.filter(({ metadata }) => step.target.includes(`/${metadata?.name}-`));
    const namespaces = ([own, owners].find(({ length }) => length > 0) ?? manifests).map(
      ({ metadata }) => metadata?.namespace ?? 'default',
    );
    return { ...step, namespace: new Set(namespaces).size === 1 ? namespaces[0]! : 'default' };
  });
}

/** An operator's invariants were exported functions, which held unless they returned a text or false, or threw. */
export function invariantsOfExportedFunctions<T>(module: Record<string, unknown>): Record<string, StoryInvariant<T>> {
  const translate =
    (check: (state: object) => unknown): StoryInvariant<T> =>
    (state) => {
      try {
        return check({ ...state, isSettled: state.isQuiet }) ?? true;
      } catch (error) {
        return `it threw: ${errorMessageOf(error)}`;
      }
    };
  const functions = Object.entries(module).filter(([, one]) => typeof one === 'function');
  return Object.fromEntries(functions.map(([name, one]) => [name, translate(one as (state: object) => unknown)]));
}

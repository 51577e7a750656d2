/** The steps of a story, and what each means on every engine. They are plain JSON, because findings save them. */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { KontikiError } from '#src/base/errors.ts';

export interface StepTarget {
  /** `Kind/name`, or `Kind` for all that match `selector`. */
  readonly target: string;
  readonly namespace?: string;
  readonly selector?: Readonly<Record<string, string>>;
}

export const CASCADES = { background: 'Background', foreground: 'Foreground', orphan: 'Orphan' } as const;

/** `patch` and `until` are JSON, in which null has a meaning. */
export type TargetedStep = StepTarget &
  (
    | { readonly do: 'patch'; readonly patch: string; readonly subresource?: string }
    | { readonly do: 'scale'; readonly replicas: number }
    | { readonly do: 'image'; readonly to: string }
    | { readonly do: 'undo' }
    | { readonly do: 'delete'; readonly cascade?: keyof typeof CASCADES }
    | { readonly do: 'lose' }
    | { readonly do: 'drain' }
    | { readonly do: 'load'; readonly cpuMillis: number; readonly memoryBytes: number }
    | { readonly do: 'wait'; readonly until: string; readonly timeoutMs?: number }
    | { readonly do: 'pods'; readonly state: string }
  );

/** `withNulls` has the objects of an `apply` as JSON, if a manifest removes a field by null. `objects` are without those. */
export type StoryStep =
  | {
      readonly do: 'apply';
      readonly objects: readonly KubeObject[];
      readonly isServerSide?: true;
      readonly withNulls?: string;
    }
  | { readonly do: 'sleep'; readonly ms: number }
  | TargetedStep;

export type StepOf<Verb extends StoryStep['do']> = Extract<StoryStep, { do: Verb }>;

export const manifestsOfStory = ({
  setup,
  steps,
}: {
  setup: readonly KubeObject[];
  steps: readonly StoryStep[];
}): KubeObject[] => [...setup, ...steps.flatMap((step) => (step.do === 'apply' ? step.objects : []))];

/** Returns one of the objects of these steps as its manifest has it. */
export function manifestWithNulls(steps: readonly StoryStep[], object: KubeObject): KubeObject {
  const step = steps.find((one): one is StepOf<'apply'> => one.do === 'apply' && one.objects.includes(object));
  return step?.withNulls === undefined
    ? object
    : (JSON.parse(step.withNulls) as KubeObject[])[step.objects.indexOf(object)]!;
}

/** A manifest that was exported from a cluster has these fields, for which a server-side apply would be rejected. */
export function withoutServerFields(object: KubeObject): KubeObject {
  const { managedFields: _managers, resourceVersion: _version, uid: _uid, ...metadata } = object.metadata ?? {};
  return { ...object, metadata };
}

export const titleOfObject = ({ kind, metadata }: KubeObject): string => `${kind}/${metadata?.name}`;

export const isSameObject = (a: KubeObject, b: KubeObject): boolean =>
  titleOfObject(a) === titleOfObject(b) &&
  (a.metadata?.namespace ?? 'default') === (b.metadata?.namespace ?? 'default');

/** Returns what these steps write to an object: its manifests, and its patches, which may lack any field. */
export const listUserVersions = <T extends KubeObject>(object: T, steps: readonly StoryStep[]): T[] =>
  steps.flatMap((step) => {
    if (step.do === 'apply') return step.objects.filter((one) => isSameObject(one, object)) as T[];
    return step.do === 'patch' && [object.kind, titleOfObject(object)].includes(step.target)
      ? [JSON.parse(step.patch) as T]
      : [];
  });

/** Names a step as its file does: `scale Deployment/web`. */
export function titleOfStep(step: StoryStep): string {
  if (step.do === 'sleep') return `sleep ${step.ms / 1000}s`;
  if (step.do !== 'apply') return `${step.do} ${step.target}`;
  const [first = {}, ...others] = step.objects;
  return `apply ${titleOfObject(first)}${others.length > 0 ? ` and ${others.length} more` : ''}`;
}

/** `versions` are those that the user has asked for, oldest first, and then the stored one. @throws LAB_STORY. */
export function patchOfStep(
  step: StepOf<'patch' | 'scale' | 'image' | 'undo' | 'drain'>,
  versions: readonly (KubeObject | undefined)[],
): { type: 'merge' | 'json'; body: unknown } {
  if (step.do === 'patch') return { type: 'merge', body: JSON.parse(step.patch) };
  if (step.do === 'scale') return { type: 'merge', body: { spec: { replicas: step.replicas } } };
  if (step.do === 'drain') return { type: 'merge', body: { spec: { unschedulable: true } } };
  const templates = versions.map((object) => (object as Deployment | undefined)?.spec?.template);
  const present = templates.at(-1);
  if (present === undefined) throw new KontikiError('LAB_STORY', 'it has no template of Pods; use patch', 'never');
  const replace = (path: string, value: unknown) => ({ type: 'json' as const, body: [{ op: 'replace', path, value }] });
  if (step.do === 'image') return replace('/spec/template/spec/containers/0/image', step.to);
  const earlier = templates.findLast((one) => one !== undefined && !deepEqual(one, present));
  if (earlier === undefined)
    throw new KontikiError('LAB_STORY', 'there is no earlier template; change it first', 'never');
  return replace('/spec/template', earlier);
}

/** Says what a `wait` still lacks, given the objects that it selects; undefined if it is over. */
export function whatWaitLacks({ target, until }: StepOf<'wait'>, objects: readonly object[]): string | undefined {
  const wanted: unknown = JSON.parse(until);
  if (wanted === 'deleted') return objects.length === 0 ? undefined : `${target} is not deleted`;
  if (objects.length === 0) return `${target} does not exist`;
  // As with `kubectl wait`, a status counts only if it is about the present spec.
  const isOutdated = ({ metadata, status }: Partial<Deployment>): boolean =>
    'status' in (wanted as object) && (status?.observedGeneration ?? Infinity) < (metadata?.generation ?? 0);
  if (objects.some((object) => !isOutdated(object) && containsFields(object, wanted))) return undefined;
  return `${target} does not have ${until}${/:(0|false)[,}]/.test(until) ? ' (write null for a field that is left out when it is 0 or false)' : ''}`;
}

/**
 * Returns true if `value` contains the fields of `wanted`. A list matches if each wanted item matches one of its items,
 * as in `conditions: [{type: Ready, status: "True"}]`.
 */
export function containsFields(value: unknown, wanted: unknown): boolean {
  if (Array.isArray(wanted))
    return Array.isArray(value) && wanted.every((one) => value.some((item) => containsFields(item, one)));
  if (typeof wanted !== 'object' || wanted === null) return (value ?? null) === wanted;
  return Object.entries(wanted).every(([name, one]) =>
    containsFields((value as Record<string, unknown> | undefined)?.[name], one),
  );
}

export const awaitsDeletion = (step: StoryStep): step is StepOf<'wait'> =>
  step.do === 'wait' && step.until === '"deleted"';

/** Such a wait ends at once, and would hide a misspelt name. One run with the object is enough, since others may skip it. */
export const describeUnseenDeletion = (step: StepOf<'wait'>, steps: readonly StoryStep[]): string =>
  `step ${steps.indexOf(step) + 1} waits until ${step.target} is deleted, and there never was such an object; check its ${step.selector === undefined ? 'name' : 'selector'} and namespace`;

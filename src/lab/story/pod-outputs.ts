/**
 * Stand-ins for objects that a chart's own programs would create. Many charts have a Job, an init container or a
 * controller that creates a Secret for a Pod. No program runs in a story, so that Pod would wait for ever, and the
 * user would be blamed for a limit of the model. The verdict names the objects that this file supplies.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { listPodSources } from '#src/api/pod-sources.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { isSameObject, manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';

const CREATOR_ANNOTATION = 'kontiki/assumed-from';

interface AccessObject extends KubeObject {
  subjects?: { kind: string; name: string; namespace?: string }[];
  roleRef?: { kind: string; name: string };
  rules?: { apiGroups?: string[]; resources?: string[]; verbs?: string[] }[];
}

const namespaceOf = ({ metadata }: KubeObject): string => metadata?.namespace ?? 'default';
const podSpecOf = (object: KubeObject) =>
  /^(?:apps|batch)\//.test(object.apiVersion ?? '') ? (object as Deployment).spec?.template?.spec : undefined;

/** Adds each Secret and ConfigMap that a workload needs, that the story lacks, and that one of its workloads has the right to create. */
export function withPodOutputs(story: ActorStory): ActorStory {
  if (story.pods === 'real') return story;
  const manifests = manifestsOfStory(story);
  const missing = manifests
    .flatMap((one) => listNeeds(one))
    .filter((need) => !manifests.some((one) => isSameObject(one, need)));
  const outputs = new Map<KubeObject, KubeObject[]>();
  for (const same of Map.groupBy(missing, (one) => `${namespaceOf(one)} ${titleOfObject(one)}`).values()) {
    const first = same[0]!;
    const able = manifests.filter((one) => runsWithout(one, first) && mayCreate(one, first, manifests));
    const creator = able.find(({ kind }) => kind === 'Job') ?? able[0];
    if (creator === undefined) continue;
    const metadata = { ...first.metadata, annotations: { [CREATOR_ANNOTATION]: titleOfObject(creator) } };
    const output = { ...first, metadata, data: Object.fromEntries(same.flatMap(({ data }) => Object.entries(data))) };
    outputs.getOrInsert(creator, []).push(output);
  }
  const outputsOf = (objects: readonly KubeObject[]): KubeObject[] => objects.flatMap((one) => outputs.get(one) ?? []);
  const steps = story.steps.map((step) => {
    if (step.do !== 'apply') return step;
    const added = outputsOf(step.objects);
    const withNulls = step.withNulls && JSON.stringify([...(JSON.parse(step.withNulls) as object[]), ...added]);
    return { ...step, objects: [...step.objects, ...added], ...(withNulls && { withNulls }) };
  });
  return { ...story, setup: [...story.setup, ...outputsOf(story.setup)], steps };
}

export const describePodOutputs = (story: ActorStory): string[] =>
  manifestsOfStory(story).flatMap((one) => {
    const creator = one.metadata?.annotations?.[CREATOR_ANNOTATION];
    return creator === undefined ? [] : `! assumed: ${creator} creates ${titleOfObject(one)}, as its role allows`;
  });

/** All volumes are mounted before the first init container starts, but each container's variables are read at its own start. */
function runsWithout(workload: KubeObject, object: KubeObject): boolean {
  const spec = podSpecOf(workload);
  if (!Array.isArray(spec?.containers)) return false;
  const all = [...(spec.initContainers ?? []), ...spec.containers];
  const containers = all.map((one, at) => (at === 0 ? one : { ...one, env: [], envFrom: [] }));
  return !listNeeds(workload, { ...spec, initContainers: [], containers }).some((need) => isSameObject(need, object));
}

function listNeeds(
  workload: KubeObject,
  spec = podSpecOf(workload),
): (KubeObject & { data: Record<string, string> })[] {
  return (spec === undefined ? [] : listPodSources({ metadata: {}, spec })).flatMap(({ kind, name, keys }) => {
    if (kind === 'PersistentVolumeClaim' || name === undefined) return [];
    const data = Object.fromEntries(keys.map((key) => [key, '']));
    return { apiVersion: 'v1', kind, metadata: { name, namespace: namespaceOf(workload) }, data };
  });
}

function mayCreate(creator: KubeObject, object: KubeObject, manifests: readonly AccessObject[]): boolean {
  const account = podSpecOf(creator)?.serviceAccountName ?? 'default';
  const reaches = (one: KubeObject): boolean =>
    one.kind!.startsWith('Cluster') || namespaceOf(one) === namespaceOf(object);
  const isOfCreator = (binding: AccessObject): boolean =>
    (binding.subjects ?? []).some(
      ({ kind, name, namespace = namespaceOf(binding) }) =>
        kind === 'ServiceAccount' && name === account && namespace === namespaceOf(creator),
    );
  const has = (names: string[] | undefined, name: string): boolean =>
    (names ?? []).some((one) => one === name || one === '*');
  const access = manifests.filter((one) => one.apiVersion === 'rbac.authorization.k8s.io/v1' && reaches(one));
  const roles = new Set(access.filter(isOfCreator).map(({ roleRef }) => `${roleRef?.kind}/${roleRef?.name}`));
  return access
    .flatMap((one) => (roles.has(titleOfObject(one)) ? (one.rules ?? []) : []))
    .some(
      ({ apiGroups, resources, verbs }) =>
        has(apiGroups, '') && has(resources, `${object.kind!.toLowerCase()}s`) && has(verbs, 'create'),
    );
}

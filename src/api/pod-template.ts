/** Creates a Pod from a template, in the same way for all workloads. */
import { controllerReference, deepCopy, type KubeObject } from './object.ts';
import type { Pod, PodTemplateSpec } from './objects/pod.ts';

const NAME_LENGTH_MAX = 253;

/** Builds a Pod from a template. Its name starts with the owner's, and the API server adds a suffix. */
export function podFromTemplate(
  owner: KubeObject & { apiVersion: string; kind: string },
  template: PodTemplateSpec | undefined,
  prefix = `${owner.metadata?.name ?? ''}-`,
): Pod {
  const { labels, annotations, finalizers } = template?.metadata ?? {};
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      // Truncate the prefix, because the owner's name plus a dash may exceed the maximum name length.
      generateName: prefix.slice(0, NAME_LENGTH_MAX),
      namespace: owner.metadata?.namespace ?? '',
      ...(labels === undefined ? {} : { labels: { ...labels } }),
      ...(annotations === undefined ? {} : { annotations: { ...annotations } }),
      ...(finalizers === undefined ? {} : { finalizers: [...finalizers] }),
      ownerReferences: [controllerReference(owner)],
    },
    ...(template?.spec === undefined ? {} : { spec: deepCopy(template.spec) }),
  };
}

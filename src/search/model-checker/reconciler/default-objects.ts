/** The objects that every cluster has, and that a user's reconciler may read. */
import { isDefaultStorageClass } from '#src/api/default-class.ts';
import type { KubeObject } from '#src/api/object.ts';
import { wellKnownServices } from '#src/server/registry/first-objects.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import type { ActorStory } from '../story.ts';
import type { ReconcilerPorts } from './protocol.ts';

/** Leaves out those that the story brings itself, and the roles of Kubernetes' own components. */
export async function listDefaultObjects(story: ActorStory, ports: ReconcilerPorts | undefined): Promise<KubeObject[]> {
  if (story.reconciler === undefined) return [];
  const own = manifestsOfStory(story);
  const shipped = await ports?.readDefaultObjects?.(['StorageClass', 'IngressClass', 'PriorityClass', 'ClusterRole']);
  return [...(shipped ?? []), ...wellKnownServices({ serviceCidr: '10.96.0.0/16', apiServerPort: 6443 })]
    .filter(({ metadata }) => !/^(?:system|kontiki):(?!aggregate-)/.test(metadata?.name ?? ''))
    .filter(({ kind, metadata }) => !own.some((one) => one.kind === kind && one.metadata?.name === metadata?.name))
    // The newest default class wins, and here all have the same age.
    .map((one) =>
      isDefaultStorageClass(one) && own.some(isDefaultStorageClass)
        ? { ...one, metadata: { ...one.metadata, annotations: {} } }
        : one,
    );
}

/** Makes a simulated or real cluster look like the model checker's: only `node-1`, `node-2` and so on run Pods. */
import { toleratesTaint } from '#src/api/node-fit.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PodSpec } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { HOSTNAME_LABEL } from '#src/api/well-known.ts';
import { KontikiError } from '#src/base/errors.ts';
import { type ActorStory, storyNodeName } from '#src/search/model-checker/story.ts';
import { manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';
import { buildStoryVolume } from '#src/sim/story/volumes.ts';
import type { ObservedCluster } from './observed.ts';

/** A tainted node still counts as a domain of a topology spread, which would stay empty. So the servers share that of a worker. */
export const STORY_SERVER_LABELS = { [HOSTNAME_LABEL]: storyNodeName(0) };
const SERVER_TAINT = { key: 'kontiki/story-server', effect: 'NoSchedule' } as const;

/** Such a Pod would have three more nodes than the story says. A DaemonSet is meant for all. @throws LAB_STORY. */
export function refusePodsForServers(story: ActorStory): void {
  if (story.pods === 'real') return;
  for (const object of manifestsOfStory(story)) {
    const { spec } = object as { spec?: PodSpec & { template?: { spec?: PodSpec } } };
    const tolerations = [(spec?.template?.spec ?? spec)?.tolerations].flat();
    if (object.kind === 'DaemonSet' || !tolerations.some((one) => one && toleratesTaint(one, SERVER_TAINT))) continue;
    const why = `${titleOfObject(object)} tolerates every taint, so its Pods could run on the servers`;
    throw new KontikiError('LAB_STORY', `${why}; give the toleration a key, or use --target exhaustive`, 'never');
  }
}

/** @throws LAB_CLUSTER. */
export async function taintServers(cluster: ObservedCluster, servers: readonly string[]): Promise<void> {
  const spec = { taints: [SERVER_TAINT] };
  for (const name of servers) {
    const { code } = await cluster.send('PATCH', `/api/v1/nodes/${name}`, { spec }, 'application/merge-patch+json');
    if (code !== 200)
      throw new KontikiError('LAB_CLUSTER', `the taint of the server ${name} was answered with ${code}`, 'later');
  }
}

export const STORY_VOLUMES_MODEL = 'volumes of every class';

/** Gives each new claim a volume that every node reaches, unless `manifests` has volumes of its class. Returns the name of this model. */
export function provisionVolumes(
  cluster: ObservedCluster,
  failed: (error: unknown) => void,
  manifests: readonly KubeObject[] = [],
): string {
  const served = new Set<string>();
  cluster.listeners.add((object) => {
    const { uid } = object.metadata;
    if (object.kind !== 'PersistentVolumeClaim' || served.has(uid)) return;
    served.add(uid);
    const volume = buildStoryVolume(object as PersistentVolumeClaim, manifests);
    if (volume !== undefined) cluster.send('POST', '/api/v1/persistentvolumes', volume).catch(failed);
  });
  return STORY_VOLUMES_MODEL;
}

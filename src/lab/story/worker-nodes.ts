/** Makes a cluster of whole nodes look like that of the exhaustive search: only `node-1`, `node-2` and so on run Pods. */
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { Fault } from '#src/base/fault.ts';
import type { ObservedCluster } from './observed.ts';

/** Faults: LAB_CLUSTER. */
export async function taintServers(cluster: ObservedCluster, servers: readonly string[]): Promise<void> {
  const spec = { taints: [{ key: 'kontiki/story-server', effect: 'NoSchedule' }] };
  for (const name of servers) {
    const { code } = await cluster.send('PATCH', `/api/v1/nodes/${name}`, { spec }, 'application/merge-patch+json');
    if (code !== 200)
      throw new Fault('LAB_CLUSTER', `the taint of the server ${name} was answered with ${code}`, 'later');
  }
}

/** Gives each new claim a volume that every node reaches. Returns the name of this model. */
export function provisionVolumes(cluster: ObservedCluster, failed: (error: unknown) => void): string {
  const served = new Set<string>();
  cluster.listeners.add((object) => {
    const { namespace, name, uid } = object.metadata;
    if (object.kind !== 'PersistentVolumeClaim' || served.has(uid)) return;
    served.add(uid);
    const { accessModes, resources, storageClassName, volumeMode, volumeName } =
      (object as PersistentVolumeClaim).spec ?? {};
    if (volumeName !== undefined) return;
    const spec = {
      accessModes,
      storageClassName,
      volumeMode,
      capacity: resources?.requests,
      claimRef: { namespace, name, uid },
      hostPath: { path: `/story/${uid}` },
    };
    cluster.send('POST', '/api/v1/persistentvolumes', { metadata: { name: `story-${uid}` }, spec }).catch(failed);
  });
  return 'volumes of every class';
}

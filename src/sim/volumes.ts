/** The volumes of simulated Pods, stored as plain data in their host's memory. */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { createSimRuntimeCallHelpers, type SimRuntimeHost } from './runtime-host.ts';

export function createSimVolumes(host: SimRuntimeHost, clock: Clock): Volumes {
  const { take } = createSimRuntimeCallHelpers(host, clock);
  return {
    async makePodFolder({ podUid }) {
      host.podFolders.set(podUid, host.podFolders.get(podUid));
    },
    async saveNote(podUid, text) {
      if (host.podFolders.has(podUid)) host.podFolders.set(podUid, text);
    },
    readNotes: async () => new Map([...host.podFolders].filter((one): one is [string, string] => one[1] !== undefined)),
    async giveToGroup({ path, fsGroup }) {
      await take(1);
      host.groups.set(path, fsGroup);
    },
    async readFile({ hostPath, path }) {
      await take(1);
      return host.volumes.get(hostPath.replace('/sim/volumes/', ''))?.[path]?.content;
    },
    mountImage: ({ podUid, name }) => Promise.resolve({ hostPath: `/sim/volumes/${podUid}/${name}` }),
    mountNfs: ({ server, path }) => Promise.resolve({ hostPath: `/sim/nfs/${server}${path}` }),
    async write({ podUid, name, files }) {
      await take(1);
      host.volumes.set(`${podUid}/${name}`, files);
      return { hostPath: `/sim/volumes/${podUid}/${name}` };
    },
    async makeEmptyDir({ podUid, name, mustExist = false }) {
      await take(1);
      if (mustExist && !host.emptyDirs.has(`${podUid}/${name}`))
        throw new KontikiError('RUNTIME_VOLUME_LOST', `/sim/volumes/${podUid}/${name} is missing`, 'later');
      host.emptyDirs.set(`${podUid}/${name}`, host.emptyDirs.get(`${podUid}/${name}`) ?? 0);
      return { hostPath: `/sim/volumes/${podUid}/${name}` };
    },
    async emptyDirBytes({ podUid, name }) {
      await take(1);
      return host.emptyDirs.get(`${podUid}/${name}`) ?? 0;
    },
    async openHostPath({ path, type }) {
      await take(1);
      if (host.badHostPaths.has(path))
        throw new KontikiError('RUNTIME_VOLUME', `hostPath type check failed: ${path} is not a ${type}`, 'later');
    },
    async owners() {
      await take(1);
      const keys = [...host.emptyDirs.keys(), ...host.volumes.keys(), ...host.podFolders.keys()];
      return [...new Set(keys.map((key) => key.split('/')[0] ?? ''))];
    },
    async remove(podUid) {
      await take(1);
      host.podFolders.delete(podUid);
      for (const key of host.emptyDirs.keys()) if (key.startsWith(`${podUid}/`)) host.emptyDirs.delete(key);
      for (const key of host.volumes.keys()) if (key.startsWith(`${podUid}/`)) host.volumes.delete(key);
    },
  };
}

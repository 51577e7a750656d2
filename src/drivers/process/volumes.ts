/** The volumes of Pods whose containers are processes of this host. */
import { KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import { commonVolumeMethods } from '../volumes/common-calls.ts';
import { unmountNfsVolumes } from '../volumes/nfs.ts';
import { createSecretTmpfs } from '../volumes/secret-memory.ts';
import { applyFsGroupSync, createVolumeFiles } from '../volumes/volumes.ts';

export const imagesUnsupportedError = (): KontikiError =>
  new KontikiError('RUNTIME_UNSUPPORTED', 'this node runs programs of its host, and has no images', 'never');

export function createProcessVolumes(directory: string, log?: Log): Volumes {
  const files = createVolumeFiles(directory);
  const secrets = createSecretTmpfs({ volumes: directory, isEngineApart: false, log });
  // The methods are async, so that file system errors reject the promise instead of being thrown.
  return {
    ...commonVolumeMethods(files),
    async write(volume) {
      const made = files.write({
        ...volume,
        memory: volume.isSecret ? await secrets.folder(volume.podUid) : undefined,
      });
      if (volume.fsGroup !== undefined) applyFsGroupSync(made.hostPath, volume.fsGroup, 'read');
      return made;
    },
    async makeEmptyDir(volume) {
      const { isNew, hostPath } = files.emptyDir(volume);
      if (isNew && volume.fsGroup !== undefined) applyFsGroupSync(hostPath, volume.fsGroup, 'write');
      return { hostPath };
    },
    mountImage: () => Promise.reject(imagesUnsupportedError()),
    async remove(podUid) {
      await unmountNfsVolumes(podUid);
      files.remove(podUid);
    },
  };
}

/**
 * The volumes of Pods whose containers run on a Docker engine. A node without root runs a helper container for
 * operations that need root.
 */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isKontikiError } from '#src/base/errors.ts';
import type { VolumeName, Volumes } from '#src/base/ports/volumes.ts';
import { imageNameInContainerEngine } from '../engines/demo-image.ts';
import { commonVolumeMethods } from '../volumes/common-calls.ts';
import { localPathOfEngineHostFile } from '../system/node-container.ts';
import { unmountNfsVolumes } from '../volumes/nfs.ts';
import { createSecretTmpfs } from '../volumes/secret-memory.ts';
import { createMemoryVolumes } from '../volumes/tmpfs.ts';
import { applyFsGroupSync, createVolumeFiles } from '../volumes/volumes.ts';
import type { DockerDriverState } from './host.ts';
import { copyImageFilesToHost } from './image-volumes.ts';
import { createPrivilegedFileHelper } from './root-helper.ts';
import { chownIntoUserNamespace } from './user-namespace.ts';

export function createDockerVolumes(host: DockerDriverState): Volumes {
  const { engine, images, log } = host;
  const directory = join(host.directory, 'runtime/volumes');
  // Without root all volumes are in one directory, because the helper container mounts only that one.
  const pods = process.getuid?.() === 0 ? join(host.directory, 'kubelet/pods') : undefined;
  const files = createVolumeFiles(directory, pods);
  const memory = createMemoryVolumes(log);
  const secrets = createSecretTmpfs({ volumes: directory, isEngineApart: true, log });
  const rootHelper = createPrivilegedFileHelper({ engine, images, directory });

  async function give(
    { podUid, name, fsGroup }: VolumeName & { fsGroup?: number },
    access: 'read' | 'write',
  ): Promise<void> {
    if (fsGroup === undefined) return;
    try {
      applyFsGroupSync(files.at({ podUid, name }), fsGroup, access);
    } catch (error) {
      if (!isKontikiError(error, 'RUNTIME_PERMISSION')) throw error;
      await rootHelper.giveToGroup(`${podUid}/${name}`, fsGroup, access);
    }
  }

  async function shift(volume: VolumeName & { userNamespace?: boolean }): Promise<void> {
    // If the engine has no remapped root, creating the sandbox fails later.
    const root = volume.userNamespace ? await host.remapped() : undefined;
    if (root) chownIntoUserNamespace(files.at(volume), root);
  }

  return {
    ...commonVolumeMethods(files, localPathOfEngineHostFile),
    async write(volume) {
      const written = files.write({
        ...volume,
        memory: volume.isSecret ? await secrets.folder(volume.podUid) : undefined,
      });
      await give(volume, 'read');
      await shift(volume);
      return written;
    },
    async makeEmptyDir(volume) {
      const { hostPath, isNew } = files.emptyDir(volume);
      if (volume.medium === 'Memory') await memory.mount(hostPath, volume.sizeBytes);
      if (isNew) {
        await give(volume, 'write');
        await shift(volume);
      }
      return { hostPath };
    },
    async mountImage({ podUid, name, image }) {
      const hostPath = join(directory, podUid, name);
      await copyImageFilesToHost(engine, imageNameInContainerEngine(image), hostPath);
      return { hostPath };
    },
    async remove(podUid) {
      await host.subPaths.clear(podUid);
      await unmountNfsVolumes(podUid);
      for (const folder of files.folders(podUid)) await memory.unmountBelow(folder);
      try {
        files.remove(podUid);
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        if (code !== 'EACCES' && code !== 'EPERM') throw error;
        await rootHelper.remove(podUid);
      }
      // Also removes the files of sandboxes that were removed without this node's knowledge.
      for (const name of existsSync(host.files) ? readdirSync(host.files) : [])
        if (name.startsWith(`${podUid}-`)) rmSync(join(host.files, name), { recursive: true, force: true });
    },
  };
}

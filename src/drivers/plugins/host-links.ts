/**
 * If a node is alone on its machine, links the standard kubelet directories to the node's own, so that host programs
 * that look for a kubelet find it. An existing directory is left alone, as it may belong to a real kubelet.
 */
import { existsSync, lstatSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { readLinkTarget } from '../system/link-target.ts';
import { KUBELET_FOLDER } from './folder.ts';

const SHARED = ['device-plugins', 'plugins', 'plugins_registry', 'pod-resources', 'pods'];

export function linkKubeletDirectories(options: { directory: string; log: Log; hostFolder?: string }): void {
  const { directory, log, hostFolder = KUBELET_FOLDER } = options;
  const taken: string[] = [];
  try {
    for (const name of SHARED) {
      const at = join(hostFolder, name);
      const own = join(directory, name);
      mkdirSync(own, { recursive: true, mode: 0o755 });
      if (readLinkTarget(at) === own) continue;
      // The link belongs to a node whose data was deleted.
      if (readLinkTarget(at)?.endsWith(`/kubelet/${name}`) && !existsSync(at)) rmSync(at, { force: true });
      if (lstatSync(at, { throwIfNoEntry: false }) !== undefined) {
        taken.push(at);
        continue;
      }
      mkdirSync(hostFolder, { recursive: true, mode: 0o755 });
      symlinkSync(own, at);
    }
    if (taken.length > 0)
      log.info(
        `kubelet plug-ins on the host must create their sockets under ${directory}; these standard paths are already in use: ${taken.join(', ')}`,
      );
  } catch (error) {
    log.info(`failed to link the standard kubelet paths; kubelet plug-ins on the host must use ${directory}`, {
      error: errorMessageOf(error),
    });
  }
}

/** Removes the links when the node is permanently removed. */
export function unlinkKubeletDirectories(directory: string, hostFolder = KUBELET_FOLDER): void {
  for (const name of SHARED)
    if (readLinkTarget(join(hostFolder, name)) === join(directory, name))
      rmSync(join(hostFolder, name), { force: true });
}

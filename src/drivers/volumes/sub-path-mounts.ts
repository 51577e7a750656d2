/**
 * Container mounts with a subPath. The engine would resolve a path itself, later and as root. So the safely opened file
 * is bind-mounted to a path that no container can write to, and released once the container has its own mounts. A node
 * without root cannot bind-mount, and gives the engine the resolved path.
 */
import { closeSync, existsSync, mkdirSync, openSync, readdirSync, rmdirSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { containerEngineSeesMounts, localPathOfEngineHostFile } from '../system/node-container.ts';
import { bindNfsSubPath, isNfsMountPath } from './nfs.ts';
import { callOnShare } from './share-calls.ts';
import { findShareOnPath } from './shares.ts';
import { openSubPath } from './sub-path.ts';
import { listMountsBelow } from './tmpfs.ts';

const MOUNT_STAYS: ExpiringProblemKind = {
  part: 'volumes',
  effect: 'Deleting the data directory would also delete the files behind that mount.',
  remedy: 'Unmount it by hand.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

export interface SubPathMounts {
  /** Returns the same mounts with their subPaths resolved. `key` identifies them until the container has an id. */
  open(mounts: ContainerMount[], at: { podUid: string; key: string }): Promise<ContainerMount[]>;
  close(key: string): Promise<void>;
  keepFor(containerId: string, key: string): void;
  closeOf(containerId: string): Promise<void>;
  /** Unmounts what an earlier process of this node left behind for a Pod. */
  clear(podUid: string): Promise<void>;
}

export function createSubPathMounts(directory: string, log: Log): SubPathMounts {
  const bound = new Map<string, string[]>();
  const keys = new Map<string, string>();
  const mount = findProgram('mount');
  const canBind =
    process.platform === 'linux' && process.getuid?.() === 0 && mount !== undefined && containerEngineSeesMounts();

  async function bind(one: ContainerMount, target: string): Promise<string> {
    const { subPath = '' } = one;
    if (isNfsMountPath(one.hostPath)) return await bindNfsSubPath(one.hostPath, subPath);
    const share = findShareOnPath(`${one.hostPath}/${subPath}`);
    if (share !== undefined)
      return await callOnShare(share, 'openSubPath', {
        root: one.hostPath,
        subPath,
        ...(canBind && { bindAt: target }),
      });
    const root = localPathOfEngineHostFile(one.hostPath);
    const opened = openSubPath(root, subPath);
    try {
      // Fall back to the resolved path if a bind mount is impossible, as for a file system that only the engine has
      // mounted. The kernel reports that path as the engine sees it.
      if (!canBind || root !== one.hostPath || opened.handle === undefined) return opened.path;
      if (opened.isDirectory) mkdirSync(target, { mode: 0o700 });
      else closeSync(openSync(target, 'w'));
      await runSystemCommand(mount ?? 'mount', ['--no-canonicalize', '--bind', opened.handle, target]);
      return target;
    } finally {
      opened.close();
    }
  }

  async function close(key: string): Promise<void> {
    const targets = bound.get(key) ?? [];
    bound.delete(key);
    await release(targets);
  }

  async function clear(podUid: string): Promise<void> {
    const own = join(directory, podUid);
    if (!existsSync(own)) return;
    await release(readdirSync(own).map((name) => join(own, name)));
    removeEmpty(own);
  }

  // Leftover mounts are cleaned up: a node that crashed between creating and starting a container leaves them, and
  // removing its directory by hand would then delete the mounted files.
  if (canBind && existsSync(directory))
    for (const podUid of readdirSync(directory))
      clear(podUid).catch((error: unknown) =>
        log.warn(
          'failed to unmount a leftover subPath mount',
          { pod: podUid, error: errorMessageOf(error) },
          MOUNT_STAYS,
        ),
      );

  return {
    async open(mounts, { podUid, key }) {
      const own = join(directory, podUid);
      const result: ContainerMount[] = [];
      for (const [index, one] of mounts.entries()) {
        const { subPath, ...whole } = one;
        if (subPath === undefined || subPath === '') {
          result.push(whole);
          continue;
        }
        const target = join(own, `${key}-${index}`);
        if (canBind) {
          mkdirSync(own, { recursive: true, mode: 0o700 });
          bound.set(key, [...(bound.get(key) ?? []), target]);
        }
        const hostPath = await bind(one, target).catch(async (error: unknown) => {
          // The kubelet tries again under another key, for as long as the share hangs.
          await close(key);
          throw error;
        });
        result.push({ ...whole, hostPath });
      }
      return result;
    },
    close,
    clear,
    keepFor: (containerId, key) => void (bound.has(key) && keys.set(containerId, key)),
    async closeOf(containerId) {
      const key = keys.get(containerId);
      keys.delete(containerId);
      if (key !== undefined) await close(key);
    },
  };
}

async function release(targets: string[]): Promise<void> {
  for (const target of targets) {
    if (listMountsBelow(target).length > 0) {
      // Without the further flags, umount or its helper would ask the share's server.
      const flags = findShareOnPath(target) === undefined ? ['-l'] : ['-l', '--no-canonicalize', '--internal-only'];
      await runSystemCommand(findProgram('umount') ?? 'umount', [...flags, target]);
    }
    removeEmpty(target);
  }
}

/**
 * Removes an empty mount point, never recursively: while something is mounted there, that would delete the volume's
 * data.
 */
function removeEmpty(path: string): void {
  for (const remove of [rmdirSync, unlinkSync]) {
    try {
      remove(path);
      return;
    } catch {
      // Removal fails, harmlessly, if the path is a file, is in use, or no longer exists.
    }
  }
}

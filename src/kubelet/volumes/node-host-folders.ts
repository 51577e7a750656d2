/**
 * Host folders that belong to one node, such as /var/lib/kubelet. When several nodes share a machine, each has its own
 * set. A Pod that mounts such a folder as a hostPath gets the folder of its node, and a Pod that mounts a parent folder
 * gets the node's folder mounted over the machine's.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';

export const HOST_PATHS_INCOMPLETE_PROBLEM: ExpiringProblemKind = {
  part: 'host-paths',
  effect: 'Collectors and backup agents that read host paths miss Pods of this node.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

const LOGS = '/var/log';
const OWN = ['/var/lib/kubelet', `${LOGS}/pods`, `${LOGS}/containers`];

/** The path without redundant slashes. */
const plain = (path: string): string =>
  `/${path
    .split('/')
    .filter((part) => part !== '' && part !== '.')
    .join('/')}`;

export interface PerNodeHostPaths {
  /** Maps a Pod's hostPath to the path at which this node stores that folder. */
  pathOf(path: string): string;
  /** Returns a container's mounts plus the extra mounts that overlay them with this node's folders. */
  cover(mounts: ContainerMount[]): Promise<ContainerMount[]>;
}

export function createPerNodeHostPaths(options: {
  pathOf: (path: string) => string;
  volumes: Pick<Volumes, 'openHostPath'>;
  log: Log;
}): PerNodeHostPaths {
  const { pathOf, volumes, log } = options;
  const reported = new Set<string>();

  /**
   * Returns true if the path is a folder or can be created as one. The mount point must exist beforehand, because the
   * Pod's parent mount may be read-only.
   */
  const canBeCovered = async (path: string): Promise<boolean> => {
    try {
      await volumes.openHostPath({ path, type: 'DirectoryOrCreate' });
      return true;
    } catch (error) {
      if (!reported.has(path))
        log.warn(
          `failed to create the mount point ${path}; hostPath volumes will not show this node's files there`,
          { error: errorMessageOf(error) },
          HOST_PATHS_INCOMPLETE_PROBLEM,
        );
      reported.add(path);
      return false;
    }
  };

  /**
   * Returns the mounts that overlay this node's folders on a mount of `source`; undefined if they cannot be overlaid.
   */
  const coversOf = async (
    mount: ContainerMount,
    source: string,
    taken: ReadonlySet<string>,
  ): Promise<ContainerMount[] | undefined> => {
    // Mounts below a Bidirectional mount would propagate to the host.
    if (mount.propagation === 'Bidirectional') return [];
    const { subPath: _, ...common } = mount;
    const covers: ContainerMount[] = [];
    for (const path of OWN) {
      if (!path.startsWith(`${source}/`) || pathOf(path) === path) continue;
      const containerPath = plain(`${mount.containerPath}/${path.slice(source.length)}`);
      if (taken.has(containerPath)) continue;
      if (!(await canBeCovered(path))) return undefined;
      covers.push({ ...common, volume: `${mount.volume}${path}`, hostPath: pathOf(path), containerPath });
    }
    return covers;
  };

  return {
    pathOf,
    async cover(mounts) {
      const all: ContainerMount[] = [];
      const taken = new Set(mounts.map(({ containerPath }) => plain(containerPath)));
      for (const mount of mounts) {
        const source = plain(`${mount.hostPath}/${mount.subPath ?? ''}`);
        const covers = await coversOf(mount, source === '/' ? '' : source, taken);
        // If this node's folders cannot be mounted over the machine's logs folder, the node's own logs folder is
        // mounted instead, because a log collector needs its node's logs more than the machine's.
        const isReplaced = covers === undefined && source === LOGS;
        all.push(isReplaced ? { ...mount, hostPath: pathOf(`${LOGS}/pods`).replace(/\/pods$/, '') } : mount);
        all.push(...(covers ?? []));
      }
      return all;
    },
  };
}

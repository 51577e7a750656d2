/**
 * Folders of a machine that belong to one node: of several nodes on a machine each has its own. A Pod that mounts such a folder
 * from its host is given that of its node, and one that mounts a parent folder finds the node's own in its place.
 */
import { messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ContainerMount } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';

export const NOT_SHOWN: ExpiringProblemKind = {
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

export interface OwnFolders {
  /** The path at which this node has a folder that a Pod names by its path on the host. */
  pathOf(path: string): string;
  /** The mounts of a container, including those that overlay its others. */
  cover(mounts: ContainerMount[]): Promise<ContainerMount[]>;
}

export function createOwnFolders(options: {
  pathOf: (path: string) => string;
  volumes: Pick<Volumes, 'openHostPath'>;
  log: Log;
}): OwnFolders {
  const { pathOf, volumes, log } = options;
  const reported = new Set<string>();

  /**
   * Returns true if the path is a folder or can be made one: a mount needs that, and the Pod may have its own mount read-only.
   */
  const canBeCovered = async (path: string): Promise<boolean> => {
    try {
      await volumes.openHostPath({ path, type: 'DirectoryOrCreate' });
      return true;
    } catch (error) {
      if (!reported.has(path))
        log.warn(`Pods do not see the files of this node at ${path}`, { error: messageOf(error) }, NOT_SHOWN);
      reported.add(path);
      return false;
    }
  };

  /** The mounts that cover parts of a mount of the folder `source`; undefined: that is not possible. */
  const coversOf = async (
    mount: ContainerMount,
    source: string,
    taken: ReadonlySet<string>,
  ): Promise<ContainerMount[] | undefined> => {
    // Mounts below one that is shared with the host would appear on the host, too.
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
        // A collector is served better by its node's logs alone than by the machine's without them.
        const isReplaced = covers === undefined && source === LOGS;
        all.push(isReplaced ? { ...mount, hostPath: pathOf(`${LOGS}/pods`).replace(/\/pods$/, '') } : mount);
        all.push(...(covers ?? []));
      }
      return all;
    },
  };
}

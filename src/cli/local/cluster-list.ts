/**
 * The list of this user's local clusters, whose directories can be anywhere. Each `kontiki up` adds a link to its
 * directory in ~/.local/state/kontiki/clusters. The directories are the truth: a link to one without a cluster is dropped.
 */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readlinkSync, realpathSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { homedir, userInfo } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { readLocalClusterName } from '#src/host/local-cluster-name.ts';
import { LOCAL_CLUSTER_DIRECTORY } from '#src/local/default-data.ts';

export interface ListedCluster {
  name: string;
  directory: string;
}

export const holdsLocalCluster = (directory: string): boolean =>
  ['cluster.json', 'container.json'].some((name) => existsSync(join(directory, name)));

export const describeLocalCluster = (directory: string): string =>
  `cluster ${readLocalClusterName(directory)} in ${directory}`;

function linksFolder(): string {
  // Under `sudo -E` the variables name another user's home, in which root must create nothing.
  const isForeign = process.getuid?.() === 0 && statSync(homedir(), { throwIfNoEntry: false })?.uid !== 0;
  const state = isForeign ? undefined : process.env['XDG_STATE_HOME'];
  return join(state || join(isForeign ? userInfo().homedir : homedir(), '.local/state'), 'kontiki/clusters');
}

const linkOf = (directory: string): string => join(linksFolder(), hash('sha256', directory).slice(0, 16));

/** Returns the directories that have a link, and removes the links of clusters that are gone. */
function linkedDirectories(): string[] {
  const names = orNothing(() => readdirSync(linksFolder()));
  const linked = names.flatMap((name) => orNothing(() => [readlinkSync(join(linksFolder(), name))]));
  for (const directory of linked) if (!holdsLocalCluster(directory)) unlistLocalCluster(directory);
  return linked;
}

function orNothing(read: () => string[]): string[] {
  try {
    return read();
  } catch {
    return []; // This user has started no cluster or has no home, or another command has just removed the link.
  }
}

/** Returns false if the list cannot be written, as for a user without a home. */
export function listLocalCluster(directory: string): boolean {
  try {
    if (linkedDirectories().includes(directory)) return true;
    mkdirSync(linksFolder(), { recursive: true });
    symlinkSync(directory, linkOf(directory));
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EEXIST';
  }
}

export function unlistLocalCluster(directory: string): void {
  try {
    rmSync(linkOf(directory), { force: true });
  } catch {
    // The list cannot be written. Its readers skip a directory without a cluster.
  }
}

/** Also finds clusters that an earlier release has started, in the working directory and through KUBECONFIG. */
export function findLocalClusters(): ListedCluster[] {
  const ofKubeconfigs = (process.env['KUBECONFIG'] ?? '').split(delimiter).filter(Boolean).map(dirname);
  const found = [...linkedDirectories(), LOCAL_CLUSTER_DIRECTORY, ...ofKubeconfigs].filter(holdsLocalCluster);
  return [...Map.groupBy(found, (directory) => realpathSync(directory)).values()]
    .map(([directory = '']) => ({ name: readLocalClusterName(directory), directory: resolve(directory) }))
    .toSorted((a, b) => a.name.localeCompare(b.name) || a.directory.localeCompare(b.directory));
}

/**
 * The default data directory of a command without `--data`: a cluster in the current directory, or else this machine's
 * node.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { installedSystemdUnits, isSystemdOff, unitHasConfiguredNode } from './installed-units.ts';
import { INSTALLED_DATA_DIRECTORY } from './unit.ts';

export const LOCAL_CLUSTER_DIRECTORY = '.kontiki';

const holdsAny = (directory: string, names: readonly string[]): boolean =>
  names.some((name) => existsSync(join(directory, name)));
const holdsNode = (directory: string): boolean => holdsAny(directory, ['identity.json', 'settings.yaml']);

export function defaultDataDirectory(): string {
  return holdsAny(LOCAL_CLUSTER_DIRECTORY, ['cluster.json', 'container.json'])
    ? LOCAL_CLUSTER_DIRECTORY
    : (findNodeDataDirectory() ?? LOCAL_CLUSTER_DIRECTORY);
}

/**
 * Returns the data directory of this machine's node, or undefined if there is none. It is the default for commands that
 * do not apply to a local cluster.
 */
export function findNodeDataDirectory(): string | undefined {
  if (holdsNode(LOCAL_CLUSTER_DIRECTORY)) return LOCAL_CLUSTER_DIRECTORY;
  if (isSystemdOff()) return undefined;
  return installedSystemdUnits().find(unitHasConfiguredNode)?.data ?? [INSTALLED_DATA_DIRECTORY].find(holdsNode);
}

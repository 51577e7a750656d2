/**
 * The default data directory of a command without `--data`: the cluster of an enclosing `kontiki run`, a cluster in the
 * current directory, or else this machine's node.
 */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { installedSystemdUnits, isSystemdOff, unitHasConfiguredNode } from './installed-units.ts';
import { quoteShellWord } from './shell-word.ts';
import { INSTALLED_DATA_DIRECTORY } from './unit.ts';

export const LOCAL_CLUSTER_DIRECTORY = '.kontiki';

const holdsAny = (directory: string, names: readonly string[]): boolean =>
  names.some((name) => existsSync(join(directory, name)));
const holdsNode = (directory: string): boolean => holdsAny(directory, ['identity.json', 'settings.yaml']);

const holdsCluster = (directory: string): boolean => holdsAny(directory, ['cluster.json', 'container.json']);

export function defaultDataDirectory(): string {
  return (
    findRunClusterDirectory() ??
    [LOCAL_CLUSTER_DIRECTORY].find(holdsCluster) ??
    findNodeDataDirectory() ??
    LOCAL_CLUSTER_DIRECTORY
  );
}

/** Returns the directory of the real nodes that `kontiki run` or `startCluster` has named to this process (launch.cjs). */
export function findRunClusterDirectory(): string | undefined {
  const directory = process.env['KONTIKI_RUN_NODES'];
  return directory !== undefined && holdsCluster(directory) ? directory : undefined;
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

/**
 * Returns the ` --data DIR` suffix for a command suggested in a message, or '' if the command finds that directory by
 * default.
 */
export const dataFlagSuffix = (directory: string): string =>
  resolve(directory) === resolve(defaultDataDirectory()) ? '' : ` --data ${quoteShellWord(directory)}`;

/**
 * The default data directory of a command without `--data`: a cluster in the current directory, or else this machine's
 * node.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { hasNode, installedUnits, isSystemdOff } from './installed-units.ts';
import { INSTALLED_DATA } from './unit.ts';

export const LOCAL_DATA = '.kontiki';

const holdsAny = (directory: string, names: readonly string[]): boolean =>
  names.some((name) => existsSync(join(directory, name)));
const holdsNode = (directory: string): boolean => holdsAny(directory, ['identity.json', 'settings.yaml']);

export function defaultData(): string {
  return holdsAny(LOCAL_DATA, ['cluster.json', 'container.json']) ? LOCAL_DATA : (nodeData() ?? LOCAL_DATA);
}

/**
 * Returns the data directory of this machine's node, or undefined if there is none. It is the default for commands that
 * do not apply to a local cluster.
 */
export function nodeData(): string | undefined {
  if (holdsNode(LOCAL_DATA)) return LOCAL_DATA;
  if (isSystemdOff()) return undefined;
  return installedUnits().find(hasNode)?.data ?? [INSTALLED_DATA].find(holdsNode);
}

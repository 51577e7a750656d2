/** Finds the kubectl on PATH, or its siblings `kubectl.1.NN` if there are any. */
import { execFileSync } from 'node:child_process';
import { readdirSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { onPath } from './on-path.ts';

export interface Kubectl {
  path: string;
  /** The minor version, such as 33 for 1.33. */
  minor: number;
}

/** The oldest minor version that Kontiki supports. Debian 12's kubectl is older. */
const OLDEST_MINOR = 27;

/** Returns the kubectl on PATH, unless it is too old. */
export const supportedKubectl = (): string | undefined =>
  kubectls(OLDEST_MINOR).length > 0 ? onPath('kubectl') : undefined;

/** Returns the oldest and the newest kubectl from `oldestMinor` on, or all of them with KONTIKI_KUBECTLS=all. */
export function kubectls(oldestMinor: number): Kubectl[] {
  const found = onPath('kubectl');
  if (found === undefined) return [];
  const directory = dirname(realpathSync(found));
  const siblings = readdirSync(directory)
    .map((name) => ({ path: join(directory, name), minor: Number(/^kubectl\.1\.(\d+)$/.exec(name)?.[1] ?? 0) }))
    .filter(({ minor }) => minor >= oldestMinor)
    .toSorted((a, b) => a.minor - b.minor);
  const oldest = siblings[0];
  if (oldest === undefined)
    return [{ path: found, minor: releaseOf(found) }].filter(({ minor }) => minor >= oldestMinor);
  return process.env['KONTIKI_KUBECTLS'] === 'all' ? siblings : [oldest, ...siblings.slice(1).slice(-1)];
}

function releaseOf(path: string): number {
  const told = execFileSync(path, ['version', '--client', '-o', 'json'], { encoding: 'utf8' });
  const { clientVersion } = JSON.parse(told) as { clientVersion: { minor: string } };
  return Number.parseInt(clientVersion.minor, 10);
}

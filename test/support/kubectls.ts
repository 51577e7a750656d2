/** Finds the kubectl on PATH, or its siblings `kubectl.1.NN` if there are any. */
import { execFileSync } from 'node:child_process';
import { accessSync, constants, readdirSync, realpathSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';

export interface Kubectl {
  path: string;
  /** The minor version, such as 33 for 1.33. */
  minor: number;
}

/** Returns the oldest and the newest kubectl from `oldestMinor` on, or all of them with KONTIKI_KUBECTLS=all. */
export function kubectls(oldestMinor: number): Kubectl[] {
  const found = (process.env['PATH'] ?? '')
    .split(delimiter)
    .map((directory) => join(directory, 'kubectl'))
    .find(isExecutable);
  if (found === undefined) return [];
  const directory = dirname(realpathSync(found));
  const siblings = readdirSync(directory)
    .map((name) => ({ path: join(directory, name), minor: Number(/^kubectl\.1\.(\d+)$/.exec(name)?.[1] ?? 0) }))
    .filter(({ minor }) => minor >= oldestMinor)
    .toSorted((a, b) => a.minor - b.minor);
  const oldest = siblings[0];
  if (oldest === undefined) return [{ path: found, minor: releaseOf(found) }];
  return process.env['KONTIKI_KUBECTLS'] === 'all' ? siblings : [oldest, ...siblings.slice(1).slice(-1)];
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false; // The next directory on PATH may have kubectl.
  }
}

function releaseOf(path: string): number {
  const told = execFileSync(path, ['version', '--client', '-o', 'json'], { encoding: 'utf8' });
  const { clientVersion } = JSON.parse(told) as { clientVersion: { minor: string } };
  return Number.parseInt(clientVersion.minor, 10);
}

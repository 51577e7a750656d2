/** Gets the npm packages of a build: those that are installed here, or a lock file for another platform. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../', import.meta.url));

interface Lock {
  packages: Record<string, { dev?: boolean; os?: string | string[]; cpu?: string | string[] }>;
}

const readLock = (): Lock => JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8')) as Lock;

/**
 * Returns a lock file with which npm installs the packages of this platform, on any machine. npm 9.2 ignores the flags
 * `--os` and `--cpu`.
 */
export function lockForPlatform({ os, cpu }: { os: string; cpu: string }): string {
  const lock = readLock();
  for (const entry of Object.values(lock.packages)) {
    const isWanted = [entry.os ?? os].flat().includes(os) && [entry.cpu ?? cpu].flat().includes(cpu);
    delete entry.cpu;
    if (isWanted) delete entry.os;
    else entry.os = ['none'];
  }
  return JSON.stringify(lock);
}

/**
 * Copies the production packages into `node_modules` of an existing folder. npm would unpack each of them again, which
 * takes longer than the rest of a build. The copies may be hard links, so they may be deleted but must never be written to.
 */
export function copyProductionPackages(folder: string): void {
  const { packages } = readLock();
  const present = Object.entries(packages).flatMap(([path, { dev }]) =>
    /^node_modules\/(@[^/]+\/)?[^/]+$/.test(path) && dev !== true && existsSync(join(ROOT, path)) ? [path] : [],
  );
  // Try hard links first: within one file system they cost neither time nor space.
  for (const how of ['-al', '-a']) {
    const { status } = spawnSync('cp', [how, '--parents', ...present, 'node_modules/.bin', folder], { cwd: ROOT });
    if (status === 0) return;
    rmSync(join(folder, 'node_modules'), { recursive: true, force: true });
  }
  throw new Error(`the packages could not be copied to ${folder}: the disk may be full`);
}

/**
 * Copies the installed npm packages to another folder. npm would unpack each of them again, which takes longer than the
 * rest of a build.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../', import.meta.url));

interface Lock {
  packages: Record<string, { dev?: boolean }>;
}

/**
 * Copies the production packages into `node_modules` of an existing folder. The copies may be hard links, so they may
 * be deleted but must never be written to.
 */
export function copyProductionPackages(folder: string): void {
  const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8')) as Lock;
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

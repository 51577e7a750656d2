/** The packages that are installed here, for another folder: npm would unpack each of them again, which takes longer than all else of a build. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../', import.meta.url));

interface Lock {
  packages: Record<string, { dev?: boolean }>;
}

/** Brings those that a user gets, into `node_modules` of an existing folder. Their files may be links: they can be removed, and never written to. */
export function bringPackages(folder: string): void {
  const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8')) as Lock;
  const present = Object.entries(packages).flatMap(([path, { dev }]) =>
    /^node_modules\/(@[^/]+\/)?[^/]+$/.test(path) && dev !== true && existsSync(join(ROOT, path)) ? [path] : [],
  );
  // Links, where both are on one disk, take neither time nor room.
  for (const how of ['-al', '-a']) {
    const { status } = spawnSync('cp', [how, '--parents', ...present, 'node_modules/.bin', folder], { cwd: ROOT });
    if (status === 0) return;
    rmSync(join(folder, 'node_modules'), { recursive: true, force: true });
  }
  throw new Error(`the packages could not be copied to ${folder}: the disk may be full`);
}

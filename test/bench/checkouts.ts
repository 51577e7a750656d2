/** Prepares the checkouts of Kontiki that benchmarks run: this one, and earlier commits. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { cachedFolder } from './cached-folder.ts';

export const OWN_CHECKOUT = fileURLToPath(new URL('../../', import.meta.url));

/** Bundles a checkout as `npm start` does. Servers that run from the sources load modules in the middle of their work. */
export function bundleCheckout(checkout: string): void {
  // Releases before 0.3.0 keep the script in .ci.
  const folder = existsSync(join(checkout, '.build')) ? '.build' : '.ci';
  execFileSync(process.execPath, [join(folder, 'join.ts')], { cwd: checkout });
}

/** Unpacks and bundles a commit, once. It gets the packages of its own lock file, since they are part of its speed. */
export function prepareEarlierCheckout(revision: string): { commit: string; checkout: string } {
  const args = ['rev-parse', '--verify', '--end-of-options', `${revision}^{commit}`];
  const found = spawnSync('git', args, { cwd: OWN_CHECKOUT, encoding: 'utf8' });
  if (found.status !== 0) throw new Error(`--beside is '${revision}'; give a commit or tag that this clone has`);
  const commit = found.stdout.trim();
  const checkout = cachedFolder(commit, (folder) => {
    const archive = join(folder, 'commit.tar');
    execFileSync('git', ['archive', '--output', archive, commit], { cwd: OWN_CHECKOUT });
    execFileSync('tar', ['-xf', archive], { cwd: folder });
    rmSync(archive);
    execFileSync('npm', ['ci', '--ignore-scripts', '--no-audit', '--loglevel=error'], { cwd: folder });
  });
  bundleCheckout(checkout);
  return { commit, checkout };
}

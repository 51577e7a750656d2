/** Measures the output of `npm run build`: the file sizes, how fast a node starts and joins, and its idle cost. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { canMakeNetns } from '#test/support/lab.ts';
import { row, titles } from './load.ts';
import { runOnOwnMachine } from './own-machine.ts';

const BUILD = fileURLToPath(new URL('../../build/', import.meta.url));
const RUNS = fileURLToPath(new URL('./footprint-runs.ts', import.meta.url));

/** A kept run names the checkout's commit, so it cannot measure a file that was built earlier. */
export function buildForKeptFootprint(named: string | undefined): void {
  if (named !== undefined) throw new Error(`--keep builds the file that it measures; leave out ${named}`);
  execFileSync('npm', ['run', 'build'], { cwd: dirname(BUILD), stdio: 'inherit' });
}

export async function footprintBench(named: string | undefined): Promise<void> {
  const file = resolve(named ?? join(BUILD, `kontiki-linux-${process.arch}`));
  if (!existsSync(file)) throw new Error(`${file} is missing: 'npm run build' makes it, or name another file`);
  if (!canMakeNetns()) throw new Error('needs root, and the right to make namespaces');
  titles(['file', 'MB']);
  for (const name of readdirSync(dirname(file)).filter((one) => one.startsWith('kontiki')))
    row([name, statSync(join(dirname(file), name)).size / 1e6]);
  console.log(`\n${basename(file)}, alone on a machine:\n`);
  await runOnOwnMachine(RUNS, file);
}

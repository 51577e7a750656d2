/** Makes the joined files that src/cli/joined.ts looks for, unless they are there. Without esbuild the program runs from its sources. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { JOINED, joinedFolder, madeOf, ROOT, seen, stateOfSources, WHOLE } from '../src/cli/joined.ts';

/** How many states of the sources keep their files, of 15 MB each. */
const KEPT = 6;

async function keepJoined(): Promise<void> {
  const { joinModules } = await import('./joining.ts');
  await keepManifests();
  const state = stateOfSources();
  const made = join(JOINED, `.${state}-${process.pid}`);
  const joined = await joinModules({ root: ROOT, into: made });
  for (const [file, sources] of joined) writeFileSync(join(made, madeOf(file)), JSON.stringify(sources.map(seen)));
  await compileAhead(join(made, WHOLE));
  const target = join(JOINED, state);
  // Another process was quicker, or a source was changed meanwhile.
  if (stateOfSources() !== state || existsSync(target)) rmSync(made, { recursive: true });
  else renameSync(made, target);
  const byAge = readdirSync(JOINED)
    .map((name) => join(JOINED, name))
    .toSorted((a, b) => madeMs(b) - madeMs(a));
  for (const old of byAge.slice(KEPT)) rmSync(old, { recursive: true, force: true });
}

/** The manifests of every cluster as lines of JSON, which the first node reads much faster than YAML. */
async function keepManifests(): Promise<void> {
  const { linesFileOf, linesOf } = await import('../src/host/manifests.ts');
  const folder = join(ROOT, 'cluster-config/manifests');
  for (const name of readdirSync(folder).filter((one) => one.endsWith('.yaml'))) {
    const yaml = readFileSync(join(folder, name), 'utf8');
    const path = linesFileOf(yaml);
    mkdirSync(dirname(path), { recursive: true });
    // A node that starts meanwhile finds all lines or none.
    writeFileSync(`${path}.${process.pid}`, linesOf(yaml));
    renameSync(`${path}.${process.pid}`, path);
  }
}

/** Without it each node compiles what it calls while it loads, a fifth of a second, until a leader has ended and saved its code. */
async function compileAhead(file: string): Promise<void> {
  const { AHEAD_FLAGS } = await import('./compile-ahead.ts');
  const { NODE_FLAGS } = await import('../src/cli/local/processes.ts');
  const command = [...NODE_FLAGS, ...AHEAD_FLAGS, '--no-warnings', join(ROOT, '.build/compile-ahead.ts'), file];
  try {
    execFileSync(process.execPath, command, { stdio: 'ignore', env: { ...process.env, NODE_OPTIONS: '' } });
  } catch (error) {
    console.error(`kontiki: nodes start a little slower, since their code was not compiled ahead: ${String(error)}`);
  }
}

/** Another start may have removed it meanwhile. */
const madeMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;

if (joinedFolder() === undefined && existsSync(join(ROOT, 'node_modules/esbuild'))) await keepJoined();

/**
 * Builds the bundles that src/local/bundles.ts loads, unless they exist already. Without esbuild the program runs from its
 * sources.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import {
  BUNDLE_CACHE_DIRECTORY,
  bundleManifestFile,
  currentBundleFolder,
  fileFingerprint,
  FULL_BUNDLE_FILE,
  hashProgramSources,
  PROGRAM_ROOT,
} from '../src/local/bundles.ts';
import { showingProgress } from '../src/cli/still-working.ts';

/** The number of source versions whose bundles (15 MB each) are retained. */
const KEPT = 6;

async function keepJoined(): Promise<void> {
  const { bundleModules } = await import('./bundling.ts');
  await keepManifests();
  const state = hashProgramSources();
  const made = join(BUNDLE_CACHE_DIRECTORY, `.${state}-${process.pid}`);
  const joined = await bundleModules({ root: PROGRAM_ROOT, into: made });
  for (const [file, sources] of joined)
    writeFileSync(join(made, bundleManifestFile(file)), JSON.stringify(sources.map(fileFingerprint)));
  await compileAhead(join(made, FULL_BUNDLE_FILE));
  const target = join(BUNDLE_CACHE_DIRECTORY, state);
  // Discard the result if another process finished first, or if a source file changed during the build.
  if (hashProgramSources() !== state || existsSync(target)) rmSync(made, { recursive: true });
  else renameSync(made, target);
  const byAge = readdirSync(BUNDLE_CACHE_DIRECTORY)
    .map((name) => join(BUNDLE_CACHE_DIRECTORY, name))
    .toSorted((a, b) => madeMs(b) - madeMs(a));
  for (const old of byAge.slice(KEPT)) rmSync(old, { recursive: true, force: true });
}

/** Caches the default manifests of every cluster as JSON lines, which the first node parses much faster than YAML. */
async function keepManifests(): Promise<void> {
  const { manifestCachePath, manifestToJsonLines } = await import('../src/host/manifests.ts');
  const folder = join(PROGRAM_ROOT, 'cluster-config/manifests');
  for (const name of readdirSync(folder).filter((one) => one.endsWith('.yaml'))) {
    const yaml = readFileSync(join(folder, name), 'utf8');
    const path = manifestCachePath(yaml);
    mkdirSync(dirname(path), { recursive: true });
    // Write and rename, so that a node that starts meanwhile never reads a partial file.
    writeFileSync(`${path}.${process.pid}`, manifestToJsonLines(yaml));
    renameSync(`${path}.${process.pid}`, path);
  }
}

/**
 * Builds the V8 code cache for a bundle. Without the cache each node spends 200 ms compiling at startup, until a leader
 * has exited and saved its compiled code.
 */
async function compileAhead(file: string): Promise<void> {
  const { COMPILE_AHEAD_FLAGS } = await import('./compile-ahead.ts');
  const { SERVER_V8_FLAGS } = await import('../src/local/processes.ts');
  const command = [
    ...SERVER_V8_FLAGS,
    ...COMPILE_AHEAD_FLAGS,
    '--no-warnings',
    join(PROGRAM_ROOT, '.build/compile-ahead.ts'),
    file,
  ];
  try {
    execFileSync(process.execPath, command, { stdio: 'ignore', env: { ...process.env, NODE_OPTIONS: '' } });
  } catch (error) {
    console.error(`kontiki: nodes start a little slower, since their code was not compiled ahead: ${String(error)}`);
  }
}

/** Returns the modification time of a path, or 0 if another process has removed it meanwhile. */
const madeMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;

if (currentBundleFolder() === undefined && existsSync(join(PROGRAM_ROOT, 'node_modules/esbuild')))
  await showingProgress('bundling the program, once after each change', keepJoined());

/**
 * The program `kontiki COMMAND`. Every node of a cluster runs `kontiki server`.
 * Read next: cli/cli.ts (the commands), host/host.ts (a node on a real machine), node/node.ts (what a node is made of).
 */
import { createRequire } from 'node:module';
import type { main as Main } from './cli/cli.ts';
import { enableOwnCompileCache } from './host/compile-cache.js';
import type { SaveCodeCache } from './host/compiled.ts';

// A V8 flag that is reset after startup. V8 accepts cached code only under the flags with which it was compiled,
// including the cache that Node ships for its own modules. This flag has already had its effect at process start and
// does not affect generated code, and resetting it saves compiling about a hundred Node modules.
const SPENT = '--initial-old-space-size';
if (process.execArgv.some((flag) => flag.startsWith(SPENT)))
  process.getBuiltinModule('node:v8').setFlagsFromString(`${SPENT}=0`);

// Modules loaded after this call come from the compile cache with their types already stripped, so no TypeScript
// module is imported statically above.
enableOwnCompileCache();
// A companion that must run without privileges gives them up first, and then starts again from the top of this file.
if (process.env['KONTIKI_CONFINE'] !== undefined)
  await (await import('./drivers/confinement/enter.ts')).enterConfinement();
const {
  preferAgentCommand,
  currentBundleFolder,
  BUNDLE_PATH_VARIABLE,
  commandBundleFile,
  TEST_CLUSTER_BUNDLE,
  FULL_BUNDLE_FILE,
} = await import('./local/bundles.ts');
const { COMMANDS } = await import('./cli/command-table.ts');
const args = preferAgentCommand(process.argv.slice(2));
const { main, keepCode } = await loadProgram(args[0]);
process.exitCode = await main(args, keepCode);

export interface KontikiProgram {
  main: typeof Main;
  /** Saves the compiled code to a cache. It is used for a node that has been leader, and for a throw-away cluster. */
  keepCode?: SaveCodeCache;
}

async function loadProgram(command = ''): Promise<KontikiProgram> {
  const bundle = COMMANDS[command]?.bundle ?? 'shared';
  const quick = commandBundleFile(bundle);
  if (quick !== undefined && bundle === TEST_CLUSTER_BUNDLE) return await loadCompiled(quick);
  if (quick !== undefined) return createRequire(import.meta.url)(quick) as KontikiProgram;
  const given = bundle === 'inherited' ? process.env[BUNDLE_PATH_VARIABLE] : undefined;
  const folder = bundle === 'none' ? undefined : (given ?? currentBundleFolder());
  if (folder === undefined) return await import('./cli/cli.ts');
  const { join } = await import('node:path');
  if (bundle !== 'server') {
    const { pathToFileURL } = await import('node:url');
    return (await import(pathToFileURL(join(folder, 'cli.js')).href)) as KontikiProgram;
  }
  process.env[BUNDLE_PATH_VARIABLE] = folder;
  return await loadCompiled(join(folder, FULL_BUNDLE_FILE));
}

async function loadCompiled(file: string): Promise<KontikiProgram> {
  // Imported lazily, because few commands need this module and the parts of Node that it loads.
  const { runWithCodeCache } = await import('./host/compiled.ts');
  const { exports, keepCode } = runWithCodeCache<KontikiProgram>(file);
  return { main: exports.main, keepCode };
}

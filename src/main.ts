/**
 * The program `kontiki COMMAND`. Every node of a cluster runs `kontiki server`.
 * Read next: cli/cli.ts (the commands), host/host.ts (a node on a real machine), node/node.ts (what a node is made of).
 */
import { createRequire, enableCompileCache } from 'node:module';
import type { main as Main } from './cli/cli.ts';
import type { KeepCode } from './host/compiled.ts';

// V8 takes compiled code only under the flags with which it was made, also the code that Node brings for its own modules. This flag has had its
// effect when the process began, and is no part of any code: without it a node's start compiles a hundred modules of Node less.
const SPENT = '--initial-old-space-size';
if (process.execArgv.some((flag) => flag.startsWith(SPENT)))
  process.getBuiltinModule('node:v8').setFlagsFromString(`${SPENT}=0`);

// Modules that are loaded after this come from the cache, without their types: so no other is named at the top.
enableCompileCache();
const { commandFor, joinedFolder, OF_NODE, quickFile, TEST_CLUSTER, WHOLE } = await import('./cli/joined.ts');
const args = commandFor(process.argv.slice(2));
const { main, keepCode } = await loadProgram(args[0]);
process.exitCode = await main(args, keepCode);

export interface Program {
  main: typeof Main;
  /** Saves the compiled code, for a node that has led or a throw-away cluster. */
  keepCode?: KeepCode;
}

async function loadProgram(command = ''): Promise<Program> {
  const quick = quickFile(command);
  if (quick !== undefined && command === TEST_CLUSTER) return await loadCompiled(quick);
  if (quick !== undefined) return createRequire(import.meta.url)(quick) as Program;
  // No node needs these commands, so .build/join.ts leaves them out, and they run from the sources.
  const isApart = ['sim', 'lab'].includes(command);
  // These would throw errors that the joined part does not recognize: each copy of the program has classes of its own.
  const companions = ['ingress', 'telemetry', 'agent', 'api-worker', 'controller-process'];
  const given = companions.includes(command) ? process.env[OF_NODE] : undefined;
  const folder = isApart ? undefined : (given ?? joinedFolder());
  if (folder === undefined) return await import('./cli/cli.ts');
  const { join } = await import('node:path');
  if (command !== 'server') {
    const { pathToFileURL } = await import('node:url');
    return (await import(pathToFileURL(join(folder, 'cli.js')).href)) as Program;
  }
  process.env[OF_NODE] = folder;
  return await loadCompiled(join(folder, WHOLE));
}

async function loadCompiled(file: string): Promise<Program> {
  // Few commands need it, and the parts of Node that it loads.
  const { runCompiled } = await import('./host/compiled.ts');
  const { exports, keepCode } = runCompiled<Program>(file);
  return { main: exports.main, keepCode };
}

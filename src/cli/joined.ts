/**
 * The program in a few joined files, from which src/main.ts loads it: reading its modules one by one is a large part of what the start of a node costs.
 * .build/join.ts makes them before `npm start` and `npm test`. They are used only while the sources are those that they were made
 * of.
 */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

// An import of these loads all that they export lazily, too: 5 ms in each command.
const { existsSync, readdirSync, readFileSync, statSync } = process.getBuiltinModule('node:fs');

export const ROOT = fileURLToPath(new URL('../../', import.meta.url));
export const JOINED = join(ROOT, '.cache/joined');
const SOURCES = ['src', 'actors'];
/** Editors keep files of their own beside the modules and write to them all the time. */
const MODULE = /\.(ts|c?js)$/;
/** Changes when a package changes. */
const LOCK = 'package-lock.json';
/**
 * The variable in which a node passes its bundle's location to its companion processes. They then run the same sources, and
 * need not scan them all, which takes 11 MB.
 */
export const OF_NODE = 'KONTIKI_JOINED';
/** The whole program in one file, for a node. The other commands read only the files that they need. */
export const WHOLE = 'whole.cjs';
/** Like a node, this command runs with the compiled code of an earlier start. */
export const TEST_CLUSTER = 'test-cluster';
/**
 * Commands that are bundled in one file: Node takes longer to find and link forty small modules than such a command takes to
 * run. The most frequent ones have a smaller bundle of their own, since each run reads the entire file.
 */
export const QUICK: Readonly<Record<string, readonly string[]>> = {
  quick: ['status', 'why', 'logs', 'changes', 'version'],
  further: [
    ...['member', 'transfer-leader', 'cluster-version', 'start', 'stop', 'kill-leader', 'join-token', 'token'],
    ...['access', 'certs', 'secrets', 'actors', 'kubeconfig', 'volume', 'backup'],
  ],
  local: ['up', 'down'],
  run: ['run'],
  [TEST_CLUSTER]: [TEST_CLUSTER],
  // A process beside a node. That for telemetry starts no faster from a file of its own.
  volumes: ['volumes'],
};

/** A hash that changes as soon as a module is changed, added or removed. To make it takes 30 ms, so only .build/join.ts does. */
export function stateOfSources(): string {
  let text = '';
  const add = (path: string): void => {
    text += `${seen(path).join(' ')}\n`;
  };
  for (const folder of SOURCES)
    for (const entry of readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true }))
      if (entry.isFile() && MODULE.test(entry.name)) add(`${entry.parentPath}/${entry.name}`);
  add(join(ROOT, LOCK));
  const { createHash } = process.getBuiltinModule('node:crypto');
  return createHash('sha1').update(text).digest('hex').slice(0, 16);
}

/** The program that `npm run build` makes brings its joined files with it, and its sources never change. */
export const RELEASED = 'released';

/** The folder with the joined files for the present sources; undefined when they were not made or this user may not read them. */
export const joinedFolder = (): string | undefined => folderWith(WHOLE);

/** A module as it is now. One that is being saved may be missing for a moment. */
export function seen(path: string): [path: string, size?: number, changedMs?: number] {
  const found = statSync(path, { throwIfNoEntry: false });
  return found === undefined ? [path] : [path, found.size, found.mtimeMs];
}

/** The file with a quick command; undefined as for `joinedFolder`. */
export function quickFile(command: string): string | undefined {
  const name = Object.keys(QUICK).find((one) => QUICK[one]?.includes(command));
  const file = `${name}.cjs`;
  const folder = name === undefined ? undefined : folderWith(file);
  return folder && join(folder, file);
}

/** The file that says of which modules a joined file was made. */
export const madeOf = (file: string): string => file.replace(/\.cjs$/, '.json');

/** Only the bundle's own modules are checked: a new one is used only once another imports it. */
function folderWith(file: string): string | undefined {
  if (!existsSync(JOINED)) return undefined;
  const released = join(JOINED, RELEASED);
  if (existsSync(join(released, file))) return released;
  const isOfNow = (folder: string): boolean => {
    const sources = join(JOINED, folder, madeOf(file));
    if (folder.startsWith('.') || !existsSync(sources)) return false;
    const text = readFileSync(sources, 'utf8');
    // A power cut leaves a new file empty.
    if (!text.endsWith(']')) return false;
    const known = JSON.parse(text) as ReturnType<typeof seen>[];
    return known.every((one) => seen(one[0]).join() === one.join());
  };
  const folder = readdirSync(JOINED).find(isOfNow);
  return folder === undefined ? undefined : join(JOINED, folder);
}

/** An agent's settings say what it is. */
const AGENT_SETTING = /^role:\s+(agent|'agent'|"agent")\s*(#.*)?$/m;

export const isAgentSettings = (file: string): boolean =>
  existsSync(file) && AGENT_SETTING.test(readFileSync(file, 'utf8'));

/**
 * A supervisor may start every node by `server`. An agent's own command loads less, and is taken where the file of settings shows at a glance
 * that this node is one.
 */
export function commandFor([command, ...rest]: string[]): string[] {
  if (command !== 'server') return command === undefined ? [] : [command, ...rest];
  const named = rest.flatMap((word, at) =>
    word === '--config' ? [rest[at + 1] ?? ''] : word.startsWith('--config=') ? [word.slice(9)] : [],
  );
  return [named.some(isAgentSettings) ? 'agent' : command, ...rest];
}

/**
 * Locates the bundles from which src/main.ts loads the program, because loading modules one by one is a large part of a
 * node's startup time. .build/join.ts builds the bundles before `npm start` and `npm test`. They are used only while
 * the sources are unchanged.
 */

// Node's modules are not imported, because an import also loads all their lazy exports, which costs 5 ms per command.
const { existsSync, readdirSync, readFileSync, statSync } = process.getBuiltinModule('node:fs');
const paths = process.getBuiltinModule('node:path');
const { fileURLToPath } = process.getBuiltinModule('node:url');

export const PROGRAM_ROOT = fileURLToPath(new URL('../../', import.meta.url));
export const BUNDLE_CACHE_DIRECTORY = paths.join(PROGRAM_ROOT, '.cache/joined');
const SOURCES = ['src', 'actors'];
/** Matches source modules, but not the temporary files that editors constantly write next to them. */
const MODULE = /\.(ts|c?js)$/;
/** The lock file, which changes whenever a dependency changes. */
const LOCK = 'package-lock.json';
/**
 * The environment variable through which a node passes its bundle's location to its helper processes. They then run the
 * same sources and need not scan them all, which would use 11 MB.
 */
export const BUNDLE_PATH_VARIABLE = 'KONTIKI_JOINED';
/** The bundle with the whole program, which nodes use. Other commands load only the files that they need. */
export const FULL_BUNDLE_FILE = 'whole.cjs';
/**
 * The bundles that hold a few commands in one file. Node.js takes longer to find and link forty small modules than such
 * a command takes to run. `quick` is only for the most frequent commands, since each run reads the entire file. The
 * telemetry process has no such bundle, because it would not start faster.
 */
export const SINGLE_FILE_BUNDLES = ['quick', 'further', 'local', 'run', 'test-cluster', 'volumes'] as const;
export type SingleFileBundle = (typeof SINGLE_FILE_BUNDLES)[number];
/** Like a server's, this bundle runs with the compiled code cached by an earlier start. */
export const TEST_CLUSTER_BUNDLE = 'test-cluster';

/** From where a command's code is loaded. */
export type CommandBundle =
  | SingleFileBundle
  /** The bundle that is split into many files, of which a command loads those that it needs. The usual choice. */
  | 'shared'
  /** The shared bundle of the node that started this process (BUNDLE_PATH_VARIABLE), so that both run the same code. */
  | 'inherited'
  /** FULL_BUNDLE_FILE. */
  | 'server'
  /** The source modules, for large commands that no node needs. */
  | 'none';

/**
 * Returns a hash that changes whenever a module is changed, added or removed. Computing it takes 30 ms, so only
 * .build/join.ts calls this.
 */
export function hashProgramSources(): string {
  let text = '';
  const add = (path: string): void => {
    text += `${fileFingerprint(path).join(' ')}\n`;
  };
  for (const folder of SOURCES)
    for (const entry of readdirSync(paths.join(PROGRAM_ROOT, folder), { recursive: true, withFileTypes: true }))
      if (entry.isFile() && MODULE.test(entry.name)) add(`${entry.parentPath}/${entry.name}`);
  add(paths.join(PROGRAM_ROOT, LOCK));
  const { createHash } = process.getBuiltinModule('node:crypto');
  return createHash('sha1').update(text).digest('hex').slice(0, 16);
}

/**
 * The name of the bundle folder in a release. `npm run build` ships the bundles with the program, whose sources never
 * change.
 */
export const RELEASE_BUNDLE_FOLDER = 'released';

/**
 * Returns the folder with the bundles of the current sources, or undefined if they were not built or this user cannot
 * read them.
 */
export const currentBundleFolder = (): string | undefined => folderWith(FULL_BUNDLE_FILE);

/**
 * Returns a module's path, size and modification time. Only the path is returned if the file is missing, as it briefly
 * may be while it is saved.
 */
export function fileFingerprint(path: string): [path: string, size?: number, changedMs?: number] {
  const found = statSync(path, { throwIfNoEntry: false });
  return found === undefined ? [path] : [path, found.size, found.mtimeMs];
}

function isUnchanged([path, size, changedMs]: ReturnType<typeof fileFingerprint>): boolean {
  const found = statSync(path, { throwIfNoEntry: false });
  return found?.size === size && found?.mtimeMs === changedMs;
}

/** Returns the path of a single-file bundle; undefined for other bundles, and if it is not current and readable. */
export function commandBundleFile(bundle: CommandBundle): string | undefined {
  const file = `${bundle}.cjs`;
  const folder = SINGLE_FILE_BUNDLES.some((one) => one === bundle) ? folderWith(file) : undefined;
  return folder && paths.join(folder, file);
}

/** Returns the name of the manifest that lists the modules from which a bundle was built. */
export const bundleManifestFile = (file: string): string => file.replace(/\.cjs$/, '.json');

/**
 * Finds the folder with an up-to-date version of a bundle. Only the bundle's own modules are checked, since a new
 * module matters only once an existing module imports it.
 */
function folderWith(file: string): string | undefined {
  if (!existsSync(BUNDLE_CACHE_DIRECTORY)) return undefined;
  const released = paths.join(BUNDLE_CACHE_DIRECTORY, RELEASE_BUNDLE_FOLDER);
  if (existsSync(paths.join(released, file))) return released;
  const isOfNow = (folder: string): boolean => {
    const sources = paths.join(BUNDLE_CACHE_DIRECTORY, folder, bundleManifestFile(file));
    if (folder.startsWith('.') || !existsSync(sources)) return false;
    const text = readFileSync(sources, 'utf8');
    // Reject an incomplete manifest, since a power failure can leave a new file empty.
    if (!text.endsWith(']')) return false;
    const known = JSON.parse(text) as ReturnType<typeof fileFingerprint>[];
    // Reject the bundles of a copied checkout, whose manifests still name the files of the original checkout.
    const ownSources = paths.join(PROGRAM_ROOT, 'src/');
    if (!known.some(([path]) => path.startsWith(ownSources))) return false;
    return known.every(isUnchanged);
  };
  const folder = readdirSync(BUNDLE_CACHE_DIRECTORY).find(isOfNow);
  return folder === undefined ? undefined : paths.join(BUNDLE_CACHE_DIRECTORY, folder);
}

/** Matches the line `role: agent` in a settings file. */
const AGENT_SETTING = /^role:\s+(agent|'agent'|"agent")\s*(#.*)?$/m;

export const isAgentSettingsFile = (file: string): boolean =>
  existsSync(file) && AGENT_SETTING.test(readFileSync(file, 'utf8'));

/**
 * Turns the `server` command into `agent` if a quick scan of the settings file shows that the node is an agent. A
 * supervisor may start every node with `server`, but the `agent` command loads less code.
 */
export function preferAgentCommand([command, ...rest]: string[]): string[] {
  if (command !== 'server') return command === undefined ? [] : [command, ...rest];
  const named = rest.flatMap((word, at) =>
    word === '--config' ? [rest[at + 1] ?? ''] : word.startsWith('--config=') ? [word.slice(9)] : [],
  );
  return [named.some(isAgentSettingsFile) ? 'agent' : command, ...rest];
}

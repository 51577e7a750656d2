/** Bundles the modules of the program into a few files, which load faster (src/local/bundles.ts). */
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type BuildOptions, type Metafile, type Plugin } from 'esbuild';
import {
  type CommandBundle,
  FULL_BUNDLE_FILE,
  SINGLE_FILE_BUNDLES,
  type SingleFileBundle,
  TEST_CLUSTER_BUNDLE,
} from '../src/local/bundles.ts';
import { COMMANDS } from '../src/cli/command-table.ts';
import { noticesOfBundles, writeNotices } from './notices.ts';

/** Returns the modules of the commands in these bundles, as the alternatives of a pattern: `commands/ui|commands/image`. */
function commandModules(...bundles: CommandBundle[]): string {
  const commands = Object.entries(COMMANDS).filter(([, { bundle }]) => bundles.includes(bundle));
  const modules = commands.map(([name, { run }]) => {
    const module = /import\('\.\/([\w/-]+)\.ts'\)/.exec(String(run))?.[1];
    if (module === undefined) throw new Error(`'run' of the command ${name} must import its module by a literal path`);
    return module;
  });
  return modules.join('|');
}

/** Returns a pattern for the modules left out of a bundle that contains only its own commands. */
const apartFrom = (bundle: CommandBundle): RegExp =>
  new RegExp(`^\\./(?!(${commandModules(bundle)})\\.)(agent|(sim|lab|commands(/\\w+)?)/[\\w-]+)\\.(ts|js)$`);
/**
 * Matches the modules left out of the server bundle. A server needs no other command, and unused source text would stay
 * in its memory.
 */
const APART = apartFrom('server');
/** Matches the modules left out of the shared bundle. */
const APART_OR_NODE = new RegExp(`^\\./(${commandModules('server', 'none')})\\.(ts|js)$`);
/**
 * Matches every import that `APART`, `APART_OR_NODE` or a pattern from `apartFrom` can match. It serves as the esbuild
 * plugin's filter, because each call of a plugin costs more than bundling a module.
 */
const MAYBE_APART = /^\.\/(agent|(sim|lab|commands(\/\w+)?)\/[\w-]+)\.(ts|js)$/;
/**
 * The line length at which bundles are wrapped. Without white space the program takes a quarter less memory, and with
 * wrapping a stack trace still names the function and a usable line.
 */
const LINE_CHARS = 160;
// Turn off esbuild's garbage collection up to a memory limit. Collection is a third of esbuild's work, and esbuild
// exits before memory use matters.
process.env['GOGC'] ??= 'off';
process.env['GOMEMLIMIT'] ??= '512MiB';

/** The function wrapper that Node.js puts around CommonJS modules. */
const WRAPPING = ['(function (exports, require, module, __filename, __dirname) {', '})'];

export interface BundleOptions {
  /** The folder that contains `src` and `actors`. */
  root: string;
  /** The output folder for the bundles. */
  into: string;
  /** True if the bundles will run from another location that has the same folder layout. */
  isMoved?: boolean;
}

/**
 * Builds all bundles, and returns the source modules of each. The list for the whole program includes the modules of
 * the other commands.
 */
export async function bundleModules(joining: BundleOptions): Promise<Map<string, string[]>> {
  const { into, isMoved = false } = joining;
  const setup = setupOf(joining);
  const others = await build({
    ...setup.common,
    outdir: into,
    splitting: true,
    format: 'esm',
    plugins: [
      ownPlaces(APART_OR_NODE, setup.placed, isMoved ? { into, here: 'import.meta.url' } : undefined),
      lazyHttp,
      lazyYaml,
    ],
    // CommonJS packages need `require`.
    banner: {
      js: "import { createRequire as makeRequire } from 'node:module'; const require = makeRequire(import.meta.url);",
    },
  });
  const ofWhole = await joinScript(setup, FULL_BUNDLE_FILE, [setup.without(APART)]);
  /** Lists the source files of the given bundles. package-lock.json stands for all npm packages. */
  const modulesOf = (...made: readonly Metafile[]): string[] => {
    const own = new Set(
      made.flatMap(({ inputs }) => Object.keys(inputs)).filter((path) => /^(src|actors)\//.test(path)),
    );
    return [...own, 'package-lock.json'].map((path) => join(joining.root, path));
  };
  const joined = new Map([[FULL_BUNDLE_FILE, modulesOf(ofWhole, others.metafile)]]);
  const builds = [others.metafile, ofWhole];
  for (const name of SINGLE_FILE_BUNDLES) {
    const metafile = await joinQuick(setup, name);
    builds.push(metafile);
    joined.set(`${name}.cjs`, modulesOf(metafile));
  }
  // The bundles of a checkout are only a cache.
  if (isMoved) writeNotices(into, noticesOfBundles(builds, joining.root));
  return joined;
}

/** Builds only the named bundles. All other commands then run from their source modules. */
export async function bundleQuickCommands(joining: BundleOptions, names: readonly SingleFileBundle[]): Promise<void> {
  const setup = setupOf(joining);
  const builds = await Array.fromAsync(names, (name) => joinQuick(setup, name));
  writeNotices(joining.into, noticesOfBundles(builds, joining.root));
}

type Setup = ReturnType<typeof setupOf>;

function setupOf({ root, into, isMoved = false }: BundleOptions) {
  mkdirSync(into, { recursive: true });
  const extension = isMoved ? 'js' : 'ts';
  const placed = modulesWithPlace(root, extension);
  const common = {
    entryPoints: [join(root, `src/cli/cli.${extension}`)],
    bundle: true,
    platform: 'node',
    target: 'node26',
    logLevel: 'error',
    metafile: true,
    absWorkingDir: root,
    minifyWhitespace: true,
    lineLimit: LINE_CHARS,
    // These packages load their own files, including native addons, relative to where npm installed them.
    external: ['acme-client', 'dockerode', '@grpc/*', '@kubernetes/client-node'],
    // Disable msgpackr's native addon: loading it delays the start of each process, and it decodes small frames no
    // faster.
    define: { 'process.env.MSGPACKR_NATIVE_ACCELERATION_DISABLED': '"true"' },
  } satisfies BuildOptions;
  // Avoid `require` here: a module may declare a constant of that name and initialize it from its own URL.
  const here = "process.getBuiltinModule('node:url').pathToFileURL(__filename).href";
  const without = (apart: RegExp): Plugin => ownPlaces(apart, placed, isMoved ? { into, here } : undefined);
  return { into, placed, common, without };
}

/** Builds a bundle in the format that `runWithCodeCache` loads (src/host/compiled.ts). */
async function joinScript({ into, common }: Setup, file: string, plugins: Plugin[]): Promise<Metafile> {
  const [before = '', after = ''] = WRAPPING;
  const { outputFiles, metafile } = await build({
    ...common,
    write: false,
    format: 'cjs',
    plugins,
    banner: { js: before },
    footer: { js: after },
  });
  // Escape non-ASCII characters: V8 stores an ASCII string in half the memory.
  const text = outputFiles[0]?.text.replaceAll(/[^\0-\x7f]/g, (letter) => `\\u${hex(letter)}`) ?? '';
  writeFileSync(join(into, file), text);
  return metafile;
}

async function joinQuick(setup: Setup, name: SingleFileBundle): Promise<Metafile> {
  const { into, common } = setup;
  const plugins = [setup.without(apartFrom(name)), lazyYaml];
  if (name === TEST_CLUSTER_BUNDLE) return await joinScript(setup, `${name}.cjs`, plugins);
  const { metafile } = await build({
    ...common,
    outfile: join(into, `${name}.cjs`),
    format: 'cjs',
    // The volume process always uses gRPC, and loads the library's hundred files in a third of the time when they are
    // bundled.
    external: common.external.filter((one) => name !== 'volumes' || one !== '@grpc/*'),
    plugins,
  });
  return metafile;
}

/**
 * An esbuild plugin that loads node:http with `require`. An ES import evaluates all exports, and the WebSocket export
 * loads a whole HTTP client, which costs each process 80 ms and 4 MB. With `require`, an export is evaluated only when
 * it is used.
 */
const lazyHttp: Plugin = {
  name: 'lazy-http',
  setup(building) {
    building.onResolve({ filter: /^(node:)?http$/ }, ({ kind }) =>
      kind === 'import-statement' ? { path: 'node:http', namespace: 'required' } : undefined,
    );
    building.onLoad({ filter: /./, namespace: 'required' }, ({ path }) => ({
      contents: `module.exports = require('${path}');`,
      loader: 'js',
    }));
  },
};

/** The exports of the yaml package that the sources use. Capitalized names are classes. */
const OF_YAML = [
  'parse',
  'parseDocument',
  'parseAllDocuments',
  'stringify',
  'isAlias',
  'isMap',
  'isPair',
  'isScalar',
  'isSeq',
  'Document',
  'Composer',
  'Lexer',
  'LineCounter',
  'Parser',
  'visit',
];

/**
 * An esbuild plugin that loads the yaml package on first use. Few commands actually parse YAML, and loading the package
 * takes a sixth of the run time of a short command.
 */
const lazyYaml: Plugin = {
  name: 'lazy-yaml',
  setup(building) {
    building.onResolve({ filter: /^yaml$/ }, ({ path, kind }) =>
      kind === 'import-statement' ? { path, namespace: 'lazy-yaml' } : undefined,
    );
    building.onLoad({ filter: /./, namespace: 'lazy-yaml' }, () => ({
      contents: OF_YAML.map((name) => {
        const call = /^[A-Z]/.test(name) ? `new (require('yaml').${name})` : `require('yaml').${name}`;
        return `export function ${name}(...given) { return ${call}(...given); }`;
      }).join('\n'),
      loader: 'js',
      resolveDir: import.meta.dirname,
    }));
  },
};

/** Returns a pattern that matches the modules that use `import.meta.url`. */
function modulesWithPlace(root: string, extension: string): RegExp {
  const names = globSync(`{src,actors}/**/*.${extension}`, { cwd: root }).filter((path) =>
    readFileSync(join(root, path), 'utf8').includes('import.meta.url'),
  );
  return new RegExp(`/(${names.join('|').replaceAll('.', '\\.')})$`);
}

/**
 * An esbuild plugin that keeps the `apart` modules out of the bundle and gives bundled modules their original
 * `import.meta.url`. `here` is the expression for the bundle's URL, against which module URLs are resolved if the
 * bundle is moved.
 */
const ownPlaces = (apart: RegExp, placed: RegExp, moved?: { into: string; here: string }): Plugin => ({
  name: 'own-places',
  setup(building) {
    building.onResolve({ filter: MAYBE_APART }, ({ path, resolveDir, kind }) => {
      if (kind !== 'dynamic-import' || !apart.test(path)) return undefined;
      const place = resolve(resolveDir, path);
      const told = moved === undefined ? pathToFileURL(place).href : relative(moved.into, place);
      return { path: told, external: true };
    });
    building.onLoad({ filter: placed }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replaceAll('import.meta.url', addressOf(path, moved)),
      loader: path.endsWith('.ts') ? 'ts' : 'js',
    }));
  },
});

/** Returns the expression that replaces `import.meta.url` in a bundled module. */
function addressOf(path: string, moved: { into: string; here: string } | undefined): string {
  if (moved === undefined) return JSON.stringify(pathToFileURL(path).href);
  return `new URL(${JSON.stringify(relative(moved.into, path))}, ${moved.here}).href`;
}

const hex = (letter: string): string => letter.charCodeAt(0).toString(16).padStart(4, '0');

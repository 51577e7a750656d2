/** Joins the modules of the program into a few files, which load faster (src/cli/joined.ts). */
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type BuildOptions, type Metafile, type Plugin } from 'esbuild';
import { QUICK, TEST_CLUSTER, WHOLE } from '../src/cli/joined.ts';

/** A server needs no other command; what it does not need is text that it would keep in memory. */
const APART = /^\.\/(agent|sim\/sim|lab\/lab|commands\/(?!server\.)[\w-]+)\.(ts|js)$/;
/** Other commands need neither a server nor the simulator and the laboratory, whose processes run from their own modules. */
const APART_OR_NODE = /^\.\/(sim\/sim|lab\/lab|commands\/server)\.(ts|js)$/;
/** A file with quick commands has no others. Some of them lie in the module `lifecycle`. */
const apartFrom = (commands: readonly string[]): RegExp => {
  const modules = commands.map((name) => (name === 'start' ? 'lifecycle' : name)).join('|');
  return new RegExp(`^\\./(sim|lab|commands)/(?!(${modules})\\.)[\\w-]+\\.(ts|js)$`);
};
/** All that one of these may name. esbuild asks a plugin only for what its filter finds, since each question costs more than a module. */
const MAYBE_APART = /^\.\/(agent|(sim|lab|commands)\/[\w-]+)\.(ts|js)$/;
/**
 * Longer lines are broken where they can be. Without white space the program takes a quarter less memory, and a stack trace still names
 * the function and a line that somebody can find.
 */
const LINE_CHARS = 160;
// esbuild ends before memory matters: up to this size it need not collect garbage, which is a third of its work.
process.env['GOGC'] ??= 'off';
process.env['GOMEMLIMIT'] ??= '512MiB';

/** As Node wraps modules in the older form. */
const WRAPPING = ['(function (exports, require, module, __filename, __dirname) {', '})'];

export interface Joining {
  /** Folder with `src` and `actors`. */
  root: string;
  /** Folder for the joined files. */
  into: string;
  /** The files will be run from another place, which has the same folders. */
  isMoved?: boolean;
}

/** The result is, for each joined file, the modules of which it is made; for the whole program also those of the other commands. */
export async function joinModules(joining: Joining): Promise<Map<string, string[]>> {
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
    // Packages in the older form of modules ask for it.
    banner: {
      js: "import { createRequire as makeRequire } from 'node:module'; const require = makeRequire(import.meta.url);",
    },
  });
  const ofWhole = await joinScript(setup, WHOLE, [setup.without(APART)]);
  /** The packages change with their list. */
  const modulesOf = (...made: readonly Metafile[]): string[] => {
    const own = new Set(
      made.flatMap(({ inputs }) => Object.keys(inputs)).filter((path) => /^(src|actors)\//.test(path)),
    );
    return [...own, 'package-lock.json'].map((path) => join(joining.root, path));
  };
  const joined = new Map([[WHOLE, modulesOf(ofWhole, others.metafile)]]);
  for (const name of Object.keys(QUICK)) joined.set(`${name}.cjs`, modulesOf(await joinQuick(setup, name)));
  return joined;
}

/** Only these files of QUICK. All other commands then run from their modules. */
export async function joinOnly(joining: Joining, names: readonly string[]): Promise<void> {
  const setup = setupOf(joining);
  for (const name of names) await joinQuick(setup, name);
}

type Setup = ReturnType<typeof setupOf>;

function setupOf({ root, into, isMoved = false }: Joining) {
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
    // These packages find their own files, native ones among them, only where npm has put them.
    external: ['acme-client', 'dockerode', '@grpc/*', '@kubernetes/client-node'],
    // msgpackr without its native part: each process would wait for it at its start, and small frames are decoded no faster with it.
    define: { 'process.env.MSGPACKR_NATIVE_ACCELERATION_DISABLED': '"true"' },
  } satisfies BuildOptions;
  // Not by `require`: a module may have a constant of that name, and asks for its own address to make it.
  const here = "process.getBuiltinModule('node:url').pathToFileURL(__filename).href";
  const without = (apart: RegExp): Plugin => ownPlaces(apart, placed, isMoved ? { into, here } : undefined);
  return { into, placed, common, without };
}

/** A file for `runCompiled` (src/host/compiled.ts). */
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
  // V8 keeps a text of plain letters in half the room.
  const text = outputFiles[0]?.text.replaceAll(/[^\0-\x7f]/g, (letter) => `\\u${hex(letter)}`) ?? '';
  writeFileSync(join(into, file), text);
  return metafile;
}

async function joinQuick(setup: Setup, name: string): Promise<Metafile> {
  const { into, common } = setup;
  const plugins = [setup.without(apartFrom(QUICK[name] ?? [])), lazyYaml];
  if (name === TEST_CLUSTER) return await joinScript(setup, `${name}.cjs`, plugins);
  const { metafile } = await build({
    ...common,
    outfile: join(into, `${name}.cjs`),
    format: 'cjs',
    // The process for volumes speaks gRPC in any case, and finds the library's hundred files in a third of the time when they are one.
    external: common.external.filter((one) => name !== 'volumes' || one !== '@grpc/*'),
    plugins,
  });
  return metafile;
}

/**
 * An import of node:http reads all that it exports, and with its WebSocket Node loads a whole client for HTTP, which takes 80 ms and 4 MB
 * in each process. Nothing is read before it is used where the module is required.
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

/** What the sources use of the package yaml; names with a capital are classes. */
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
  'LineCounter',
  'visit',
];

/** Many commands can read YAML, and few have to: the package takes a sixth of the time of a short command. */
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

/** Finds the modules that ask for their own address. */
function modulesWithPlace(root: string, extension: string): RegExp {
  const names = globSync(`{src,actors}/**/*.${extension}`, { cwd: root }).filter((path) =>
    readFileSync(join(root, path), 'utf8').includes('import.meta.url'),
  );
  return new RegExp(`/(${names.join('|').replaceAll('.', '\\.')})$`);
}

/** `here` is the expression for the address of a joined file, from which the modules' places are found after a move. */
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

/** The expression that gives a module its own address, as `import.meta.url` does where the module is a file. */
function addressOf(path: string, moved: { into: string; here: string } | undefined): string {
  if (moved === undefined) return JSON.stringify(pathToFileURL(path).href);
  return `new URL(${JSON.stringify(relative(moved.into, path))}, ${moved.here}).href`;
}

const hex = (letter: string): string => letter.charCodeAt(0).toString(16).padStart(4, '0');

/**
 * Builds dist/, which the npm package of Kontiki runs, because Node.js does not strip types below node_modules. Every
 * file keeps its path and line numbers; types are replaced by blanks, and .ts becomes .js. With `--unless-made`, a
 * dist/ built from the same sources is reused.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import {
  BUNDLE_CACHE_DIRECTORY,
  PROGRAM_ROOT,
  RELEASE_BUNDLE_FOLDER,
  TEST_CLUSTER_BUNDLE,
} from '../src/local/bundles.ts';
import { findProgramCommit } from '../src/host/commit.ts';
import { manifestToJsonLines } from '../src/host/manifests.ts';
import { bundleQuickCommands } from './bundling.ts';
import { noticesOfDefinitions } from './definition-notices.ts';
import { COPIED_FILES, MODULES_MOVED_TO_TESTS, RENAMED_MODULES, REUSED_PATHS } from './former-modules.ts';
import { noticeOfPackage, NOTICES_FILE, readNotices, writeNotices } from './notices.ts';

const TARGET = 'dist';
const FOR_BROWSERS = /^src\/(page|lab\/playground\/worker)/;
const MANIFEST = /^cluster-config\/manifests\/.*\.yaml$/;
/** Matches the experiment files, whose commands also contain module paths. */
const EXPERIMENT = /^cluster-config\/experiments\/operators\/.*\.yaml$/;
/** Matches the modules of the examples, which people read and copy. They are shipped with their types as well. */
const EXAMPLE_MODULE = /^cluster-config\/experiments\/.*\.ts$/;
/** The files and folders from which dist/ is built. */
const SOURCES = ['src', 'actors', 'cluster-config', '.build', 'package.json', 'package-lock.json'];
/** The texts for `kubectl explain`, which ensure-modules generates if it can. */
const TEXTS = '.cache/descriptions.json';
/** The file that records the hash of the sources from which dist/ was built. */
const MADE_OF = '.cache/packaged';
/** Matches the path of one of the project's modules in an import or a URL. */
const OWN_MODULE = /(['"])((?:\.{1,2}|#src|#actors)\/[^'"\n]+)\.ts\1/g;

const state = stateOf([...SOURCES, ...Object.values(MODULES_MOVED_TO_TESTS), TEXTS]);
const isMade = existsSync(TARGET) && existsSync(MADE_OF) && readFileSync(MADE_OF, 'utf8') === state;
if (isMade && process.argv.includes('--unless-made')) process.exit();
rmSync(MADE_OF, { force: true });
rmSync(TARGET, { recursive: true, force: true });
for (const folder of ['src', 'actors', 'cluster-config']) {
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    // Browsers get the built pages, and not their sources.
    if (!entry.isFile() || FOR_BROWSERS.test(entry.parentPath)) continue;
    const source = join(entry.parentPath, entry.name);
    const target = join(TARGET, source);
    mkdirSync(dirname(target), { recursive: true });
    if (MANIFEST.test(source))
      writeFileSync(target.replace(/yaml$/, 'jsonl'), manifestToJsonLines(readFileSync(source, 'utf8')));
    else if (EXPERIMENT.test(source))
      writeFileSync(target, readFileSync(source, 'utf8').replaceAll(/(?<=\[node, \w+)\.ts/g, '.js'));
    else if (!source.endsWith('.ts')) cpSync(source, target);
    else writeModule(source, readFileSync(source, 'utf8'));
    if (EXAMPLE_MODULE.test(source)) cpSync(source, target);
  }
}
const exportsOf = (modules) => modules.map((module) => `export * from '#${module}';\n`).join('');
for (const [former, modules] of Object.entries(RENAMED_MODULES)) writeModule(former, exportsOf(modules));
for (const [former, file] of Object.entries(COPIED_FILES)) cpSync(file, join(TARGET, former));
for (const [path, modules] of Object.entries(REUSED_PATHS))
  writeModule(path, readFileSync(path, 'utf8') + exportsOf(modules));
for (const [former, module] of Object.entries(MODULES_MOVED_TO_TESTS))
  writeModule(former, readFileSync(module, 'utf8'));
writeFileSync(join(TARGET, 'src/commit.txt'), `${findProgramCommit() ?? ''}\n`);
// Ship a libatomic for machines that lack one (src/kontiki.js).
for (const [file, folder] of [
  ['.build/atomic.b64', '.cache/lib'],
  ['.build/atomic-arm64.b64', '.cache/lib/arm64'],
]) {
  mkdirSync(join(TARGET, folder), { recursive: true });
  writeFileSync(join(TARGET, folder, 'libatomic.so.1'), Buffer.from(readFileSync(file, 'utf8'), 'base64'));
}
cpSync('.build/start.sh', join(TARGET, 'start.sh'));
execFileSync(process.execPath, ['.build/page.ts', join(TARGET, 'dashboard'), '--packed'], { stdio: 'inherit' });
// Its notices are merged with the others below.
const playgroundNotices = join(TARGET, NOTICES_FILE);
execFileSync(process.execPath, ['.build/playground.ts', join(TARGET, 'playground.html'), playgroundNotices], {
  stdio: 'inherit',
});
if (existsSync(TEXTS)) cpSync(TEXTS, join(TARGET, TEXTS));
const { type, imports } = JSON.parse(readFileSync('package.json', 'utf8'));
writeFileSync(join(TARGET, 'package.json'), `${JSON.stringify({ type, imports }, undefined, 2)}\n`);
// Bundle `run`, because every test suite waits for its cluster to start and loading modules one by one is slow.
const bundles = resolve(TARGET, BUNDLE_CACHE_DIRECTORY.slice(PROGRAM_ROOT.length), RELEASE_BUNDLE_FOLDER);
await bundleQuickCommands({ root: resolve(TARGET), into: bundles, isMoved: true }, ['run', TEST_CLUSTER_BUNDLE]);
writeNotices(TARGET, [
  ...[join(bundles, NOTICES_FILE), playgroundNotices, ...globSync(`${TARGET}/dashboard/notices-*.txt`)].flatMap(
    readNotices,
  ),
  ...noticesOfDefinitions(TARGET),
  ...(existsSync(TEXTS) ? [noticeOfPackage('node_modules/@kubernetes/client-node')] : []),
]);
mkdirSync(dirname(MADE_OF), { recursive: true });
writeFileSync(MADE_OF, state);

function writeModule(path, typeScript) {
  const target = join(TARGET, path.replace(/\.ts$/, '.js'));
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(target, stripTypeScriptTypes(typeScript).replaceAll(OWN_MODULE, '$1$2.js$1'));
}

/** Returns a hash of the commit and of the contents of these files and folders. */
function stateOf(paths) {
  const hash = createHash('sha256').update(`${findProgramCommit()}\n`);
  for (const path of paths.filter((one) => existsSync(one))) {
    const files = statSync(path).isDirectory()
      ? readdirSync(path, { recursive: true, withFileTypes: true })
          .filter((entry) => entry.isFile())
          .map((entry) => join(entry.parentPath, entry.name))
          .toSorted()
      : [path];
    for (const file of files) hash.update(`${file}\n`).update(createHash('sha256').update(readFileSync(file)).digest());
  }
  return hash.digest('hex');
}

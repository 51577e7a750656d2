/**
 * Makes dist/, which is what an npm package of Kontiki runs: Node strips no types below node_modules. Every file keeps its place
 * and its lines; only the types are blanked, and .ts becomes .js. With `--unless-made` a dist/ of the same sources stays.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import { JOINED, RELEASED, ROOT, TEST_CLUSTER } from '../src/cli/joined.ts';
import { commitOf } from '../src/host/commit.ts';
import { linesOf } from '../src/host/manifests.ts';
import { joinOnly } from './joining.ts';

const TARGET = 'dist';
const PAGE = 'src/page';
const MANIFEST = /^cluster-config\/manifests\/.*\.yaml$/;
/** The commands in these name modules, too. */
const EXPERIMENT = /^cluster-config\/experiments\/operators\/.*\.yaml$/;
/** All that it is made of. */
const SOURCES = ['src', 'actors', 'cluster-config', '.build', 'package.json', 'package-lock.json'];
/** Texts for 'kubectl explain', which ensure-modules makes where it can. */
const TEXTS = '.cache/descriptions.json';
/** Names the state of the sources that dist/ was made of. */
const MADE_OF = '.cache/packaged';
/** A module of ours, named in an import or a URL. */
const OWN_MODULE = /(['"])((?:\.{1,2}|#src|#actors)\/[^'"\n]+)\.ts\1/g;

const state = stateOf([...SOURCES, TEXTS]);
const isMade = existsSync(TARGET) && existsSync(MADE_OF) && readFileSync(MADE_OF, 'utf8') === state;
if (isMade && process.argv.includes('--unless-made')) process.exit();
rmSync(MADE_OF, { force: true });
rmSync(TARGET, { recursive: true, force: true });
for (const folder of ['src', 'actors', 'cluster-config']) {
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    // Browsers get it built.
    if (!entry.isFile() || entry.parentPath.startsWith(PAGE)) continue;
    const source = join(entry.parentPath, entry.name);
    const target = join(TARGET, source);
    mkdirSync(dirname(target), { recursive: true });
    if (MANIFEST.test(source)) writeFileSync(target.replace(/yaml$/, 'jsonl'), linesOf(readFileSync(source, 'utf8')));
    else if (EXPERIMENT.test(source))
      writeFileSync(target, readFileSync(source, 'utf8').replaceAll(/(?<=\[node, \w+)\.ts/g, '.js'));
    else if (!source.endsWith('.ts')) cpSync(source, target);
    else {
      const code = stripTypeScriptTypes(readFileSync(source, 'utf8'));
      writeFileSync(target.replace(/\.ts$/, '.js'), code.replaceAll(OWN_MODULE, '$1$2.js$1'));
    }
  }
}
writeFileSync(join(TARGET, 'src/commit.txt'), `${commitOf() ?? ''}\n`);
// For a machine without libatomic (src/kontiki.js).
for (const [file, folder] of [
  ['.build/atomic.b64', '.cache/lib'],
  ['.build/atomic-arm64.b64', '.cache/lib/arm64'],
]) {
  mkdirSync(join(TARGET, folder), { recursive: true });
  writeFileSync(join(TARGET, folder, 'libatomic.so.1'), Buffer.from(readFileSync(file, 'utf8'), 'base64'));
}
cpSync('.build/start.sh', join(TARGET, 'start.sh'));
execFileSync(process.execPath, ['.build/page.ts', join(TARGET, 'dashboard'), '--packed'], { stdio: 'inherit' });
if (existsSync(TEXTS)) cpSync(TEXTS, join(TARGET, TEXTS));
const { type, imports } = JSON.parse(readFileSync('package.json', 'utf8'));
writeFileSync(join(TARGET, 'package.json'), `${JSON.stringify({ type, imports }, undefined, 2)}\n`);
// Every test suite waits for the start of its cluster, so `run` does not load its modules one by one.
await joinOnly({ root: resolve(TARGET), into: resolve(TARGET, JOINED.slice(ROOT.length), RELEASED), isMoved: true }, [
  'run',
  TEST_CLUSTER,
]);
mkdirSync(dirname(MADE_OF), { recursive: true });
writeFileSync(MADE_OF, state);

/** A hash of the commit and of all that is in these files and folders. */
function stateOf(paths) {
  const hash = createHash('sha256').update(`${commitOf()}\n`);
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

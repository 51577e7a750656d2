/**
 * `npm run build [-- x64|arm64 …]`: writes to build/, for each platform, the whole program with its Node in one executable file, and
 * the same as a Debian package, and for the platform of this machine as a container image. .build/one-file.sh is the head of the
 * executable and says how it starts. `--quick` compresses nothing and takes the packages that are installed here, `--into DIR` names another
 * folder.
 */
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  globSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { commitOf } from '../src/host/commit.ts';
import { JOINED, RELEASED, WHOLE } from '../src/cli/joined.ts';
import { NODE_FLAGS } from '../src/cli/local/processes.ts';
import { AHEAD_FLAGS } from './compile-ahead.ts';
import { debianPackage } from './debian.ts';
import { canMakeImage, containerImage } from './image.ts';
import { joinModules } from './joining.ts';
import { bringPackages } from './packages.ts';
import { appendFiles, packFolder } from './packing.ts';

const ROOT = fileURLToPath(new URL('../', import.meta.url));
const { values, positionals: wanted } = parseArgs({
  allowPositionals: true,
  options: { quick: { type: 'boolean', default: false }, into: { type: 'string', default: join(ROOT, 'build') } },
});
const TARGET = resolve(values.into);
export const ARCHITECTURES = { x64: 'x86_64', arm64: 'aarch64' } as const;
export type Architecture = keyof typeof ARCHITECTURES;
/** Parts of packages that no program reads, for `find`. */
const UNREAD_FOLDERS = ['-regextype', 'posix-extended', '-regex', '.*/(tests?|docs|examples?)'];
const UNREAD_FILES = [
  ...['-regextype', 'posix-extended', '-regex', String.raw`.*\.(md|map|markdown|d\.[mc]?ts|flow|tsbuildinfo)`],
  // Whoever gives a program on has to give its licenses, too.
  ...['-not', '-iregex', '.*(licen[cs]e|notice|copying)[^/]*'],
];

const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
const commit = (commitOf() ?? 'unknown').slice(0, 8);

/** The folders `bin`, `lib` and `app` of a release. */
async function stage(architecture: Architecture): Promise<string> {
  const folder = join(TARGET, `.${architecture}`);
  const app = join(folder, 'app');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  // By cp: Node looks at each file several times, and takes as long as for all else here.
  execFileSync('cp', ['-a', join(ROOT, 'dist'), app]);
  const isOwn = process.platform === 'linux' && process.arch === architecture;
  if (values.quick && isOwn) bringPackages(folder);
  else installPackages(architecture, folder);
  const packages = join(folder, 'node_modules');
  mkdirSync(join(folder, 'bin'));
  renameSync(join(packages, `node-linux-${architecture}/bin/node`), join(folder, 'bin/node'));
  chmodSync(join(folder, 'bin/node'), 0o755);
  for (const name of [...globSync('node-{linux,bin}-*', { cwd: packages }), '.bin', '.package-lock.json'])
    rmSync(join(packages, name), { recursive: true, force: true });
  // By find: to look for thousands of files and to remove them one by one takes Node seconds.
  execFileSync('find', [packages, '-type', 'd', ...UNREAD_FOLDERS, '-prune', '-exec', 'rm', '-r', '{}', '+']);
  execFileSync('find', [packages, '-type', 'f', ...UNREAD_FILES, '-delete']);
  renameSync(packages, join(app, 'node_modules'));
  // For a machine without libatomic (.build/atomic.c).
  const own = join(app, '.cache/lib', architecture === 'x64' ? '' : architecture, 'libatomic.so.1');
  cpSync(own, join(folder, 'lib/libatomic.so.1'));
  rmSync(join(app, '.cache/lib'), { recursive: true, force: true });
  const joined = join(app, JOINED.slice(ROOT.length), RELEASED);
  await joinModules({ root: app, into: joined, isMoved: true });
  // Another platform's Node does not run here: its first start compiles.
  if (isOwn)
    execFileSync(
      join(folder, 'bin/node'),
      [...NODE_FLAGS, ...AHEAD_FLAGS, '--no-warnings', join(ROOT, '.build/compile-ahead.ts'), join(joined, WHOLE)],
      { stdio: 'ignore', env: { ...process.env, NODE_OPTIONS: '', LD_LIBRARY_PATH: join(folder, 'lib') } },
    );
  return folder;
}

/** The packages that a user gets, for that platform: npm leaves out the others' native parts. */
function installPackages(architecture: Architecture, folder: string): void {
  const files = ['package.json', 'package-lock.json', '.npmrc'];
  for (const file of files) cpSync(join(ROOT, file), join(folder, file));
  const install = ['ci', '--omit=dev', '--ignore-scripts', '--prefer-offline', '--loglevel=error'];
  execFileSync('npm', [...install, '--os=linux', `--cpu=${architecture}`, '--libc=glibc'], {
    cwd: folder,
    stdio: 'inherit',
  });
  for (const file of files) rmSync(join(folder, file));
}

async function executable(architecture: Architecture, folder: string): Promise<string> {
  const payload = join(TARGET, `.payload-${architecture}`);
  const hash = await packFolder(folder, payload, values.quick);
  const told: Record<string, string> = {
    VERSION: `${version}+${commit}`,
    MACHINE: ARCHITECTURES[architecture],
    HASH: hash.slice(0, 16),
  };
  const head = readFileSync(join(ROOT, '.build/one-file.sh'), 'utf8').replaceAll(
    /@(\w+)@/g,
    (_, name) => told[name] ?? '',
  );
  const file = join(TARGET, `kontiki-linux-${architecture}`);
  writeFileSync(file, head, { mode: 0o755 });
  appendFiles(file, [payload]);
  rmSync(payload);
  chmodSync(file, 0o755);
  return file;
}

for (const name of wanted)
  if (!(name in ARCHITECTURES)) throw new Error(`'${name}' is no platform: x64 and arm64 are built`);
execFileSync(process.execPath, ['--no-warnings', '.build/package.mjs', '--unless-made'], {
  cwd: ROOT,
  stdio: 'inherit',
});
for (const architecture of (wanted.length > 0 ? wanted : Object.keys(ARCHITECTURES)) as Architecture[]) {
  const folder = await stage(architecture);
  const files = [
    await executable(architecture, folder),
    await debianPackage({ architecture, folder, version, target: TARGET, isQuick: values.quick }),
  ];
  if (canMakeImage(architecture))
    files.push(await containerImage({ architecture, folder, version, commit, target: TARGET, isQuick: values.quick }));
  rmSync(folder, { recursive: true });
  for (const file of files) console.log(`${file}  ${Math.round(statSync(file).size / 1e6)} MB`);
}

/**
 * `npm run build [-- x64|arm64 …]` writes a release to build/, by default for this machine's processor. For each platform
 * there is one executable file that contains the program and Node.js, and a Debian package; for this machine's platform
 * there is also a container image. SHA256SUMS lists what was built.
 * .build/one-file.sh is the header of the executable and explains how it starts. `--quick` skips compression and uses
 * the packages installed here; `--into DIR` selects another output folder.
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
import { basename, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { findProgramCommit } from '../src/host/commit.ts';
import { BUNDLE_CACHE_DIRECTORY, FULL_BUNDLE_FILE, RELEASE_BUNDLE_FOLDER } from '../src/local/bundles.ts';
import { SERVER_V8_FLAGS } from '../src/local/processes.ts';
import { COMPILE_AHEAD_FLAGS } from './compile-ahead.ts';
import { buildDebianPackage } from './debian.ts';
import { buildContainerImage, canMakeImage } from './image.ts';
import { writeChecksums } from './checksums.ts';
import { bundleModules } from './bundling.ts';
import { NOTICES_FILE, noticesOfInstalledPackages, readNotices, writeNotices } from './notices.ts';
import { copyProductionPackages, lockForPlatform } from './packages.ts';
import { appendFiles, packFolder } from './packing.ts';

const ROOT = fileURLToPath(new URL('../', import.meta.url));
const { values, positionals: wanted } = parseArgs({
  allowPositionals: true,
  options: { quick: { type: 'boolean', default: false }, into: { type: 'string', default: join(ROOT, 'build') } },
});
const TARGET = resolve(values.into);
export const ARCHITECTURES = { x64: 'x86_64', arm64: 'aarch64' } as const;
export type Architecture = keyof typeof ARCHITECTURES;
/** `find` arguments that match the folders of npm packages that are not needed at run time. */
const UNREAD_FOLDERS = ['-regextype', 'posix-extended', '-regex', '.*/(tests?|docs|examples?)'];
const UNREAD_FILES = [
  ...['-regextype', 'posix-extended', '-regex', String.raw`.*\.(md|map|markdown|d\.[mc]?ts|flow|tsbuildinfo)`],
  // License files are kept, because a redistributed program must include them.
  ...['-not', '-iregex', '.*(licen[cs]e|notice|copying)[^/]*'],
];
/** Addons for musl and for the Bare runtime, which the shipped Node.js never loads, and the settings of the authors' tools. */
const FOREIGN_FILES = [
  '-regextype',
  'posix-extended',
  '-regex',
  String.raw`.*(\.musl\.node|\.bare|/\.eslintrc[^/]*|/\.npmignore)`,
];

const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
const commit = (findProgramCommit() ?? 'unknown').slice(0, 8);

/** Assembles the `bin`, `lib` and `app` folders of a release in a staging folder, and returns its path. */
async function stageRelease(architecture: Architecture): Promise<string> {
  const folder = join(TARGET, `.${architecture}`);
  const app = join(folder, 'app');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  // Copy with `cp`: Node.js inspects each file several times, and would take as long as the rest of this function.
  execFileSync('cp', ['-a', join(ROOT, 'dist'), app]);
  const isOwn = process.platform === 'linux' && process.arch === architecture;
  if (values.quick && isOwn) copyProductionPackages(folder);
  else installPackages(architecture, folder);
  const packages = join(folder, 'node_modules');
  // Some packages have their licence only in a README, which is deleted below. Node.js is among the packages.
  const notices = noticesOfInstalledPackages(folder);
  mkdirSync(join(folder, 'bin'));
  renameSync(join(packages, `node-linux-${architecture}/bin/node`), join(folder, 'bin/node'));
  chmodSync(join(folder, 'bin/node'), 0o755);
  cpSync(join(ROOT, 'LICENSE'), join(app, 'LICENSE'));
  cpSync(join(packages, `node-linux-${architecture}/LICENSE`), join(app, 'LICENSE.node'));
  for (const name of [...globSync('node-{linux,bin}-*', { cwd: packages }), '.bin', '.package-lock.json'])
    rmSync(join(packages, name), { recursive: true, force: true });
  // Delete with `find`: Node.js takes seconds to find thousands of files and remove them one by one.
  execFileSync('find', [packages, '-type', 'd', ...UNREAD_FOLDERS, '-prune', '-exec', 'rm', '-r', '{}', '+']);
  execFileSync('find', [packages, '-type', 'f', ...UNREAD_FILES, '-delete']);
  execFileSync('find', [packages, '-type', 'f', ...FOREIGN_FILES, '-delete']);
  // Nothing in the packages is run as a program. Each file is replaced, since it may be a hard link into the checkout.
  const replace = 'for file; do install -m 644 "$file" "$file.new" && mv "$file.new" "$file" || exit; done';
  execFileSync('find', [packages, '-type', 'f', '-perm', '/111', '-exec', 'sh', '-c', replace, 'sh', '{}', '+']);
  renameSync(packages, join(app, 'node_modules'));
  // Ship a libatomic for machines that lack one (.build/atomic.c).
  const own = join(app, '.cache/lib', architecture === 'x64' ? '' : architecture, 'libatomic.so.1');
  cpSync(own, join(folder, 'lib/libatomic.so.1'));
  rmSync(join(app, '.cache/lib'), { recursive: true, force: true });
  const joined = join(app, BUNDLE_CACHE_DIRECTORY.slice(ROOT.length), RELEASE_BUNDLE_FOLDER);
  await bundleModules({ root: app, into: joined, isMoved: true });
  writeNotices(app, [...notices, ...[app, joined].flatMap((one) => readNotices(join(one, NOTICES_FILE)))]);
  // The Node.js binary of another platform cannot run here, so that release compiles its code on first start.
  if (isOwn)
    execFileSync(
      join(folder, 'bin/node'),
      [
        ...SERVER_V8_FLAGS,
        ...COMPILE_AHEAD_FLAGS,
        '--no-warnings',
        join(ROOT, '.build/compile-ahead.ts'),
        join(joined, FULL_BUNDLE_FILE),
      ],
      { stdio: 'ignore', env: { ...process.env, NODE_OPTIONS: '', LD_LIBRARY_PATH: join(folder, 'lib') } },
    );
  return folder;
}

/** Installs the production packages for the given platform. */
function installPackages(architecture: Architecture, folder: string): void {
  const files = ['package.json', 'package-lock.json', '.npmrc'];
  for (const file of files) cpSync(join(ROOT, file), join(folder, file));
  writeFileSync(join(folder, 'package-lock.json'), lockForPlatform({ os: 'linux', cpu: architecture }));
  const install = ['ci', '--omit=dev', '--ignore-scripts', '--prefer-offline', '--loglevel=error'];
  execFileSync('npm', install, { cwd: folder, stdio: 'inherit' });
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

if (wanted.length === 0) wanted.push(process.arch);
for (const name of wanted)
  if (!(name in ARCHITECTURES)) throw new Error(`'${name}' is no platform: x64 and arm64 are built`);
execFileSync(process.execPath, ['--no-warnings', '.build/package.mjs', '--unless-made'], {
  cwd: ROOT,
  stdio: 'inherit',
});
const built: string[] = [];
for (const architecture of wanted as Architecture[]) {
  const folder = await stageRelease(architecture);
  const files = [
    await executable(architecture, folder),
    await buildDebianPackage({ architecture, folder, version, target: TARGET, isQuick: values.quick }),
  ];
  if (canMakeImage(architecture))
    files.push(
      await buildContainerImage({ architecture, folder, version, commit, target: TARGET, isQuick: values.quick }),
    );
  rmSync(folder, { recursive: true });
  for (const file of files) console.log(`${file}  ${Math.round(statSync(file).size / 1e6)} MB`);
  built.push(...files.map((file) => basename(file)));
}
writeChecksums(TARGET, built);

/**
 * Collects this program's files for the nodes' image, from a checkout, an npm package or a release. The files keep
 * their absolute paths, so that packages resolve as they do on the host and a checkout's bundles, which contain its
 * path, stay valid.
 */
import { existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { TarEntry } from '#src/drivers/engines/tar.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { buildCheckoutDashboard } from '#src/host/dashboard-files.ts';
import {
  BUNDLE_CACHE_DIRECTORY,
  currentBundleFolder,
  PROGRAM_ROOT,
  RELEASE_BUNDLE_FOLDER,
} from '#src/local/bundles.ts';
import { quoteShellWord } from '../usage.ts';
import { NODEJS_PATH_IN_IMAGE } from './machine-programs.ts';
import { NODE_CONTAINER_TUNNEL_COMMAND } from './node-container.ts';

const isCheckout = (): boolean => existsSync(join(PROGRAM_ROOT, 'src/main.ts'));
const OF_CHECKOUT = ['src', 'actors', 'cluster-config', 'package.json', '.cache/descriptions.json', '.cache/manifests'];
/** Matches files that nodes never read: source maps, documentation, type declarations and editors' temporary files. */
const UNREAD = /(\.(map|md|d\.[mc]?ts|sw[op])|~|\/\.#[^/]*)$/;

interface Manifest {
  dependencies?: Record<string, string>;
  peerDependencies?: Record<string, string>;
  peerDependenciesMeta?: Record<string, { optional?: boolean }>;
}

/** Returns the tar entries of the program files whose change makes the nodes' image outdated. */
export function programTarEntries(): TarEntry[] {
  const own = isCheckout() ? OF_CHECKOUT.flatMap((name) => copies(join(PROGRAM_ROOT, name))) : copies(PROGRAM_ROOT);
  // A release has node_modules below its root folder. In an npm package the root is dist/, one level below
  // package.json.
  const isRelease = !isCheckout() && existsSync(join(PROGRAM_ROOT, 'node_modules'));
  return [
    ...own,
    ...(isRelease ? [] : dependencyTarEntries(isCheckout() ? PROGRAM_ROOT : dirname(PROGRAM_ROOT))),
    command('kontiki', new URL('../../main.ts', import.meta.url)),
    command(NODE_CONTAINER_TUNNEL_COMMAND, new URL('./tunnel-end.ts', import.meta.url)),
  ];
}

function command(name: string, module: URL): TarEntry {
  const script = `#!/bin/sh\nexec ${NODEJS_PATH_IN_IMAGE} ${quoteShellWord(fileURLToPath(module))} "$@"\n`;
  return { path: `usr/local/bin/${name}`, type: 'file', content: Buffer.from(script) };
}

/**
 * Builds the generated files that a package ships with but a checkout must produce from its sources.
 * @throws DASHBOARD_UNBUILT.
 */
export async function generatedFileTarEntries(): Promise<TarEntry[]> {
  if (!isCheckout()) return [];
  const joined = currentBundleFolder();
  const commit = Buffer.from(`${findProgramCommit() ?? ''}\n`);
  return [
    ...(joined === undefined ? [] : copies(joined, join(BUNDLE_CACHE_DIRECTORY, RELEASE_BUNDLE_FOLDER))),
    ...copies(await buildCheckoutDashboard(), join(PROGRAM_ROOT, 'dashboard')),
    { path: join(PROGRAM_ROOT, 'src/commit.txt').slice(1), type: 'file', content: commit, mode: 0o644 },
  ];
}

/**
 * Returns the direct and indirect dependencies of the package in `root`. Optional dependencies are skipped, because
 * they are native and may be built for another system.
 */
export function dependencyTarEntries(root: string): TarEntry[] {
  const folders = new Set([realpathSync(root)]);
  const links = new Map<string, string>();
  for (const folder of folders)
    for (const name of requiredBy(folder)) {
      const found = findPackage(name, folder);
      if (found === undefined) continue;
      const real = realpathSync(found);
      if (real !== found) links.set(found, real);
      folders.add(real);
    }
  const [, ...packages] = folders;
  const isOwn = (folder: string, { path }: TarEntry): boolean => !path.includes('/node_modules/', folder.length - 1);
  return [
    ...packages.flatMap((folder) => copies(folder).filter((entry) => isOwn(folder, entry))),
    ...[...links].map(([path, target]): TarEntry => ({
      path: path.slice(1),
      type: 'link',
      target: relative(dirname(path), target),
    })),
  ];
}

function requiredBy(folder: string): string[] {
  const manifest = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest;
  const peers = Object.keys(manifest.peerDependencies ?? {});
  return [
    ...Object.keys(manifest.dependencies ?? {}),
    ...peers.filter((name) => manifest.peerDependenciesMeta?.[name]?.optional !== true),
  ];
}

/** Finds a package in the node_modules of `from` or of its ancestors, as Node.js does. */
function findPackage(name: string, from: string): string | undefined {
  const here = join(from, 'node_modules', name);
  if (existsSync(join(here, 'package.json'))) return here;
  return from === dirname(from) ? undefined : findPackage(name, dirname(from));
}

/** Returns tar entries for a file or for all files below a directory; none if the path does not exist. */
function copies(source: string, target = source): TarEntry[] {
  if (!existsSync(source)) return [];
  const files = statSync(source).isFile()
    ? [source]
    : readdirSync(source, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile())
        .map((entry) => join(entry.parentPath, entry.name));
  return files
    .filter((file) => !UNREAD.test(file))
    .toSorted()
    .map((file) => ({ path: join(target, file.slice(source.length)).slice(1), type: 'copy', source: file }));
}

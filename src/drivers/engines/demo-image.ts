/**
 * The contents of the image kontiki/demo, taken from this host: the running Node.js binary with its libraries, a few
 * small programs, and the demo server. This works only on Linux.
 */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { findProgram } from '../system/commands.ts';
import { DEMO_IMAGE, isDemoImage } from '#src/base/demo-image.ts';
import { WGET_SCRIPT, wgetTarEntries } from './demo-wget.ts';
import { withParentFolders } from './parent-folders.ts';
import type { TarEntry } from './tar.ts';

const SERVER = fileURLToPath(new URL('./demo-server.js', import.meta.url));
/** Raise this when the image's files move, so that an image of an earlier release is rebuilt. */
const LAYOUT = 2;
const COMMAND_TIMEOUT_MS = 5000;
/**
 * The tools that are copied into the image if the host has no static busybox: enough to inspect a container and to call
 * a Service.
 */
const TOOLS = ['sh', 'cat', 'ls', 'sleep', 'echo', 'env', 'date', 'hostname', 'ps', 'rm', 'wget', 'curl'];

/** The size of the host's busybox, or 0 if it has none. It is read once, so that a running node keeps its image. */
let busyboxBytes: number | undefined;

/**
 * The version of the demo image. It changes with Kontiki's files in the image, with the Node.js version and with the
 * host's busybox, so that an older image is rebuilt.
 */
export function demoImageVersion(): string {
  busyboxBytes ??= statSync(findProgram('busybox') ?? '', { throwIfNoEntry: false })?.size ?? 0;
  const own = Buffer.concat([readFileSync(SERVER), Buffer.from(`${WGET_SCRIPT}${LAYOUT} ${busyboxBytes}`)]);
  return `${process.version}-${hash('sha256', own).slice(0, 12)}`;
}

/**
 * The name of an image in the container engine. The demo image gets a version tag, so that different Kontiki versions
 * on one machine each have their own demo image.
 */
export function imageNameInContainerEngine(image: string): string {
  return isDemoImage(image) ? `${DEMO_IMAGE}:${demoImageVersion()}` : image;
}

/**
 * The instructions for `docker import`. Each is a separate string, because Podman reads only the first line of each.
 */
export function demoImageInstructions(): string[] {
  return [
    'ENV PATH=/usr/local/bin:/usr/bin:/bin',
    'WORKDIR /',
    'ENTRYPOINT ["node","/kontiki/demo-server.js"]',
    'EXPOSE 8080',
    `LABEL kontiki.demo=${demoImageVersion()}`,
  ];
}

/** The shared libraries and the loader of a program, as ldd lists them; empty for a static program. */
export function sharedLibrariesOf(program: string): string[] {
  const ldd = findProgram('ldd');
  if (!ldd) return [];
  try {
    const text = execFileSync(ldd, [program], {
      encoding: 'utf8',
      timeout: COMMAND_TIMEOUT_MS,
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    return parseLddOutput(text);
  } catch {
    return []; // ldd fails for a static program.
  }
}

/**
 * Returns the paths in the output of ldd. On Arch Linux the loader's line is `/lib64/ld… => /usr/lib64/ld…`, and the
 * kernel looks for the first path, so that one counts.
 */
export const parseLddOutput = (text: string): string[] =>
  [...text.matchAll(/(\/\S+)(?: => \/\S+)? \(0x/g)].flatMap((match) => match[1] ?? []);

/**
 * The path of a library in the image. A library that is found only through LD_LIBRARY_PATH is put in a default search
 * directory.
 */
export const libraryPathInImage = (library: string): string =>
  /^\/(usr\/)?lib/.test(library) ? library.slice(1) : `usr/lib/${basename(library)}`;

export function shellTarEntries(): { entries: TarEntry[]; libraries: string[] } {
  const busybox = findProgram('busybox');
  if (busybox && sharedLibrariesOf(busybox).length === 0) {
    const list = execFileSync(busybox, ['--list'], { encoding: 'utf8', timeout: COMMAND_TIMEOUT_MS });
    const names = list.split('\n').filter((name) => name !== '');
    const own: TarEntry[] = [
      { path: 'bin/busybox', type: 'copy', source: realpathSync(busybox) },
      ...wgetTarEntries(busybox, names),
    ];
    const links = names
      .map((name): TarEntry => ({ path: `bin/${name}`, type: 'link', target: 'busybox' }))
      .filter((link) => !own.some(({ path }) => path === link.path));
    return { entries: [...own, ...links], libraries: [] };
  }
  const found = TOOLS.flatMap((name) => findProgram(name) ?? []);
  return {
    entries: found.map((path) => ({ path: `bin/${path.split('/').at(-1)}`, type: 'copy', source: realpathSync(path) })),
    libraries: found.flatMap(sharedLibrariesOf),
  };
}

/** The files of the demo image. @throws RUNTIME_IMAGE_PULL if this host cannot provide a Linux image. */
export function demoImageTarEntries(): TarEntry[] {
  if (process.platform !== 'linux') {
    throw new KontikiError(
      'RUNTIME_IMAGE_PULL',
      `kontiki/demo is made from the node program of a Linux host, and this is ${process.platform}; use an image of a registry`,
      'never',
    );
  }
  try {
    const shell = shellTarEntries();
    const libraries = [...new Set([...sharedLibrariesOf(process.execPath), ...shell.libraries])].filter((path) =>
      existsSync(path),
    );
    const text = (path: string, content: string): TarEntry => ({
      path,
      type: 'file',
      content: Buffer.from(content),
      mode: 0o644,
    });
    const files: TarEntry[] = [
      { path: 'usr/local/bin/node', type: 'copy', source: process.execPath },
      ...libraries.map((path): TarEntry => ({
        path: libraryPathInImage(path),
        type: 'copy',
        source: realpathSync(path),
      })),
      ...shell.entries,
      { path: 'kontiki/demo-server.js', type: 'copy', source: SERVER, mode: 0o644 },
      text('kontiki/package.json', '{"type":"module"}\n'),
      text('etc/passwd', 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/sh\n'),
      text('etc/group', 'root:x:0:\nnogroup:x:65534:\n'),
    ];
    return withParentFolders([
      ...['root', 'proc', 'sys', 'dev'].map((path): TarEntry => ({ path, type: 'directory' })),
      { path: 'tmp', type: 'directory', mode: 0o1777 },
      ...files,
    ]);
  } catch (error) {
    throw new KontikiError(
      'RUNTIME_IMAGE_PULL',
      `kontiki/demo cannot be made from this host: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  }
}

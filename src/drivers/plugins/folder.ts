/** The folder that a node shares with its plug-ins: mounts for Pods, and notes of them. */
import { chmod, lchown, mkdir, readdir, readFile, rename, rm, rmdir, stat, writeFile, open } from 'node:fs/promises';
import { dirname, join, basename } from 'node:path';
import type { PluginFolder, PluginInfo } from '#src/base/ports/plugins.ts';
import { findProgram, run } from '../system/commands.ts';
import { createFileSystems } from './file-systems.ts';
import { mountsBelow } from '../volumes/tmpfs.ts';
import { existsSync, lstatSync, mkdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import type { Log } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';

/** The kubelet's folder in the manifests of drivers. A Pod that mounts this path of the host gets the node's own folder. */
export const KUBELET_FOLDER = '/var/lib/kubelet';
/** Profiles are the machine's: its engine reads them here. */
const PROFILES = `${KUBELET_FOLDER}/seccomp`;
const NOTES = 'notes';
const SET_GROUP = 0o2000;

export function createPluginFolder(directory: string): PluginFolder {
  const at = (path: string): string => join(directory, path);
  const noteAt = (name: string): string => at(join(NOTES, `${encodeURIComponent(name)}.json`));
  const removeEmpty = async (path: string): Promise<void> => {
    await rmdir(at(path)).catch((error: NodeJS.ErrnoException) => {
      // The folder has content or is a mount point, so it stays.
      if (!['ENOENT', 'ENOTEMPTY', 'EBUSY', 'ENOTDIR'].includes(error.code ?? '')) throw error;
    });
  };
  return {
    hostPath: at,
    ownPath(path) {
      const isIn = (folder: string): boolean => path === folder || path.startsWith(`${folder}/`);
      return isIn(KUBELET_FOLDER) && !isIn(PROFILES) ? at(path.slice(KUBELET_FOLDER.length)) : path;
    },
    pathFor: ({ endpoint }: PluginInfo, path) =>
      endpoint.startsWith(`${KUBELET_FOLDER}/`) ? join(KUBELET_FOLDER, path) : at(path),
    async make(path) {
      await mkdir(at(path), { recursive: true, mode: 0o750 });
    },
    removeEmpty,
    async mount(hostPath, path) {
      await mkdir(at(path), { recursive: true, mode: 0o750 });
      await run(findProgram('mount') ?? 'mount', ['--bind', hostPath, at(path)]);
    },
    async unmount(path) {
      if (mountsBelow(at(path)).length > 0) await run(findProgram('umount') ?? 'umount', ['-l', at(path)]);
      // Only empty folders are removed: a volume that is still mounted keeps its data.
      for (let folder = path; folder.startsWith('pods/'); folder = dirname(folder)) await removeEmpty(folder);
    },
    ...(process.platform === 'linux' && { fileSystemAt: createFileSystems(directory) }),
    async giveToGroup(path, gid) {
      const root = await stat(at(path));
      if (root.gid === gid && (root.mode & SET_GROUP) !== 0) return;
      // The root last: it says that all is done.
      await giveAway(at(path), gid);
    },
    async save(name, note) {
      await mkdir(at(NOTES), { recursive: true, mode: 0o700 });
      const file = noteAt(name);
      await writeFile(`${file}.new`, JSON.stringify(note), { mode: 0o600 });
      await rename(`${file}.new`, file);
    },
    async forget(name) {
      await rm(noteAt(name), { force: true });
    },
    async notes() {
      const names = await readdir(at(NOTES)).catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') return [];
        throw error;
      });
      const files = names.filter((name) => name.endsWith('.json'));
      const notes = await Promise.all(files.map((name) => noteIn(at(join(NOTES, name)))));
      return notes.filter((note) => typeof note === 'object' && note !== null);
    },
  };
}

/**
 * The content of a note; undefined: it was forgotten in this moment, or a loss of power left it empty, and with that nothing is
 * mounted.
 */
async function noteIn(file: string): Promise<unknown> {
  try {
    return JSON.parse(await readFile(file, 'utf8')) as unknown;
  } catch (error) {
    if (error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/**
 * Gives a path to a group, as Kubernetes does: the group gets the rights of the owner, and also owns files that are made later.
 */
async function giveAway(path: string, gid: number): Promise<void> {
  for (const entry of await readdir(path, { withFileTypes: true })) {
    const inner = join(path, entry.name);
    if (entry.isDirectory()) await giveAway(inner, gid);
    else {
      await lchown(inner, -1, gid);
      if (entry.isFile()) await chmod(inner, ((await stat(inner)).mode & 0o7777) | 0o660);
    }
  }
  await lchown(path, -1, gid);
  await chmod(path, ((await stat(path)).mode & 0o7777) | 0o770 | SET_GROUP);
}

const SHARED = ['device-plugins', 'plugins', 'plugins_registry', 'pod-resources', 'pods'];

/** The target of a link; undefined: there is no link. */
const linkText = (path: string): string | undefined =>
  lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(path) : undefined;

/**
 * The only node of a machine can also be found where programs of the machine look for a kubelet: each folder that they use is
 * linked to that of the node. An existing folder stays, as it may belong to a kubelet.
 */
export function linkFromHost(options: { directory: string; log: Log; hostFolder?: string }): void {
  const { directory, log, hostFolder = KUBELET_FOLDER } = options;
  const taken: string[] = [];
  try {
    for (const name of SHARED) {
      const [at, own] = [join(hostFolder, name), join(directory, name)];
      mkdirSync(own, { recursive: true, mode: 0o755 });
      if (linkText(at) === own) continue;
      // The link belongs to a node whose data was deleted.
      if (linkText(at)?.endsWith(`/kubelet/${name}`) && !existsSync(at)) rmSync(at);
      if (lstatSync(at, { throwIfNoEntry: false }) !== undefined) {
        taken.push(at);
        continue;
      }
      mkdirSync(hostFolder, { recursive: true, mode: 0o755 });
      symlinkSync(own, at);
    }
    if (taken.length > 0)
      log.info(`programs outside of the cluster find this node in ${directory}: others have ${taken.join(', ')}`);
  } catch (error) {
    log.info(`programs outside of the cluster find this node in ${directory} alone`, { error: messageOf(error) });
  }
}

/** The node is gone for good. */
export function unlinkFromHost(directory: string, hostFolder = KUBELET_FOLDER): void {
  for (const name of SHARED)
    if (linkText(join(hostFolder, name)) === join(directory, name)) rmSync(join(hostFolder, name), { force: true });
}

// The address of a Unix socket has room for a short path only.

const SOCKET_PATH_MAX = 100;

/** A long path is reached through its open folder, which stays open as long as the process. */
export async function shortPath(path: string): Promise<string> {
  if (Buffer.byteLength(path) <= SOCKET_PATH_MAX) return path;
  const folder = dirname(path);
  const handle = folders.get(folder) ?? open(folder);
  folders.set(folder, handle);
  return `/proc/self/fd/${(await handle).fd}/${basename(path)}`;
}
const folders = new Map<string, ReturnType<typeof open>>();

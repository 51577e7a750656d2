/** Volume directories of a node's Pods, for every runtime driver on this host. */
import {
  chmodSync,
  chownSync,
  existsSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { lstat, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { ExistingVolume, VolumeFile } from '#src/base/ports/volumes.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isUnfinishedFolder, UNFINISHED_FOLDER_MODE } from './unfinished-folder.ts';
import { createPodFolders, type PodFolders } from './pod-folders.ts';
import { secretFolderOf } from './secret-memory.ts';
import { syncVolumeDataLinks } from './visible-files.ts';

export interface VolumeFiles {
  root: string;
  podFolders: PodFolders;
  /** Writes a volume's files. `memory` is the tmpfs for a new volume; if absent, the volume is on disk. */
  write(volume: { podUid: string; name: string; files: Record<string, VolumeFile>; memory?: string | undefined }): {
    hostPath: string;
  };
  /** Finds a volume that was written earlier. */
  left(volume: { podUid: string; name: string }): ExistingVolume | undefined;
  /** Creates or finds an emptyDir. @throws RUNTIME_VOLUME_LOST if it must exist but is missing. */
  emptyDir(volume: { podUid: string; name: string; mustExist?: boolean }): { hostPath: string; isNew: boolean };
  /** The path of the volume, with links resolved. */
  at(volume: { podUid: string; name: string }): string;
  /** All folders of one Pod. */
  folders(podUid: string): string[];
  /** The bytes that the volume takes on disk. */
  bytes(volume: { podUid: string; name: string }): Promise<number>;
  remove(podUid: string): void;
  owners(): Promise<string[]>;
}

const EMPTY_DIRS = 'volumes/kubernetes.io~empty-dir';

/** The folders of one Pod's volumes in the data directory of its node. */
export const volumeFoldersOf = (dataDirectory: string, podUid: string): string[] => [
  join(dataDirectory, 'runtime/volumes', podUid),
  join(secretFolderOf(join(dataDirectory, 'runtime/volumes')), podUid),
  join(dataDirectory, 'kubelet/pods', podUid, EMPTY_DIRS),
];

/**
 * The prefix of a PersistentVolumeClaim's volume folder. The folder's name takes the place of a Pod UID, and the folder
 * outlives Pods.
 */
const OF_CLAIM = 'pvc-';

/**
 * `pods` is the folder that other programs (KubeVirt, Velero) treat as a kubelet's. They look for the Pods' emptyDirs
 * there, so emptyDirs are stored there, with a link in `directory`. If `pods` is absent, everything is in `directory`.
 */
export function createVolumeFiles(directory: string, pods?: string): VolumeFiles {
  const foldersOf = (podUid: string): string[] => [
    join(directory, podUid),
    join(secretFolderOf(directory), podUid),
    ...(pods === undefined ? [] : [join(pods, podUid, EMPTY_DIRS)]),
  ];
  const at = ({ podUid, name }: { podUid: string; name: string }): string => {
    const path = join(directory, podUid, name);
    return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(path) : path;
  };
  /** Chooses a volume's directory. An existing volume never moves, because its containers already use that path. */
  function placeFor(volume: { podUid: string; name: string }, memory: string | undefined): string {
    const place = join(directory, volume.podUid, volume.name);
    const isNew = lstatSync(place, { throwIfNoEntry: false }) === undefined;
    if (!isNew || memory === undefined) return at(volume);
    const root = join(memory, volume.podUid, volume.name);
    mkdirSync(dirname(place), { recursive: true, mode: 0o755 });
    symlinkSync(root, place);
    return root;
  }

  const podFolders = createPodFolders(directory, pods);

  return {
    root: directory,
    podFolders,
    at,
    folders: foldersOf,
    /**
     * Uses Kubernetes' layout: the files are in a version directory, `..data` links to it, and each name links through
     * `..data`. Swapping that one link changes all files at once.
     */
    write({ podUid, name, files, memory }) {
      const root = placeFor({ podUid, name }, memory);
      mkdirSync(root, { recursive: true, mode: 0o755 });
      const version = `..${Date.now().toString(36)}${Math.random().toString(36).slice(2, 8)}`;
      try {
        writeAll(join(root, version), files);
      } catch (error) {
        // The partial version is removed, because the next attempt comes soon, and on a full disk each would leave one
        // behind.
        rmSync(join(root, version), { recursive: true, force: true });
        throw error;
      }
      // A node that died before the rename may have left this link.
      rmSync(join(root, '..data.new'), { force: true });
      symlinkSync(version, join(root, '..data.new'));
      renameSync(join(root, '..data.new'), join(root, '..data'));
      syncVolumeDataLinks(root);
      for (const entry of readdirSync(root))
        if (entry.startsWith('..') && entry !== '..data' && entry !== version)
          rmSync(join(root, entry), { recursive: true, force: true });
      return { hostPath: root };
    },
    left(volume) {
      const hostPath = at(volume);
      const newest = join(hostPath, '..data');
      if (!existsSync(newest)) return undefined;
      const read = (path: string): Uint8Array | undefined => {
        const file = join(newest, path);
        return existsSync(file) ? readFileSync(file) : undefined;
      };
      return { hostPath, read };
    },
    emptyDir({ podUid, name, mustExist = false }) {
      const place = join(directory, podUid, name);
      // An existing directory is left unchanged, because it belongs to the containers. A database, for example,
      // restricts its permissions.
      const found = statSync(place, { throwIfNoEntry: false });
      const isNew = found === undefined || isUnfinishedFolder(found);
      if (found === undefined && mustExist)
        throw new KontikiError('RUNTIME_VOLUME_LOST', `${place} is missing`, 'later');
      const isShown = pods !== undefined && !podUid.startsWith(OF_CLAIM);
      const hostPath = found === undefined && isShown ? join(pods, podUid, EMPTY_DIRS, name) : at({ podUid, name });
      if (!isNew) return { hostPath, isNew };
      mkdirSync(dirname(hostPath), { recursive: true });
      if (!existsSync(hostPath)) mkdirSync(hostPath, UNFINISHED_FOLDER_MODE);
      chmodSync(hostPath, 0o777);
      if (found === undefined && hostPath !== place) {
        mkdirSync(dirname(place), { recursive: true });
        rmSync(place, { force: true });
        symlinkSync(hostPath, place);
      }
      return { hostPath, isNew };
    },
    bytes: (volume) => bytesBelow(at(volume)),
    remove(podUid) {
      // The folder with the symbolic links is removed last, because the Pod's other folders are found through it.
      for (const folder of foldersOf(podUid).toReversed()) rmSync(folder, { recursive: true, force: true });
      podFolders.remove(podUid);
    },
    owners: async () => (existsSync(directory) ? await readdir(directory) : []),
  };
}

function writeAll(directory: string, files: Record<string, VolumeFile>): void {
  mkdirSync(directory, { recursive: true, mode: 0o755 });
  for (const [path, { content, mode, owner, user }] of Object.entries(files)) {
    if (path.startsWith('/') || path.split('/').includes('..'))
      throw new KontikiError('RUNTIME_VOLUME', `file name '${path}' leaves its volume`, 'never');
    const file = join(directory, path);
    mkdirSync(dirname(file), { recursive: true, mode: 0o755 });
    writeFileSync(file, content);
    chmodSync(file, mode);
    if (owner !== undefined) giveToUser(file, owner);
    if (user !== undefined && process.getuid?.() === 0) chownSync(file, user, 0);
  }
}

/**
 * Makes a file private to `owner`. Without root the owner cannot be changed, so the file stays world-readable for its
 * Pod.
 */
function giveToUser(file: string, owner: number): void {
  if (process.getuid?.() !== 0) return;
  chmodSync(file, 0o600);
  chownSync(file, owner, 0);
}

/** The size of a file; 0 if it is missing or not accessible to this user. */
export function fileSizeOrZero(path: string | undefined): number {
  try {
    return path ? statSync(path).size : 0;
  } catch {
    return 0;
  }
}

/**
 * Counts bytes as `du` does, so a file with several hard links counts once. Files that are deleted during the count are
 * ignored.
 */
async function bytesBelow(path: string, linked = new Set<string>()): Promise<number> {
  const stats = await lstat(path, { bigint: true }).catch(() => undefined);
  if (!stats) return 0;
  let total = Number(stats.blocks) * 512;
  if (stats.isDirectory())
    for (const entry of await readdir(path).catch(() => [])) total += await bytesBelow(join(path, entry), linked);
  else if (stats.nlink > 1n) {
    const inode = `${stats.dev}:${stats.ino}`;
    if (linked.has(inode)) return 0;
    linked.add(inode);
  }
  return total;
}

/**
 * Applies fsGroup to a volume as Kubernetes does: the group may read (and write) the existing files, and owns files
 * created later.
 * @throws RUNTIME_PERMISSION if this process is not root.
 */
export function applyFsGroupSync(path: string, group: number, access: 'read' | 'write'): void {
  const stats = lstatSync(path);
  try {
    lchownSync(path, stats.uid, group);
    if (stats.isSymbolicLink()) return;
    const file = access === 'write' ? 0o660 : 0o440;
    chmodSync(path, (stats.mode & 0o7777) | (stats.isDirectory() ? file | 0o2110 : file));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error;
    throw new KontikiError(
      'RUNTIME_PERMISSION',
      `fsGroup ${group} needs a node that runs as root: ${path} cannot be given to that group`,
      'never',
      error,
    );
  }
  if (stats.isDirectory()) for (const entry of readdirSync(path)) applyFsGroupSync(join(path, entry), group, access);
}

/** Opens a stopped node's data directory for a command: reads the node's identity and locks the directory. */
import {
  closeSync,
  cpSync,
  fsyncSync,
  lstatSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import {
  checkDirectoryUsable,
  memberNameOf,
  readNodeIdentity,
  type StoredNodeIdentity,
} from '#src/cluster/identity.ts';
import { createDisk, type DataDirectory } from '#src/drivers/disk/disk.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { withEncryptedKeyFiles } from '#src/host/locked-keys.ts';
import {
  lastLogEntryIdOf,
  type StoppedNodeDirectory,
  type StoppedNodeRaftLog,
} from '#src/node/recovery/stopped-node-data.ts';
import { CONSENSUS_DIRECTORY } from '#src/node/recovery/rebuild.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import type { WalContext } from '#src/consensus/wal/safeguards.ts';

/** The subdirectories of a data directory that belong to containers: volumes, sockets and log file names. */
const OF_CONTAINERS = ['runtime', 'volumes', 'kubelet', 'logs'];

/**
 * The advice printed whenever a cluster restarts with fewer machines. While most nodes are unreachable, Pods are not
 * evicted from any node automatically.
 */
export const LOST_NODES_ADVICE =
  "run 'kubectl delete node NAME' for each machine that will not return, so that its Pods start elsewhere";

export interface OpenedDataDirectory extends StoppedNodeDirectory {
  disk: DataDirectory;
}

export const createErrorsOnlyLog = (): Log => createLog({ level: 'error' }, 'tool');

/**
 * Opens and locks a data directory.
 * @throws CLI_NO_DIRECTORY, DISK_LOCKED if the node is running, CLUSTER_IDENTITY_BROKEN.
 */
export async function openStoppedNodeDirectory(given: string): Promise<OpenedDataDirectory> {
  const path = resolve(given);
  if (!pathExistsOrThrow(path) || !statSync(path).isDirectory())
    throw new KontikiError(
      'CLI_NO_DIRECTORY',
      `${path} is not a directory; name the data directory of a node`,
      'never',
    );
  const file = join(path, 'identity.json');
  if (!pathExistsOrThrow(file)) {
    throw new KontikiError(
      'CLI_NO_DIRECTORY',
      `${path} is not a node's data directory (it has no identity.json); of a local cluster it is .kontiki/NODE`,
      'never',
    );
  }
  let name: string;
  try {
    name = (JSON.parse(readFileSync(file, 'utf8')) as StoredNodeIdentity).nodeName;
  } catch (error) {
    throw new KontikiError(
      'CLUSTER_IDENTITY_BROKEN',
      `${file} cannot be read: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
  const disk = withEncryptedKeyFiles(createDisk(path), createCrypto());
  try {
    await disk.lock();
  } catch (error) {
    if (isKontikiError(error, 'DISK_LOCKED'))
      throw new KontikiError(
        'DISK_LOCKED',
        `${path} is in use by a running node; stop that first, as 'kontiki down --keep' does (${error.message.split('; ')[0]})`,
        'never',
        error,
      );
    // A disk with errors may be remounted read-only, and it may hold the last copy of the data.
    if (isKontikiError(error) && (error.cause as NodeJS.ErrnoException | undefined)?.code === 'EROFS')
      throw new KontikiError(
        'DISK_PERMISSION',
        `${path} is on a file system that is read-only; copy it to another disk, and name the copy`,
        'never',
        error,
      );
    throw error;
  }
  await checkDirectoryUsable(disk);
  const known = await readNodeIdentity(disk, name);
  if (known === undefined) throw new KontikiError('CLI_NO_DIRECTORY', `${path} has no identity`, 'never');
  const place: WalContext = {
    disk,
    log: createErrorsOnlyLog(),
    directory: CONSENSUS_DIRECTORY,
    clusterId: known.identity.clusterId,
    nodeId: memberNameOf(known.identity),
  };
  return { path, disk, ...known, place };
}

/** Describes which entries may be missing from a damaged log. */
export function describeMissingRaftEntries(log: StoppedNodeRaftLog): string {
  const { index } = lastLogEntryIdOf(log);
  const { repairTo = 0 } = log;
  if (repairTo === Infinity) return `entries after ${index} may be missing`;
  return repairTo > index ? `entries ${index + 1} to ${repairTo} may be missing` : 'its end may be missing';
}

/**
 * Copies a data directory; the copy gets its final name only when it is complete. The subdirectories that belong to
 * containers are skipped, because they may be large and no command changes them.
 * @throws CLI_CANNOT_WRITE.
 */
export function copyDurably(path: string, copy: string): void {
  const aside = `${copy}.part`;
  try {
    cpSync(path, aside, {
      recursive: true,
      verbatimSymlinks: true,
      // A killed node leaves its sockets behind, which cannot be copied.
      filter: (source) => !OF_CONTAINERS.some((name) => source === join(path, name)) && !lstatSync(source).isSocket(),
    });
    syncTree(aside);
  } catch (error) {
    rmSync(aside, { recursive: true, force: true });
    const message = `${path} cannot be copied to ${copy}: ${errorMessageOf(error)}; free some space there`;
    throw new KontikiError('CLI_CANNOT_WRITE', `${message}. Nothing was changed`, 'never', error);
  }
  renameSync(aside, copy);
  syncPath(dirname(copy));
}

function syncTree(directory: string): void {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) syncTree(path);
    else if (entry.isFile()) syncPath(path);
  }
  syncPath(directory);
}

export function syncPath(path: string): void {
  const handle = openSync(path, 'r');
  try {
    fsyncSync(handle);
  } finally {
    closeSync(handle);
  }
}

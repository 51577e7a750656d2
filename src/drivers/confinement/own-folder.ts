/**
 * Gives a companion's folder to its user. Earlier releases wrote it as root, and do so again after a downgrade.
 *
 * This runs as root in a folder that a taken-over companion may have prepared, or is changing just now. So no symbolic
 * link is followed, and nothing that is found inside makes it fail.
 */
import {
  accessSync,
  chmodSync,
  chownSync,
  closeSync,
  constants,
  fchownSync,
  fstatSync,
  lchownSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { COMPANION_PID_FILE } from '#src/base/ports/companions.ts';
import { descriptorPath, errnoOf } from './syscalls.ts';

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK } = constants;
/** No companion nests its folders this deeply. */
const DEPTH_MAX = 16;
const PREDECESSOR_MS_MAX = 15_000;
const POLL_MS = 50;

/** @throws those of chown(2) for the folder itself. */
export async function giveFolderToUser(folder: string, userId: number): Promise<void> {
  await waitForRootPredecessor(folder);
  if (isReadOnly(folder)) return; // The companion reports that it cannot write.
  chownSync(folder, userId, userId);
  chmodSync(folder, 0o700);
  giveEntries(realpathSync(folder), userId, DEPTH_MAX);
}

export function isReadOnly(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return false;
  } catch (error) {
    return errnoOf(error) === 'EROFS';
  }
}

function giveEntries(path: string, userId: number, depthLeft: number): void {
  let folder: number | undefined;
  try {
    folder = openSync(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
    for (const entry of readdirSync(descriptorPath(folder), { withFileTypes: true })) {
      const inner = join(descriptorPath(folder), entry.name);
      try {
        lchownSync(inner, userId, userId);
      } catch {
        continue; // The file was removed meanwhile. Otherwise the companion reports that it cannot open it.
      }
      if (entry.isDirectory() && depthLeft > 0) giveEntries(inner, userId, depthLeft - 1);
    }
  } catch {
    // The folder was removed or replaced meanwhile.
  } finally {
    if (folder !== undefined) closeSync(folder);
  }
}

/**
 * Waits while the unconfined process of an earlier release still writes its last files, which would belong to root. A
 * confined process can neither see nor stop it.
 */
async function waitForRootPredecessor(folder: string): Promise<void> {
  const pid = recordedPid(folder);
  if (pid === undefined || pid === process.pid) return;
  const endMs = performance.now() + PREDECESSOR_MS_MAX;
  try {
    while (statSync(`/proc/${pid}`).uid === 0 && readlinkSync(`/proc/${pid}/cwd`) === realpathSync(folder)) {
      if (performance.now() > endMs) process.kill(pid, 'SIGKILL');
      await sleep(POLL_MS);
    }
  } catch {
    // The process has exited.
  }
}

function recordedPid(folder: string): number | undefined {
  let file: number | undefined;
  try {
    file = openSync(join(folder, COMPANION_PID_FILE), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    // A file of the companion's user names a confined process, or whatever a taken-over one wants to have killed.
    if (fstatSync(file).uid !== 0) return undefined;
    const text = Buffer.alloc(16);
    const pid = Number(text.toString('latin1', 0, readSync(file, text)));
    return Number.isInteger(pid) && pid > 0 ? pid : undefined;
  } catch {
    return undefined; // This companion records no pid, or has never run.
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** Creates a folder for a user in a directory that everybody may write to. Returns false if somebody else has the name. */
export function claimSharedFolder(path: string, userId: number): boolean {
  let folder: number | undefined;
  try {
    const isNew = mkdirSync(path, { recursive: true, mode: 0o700 }) !== undefined;
    folder = openSync(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
    if (isNew && fstatSync(folder).uid === 0) fchownSync(folder, userId, userId);
    return fstatSync(folder).uid === userId;
  } catch {
    return false;
  } finally {
    if (folder !== undefined) closeSync(folder);
  }
}

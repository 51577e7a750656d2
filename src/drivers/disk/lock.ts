/**
 * The lock that allows one process per data directory. It is freed however the holder dies, including by kill -9.
 * Owns: the `lock` directory.
 * Imports: base.
 *
 *   lock/<generation>   the highest generation names the holder: pid, start time, boot id
 *
 * A generation file is created with link(2), which fails if the file exists, and the highest one is never removed. So
 * two processes that both see a dead holder cannot both take over, as they could by removing and recreating one fixed
 * name.
 *
 *   lock/kernel         also locked with flock(2), where flock(1) is installed: a process in another
 *                       container has no pid here and would look dead
 */
import { execFileSync, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { access, chmod, constants, link, mkdir, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { startTimeInStat } from '#src/base/process-stat.ts';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '../clock.ts';
import { maintainStartupDiskReserve, releaseStartupDiskReserve } from './start-reserve.ts';

interface Holder {
  pid: number;
  startTime: string;
  bootId: string;
}

/**
 * The limit on attempts to take the lock. An attempt can lose once to each process that starts at the same moment; more
 * failures indicate a bug.
 */
const attemptsMax = 16;
/** The exit code of flock(1) when another process has the lock. */
const heldCode = 1;
/** How often the holder checks that its lock still exists. */
const lookMs = 2000;

/**
 * Locks `root` until this process exits or the returned function is called. `lost` is called if the lock disappears in
 * the meantime: open files outlive their directory, so nothing else would notice.
 * @throws DISK_LOCKED.
 */
export async function lockDataDirectory(
  root: string,
  lost?: (fault: KontikiError) => void,
): Promise<() => Promise<void>> {
  const directory = join(root, 'lock');
  releaseStartupDiskReserve(root);
  // `recursive` is not used, because it reports a read-only file system as a missing directory.
  await mkdir(directory, { mode: 0o700 }).catch((error: unknown) => {
    if (codeOf(error) !== 'EEXIST') throw error;
  });
  const letGo = await lockByKernel(directory, root);
  try {
    // The confined Ingress proxy reads who holds the lock. It cannot open `kernel`, so it cannot take the lock. A file
    // system without modes may refuse this, and has no confined processes either.
    await chmod(directory, 0o755).catch(() => undefined);
    const lock = await takeGeneration(directory, root);
    const endKeeping = await maintainStartupDiskReserve(root);
    const endLooking = lost === undefined ? undefined : watchLock(lock, () => lost(removedError(root)));
    return async () => {
      endLooking?.();
      await endKeeping();
      await writeFile(lock.path, '').catch((error: unknown) => {
        if (!isMissing(error)) throw error; // Already removed, so there is nothing to release.
      });
      letGo();
    };
  } catch (error) {
    letGo();
    throw error;
  }
}

/**
 * Watches the lock file by comparing its content. A user who removes the directory often starts a new node at the same
 * path, and then a lock file exists again.
 */
function watchLock({ path, holder }: Lock, lost: () => void): () => void {
  let hasEnded = false;
  /** Reading these few bytes synchronously is faster than four round trips to the thread pool. */
  const isOurs = (): boolean => {
    try {
      return readFileSync(path, 'utf8') === holder;
    } catch (error) {
      // A lock file that exists but cannot be read is no reason to stop the node.
      return !isMissing(error);
    }
  };
  const checkLock = (): void => {
    if (isOurs() || hasEnded) return;
    end();
    lost();
  };
  const loop = createLoop({ clock: unrefClock, run: checkLock, pauseMs: lookMs });
  const end = (): void => {
    hasEnded = true;
    loop.stop();
  };
  loop.start();
  return end;
}

/** Whether the holder of this data directory is hidden from this user, as up to release 0.4.0 it is from all but its own. */
export async function isDataDirectoryHolderHidden(root: string): Promise<boolean> {
  const directory = join(root, 'lock');
  const generations = await generationsIn(directory).catch(() => []); // The directory was never locked.
  return await isUnreadable(join(directory, String(generations.at(-1))));
}

export const isUnreadable = (path: string): Promise<boolean> =>
  access(path, constants.R_OK).then(
    () => false,
    (error: unknown) => codeOf(error) === 'EACCES',
  );

/** The pid of the node that holds this data directory, if that process is visible from here. */
export async function dataDirectoryHolderPid(root: string): Promise<number | undefined> {
  const directory = join(root, 'lock');
  const generations = await generationsIn(directory).catch(() => []); // The directory was never locked.
  const holder = await holderOf(directory, generations.at(-1) ?? 0);
  return holder !== undefined && isAlive(holder) ? holder.pid : undefined;
}

function removedError(root: string): KontikiError {
  const why = `${root} was removed while this node ran; nothing it writes would be kept`;
  return new KontikiError('DISK_NOT_FOUND', `${why}. Run 'kontiki down' before you delete a data directory`, 'never');
}

const isMissing = (error: unknown): boolean => codeOf(error) === 'ENOENT';

function codeOf(error: unknown): unknown {
  return error instanceof Error && 'code' in error ? error.code : undefined;
}

/**
 * Takes the flock(2) lock. It belongs to the open file that is passed to flock(1), so it persists after that program
 * exits and is released when this process exits.
 */
async function lockByKernel(directory: string, root: string): Promise<() => void> {
  // A raw file descriptor is used, because a FileHandle would be closed when it is garbage-collected.
  const file = openSync(join(directory, 'kernel'), 'a', 0o600);
  const code = await new Promise<number | null>((resolve) => {
    const child = spawn('flock', ['-x', '-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', file] });
    child.once('error', () => resolve(null)); // flock(1) is not installed, so the generation files are the only lock.
    child.once('exit', resolve);
  });
  if (code !== heldCode) return () => closeSync(file);
  closeSync(file);
  const holder = await holderOf(directory, (await generationsIn(directory)).at(-1) ?? 0);
  if (holder !== undefined && isAlive(holder)) throw heldBy(root, `process ${holder.pid}`);
  throw heldBy(root, 'a process of another container, or of another machine');
}

function heldBy(root: string, whom: string): KontikiError {
  return new KontikiError(
    'DISK_LOCKED',
    `${root} is held by ${whom}; stop it or give this node another data directory`,
    'never',
  );
}

/** The path of the lock file, and the content that this process wrote into it. */
interface Lock {
  path: string;
  holder: string;
}

async function takeGeneration(directory: string, root: string): Promise<Lock> {
  const mine = JSON.stringify(identityOf(process.pid));
  const draft = join(root, `lock.${randomUUID()}.tmp`);
  try {
    await writeDurably(draft, mine);
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const generation = await takeNext(directory, draft, root);
      if (generation !== undefined) return { path: join(directory, String(generation)), holder: mine };
    }
  } finally {
    await rm(draft, { force: true });
  }
  throw new KontikiError(
    'DISK_LOCKED',
    `many processes want ${root} at once; start one node per data directory`,
    'later',
  );
}

async function takeNext(directory: string, draft: string, root: string): Promise<number | undefined> {
  const generations = await generationsIn(directory);
  const highest = generations.at(-1) ?? 0;
  const holder = await holderOf(directory, highest);
  if (holder !== undefined && isAlive(holder)) throw heldBy(root, `process ${holder.pid}`);
  const next = highest + 1;
  try {
    await link(draft, join(directory, String(next)));
  } catch (error) {
    if (codeOf(error) === 'EEXIST') return undefined;
    throw error;
  }
  // The directory listing may have been stale. If a higher lock generation exists, the generation `next` had already
  // been used and removed before this process created it.
  if ((await generationsIn(directory)).at(-1) !== next) {
    await rm(join(directory, String(next)), { force: true });
    return undefined;
  }
  await Promise.all(generations.map((old) => rm(join(directory, String(old)), { force: true })));
  return next;
}

async function generationsIn(directory: string): Promise<number[]> {
  const numbers = (await readdir(directory)).map(Number).filter((n) => Number.isSafeInteger(n));
  return numbers.toSorted((a, b) => a - b);
}

async function holderOf(directory: string, generation: number): Promise<Holder | undefined> {
  if (generation === 0) return undefined;
  const text = await readFile(join(directory, String(generation)), 'utf8').catch(() => '');
  // An empty file means that the lock was released cleanly. The file was synced before it was linked under this name,
  // so it cannot be partly written.
  if (text === '') return undefined;
  return JSON.parse(text) as Holder;
}

async function writeDurably(path: string, text: string): Promise<void> {
  const handle = await open(path, 'wx', 0o600);
  try {
    await handle.writeFile(text);
    await handle.chmod(0o644).catch(() => undefined); // See the mode of the directory.
    await handle.datasync();
  } finally {
    await handle.close();
  }
}

/**
 * Whether the holder is still running. Pids are reused, so a process is identified by its pid, start time and boot id.
 */
function isAlive(holder: Holder): boolean {
  const now = identityOf(holder.pid);
  return now.startTime !== '' && now.startTime === holder.startTime && now.bootId === holder.bootId;
}

function identityOf(pid: number): Holder {
  return process.platform === 'linux' ? linuxIdentityOf(pid) : { pid, startTime: startTimeByPs(pid), bootId: '' };
}

function linuxIdentityOf(pid: number): Holder {
  const bootId = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  try {
    return { pid, startTime: startTimeInStat(readFileSync(`/proc/${pid}/stat`, 'utf8')) ?? '', bootId };
  } catch {
    // The process does not exist, so it has exited.
    return { pid, startTime: '', bootId };
  }
}

function startTimeByPs(pid: number): string {
  try {
    return execFileSync('ps', ['-o', 'lstart=', '-p', String(pid)], { encoding: 'utf8' }).trim();
  } catch {
    // ps exits with 1 when there is no such process.
    return '';
  }
}

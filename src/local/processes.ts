/**
 * Starts, finds and stops the processes of a local cluster. A process is identified by pid and start time, because pids
 * are reused.
 */
import { spawn } from 'node:child_process';
import { closeSync, existsSync, fstatSync, openSync, readFileSync, readSync, rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { startTimeInStat } from '#src/base/process-stat.ts';
import { releaseStartupDiskReserve } from '#src/drivers/disk/start-reserve.ts';
import { signalUnlessGone } from '#src/drivers/system/process-identity.ts';
import { claimCompileCacheDirectory, compileCachePath } from '#src/host/compile-cache.js';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { NODE_MALLOC_THRESHOLDS } from '#src/host/malloc.ts';
import { dismissKeeper, listLiveKeepers, wakeKeeper } from '#src/drivers/node-faults/keeper-files.ts';
import { BUNDLE_PATH_VARIABLE, currentBundleFolder, isAgentSettingsFile } from './bundles.ts';
import type { ClusterFileLayout } from './layout.ts';

/** The path of this program's entry module. */
export const PROGRAM_ENTRY_PATH = fileURLToPath(new URL('../main.ts', import.meta.url));

/** Set by `kontiki run` and by experiments, whose clusters have the default name and are not listed. */
export const THROWAWAY_CLUSTER_ENV = { KONTIKI_THROWAWAY: '1' } as const;

const POLL_MS = 30;
/** How long to wait for a killed process to exit. A low-priority process on a busy machine takes a while. */
const KILLED_MS = 30_000;
/** How much of a log is read for its last lines. */
const TAIL_BYTES = 64 * 1024;

/**
 * V8 heap flags for a server node.
 *
 * The young generation is small, because stored values live outside V8's heap, and memory that waits there to be freed
 * is wasted. It has its full size from the start, so that the short-lived objects of a write are collected in it. A
 * larger one makes writes of large values somewhat cheaper, but a node then uses more memory and has much longer
 * pauses. It also slows down reading a snapshot, whose objects all survive and are copied anyway.
 *
 * The old generation may grow to 96 MB before its first collection. That collection would otherwise happen during
 * startup, and again just after a new leader is elected, when all clients are waiting for it.
 *
 * Other flags do not help. Single-threaded young collection makes no difference to a write or a GET. Running TurboFan
 * after a fifth of the usual calls makes a node's first GETs a sixth faster, but costs a third more CPU time at startup
 * and a sixth more for the first writes. Startup takes as long without the optimizing compilers or without Sparkplug:
 * the main thread uses up what their threads save.
 */
export const SERVER_V8_FLAGS = ['--min-semi-space-size=8', '--max-semi-space-size=8', '--initial-old-space-size=96'];
/**
 * glibc malloc settings that return freed log entry buffers to the system and avoid per-thread arenas. Other C
 * libraries ignore them.
 */
export const GLIBC_MALLOC_SETTINGS = {
  MALLOC_MMAP_THRESHOLD_: String(NODE_MALLOC_THRESHOLDS.mmapBytes),
  MALLOC_TRIM_THRESHOLD_: String(NODE_MALLOC_THRESHOLDS.trimBytes),
  MALLOC_ARENA_MAX: '2',
};
/** Where the compile cache is. Only `claimCompileCacheDirectory` checks that it is safe to use. */
export const NODE_COMPILE_CACHE_DIRECTORY = compileCachePath();

interface PidRecord {
  pid: number;
  /**
   * The process's start time (field 22 of /proc/<pid>/stat), which differs if the pid is reused. Empty if the system
   * has no /proc.
   */
  started: string;
}

/**
 * Returns a process's start time, which distinguishes it from a later process with the same pid, or undefined if it has
 * exited.
 */
export function processStartTimeOf(pid: number): string | undefined {
  try {
    return startTimeInStat(readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch {
    // The process does not exist, or the system has no /proc. Sending a signal to the pid distinguishes the two cases.
    try {
      process.kill(pid, 0);
      return existsSync('/proc/self/stat') ? undefined : '';
    } catch {
      return undefined;
    }
  }
}

/** Returns the pid of a node's process, or undefined if it is not running. */
export function runningNodePid(layout: ClusterFileLayout, node: string): number | undefined {
  const file = layout.pid(node);
  if (!existsSync(file)) return undefined;
  let record: PidRecord;
  try {
    const text = readFileSync(file, 'utf8');
    // A power cut can leave a new file empty.
    if (text === '') return undefined;
    record = JSON.parse(text) as PidRecord;
  } catch (error) {
    // Another command has just stopped the node, and removed the file.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw new KontikiError(
      'CLI_PID_FILE',
      `${file} cannot be read: ${errorMessageOf(error)}; remove it if the node is not running`,
      'never',
      error,
    );
  }
  return processStartTimeOf(record.pid) === record.started ? record.pid : undefined;
}

/**
 * V8 flags for an agent. An agent retains little data, so its young generation is kept small to leave the memory to the
 * machine.
 */
export const AGENT_V8_FLAGS = ['--min-semi-space-size=1', '--max-semi-space-size=2', '--v8-pool-size=1'];

/**
 * Starts `kontiki server` as a detached process, with its output appended to the node's log. A running node is left
 * alone, because another command may have just started it.
 * @throws CLI_SPAWN.
 */
export async function spawnServer(layout: ClusterFileLayout, node: string): Promise<number> {
  const running = runningNodePid(layout, node);
  if (running !== undefined) return running;
  releaseStartupDiskReserve(layout.data(node));
  const log = openSync(layout.log(node), 'a', 0o600);
  const isAgent = isAgentSettingsFile(layout.settings(node));
  const child = spawn(
    process.execPath,
    [
      ...(isAgent ? AGENT_V8_FLAGS : SERVER_V8_FLAGS),
      PROGRAM_ENTRY_PATH,
      isAgent ? 'agent' : 'server',
      '--config',
      layout.settings(node),
      '--data',
      layout.data(node),
      '--log-file',
      layout.log(node),
    ],
    {
      detached: true,
      stdio: ['ignore', log, log],
      env: {
        ...GLIBC_MALLOC_SETTINGS,
        // In the environment, the cache applies to the entry module too. Loading the type stripper for it takes 80 ms.
        NODE_COMPILE_CACHE: claimCompileCacheDirectory(),
        // Pass the bundle's location, because finding it would cost an agent a tenth of its memory.
        ...(isAgent ? { [BUNDLE_PATH_VARIABLE]: currentBundleFolder() } : {}),
        ...process.env,
      },
    },
  );
  closeSync(log);
  if (child.pid === undefined) throw new KontikiError('CLI_SPAWN', `could not start node ${node}`, 'never');
  child.unref();
  const record: PidRecord = { pid: child.pid, started: processStartTimeOf(child.pid) ?? '' };
  try {
    await writePrivateFileAtomically(layout.pid(node), JSON.stringify(record));
  } catch (error) {
    // Without its pid file the process could not be found again.
    child.kill('SIGKILL');
    const message = `node ${node} was not started, since ${layout.pid(node)} cannot be written: ${errorMessageOf(error)}`;
    throw new KontikiError('CLI_SPAWN', message, 'later', error);
  }
  // A start by hand ends the fault that has killed the node.
  listLiveKeepers(layout.data(node)).forEach(wakeKeeper);
  return child.pid;
}

/** Polls `check` until it returns a value or throws, or until the deadline passes. */
export async function waitFor<T>(what: string, deadlineMs: number, check: () => Promise<T | undefined>): Promise<T> {
  const beganMs = performance.now();
  const end = beganMs + deadlineMs;
  for (;;) {
    const askedMs = performance.now();
    const result = await check();
    if (result !== undefined) return result;
    if (performance.now() > end)
      throw new KontikiError(
        'CLI_TIMEOUT',
        `${what} did not happen within ${Math.round(deadlineMs / 1000)} s`,
        'later',
      );
    const nowMs = performance.now();
    // Back off, because on a busy machine the starting node needs the CPU more than this loop does, and must also serve
    // the loop's requests. The delay grows to a twentieth of the elapsed time; a minute of polling at the initial rate
    // would cost the nodes ten seconds of CPU time in total.
    await sleep(Math.max(POLL_MS, 3 * (nowMs - askedMs), (nowMs - beganMs) / 20));
  }
}

/** Returns the last lines of a node's log, for the message that reports its exit. */
export function readNodeLogTail(layout: ClusterFileLayout, node: string, lines = 5): string {
  if (!existsSync(layout.log(node))) return '';
  const file = openSync(layout.log(node), 'r');
  try {
    // Read only the tail, because the log can grow beyond the maximum length of a string.
    const from = Math.max(0, fstatSync(file).size - TAIL_BYTES);
    const tail = Buffer.alloc(TAIL_BYTES);
    const bytes = readSync(file, tail, 0, TAIL_BYTES, from);
    return tail.toString('utf8', 0, bytes).trimEnd().split('\n').slice(-lines).join('\n');
  } finally {
    closeSync(file);
  }
}

/**
 * Stops a node's process: signals it, waits, and then sends SIGKILL. The pid file is removed once the process has
 * exited.
 */
export async function stopNodeProcess(
  layout: ClusterFileLayout,
  node: string,
  graceMs: number,
  signal: NodeJS.Signals = 'SIGTERM',
): Promise<'stopped' | 'killed' | 'absent'> {
  listLiveKeepers(layout.data(node)).forEach(dismissKeeper);
  const pid = runningNodePid(layout, node);
  if (pid === undefined) {
    rmSync(layout.pid(node), { force: true });
    return 'absent';
  }
  signalUnlessGone(pid, signal);
  const end = performance.now() + graceMs;
  while (runningNodePid(layout, node) !== undefined && performance.now() < end) await sleep(POLL_MS);
  let outcome: 'stopped' | 'killed' = 'stopped';
  if (runningNodePid(layout, node) === pid) {
    outcome = 'killed';
    signalUnlessGone(pid, 'SIGKILL');
    await waitFor(`the end of ${node} (pid ${pid})`, KILLED_MS, async () =>
      runningNodePid(layout, node) === undefined ? true : undefined,
    );
  }
  rmSync(layout.pid(node), { force: true });
  return outcome;
}

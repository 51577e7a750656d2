/**
 * Starts, finds and ends the processes of a local cluster. A process is identified by pid and start time, because pids are
 * reused.
 */
import { spawn } from 'node:child_process';
import { closeSync, existsSync, fstatSync, openSync, readFileSync, readSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Fault, messageOf } from '#src/base/fault.ts';
import { makeSpaceToStart } from '#src/drivers/disk/start-reserve.ts';
import { signalUnlessGone } from '#src/drivers/system/process-identity.ts';
import { writeClusterFile } from '#src/host/cluster-files.ts';
import { isAgentSettings, joinedFolder, OF_NODE } from '../joined.ts';
import type { Layout } from './layout.ts';

/** The file with which Node starts this program. */
export const MAIN = fileURLToPath(new URL('../../main.ts', import.meta.url));

const POLL_MS = 30;
/** A killed process that has a low priority on a busy machine needs a while to end. */
const KILLED_MS = 30_000;
/** How much of a log is read for its last lines. */
const TAIL_BYTES = 64 * 1024;

/**
 * The young generation is small, because values are outside of V8's heap, and memory that waits there to be freed is wasted. It has
 * its full size from the start, so that short-lived objects of a write die in it. A larger one makes writes of large values somewhat
 * cheaper, but a node then takes more memory and its pauses are much longer. To read a snapshot takes longer with it, too: all that a
 * snapshot consists of stays, and is copied in any case.
 * The old generation may grow to 96 MB before its first collection, which would otherwise happen while a node starts, and again in
 * the first moments of a new leader, when all clients wait for it.
 * Young objects collected by one thread make no difference to a write or a GET. TurboFan after a fifth of the calls makes the first GETs
 * of a node a sixth quicker, but its start costs a third more processor time, and its first writes a sixth. A start without any optimizing
 * compiler, or without Sparkplug, takes as long as with them: what their threads save, the main one needs.
 */
export const NODE_FLAGS = ['--min-semi-space-size=8', '--max-semi-space-size=8', '--initial-old-space-size=96'];
/**
 * glibc: give buffers of log entries back when they are freed, and keep no pool for each thread. Other C libraries ignore these
 * settings.
 */
export const MEMORY_SETTINGS = {
  MALLOC_MMAP_THRESHOLD_: '131072',
  MALLOC_TRIM_THRESHOLD_: '262144',
  MALLOC_ARENA_MAX: '2',
};
/**
 * Where Node keeps compiled modules by itself (`enableCompileCache`). Given from outside it holds for the first module, too: else
 * the compiler for types is loaded for that one alone, 80 ms of a start.
 */
export const COMPILE_CACHE = join(tmpdir(), 'node-compile-cache');

interface PidRecord {
  pid: number;
  /** Field 22 of /proc/<pid>/stat: a reused pid has another. Empty when the system has no /proc. */
  started: string;
}

/** The start time, which distinguishes a process from a later one with the same pid; undefined when the process has ended. */
export function startTimeOf(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    // A zombie has ended and waits only for its parent.
    return fields[0] === 'Z' ? undefined : fields[19];
  } catch {
    // The process does not exist, or the system has no /proc; a signal shows which.
    try {
      process.kill(pid, 0);
      return existsSync('/proc/self/stat') ? undefined : '';
    } catch {
      return undefined;
    }
  }
}

/** The pid of a node's process while it runs. */
export function runningPid(layout: Layout, node: string): number | undefined {
  const file = layout.pid(node);
  if (!existsSync(file)) return undefined;
  let record: PidRecord;
  try {
    const text = readFileSync(file, 'utf8');
    // A power cut can leave a new file empty.
    if (text === '') return undefined;
    record = JSON.parse(text) as PidRecord;
  } catch (error) {
    throw new Fault(
      'CLI_PID_FILE',
      `${file} cannot be read: ${messageOf(error)}; remove it if the node is not running`,
      'never',
      error,
    );
  }
  return startTimeOf(record.pid) === record.started ? record.pid : undefined;
}

/** An agent holds little: what it needs for a moment goes back to the machine. */
export const AGENT_FLAGS = ['--min-semi-space-size=1', '--max-semi-space-size=2', '--v8-pool-size=1'];

/**
 * Start `kontiki server` detached, its output appended to the node's log; a running node is left alone, because another command
 * may have started it meanwhile. Faults: CLI_SPAWN.
 */
export async function spawnServer(layout: Layout, node: string): Promise<number> {
  const running = runningPid(layout, node);
  if (running !== undefined) return running;
  makeSpaceToStart(layout.data(node));
  const log = openSync(layout.log(node), 'a', 0o600);
  const isAgent = isAgentSettings(layout.settings(node));
  const child = spawn(
    process.execPath,
    [
      ...(isAgent ? AGENT_FLAGS : NODE_FLAGS),
      MAIN,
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
        ...MEMORY_SETTINGS,
        NODE_COMPILE_CACHE: COMPILE_CACHE,
        // To find the joined program by itself costs an agent a tenth of its memory.
        ...(isAgent ? { [OF_NODE]: joinedFolder() } : {}),
        ...process.env,
      },
    },
  );
  closeSync(log);
  if (child.pid === undefined) throw new Fault('CLI_SPAWN', `could not start node ${node}`, 'never');
  child.unref();
  const record: PidRecord = { pid: child.pid, started: startTimeOf(child.pid) ?? '' };
  try {
    await writeClusterFile(layout.pid(node), JSON.stringify(record));
  } catch (error) {
    // Without its pid file the process could not be found again.
    child.kill('SIGKILL');
    const message = `node ${node} was not started, since ${layout.pid(node)} cannot be written: ${messageOf(error)}`;
    throw new Fault('CLI_SPAWN', message, 'later', error);
  }
  return child.pid;
}

/** Calls `check` again and again until it returns something or throws, or until the deadline. */
export async function waitFor<T>(what: string, deadlineMs: number, check: () => Promise<T | undefined>): Promise<T> {
  const beganMs = performance.now();
  const end = beganMs + deadlineMs;
  for (;;) {
    const askedMs = performance.now();
    const result = await check();
    if (result !== undefined) return result;
    if (performance.now() > end)
      throw new Fault('CLI_TIMEOUT', `${what} did not happen within ${Math.round(deadlineMs / 1000)} s`, 'later');
    const nowMs = performance.now();
    // On a busy machine the started node needs the processor more than this loop, and has to answer it, too. What has taken long may take a
    // twentieth longer: a minute of questions at the first pace costs all nodes together ten seconds of processor time.
    await sleep(Math.max(POLL_MS, 3 * (nowMs - askedMs), (nowMs - beganMs) / 20));
  }
}

/** The last lines of a node's log, for a message about its death. */
export function logTail(layout: Layout, node: string, lines = 5): string {
  if (!existsSync(layout.log(node))) return '';
  const file = openSync(layout.log(node), 'r');
  try {
    // The log is never shortened, so it can become longer than a string may be.
    const from = Math.max(0, fstatSync(file).size - TAIL_BYTES);
    const tail = Buffer.alloc(TAIL_BYTES);
    const bytes = readSync(file, tail, 0, TAIL_BYTES, from);
    return tail.toString('utf8', 0, bytes).trimEnd().split('\n').slice(-lines).join('\n');
  } finally {
    closeSync(file);
  }
}

/** Signal, wait, then SIGKILL; the pid file is removed when it is gone. */
export async function endProcess(
  layout: Layout,
  node: string,
  graceMs: number,
  signal: NodeJS.Signals = 'SIGTERM',
): Promise<'stopped' | 'killed' | 'absent'> {
  const pid = runningPid(layout, node);
  if (pid === undefined) {
    rmSync(layout.pid(node), { force: true });
    return 'absent';
  }
  signalUnlessGone(pid, signal);
  const end = performance.now() + graceMs;
  while (runningPid(layout, node) !== undefined && performance.now() < end) await sleep(POLL_MS);
  let outcome: 'stopped' | 'killed' = 'stopped';
  if (runningPid(layout, node) === pid) {
    outcome = 'killed';
    signalUnlessGone(pid, 'SIGKILL');
    await waitFor(`the end of ${node} (pid ${pid})`, KILLED_MS, async () =>
      runningPid(layout, node) === undefined ? true : undefined,
    );
  }
  rmSync(layout.pid(node), { force: true });
  return outcome;
}

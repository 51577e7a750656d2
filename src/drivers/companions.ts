/**
 * Starts the node's helper processes. Those that the node trusts have Node's IPC channel.
 * Read next: confinement/confinement.ts (the others).
 */
import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import type { Socket } from 'node:net';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onChildProcessExit } from '#src/base/child-process.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { Problems } from '#src/base/ports/problems.ts';
import {
  type CompanionLaunch,
  createUntrustedSpawner,
  END_MS_USUAL,
  type SpawnedCompanion,
} from './confinement/spawn.ts';

/**
 * V8 flags that keep a helper process small: it has few long-lived objects, and its memory matters even when it is
 * idle. Making V8 optimize functions earlier or later (`--invocation-count-for-…`, `--always-sparkplug`,
 * `--no-use-osr`) makes no difference to the first metrics query.
 */
const COMPANION_FLAGS = ['--min-semi-space-size=1', '--max-semi-space-size=2', '--v8-pool-size=1'];
/** V8 flags for busy helper processes: the same semi-space sizes as a node. */
export const BUSY_V8_FLAGS = ['--min-semi-space-size=8', '--max-semi-space-size=8'];
/**
 * V8 flags for minimal memory use. Background threads for compilation and garbage collection are disabled, because they
 * need memory of their own.
 */
export const LOW_MEMORY_V8_FLAGS = ['--min-semi-space-size=2', '--max-semi-space-size=2', '--single-threaded'];
/** The maximum number of characters kept from a helper process's stderr. */
const SAID_CHARS_MAX = 500;

export function createHelperProcesses(options: {
  directory: string;
  /** Where it is reported that a process could not be confined. */
  problems?: Problems;
  /** For tests: a script that runs in the place of each confined process, with its rights. */
  standIn?: string;
}): HelperProcesses {
  const { directory } = options;
  const main = fileURLToPath(new URL('../main.ts', import.meta.url));
  const spawnUntrusted = createUntrustedSpawner({ ...options, main });
  return {
    logFile: (name) => join(directory, `${name}.log`),
    folder: (name) => folderOf(join(directory, name)),
    start(command, on, needs = {}) {
      const heap = needs.heapMbMax === undefined ? [] : [`--max-old-space-size=${needs.heapMbMax}`];
      const sizes =
        needs.isSmall === true ? LOW_MEMORY_V8_FLAGS : needs.isBusy === true ? BUSY_V8_FLAGS : COMPANION_FLAGS;
      const { confinement, hasBytes = false, endMsMax = END_MS_USUAL } = needs;
      const folder = needs.folder === undefined ? undefined : folderOf(join(directory, needs.folder));
      // The supervisor's notification socket is for the node only, so helper processes do not inherit it.
      const env = { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined };
      const launch = { flags: [...sizes, ...heap], command, folder, env, hasBytes, endMsMax, onMessage: on.message };
      const { child, send, disconnect, whyKilled } =
        confinement === undefined ? spawnTrusted(main, launch) : spawnUntrusted(launch, confinement);
      if (needs.isSecondary) setNiceness(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
      let isOver = false;
      onChildProcessExit(child, SAID_CHARS_MAX, ({ message, status }) => {
        if (!isOver) on.ended(whyKilled?.() ?? (message || `it ended with ${status}`));
      });
      return {
        send,
        end() {
          isOver = true;
          if (needs.isSecondary) {
            // The helper flushes its data at normal priority, and the node does not wait for it.
            setNiceness(child.pid, constants.priority.PRIORITY_NORMAL);
            (child.stderr as Socket | null)?.unref();
          }
          disconnect();
          const late = setTimeout(() => child.kill('SIGKILL'), endMsMax);
          late.unref();
          child.once('close', () => clearTimeout(late));
          child.unref();
        },
      };
    },
  };
}

function spawnTrusted(main: string, launch: CompanionLaunch): SpawnedCompanion {
  const child = spawn(process.execPath, [...launch.flags, main, launch.command], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    cwd: launch.folder,
    serialization: launch.hasBytes ? 'advanced' : 'json',
    env: launch.env,
  });
  child.on('message', launch.onMessage);
  return {
    child,
    send(message, connection) {
      // Send errors are ignored, because the child's `close` event reports its exit.
      if (child.connected) child.send(message, connection as Socket | undefined, undefined, () => undefined);
      else (connection as Socket | undefined)?.destroy();
    },
    disconnect() {
      if (child.connected) child.disconnect();
    },
  };
}

/** If the folder cannot be created, the process fails to start and reports that. */
function folderOf(path: string): string {
  try {
    mkdirSync(path, { recursive: true, mode: 0o700 });
  } catch {
    // The failure is reported when the process does not start.
  }
  return path;
}

/** Sets a process's priority if possible. Only root may raise a priority again. */
export function setNiceness(pid: number | undefined, priority: number): void {
  try {
    if (pid !== undefined) setPriority(pid, priority);
  } catch {
    // The process keeps its priority, or it has exited, which its `close` event reports.
  }
}

/** Starts the node's helper processes and communicates with them over Node's IPC channel. */
import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import type { Socket } from 'node:net';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onChildProcessExit } from '#src/base/child-process.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';

/**
 * V8 flags that keep a helper process small: it has few long-lived objects, and its memory matters even when it is
 * idle. Making V8 optimize functions earlier or later (`--invocation-count-for-…`, `--always-sparkplug`,
 * `--no-use-osr`) makes no difference to the first metrics query.
 */
const COMPANION_FLAGS = ['--min-semi-space-size=1', '--max-semi-space-size=2', '--v8-pool-size=1'];
/** V8 flags for busy helper processes: the same semi-space sizes as a node. */
const BUSY_FLAGS = ['--min-semi-space-size=8', '--max-semi-space-size=8'];
/**
 * V8 flags for minimal memory use. Background threads for compilation and garbage collection are disabled, because they
 * need memory of their own.
 */
export const LOW_MEMORY_V8_FLAGS = ['--min-semi-space-size=2', '--max-semi-space-size=2', '--single-threaded'];
/** The maximum number of characters kept from a helper process's stderr. */
const SAID_CHARS_MAX = 500;
/** The default time between asking a helper process to exit and killing it. */
const END_MS_USUAL = 15_000;

export function createHelperProcesses({ directory }: { directory: string }): HelperProcesses {
  const main = fileURLToPath(new URL('../main.ts', import.meta.url));
  return {
    logFile: (name) => join(directory, `${name}.log`),
    folder: (name) => folderOf(join(directory, name)),
    start(command, on, needs = {}) {
      const heap = needs.heapMbMax === undefined ? [] : [`--max-old-space-size=${needs.heapMbMax}`];
      const flags = needs.isSmall === true ? LOW_MEMORY_V8_FLAGS : needs.isBusy === true ? BUSY_FLAGS : COMPANION_FLAGS;
      const child = spawn(process.execPath, [...flags, ...heap, main, command], {
        stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
        cwd: needs.folder === undefined ? undefined : folderOf(join(directory, needs.folder)),
        serialization: needs.hasBytes ? 'advanced' : 'json',
        // The supervisor's notification socket is for the node only, so helper processes do not inherit it.
        env: { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined },
      });
      if (needs.isSecondary) setNiceness(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
      let isOver = false;
      child.on('message', on.message);
      onChildProcessExit(child, SAID_CHARS_MAX, ({ message, status }) => {
        if (!isOver) on.ended(message || `it ended with ${status}`);
      });
      return {
        send(message, connection) {
          // Send errors are ignored, because the child's `close` event reports its exit.
          if (child.connected) child.send(message, connection as Socket | undefined, undefined, () => undefined);
          else (connection as Socket | undefined)?.destroy();
        },
        end() {
          isOver = true;
          if (needs.isSecondary) {
            // The helper flushes its data at normal priority, and the node does not wait for it.
            setNiceness(child.pid, constants.priority.PRIORITY_NORMAL);
            (child.stderr as Socket | null)?.unref();
          }
          if (child.connected) child.disconnect();
          const late = setTimeout(() => child.kill('SIGKILL'), needs.endMsMax ?? END_MS_USUAL);
          late.unref();
          child.once('close', () => clearTimeout(late));
          child.unref();
        },
      };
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

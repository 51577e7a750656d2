/** Processes beside the node, over the socket that Node opens between a process and its child. */
import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import type { Socket } from 'node:net';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onChildEnd } from '#src/base/child-process.ts';
import type { Companions } from '#src/base/ports/companions.ts';

/**
 * Little is kept for long, and all memory counts that stands by. Functions that V8 optimizes earlier or later (`--invocation-count-for-…`,
 * `--always-sparkplug`, `--no-use-osr`) make no difference to the first query of metrics.
 */
const COMPANION_FLAGS = ['--min-semi-space-size=1', '--max-semi-space-size=2', '--v8-pool-size=1'];
/** As a node has them. */
const BUSY_FLAGS = ['--min-semi-space-size=8', '--max-semi-space-size=8'];
/** Threads that compile and collect garbage beside the main one have memory of their own. */
export const SMALL_FLAGS = ['--min-semi-space-size=2', '--max-semi-space-size=2', '--single-threaded'];
/** The most characters that are kept of a companion's error output. */
const SAID_CHARS_MAX = 500;
/** The time between asking a companion to end and killing it, where its needs name none. */
const END_MS_USUAL = 15_000;

export function createCompanions({ directory }: { directory: string }): Companions {
  const main = fileURLToPath(new URL('../main.ts', import.meta.url));
  return {
    logFile: (name) => join(directory, `${name}.log`),
    folder: (name) => folderOf(join(directory, name)),
    start(command, on, needs = {}) {
      const heap = needs.heapMbMax === undefined ? [] : [`--max-old-space-size=${needs.heapMbMax}`];
      const flags = needs.isSmall === true ? SMALL_FLAGS : needs.isBusy === true ? BUSY_FLAGS : COMPANION_FLAGS;
      const child = spawn(process.execPath, [...flags, ...heap, main, command], {
        stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
        cwd: needs.folder === undefined ? undefined : folderOf(join(directory, needs.folder)),
        serialization: needs.hasBytes ? 'advanced' : 'json',
        // A supervisor's socket is the node's alone.
        env: { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined },
      });
      if (needs.isSecondary) setNiceness(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
      let isOver = false;
      child.on('message', on.message);
      onChildEnd(child, SAID_CHARS_MAX, ({ message, status }) => {
        if (!isOver) on.ended(message || `it ended with ${status}`);
      });
      return {
        send(message, connection) {
          // If the child no longer listens, its `close` event reports that.
          if (child.connected) child.send(message, connection as Socket | undefined, undefined, () => undefined);
          else (connection as Socket | undefined)?.destroy();
        },
        end() {
          isOver = true;
          if (needs.isSecondary) {
            // It writes what it has, as fast as it may, and the node does not wait for that.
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
    // As above.
  }
  return path;
}

/** Only root may raise a priority again. */
export function setNiceness(pid: number | undefined, priority: number): void {
  try {
    if (pid !== undefined) setPriority(pid, priority);
  } catch {
    // It stays as it is, or has ended, which its `close` event tells.
  }
}

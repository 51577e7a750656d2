/**
 * Terminates the processes of the command that `kontiki run` started. The command stays in the terminal's process group
 * so that it can be interactive. Its processes are found by an environment variable that they inherit, which also finds
 * those whose parent has exited. A daemon that has started its own session, such as an editor or a build server, is
 * left alone. Without /proc, only the command itself can be found.
 */
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { processStartTimeOf } from '#src/local/processes.ts';
import { MARK } from '#src/local/launch.cjs';
import { processSessionIdOf, readProcFile } from './proc-files.ts';

/** The time between SIGTERM and SIGKILL. */
const GRACE_MS = 2000;
const END_MS_MAX = 10_000;
const POLL_MS = 20;

export class WrappedCommandProcesses {
  readonly #mark: string;
  readonly #session: string | undefined;
  #command: { pid: number; started: string | undefined } | undefined;

  /**
   * `session` is the session id of `kontiki run`. It is undefined if no command runs or the system does not report it.
   */
  constructor(directory: string, session: string | undefined) {
    this.#mark = `${MARK}=${directory}`;
    this.#session = session;
  }

  /** Records the command's pid; undefined means that the command has exited. */
  setCommand(pid: number | undefined): void {
    this.#command = pid === undefined ? undefined : { pid, started: processStartTimeOf(pid) };
  }

  async end(): Promise<void> {
    const beganMs = performance.now();
    const asked = new Set<number>();
    for (let pids = this.#find(); pids.length > 0; pids = this.#find()) {
      const waitedMs = performance.now() - beganMs;
      if (waitedMs > END_MS_MAX) return console.error(`the processes ${pids.join(', ')} of the command did not end`);
      for (const pid of pids) {
        if (waitedMs > GRACE_MS) signal(pid, 'SIGKILL');
        else if (!asked.has(pid)) signal(pid, 'SIGTERM');
        asked.add(pid);
      }
      await sleep(POLL_MS);
    }
  }

  #find(): number[] {
    const { pid = 0, started } = this.#command ?? {};
    const own = started !== undefined && processStartTimeOf(pid) === started ? [pid] : [];
    if (this.#session === undefined) return own;
    const marked = readdirSync('/proc')
      .filter((name) => /^\d+$/.test(name))
      .map(Number)
      .filter(
        (one) =>
          processSessionIdOf(one) === this.#session && readProcFile(one, 'environ').split('\0').includes(this.#mark),
      );
    return [...new Set([...own, ...marked])];
  }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // The process has just exited or belongs to another user; `end` reports any that remain.
  }
}

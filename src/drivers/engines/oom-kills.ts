/**
 * Detects OOM kills that the engine has missed. Docker and containerd learn of them from containerd's shim, which
 * starts watching a container only after it has started, and reports a kill separately from the exit. So on a busy
 * machine the report arrives after the exit, or never (containerd#8180, containerd#8893), and the reason would be
 * `Error`. The kernel log names the victim's cgroup before it dies. Only root may read that log.
 */
import { closeSync, constants, openSync, readSync } from 'node:fs';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';

const KILLED = 137;
const RECORD_BYTES_MAX = 8192;
const VICTIMS_MAX = 4096;
/**
 * Matches a kernel log record such as `oom-kill:constraint=CONSTRAINT_MEMCG,…,task_memcg=/docker/ID,task=java,…`. Only
 * the kernel's own records have a priority below 8.
 */
const VICTIM = /^[0-7],[^;]*;oom-kill:.*?,task_memcg=[^,]*?([0-9a-f]{64})/;

/** Creates the OOM kill detector. `newRecords` yields the kernel log records that it has not yielded before. */
export function createOomKillDetector(
  newRecords: () => Iterable<string>,
): (state: RuntimeContainerState) => RuntimeContainerState {
  const victims = new Set<string>();
  return (state) => {
    if (state.exitCode !== KILLED || state.reason !== 'Error') return state;
    for (const record of newRecords()) {
      const id = VICTIM.exec(record)?.[1];
      if (id !== undefined) victims.add(id);
      if (victims.size > VICTIMS_MAX) victims.delete(victims.values().next().value ?? '');
    }
    return victims.has(state.id) ? { ...state, reason: 'OOMKilled' } : state;
  };
}

let kernelLog: number | undefined;

/**
 * Yields the unread records of the kernel log, one per read. The log is a fixed-size ring, which bounds the first call.
 */
function* readKernelLog(): Generator<string> {
  const buffer = Buffer.allocUnsafe(RECORD_BYTES_MAX);
  for (;;) {
    try {
      kernelLog ??= openSync('/dev/kmsg', constants.O_RDONLY | constants.O_NONBLOCK);
      const length = readSync(kernelLog, buffer);
      if (length === 0) return;
      yield buffer.toString('latin1', 0, length);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // EPIPE: unread records were overwritten, and the next read returns the oldest one.
      if (code === 'EPIPE') continue;
      if (code !== 'EAGAIN' && kernelLog !== undefined) {
        closeSync(kernelLog);
        kernelLog = undefined;
      }
      return;
    }
  }
}

/** Sets the reason of an exited container to OOMKilled if the kernel log reports an OOM kill. */
export const withOomKilledReason = createOomKillDetector(readKernelLog);

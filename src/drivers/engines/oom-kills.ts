/**
 * Finds containers that the kernel killed for lack of memory, where the engine has missed it. Docker and containerd learn of it
 * from containerd's shim, which starts to watch a container only after its start, and reports a kill apart from the exit. So on a
 * busy machine the report comes after the exit, or never (containerd#8180, containerd#8893), and the reason would be `Error`. The
 * kernel's log names the victim's control group before it dies. Only root may read that log.
 */
import { closeSync, constants, openSync, readSync } from 'node:fs';
import type { ContainerState } from '#src/base/ports/runtime.ts';

const KILLED = 137;
const RECORD_BYTES_MAX = 8192;
const VICTIMS_MAX = 4096;
/** `oom-kill:constraint=CONSTRAINT_MEMCG,…,task_memcg=/docker/ID,task=java,…`. Only the kernel's own records have a priority below 8. */
const VICTIM = /^[0-7],[^;]*;oom-kill:.*?,task_memcg=[^,]*?([0-9a-f]{64})/;

/** `newRecords` yields the records of the kernel's log that it has not yielded before. */
export function createOomKills(newRecords: () => Iterable<string>): (state: ContainerState) => ContainerState {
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

/** Each read returns one record. The log is a ring of fixed size, which bounds the first call. */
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

/** The state of an ended container, with the reason OOMKilled if the kernel says so. */
export const withOomKill = createOomKills(readKernelLog);

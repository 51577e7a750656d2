/**
 * Freezes processes by signals, for the fence of volumes and for injected faults. The cgroup freezer would not do: the
 * process runtime has no cgroups, and with cgroups v1 a frozen process cannot be killed.
 *
 * Unlike that freezer, a signal can be seen. A shell with job control that finds its child stopped gives up waiting for it,
 * which ends a container, and `su` stops itself. So a child is stopped only while its parent is: parents stop first, and
 * resume last.
 */
import { KontikiError } from '#src/base/errors.ts';
import { type ForeignFunction, loadFfi } from '../system/ffi.ts';
import { signalUnlessGone } from '../system/process-identity.ts';
import { listThreads, readProcessStat } from './proc-files.ts';

/** A process may fork between the listing and its signal, so the listing is repeated until it finds no new process. */
const LISTINGS_MAX = 20;
const SIGSTOP = 19n;
/** The number of tgkill(2), for which glibc has a function only since 2.30. */
const TGKILL = process.arch === 'x64' ? 234n : 131n;

/**
 * Stops the processes that `list` returns, parents first, and adds each to `stopped`. It blocks for up to `waitMsMax` in
 * all while parents wait for a processor.
 * @throws POD_FAULT_REFUSED.
 */
export function stopProcesses(list: () => number[], stopped: Set<number>, waitMsMax = 0): void {
  let waitMs = waitMsMax;
  for (let listing = 1; ; listing += 1) {
    const found = list().filter((pid) => !stopped.has(pid));
    if (found.length === 0) return;
    if (listing > LISTINGS_MAX) throw new KontikiError('POD_FAULT_REFUSED', 'new processes keep appearing', 'never');
    for (const pid of found) {
      const parent = waitMs > 0 ? readProcessStat(pid)?.parent : undefined;
      if (parent !== undefined && stopped.has(parent)) waitMs -= waitWhileRunnable(parent, waitMs);
      signalUnlessGone(pid, 'SIGSTOP');
      stopped.add(pid);
      stopThreads(pid);
    }
  }
}

/** Takes processes in the order of their listing or of their stop. */
export const inThawOrder = (parentsFirst: Iterable<number>): number[] => [...parentsFirst].toReversed();

export function thawProcesses(parentsFirst: Iterable<number>): void {
  for (const pid of inThawOrder(parentsFirst)) signalUnlessGone(pid, 'SIGCONT');
}

/**
 * The order of the signals is not enough: a parent that a signal wakes in wait(2) looks at its children once more before it
 * stops. One that hangs on a disk is not waited for. Returns the time taken.
 */
function waitWhileRunnable(pid: number, msMax: number): number {
  const beganMs = performance.now();
  const never = new Int32Array(new SharedArrayBuffer(4));
  while (readProcessStat(pid)?.state === 'R' && performance.now() - beganMs < msMax) Atomics.wait(never, 0, 0, 1);
  return performance.now() - beganMs;
}

let syscall: ForeignFunction | undefined;

/**
 * The kernel gives a process's signal to its main thread, and stops the others only when that one takes it. A main thread
 * that waits for a disk takes no signal, so the other threads would run on for as long as a volume does not answer.
 */
function stopThreads(pid: number): void {
  const about = { syscall: { arguments: ['int64', 'int64', 'int64', 'int64'], return: 'int64' } };
  const threads = listThreads(pid);
  if (threads.length < 2) return;
  syscall ??= loadFfi().dlopen(null, about).functions['syscall']!;
  for (const thread of threads) syscall(TGKILL, BigInt(pid), BigInt(thread), SIGSTOP);
}

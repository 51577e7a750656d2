/**
 * Lowers the priority of this process at the start of its shutdown, so that a new leader on the same machine gets the
 * CPU. On a busy machine the priority is left alone: at a lower priority this process might not run at all, not even to
 * restore its priority, until the stopping command kills it.
 */
import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism, getPriority, setPriority } from 'node:os';

/**
 * The niceness during shutdown, which gives a third of the CPU time that other processes get. If the user may not raise
 * priorities, it stays in effect until the process exits.
 */
const NICE = 5;
const GIVEN_MS = 1000;
/**
 * The file that sets the autogroup's priority, which is lowered too. With autogroup scheduling a thread's priority
 * applies only within its session, so this process would otherwise still delay other nodes.
 */
const SESSION = '/proc/self/autogroup';

export function lowerPriorityForShutdown(loads = () => readFileSync('/proc/loadavg', 'utf8')): void {
  try {
    if (!isMachineOverloaded(loads(), availableParallelism())) standBack();
  } catch {
    // Without /proc the priority stays as it is.
  }
}

/**
 * Whether the machine has more runnable threads than CPUs. `loads` is the content of `/proc/loadavg`: the averages of
 * 1, 5 and 15 minutes, then the current RUNNING/ALL threads.
 */
export function isMachineOverloaded(loads: string, processors: number): boolean {
  const [lastMinute = '', , , threads = ''] = loads.split(' ');
  // The calling thread is subtracted from the running ones.
  return Number(lastMinute) > processors || Number.parseInt(threads, 10) - 1 > processors;
}

function standBack(): void {
  const usual = getPriority();
  setThreads(Math.max(NICE, usual));
  const isAlone = hasOwnSession();
  if (isAlone) setSession(NICE);
  setTimeout(() => {
    setThreads(usual);
    if (isAlone) setSession(usual);
  }, GIVEN_MS).unref();
}

/**
 * Sets the niceness of all threads, because each thread has its own priority and the last thread to exit frees the
 * process's memory.
 */
function setThreads(nice: number): void {
  for (const thread of readdirSync('/proc/self/task')) {
    try {
      setPriority(Number(thread), nice);
    } catch {
      // The thread has just exited, or this user may only lower priorities.
    }
  }
}

/**
 * Whether the process has its own session. Otherwise it shares a terminal's session, whose priority must not change.
 */
function hasOwnSession(): boolean {
  const stat = readFileSync('/proc/self/stat', 'utf8');
  // The process name may contain any character; the other fields begin after the last parenthesis.
  const [, , , session] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return session === String(process.pid);
}

function setSession(nice: number): void {
  try {
    appendFileSync(SESSION, String(nice));
  } catch {
    // The kernel has no autogroups, or the value was changed a moment ago.
  }
}

/**
 * Makes the calls that a Pod's start needs on a share that the machine has mounted, as for a `hostPath` or a `local` volume.
 *
 * A call to a share whose server is away may not return for hours, and cannot be cancelled. A synchronous one would stop the
 * node with its Raft member, and four asynchronous ones would take all threads that write the log. So each call is made by a
 * child process, which is killed at a deadline. Only that Pod waits, and the kubelet tries again.
 * Read next: shares.ts (which paths), share-process.ts (the child).
 */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { fileURLToPath } from 'node:url';
import { onChildProcessExit } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { LOW_MEMORY_V8_FLAGS } from '../companions.ts';
import type { ShareCall, ShareMessage, ShareMethods } from './share-process.ts';

/** How long a call may wait for its turn, and then how long it may go without progress. */
export const SHARE_SILENT_MS_MAX = 30_000;
/** Each takes about 40 MB. A killed one counts until it has exited, which it may do only when the kernel's call returns. */
const PROCESSES_PER_SHARE_MAX = 3;
const OUTPUT_CHARS_MAX = 500;

/** By mount point. A Pod makes one call at a time for each container, which bounds the queue. */
const turns = new Map<string, { processes: number; waiting: Set<() => void> }>();

/** `share` is the mount point. @throws RUNTIME_VOLUME. */
export async function callOnShare<M extends keyof ShareMethods>(
  share: string,
  method: M,
  argument: Parameters<ShareMethods[M]>[0],
): Promise<Awaited<ReturnType<ShareMethods[M]>>> {
  const endTurn = await takeTurn(share);
  return (await callInChild(share, { method, argument }, endTurn)) as Awaited<ReturnType<ShareMethods[M]>>;
}

async function takeTurn(share: string): Promise<() => void> {
  const state = turns.getOrInsert(share, { processes: 0, waiting: new Set() });
  if (state.processes < PROCESSES_PER_SHARE_MAX) state.processes += 1;
  else {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    state.waiting.add(resolve);
    const timer = setTimeout(() => {
      state.waiting.delete(resolve);
      reject(new KontikiError('RUNTIME_VOLUME', `the share at ${share} has not finished earlier calls`, 'later'));
    }, SHARE_SILENT_MS_MAX);
    await promise;
    clearTimeout(timer);
  }
  return () => {
    const [next] = state.waiting;
    if (next !== undefined) {
      state.waiting.delete(next);
      return next();
    }
    state.processes -= 1;
    if (state.processes === 0) turns.delete(share);
  };
}

async function callInChild(share: string, call: ShareCall, exited: () => void): Promise<unknown> {
  let child: ChildProcess;
  try {
    child = spawnShareProcess();
  } catch (error) {
    exited();
    throw error;
  }
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  const fail = (message: string): void => reject(new KontikiError('RUNTIME_VOLUME', message, 'later'));
  const timer = setTimeout(
    () => fail(`the share at ${share} has not answered within ${SHARE_SILENT_MS_MAX / 1000} s; check its server`),
    SHARE_SILENT_MS_MAX,
  );
  let hasExited = false;
  onChildProcessExit(child, OUTPUT_CHARS_MAX, ({ message, status }) => {
    hasExited = true;
    fail(`the process for the share at ${share} has ended: ${message || status}`);
    exited();
  });
  child.on('message', (message: ShareMessage) => {
    if (message.type === 'progress') timer.refresh();
    else if (message.type === 'result') resolve(message.result);
    else reject(new KontikiError(message.code, message.message, message.retry));
  });
  // A failure to send means that the child has ended, which its exit reports.
  if (child.connected) child.send(call, () => undefined);
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
    if (!hasExited && child.pid !== undefined) killGroup(child.pid);
    // A child that hangs must not keep the node from exiting.
    for (const handle of [child, child.channel, child.stderr as Socket | null]) handle?.unref();
  }
}

/** The child has a process group of its own, so that a `mount` that it has started is killed with it. */
function spawnShareProcess(): ChildProcess {
  const main = fileURLToPath(new URL('../../main.ts', import.meta.url));
  return spawn(process.execPath, [...LOW_MEMORY_V8_FLAGS, main, 'share-call'], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    detached: true,
    env: { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined },
  });
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // It has just ended.
  }
}

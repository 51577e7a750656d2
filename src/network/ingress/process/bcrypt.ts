/**
 * Checks bcrypt hashes in a worker thread. bcryptjs yields only every 100 ms, so on the proxy's own thread a client that guesses
 * passwords would stall all other requests. The thread starts with the first check, and ends when it has been idle for a while.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';

/**
 * The idle time after which the thread exits. A thread uses about 10 MB and valid logins are cached, so most of the
 * time none is needed.
 */
const IDLE_MS = 10_000;

let worker: Worker | undefined;
let idleTimer: NodeJS.Timeout | undefined;
/** Checks run one at a time. The caller bounds how many wait. */
let lastCheck: Promise<unknown> = Promise.resolve();

/** Checks a password against a bcrypt hash. Rejects if the thread fails; the next check then starts a new one. */
export function matchesBcrypt(password: string, hash: string): Promise<boolean> {
  const result = lastCheck.then(() => checkInWorker(password, hash));
  lastCheck = result.catch(stopWorker);
  return result;
}

async function checkInWorker(password: string, hash: string): Promise<boolean> {
  clearTimeout(idleTimer);
  const thread = (worker ??= new Worker(new URL('./bcrypt-thread.ts', import.meta.url), { execArgv: [] }));
  thread.ref();
  thread.postMessage({ password, hash });
  const [isMatch] = (await once(thread, 'message')) as [boolean];
  thread.unref();
  idleTimer = setTimeout(stopWorker, IDLE_MS).unref();
  return isMatch;
}

function stopWorker(): void {
  void worker?.terminate();
  worker = undefined;
}

/**
 * Adds the machine's certificate authorities to Node's bundled list. Reading them takes 50 to 100 ms, so it is deferred
 * to the first connection that needs them.
 */
import { getCACertificates, setDefaultCACertificates } from 'node:tls';

const THREAD_SOURCE = `
  const { parentPort } = require('node:worker_threads');
  parentPort.postMessage(require('node:tls').getCACertificates('system'));
`;

let isTrusted = false;
let preloading: Promise<void> | undefined;

/** Blocks the thread, unless `preloadMachineAuthorities` has finished. */
export function trustMachineAuthorities(): void {
  if (!isTrusted) trust(getCACertificates('system'));
}

/**
 * Reads the authorities in another thread, for a process whose event loop must stay free. Never rejects: if the thread
 * fails, `trustMachineAuthorities` reads them, and reports any error.
 */
export function preloadMachineAuthorities(): Promise<void> {
  if (isTrusted) return Promise.resolve();
  preloading ??= new Promise<string[]>((resolve, reject) => {
    const { Worker } = process.getBuiltinModule('node:worker_threads');
    const thread = new Worker(THREAD_SOURCE, { eval: true, execArgv: [], env: {} });
    thread.once('message', resolve).once('error', reject).once('exit', reject);
  })
    .then(trust)
    .catch(() => undefined);
  return preloading;
}

function trust(own: string[]): void {
  if (isTrusted) return;
  // Both lists have most certificates, with different line lengths, and each takes 0.1 ms to parse.
  const distinct = new Map([...getCACertificates('default'), ...own].map((pem) => [pem.replaceAll('\n', ''), pem]));
  if (own.length > 0) setDefaultCACertificates([...distinct.values()]);
  isTrusted = true;
}

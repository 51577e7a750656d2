/** Starts the background process that forwards the cluster's ports from this machine into the nodes' container. */
import { spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { KontikiError } from '#src/base/errors.ts';
import { type ClusterFileLayout, readNodeContainerInfo } from '#src/local/layout.ts';
import { isPortListening } from '#src/local/preflight.ts';
import { claimCompileCacheDirectory } from '#src/host/compile-cache.js';
import { AGENT_V8_FLAGS, readNodeLogTail, waitFor } from '#src/local/processes.ts';

const PROGRAM = fileURLToPath(new URL('./forwarder-process.ts', import.meta.url));
const NAME = 'forwarder';
const START_MS = 60_000;
const END_MS = 10_000;

const isForwarding = (layout: ClusterFileLayout): Promise<boolean> =>
  isPortListening('127.0.0.1', readNodeContainerInfo(layout).shape.sharedPort);

/** Starts the forwarder unless it is running. The container must be running. @throws CLI_FORWARDER. */
export async function ensurePortForwarder(layout: ClusterFileLayout): Promise<void> {
  if (await isForwarding(layout)) return;
  const log = openSync(layout.log(NAME), 'w', 0o600);
  const child = spawn(process.execPath, [...AGENT_V8_FLAGS, PROGRAM, layout.directory], {
    detached: true,
    stdio: ['ignore', log, log, 'ipc'],
    env: { NODE_COMPILE_CACHE: claimCompileCacheDirectory(), ...process.env },
  });
  closeSync(log);
  const timer = setTimeout(() => child.kill('SIGKILL'), START_MS);
  const isReady = await new Promise<boolean>((resolve) => {
    child.once('message', () => resolve(true));
    for (const event of ['exit', 'error']) child.once(event, () => resolve(false));
  });
  clearTimeout(timer);
  if (child.connected) child.disconnect();
  child.unref();
  if (isReady) return;
  const why = readNodeLogTail(layout, NAME, 1) || `it did not start within ${START_MS / 1000} s`;
  throw new KontikiError('CLI_FORWARDER', `the cluster's ports cannot be forwarded to this machine: ${why}`, 'later');
}

/** Waits for the forwarder to exit, which it does by itself after the container stops. */
export async function waitForPortForwarderExit(layout: ClusterFileLayout): Promise<void> {
  await waitFor('the end of the port forwarder', END_MS, async () => ((await isForwarding(layout)) ? undefined : true));
}

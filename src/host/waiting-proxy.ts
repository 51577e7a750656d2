/**
 * The Ingress proxy, or the stand-in of an agent, outlives its node, and waits for the next one to take its ports. Only a node of this
 * release or a later one does that. An earlier release would find the ports in use and move to others. So such a node announces itself in
 * a file, and the proxy ends when any other process has the data directory.
 */
import { readFile } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { HANDOVER_SOCKET, INGRESS_PROXY_FOLDER } from '#src/base/ports/socket-handover.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { dismissSocketOffer } from '#src/drivers/socket-handover.ts';
import { processStartTime, signalUnlessGone } from '#src/drivers/system/process-identity.ts';
import { pathExistsOrThrow, writeClusterFile } from './cluster-files.ts';

const SUCCESSOR_FILE = 'successor';
/** How often the proxy checks the lock. A node needs longer than this from taking its lock to opening its ports. */
const LOOK_MS = 100;
/** The node's Pods are about to be removed, so requests that are under way get only this long. An idle proxy exits at once. */
const EXIT_MS = 10_000;
const KILLED_MS = 10_000;
const EXIT_POLL_MS = 10;

/** To be called before the node locks its data directory. */
export async function announceSuccessor(data: string): Promise<void> {
  if (!pathExistsOrThrow(join(data, INGRESS_PROXY_FOLDER, HANDOVER_SOCKET))) return;
  // If the file cannot be written, the proxy exits and the ports are reopened.
  await writeClusterFile(join(data, INGRESS_PROXY_FOLDER, SUCCESSOR_FILE), String(process.pid)).catch(() => undefined);
}

/**
 * Stops a waiting proxy. Resolves when it has exited, or at once if there is none. Until then it may write its access
 * log into the directory.
 */
export async function dismissProxy(data: string): Promise<void> {
  const pid = await dismissSocketOffer(resolve(data, INGRESS_PROXY_FOLDER, HANDOVER_SOCKET));
  const started = pid === undefined ? undefined : processStartTime(pid);
  if (pid === undefined || started === undefined) return;
  const exitsWithin = async (ms: number): Promise<boolean> => {
    const endMs = performance.now() + ms;
    while (processStartTime(pid) === started && performance.now() < endMs) await sleep(EXIT_POLL_MS);
    return processStartTime(pid) !== started;
  };
  // It has taken the dismissal for a handover, and would keep idle connections open.
  signalUnlessGone(pid, 'SIGTERM');
  if (await exitsWithin(EXIT_MS)) return;
  signalUnlessGone(pid, 'SIGKILL');
  if (!(await exitsWithin(KILLED_MS))) throw new Error(`the Ingress proxy (pid ${pid}) has not exited after SIGKILL`);
}

/**
 * Runs in the proxy. Resolves when the data directory is locked by a process that is neither the proxy's own node nor a
 * successor.
 */
export async function untilOtherHolder(handoverPath: string, ownNodePid: number): Promise<void> {
  const folder = dirname(handoverPath);
  for (;;) {
    // A lock that cannot be read counts as having no holder.
    const holder = await dataDirectoryHolderPid(dirname(folder)).catch(() => undefined);
    const successor = Number(await readFile(join(folder, SUCCESSOR_FILE), 'utf8').catch(() => ''));
    if (holder !== undefined && holder !== ownNodePid && holder !== successor) return;
    await sleep(LOOK_MS);
  }
}

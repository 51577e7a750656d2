/**
 * Writes the files of a local cluster and of its nodes so that a power cut leaves each file whole. Earlier releases could leave
 * an empty file when the power went soon after the first start, so an empty file counts as not written.
 */
import { linkSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { createDisk, makeDurably } from '#src/drivers/disk/disk.ts';
import { ASIDE, writeWhole } from '#src/base/ports/disk.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { ALL_ADDRESSES } from '#src/node/addresses.ts';
import type { NodeConfig } from '#src/node/config.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { createServer } from 'node:net';
import { ignoreDirectory } from './git-ignore.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_NOTED: ExpiringProblemKind = {
  part: 'data-directory',
  effect: 'Commands on this machine may not find the node.',
  remedy: 'Free some space, and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** Returns true if the file exists and has content. */
export function isWritten(path: string): boolean {
  return (statSync(path, { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/** Like existsSync, but a path that this user may not see is a fault instead of absent. Faults: CLI_FORBIDDEN. */
export function isThere(path: string): boolean {
  try {
    statSync(path);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return false;
    const remedy = 'use the user who started the cluster, or name another directory';
    throw new Fault('CLI_FORBIDDEN', `${path} may not be looked at: ${messageOf(error)}; ${remedy}`, 'never', error);
  }
}

/** The file is readable for its owner only. Its directory must exist. */
export async function writeClusterFile(path: string, content: Uint8Array | string): Promise<void> {
  await writeWhole(createDisk(dirname(path)), basename(path), content);
}

/** False: another process has written the file meanwhile, and that one stays. */
export async function writeNewClusterFile(path: string, text: string): Promise<boolean> {
  const disk = createDisk(dirname(path));
  const draft = `${basename(path)}.${process.pid}${ASIDE}`;
  await writeWhole(disk, draft, text);
  try {
    linkSync(`${dirname(path)}/${draft}`, path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    return false;
  } finally {
    await disk.remove(draft);
    await disk.syncDirectory('');
  }
}

/** Makes a data directory that git ignores. */
export async function makeClusterDirectory(path: string): Promise<void> {
  await makeDurably(path);
  ignoreDirectory(path);
}

// Files in a node's data directory that say where it was at its last start: the commands find it there, and so does its next start.

/** In a node's data directory: HOST:PORT of its API at its last start. */
export const API_ADDRESS = 'api-address';
/** HOST:PORT at which other nodes dialled it. */
export const PEER_ADDRESS = 'peer-address';

/** Without these files the commands would ask the first node only, which may be the one that is lost. */
export async function noteAddresses(data: string, { api: { host, port }, peer }: NodeConfig, log: Log): Promise<void> {
  try {
    await writeClusterFile(join(data, PEER_ADDRESS), `${peer.advertise}\n`);
    await writeClusterFile(join(data, API_ADDRESS), `${host === ALL_ADDRESSES ? '127.0.0.1' : host}:${port}\n`);
  } catch (error) {
    log.warn('the tools will not know the address of this node', { error: messageOf(error) }, NOT_NOTED);
  }
}

/** In an agent's data directory: its last `AgentStatus`, since no command has the right to ask the cluster from there. */
export const AGENT_STATUS = 'agent-status.json';

// Checks that a node can listen on its addresses, and says what to change if it cannot.

/** The errno when nothing can listen there; undefined when the port is free. */
export function troubleAt(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(undefined)));
  });
}

/**
 * Checked before a node asks to join: a node that cannot listen would be a member that never answers. Faults: CLI_ADDRESS,
 * CLI_PORT_TAKEN, CLI_PORT_FORBIDDEN.
 */
export async function requireOwnAddresses(
  places: readonly { host: string; port: number; use: string; flag: string }[],
): Promise<void> {
  for (const { host, port, use, flag } of places) {
    const trouble = await troubleAt(host, port);
    if (trouble === undefined) continue;
    const where = `${host}:${port} (${use})`;
    const [code, why] =
      trouble === 'EADDRNOTAVAIL'
        ? ['CLI_ADDRESS', `this machine does not have that address; give --host one that 'ip address' shows`]
        : trouble === 'EADDRINUSE'
          ? ['CLI_PORT_TAKEN', `another process has it; stop that one, or choose another port with ${flag}`]
          : trouble === 'EACCES'
            ? ['CLI_PORT_FORBIDDEN', `it needs privileges; choose a port from 1024 on with ${flag}`]
            : ['CLI_ADDRESS', `nothing can listen there (${trouble})`];
    throw new Fault(code, `this node did not ask to join, since it could not listen on ${where}: ${why}`, 'later');
  }
}

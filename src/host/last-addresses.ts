/** Files in a node's data directory that say where it was at its last start: the commands find it there, and so does its next start. */
import { join } from 'node:path';
import { messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { ALL_ADDRESSES } from '#src/node/addresses.ts';
import type { NodeConfig } from '#src/node/config.ts';
import { writeClusterFile } from './cluster-files.ts';

const NOT_NOTED: ExpiringProblemKind = {
  part: 'data-directory',
  effect: 'Commands on this machine may not find the node.',
  remedy: 'Free some space, and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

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
    log.warn('failed to save the address of this node for commands', { error: messageOf(error) }, NOT_NOTED);
  }
}

/** In an agent's data directory: its last `AgentStatus`, since no command has the right to ask the cluster from there. */
export const AGENT_STATUS = 'agent-status.json';

/**
 * The files in a node's data directory that record its addresses at its last start. CLI commands use them to find the
 * node, and so does its next start.
 */
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { writePrivateFileAtomically } from './cluster-files.ts';

const NOT_NOTED: ExpiringProblemKind = {
  part: 'data-directory',
  effect: 'Commands on this machine may not find the node.',
  remedy: 'Free some space, and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** The file in a node's data directory with the HOST:PORT of its API at its last start. */
export const API_ADDRESS_FILE = 'api-address';
/** The file with the HOST:PORT at which other nodes dialled this node. */
export const PEER_ADDRESS_FILE = 'peer-address';

/**
 * Saves the node's addresses. Without these files, commands would contact only the first node, which may be the one
 * that is down.
 */
export async function saveNodeAddresses(
  data: string,
  { api: { host, port }, peer }: NodeConfig,
  log: Log,
): Promise<void> {
  try {
    await writePrivateFileAtomically(join(data, PEER_ADDRESS_FILE), `${peer.advertise}\n`);
    await writePrivateFileAtomically(
      join(data, API_ADDRESS_FILE),
      `${host === WILDCARD_LISTEN_ADDRESS ? '127.0.0.1' : host}:${port}\n`,
    );
  } catch (error) {
    log.warn("failed to save this node's address for the kontiki CLI", { error: errorMessageOf(error) }, NOT_NOTED);
  }
}

/**
 * The file in an agent's data directory with its last `AgentStatus`, needed because no command has permission to query
 * the cluster from there.
 */
export const AGENT_STATUS_FILE = 'agent-status.json';

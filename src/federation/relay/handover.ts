/**
 * Lets connections outlive a restart of the node. A relay whose node has exited keeps running until the restarted node's
 * relay replaces it; then it accepts no new connections, and exits when its last one closes. A file in their common folder
 * names the newest relay. `kontiki down` removes the file, which stops the relay.
 */
import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { CURRENT_RELAY_ID_FILE } from '#src/federation/services/relay-keeper.ts';
import type { FederationRelay } from './relay.ts';

const POLL_MS = 100;
/** How long a relay waits for its node to restart. */
const ORPHANED_MS_MAX = 60_000;
/** How long a replaced relay keeps serving its connections. Those still open afterwards are closed. */
const DRAIN_MS_MAX = 24 * 3_600_000;

function holder(): string | undefined {
  try {
    return readFileSync(CURRENT_RELAY_ID_FILE, 'utf8');
  } catch {
    return undefined; // The node's data was removed, or there was no relay before.
  }
}

export interface RelayHandover {
  /** Call when the node has exited. Resolves when the relay is no longer needed. */
  outlive: (relay: FederationRelay) => Promise<void>;
}

/** Takes over from an earlier relay, which has released its ports by the time this resolves. */
export async function takeOverFromEarlierRelay(): Promise<RelayHandover> {
  const self = randomUUID();
  const isFirst = holder() === undefined;
  writeFileSync(CURRENT_RELAY_ID_FILE, self, { mode: 0o600 });
  if (!isFirst) await sleep(2 * POLL_MS);
  return {
    async outlive(relay) {
      const endMs = performance.now() + ORPHANED_MS_MAX;
      while (holder() === self && performance.now() < endMs) await sleep(POLL_MS);
      relay.close();
      const lastMs = performance.now() + DRAIN_MS_MAX;
      while (relay.connections > 0 && holder() !== undefined && performance.now() < lastMs) await sleep(POLL_MS);
    },
  };
}

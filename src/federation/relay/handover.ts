/**
 * Connections outlive a restart of the node. A relay whose node has ended continues until the relay of the restarted node takes its place; then it
 * takes no new connections, and ends with its last one. They find each other by a file in the folder in which both run: it names the newest
 * relay. `kontiki down` removes the file, and with it the relay.
 */
import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOLDER_FILE } from '#src/federation/services/relay-keeper.ts';
import type { Relay } from './relay.ts';

const LOOK_MS = 100;
/** The time for which a relay waits for the next start of its node. */
const ALONE_MS_MAX = 60_000;
/** Connections that are older end with the relay. */
const LAST_MS_MAX = 24 * 3_600_000;

function holder(): string | undefined {
  try {
    return readFileSync(HOLDER_FILE, 'utf8');
  } catch {
    return undefined; // The node's data is gone, or there was no relay before.
  }
}

/**
 * Connections outlive a restart of the node. A relay whose node has ended continues until the relay of the restarted node takes its place; then it
 * takes no new connections, and ends with its last one. They find each other by a file in the folder in which both run: it names the newest
 * relay. `kontiki down` removes the file, and with it the relay.
 */
export interface Succession {
  /** The node has ended. Resolves when the relay is needed no more. */
  outlive: (relay: Relay) => Promise<void>;
}

/** Takes the place of an earlier relay, which gives its ports back before this resolves. */
export async function succeed(): Promise<Succession> {
  const self = randomUUID();
  const isFirst = holder() === undefined;
  writeFileSync(HOLDER_FILE, self, { mode: 0o600 });
  if (!isFirst) await sleep(2 * LOOK_MS);
  return {
    async outlive(relay) {
      const endMs = performance.now() + ALONE_MS_MAX;
      while (holder() === self && performance.now() < endMs) await sleep(LOOK_MS);
      relay.close();
      const lastMs = performance.now() + LAST_MS_MAX;
      while (relay.connections > 0 && holder() !== undefined && performance.now() < lastMs) await sleep(LOOK_MS);
    },
  };
}

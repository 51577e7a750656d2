/**
 * Where the store's quota comes from. Each server notes in its record how large a state it can hold, and the smallest figure counts.
 * Standbys count like voters, since they hold the same state. Pure.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { listNodes, type NodeRecord } from './record-data.ts';

const MIB = 1024 * 1024;
/** What a server needs without any objects, with its buffers and the history. */
const SERVER_BYTES = 256 * MIB;
/** Objects take up to this many times their stored size: decoded in caches, in the log, and while a snapshot replaces the state. */
const MEMORY_PER_STORED_BYTE = 8;
/** A new cluster takes about a megabyte. */
export const QUOTA_BYTES_MIN = 8 * MIB;
/** Node's heap ends at 4 GB, however large the machine. */
const USUAL_QUOTA_BYTES_MAX = 1024 * MIB;
/** With reserve and history the state must fit into a snapshot, which has at most 4 GiB. */
export const QUOTA_BYTES_MAX = 3072 * MIB;

/** The quota of a server whose settings name none. */
export function usualQuotaBytes(memoryBytes: number): number {
  const bytes = Math.floor((memoryBytes - SERVER_BYTES) / MEMORY_PER_STORED_BYTE / MIB) * MIB;
  return Math.min(Math.max(bytes, QUOTA_BYTES_MIN), USUAL_QUOTA_BYTES_MAX);
}

/**
 * What a server notes at its start. A state that is above a new quota gets its reserve above its own size, so that the cluster
 * keeps running. A restart never raises that size: the state would grow by a reserve each time.
 */
export function storeNoteOf(known: NodeRecord['store'], quotaBytes: number, storedBytes: number) {
  const foundBytes = known?.quotaBytes === quotaBytes ? Math.min(known.foundBytes, storedBytes) : storedBytes;
  return { quotaBytes, foundBytes };
}

/** Undefined until a server has noted its quota, which those of earlier releases do not. */
export function storeLimitOf(
  view: StoreView,
): { quotaBytes: number; reserveFromBytes: number; server: string } | undefined {
  let least: ReturnType<typeof storeLimitOf>;
  for (const [server, { store, role, left }] of listNodes(view)) {
    if (store === undefined || role === 'agent' || left === true) continue;
    const { quotaBytes, foundBytes } = store;
    const reserveFromBytes = Math.max(quotaBytes, foundBytes);
    const isLess =
      least === undefined || (quotaBytes - least.quotaBytes || reserveFromBytes - least.reserveFromBytes) < 0;
    if (isLess) least = { quotaBytes, reserveFromBytes, server };
  }
  return least;
}

/**
 * Determines the store's quota. Each server records the largest state that it can hold, and the smallest of these
 * values applies. Learners (standbys) are included like voters, since they hold the same state. Pure.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { listNodeRecords, type NodeRecord } from './record-data.ts';

const MIB = 1024 * 1024;
/** The memory that a server needs without any objects, including its buffers and the watch history. */
const SERVER_BYTES = 256 * MIB;
/**
 * The memory needed per stored byte, for decoded objects in caches, for the log, and while a snapshot replaces the
 * state.
 */
const MEMORY_PER_STORED_BYTE = 8;
/** The smallest quota. A new cluster uses about one megabyte. */
export const STORE_QUOTA_BYTES_MIN = 8 * MIB;
/** The largest default quota. Node.js's heap is limited to 4 GB, however large the machine is. */
const USUAL_QUOTA_BYTES_MAX = 1024 * MIB;
/** The largest quota. With its reserve and history, the state must fit into a snapshot of at most 4 GiB. */
export const STORE_QUOTA_BYTES_MAX = 3072 * MIB;

/** Returns the default quota of a server with this much memory. */
export function defaultStoreQuotaBytes(memoryBytes: number): number {
  const bytes = Math.floor((memoryBytes - SERVER_BYTES) / MEMORY_PER_STORED_BYTE / MIB) * MIB;
  return Math.min(Math.max(bytes, STORE_QUOTA_BYTES_MIN), USUAL_QUOTA_BYTES_MAX);
}

/**
 * Returns the quota record that a server writes at startup. `foundBytes` is the size of the state when this quota was
 * first recorded. If it exceeds the quota, the reserve is measured from it instead, so that the cluster keeps running.
 * A restart never raises `foundBytes`, or the state could grow by one reserve with each restart.
 */
export function storeQuotaRecordOf(known: NodeRecord['store'], quotaBytes: number, storedBytes: number) {
  const foundBytes = known?.quotaBytes === quotaBytes ? Math.min(known.foundBytes, storedBytes) : storedBytes;
  return { quotaBytes, foundBytes };
}

/** Returns the cluster's store quota, or undefined until a server has recorded one, which earlier releases do not. */
export function clusterStoreQuotaOf(
  view: StoreView,
): { quotaBytes: number; reserveFromBytes: number; server: string } | undefined {
  let least: ReturnType<typeof clusterStoreQuotaOf>;
  for (const [server, { store, role, left }] of listNodeRecords(view)) {
    if (store === undefined || role === 'agent' || left === true) continue;
    const { quotaBytes, foundBytes } = store;
    const reserveFromBytes = Math.max(quotaBytes, foundBytes);
    const isLess =
      least === undefined || (quotaBytes - least.quotaBytes || reserveFromBytes - least.reserveFromBytes) < 0;
    if (isLess) least = { quotaBytes, reserveFromBytes, server };
  }
  return least;
}

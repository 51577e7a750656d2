/** The sizes at which a shared volume evicts, syncs or waits. The simulator also runs with tiny ones, so that it reaches them. */

export const LIMITS = {
  /** What a machine caches. */
  cachedFiles: 100_000,
  cachedNames: 200_000,
  cachedBytes: 32 * 1024 * 1024,
  /** Files whose last versions are remembered, so that the kernel can keep its pages. */
  versions: 100_000,
  /** Files that are remembered as new, and so as having no capabilities. */
  newFiles: 1000,
  /** Requests in flight, and their bytes; more wait in the kernel. Requests that wait for a lock do not count. */
  requests: 256,
  requestBytes: 16 * 1024 * 1024,
  /** Above this many, the home syncs everything at once: a sync per file would take longer than writing it. */
  unsyncedFiles: 10_000,
  /** Files with leases. Beyond this many, the home recalls the oldest. */
  leases: 300_000,
  /** Folders that the home keeps open; at least the two of a rename. */
  openFolders: 256,
  /** The content of a file up to this size comes with the response to OPEN. */
  smallFileBytes: 128 * 1024,
  /** The size of one prefetch. */
  prefetchBytes: 1024 * 1024,
};

export type Limits = Readonly<typeof LIMITS>;

/**
 * The protocol between the single writer of a volume and its copies: their messages, and the timeouts that both rely
 * on.
 * Owns: writer.ts (on the Pod's node; core.ts lists its parts) and copy.ts (next to each set of files). Both are pure.
 * Their inputs are messages, disk results and the time. Their outputs are messages, disk operations, responses and
 * requested changes to the record.
 * Imports: base, and the types of the record. Never: sockets, files, clocks, randomness.
 *
 * A volume is divided into regions. For each region, each copy stores the *mark* under which it was last written. All
 * regions with a mark below the *synced mark* are equal and durable on all in-sync copies. A single number therefore tells which
 * regions may differ after a crash, and which ones a copy has missed. All marks of a newer writer are greater than
 * those of older writers.
 *
 * A link delivers messages in order and without loss until it closes. A node has at most one writer of a volume.
 */

export const VOLUME_REGION_BYTES = 2 ** 20;
/** The unit that has a checksum, in which copies are compared and differences are sent. */
export const VOLUME_BLOCK_BYTES = 4096;
/** How often `tick` is called. */
export const VOLUME_WRITER_TICK_MS = 500;
/** A copy that has not responded for this long is marked as behind. */
export const VOLUME_COPY_UNRESPONSIVE_MS = 3000;
/** For this long after a heartbeat, a copy guarantees that no other writer has started. */
export const VOLUME_WRITER_LEASE_MS = 10_000;
/** Clocks may run at different rates, so the writer trusts a lease for less time. */
export const VOLUME_WRITER_LEASE_MARGIN_MS = 500;
/**
 * The writer stops if a request waits this long for copies or the cluster. Shorter outages only delay requests, so that
 * no file system becomes read-only. Kubernetes leaves a Pod on a silent machine for 340 s, and one that cannot move must
 * outlive every outage that it would outlive there.
 */
export const VOLUME_WRITER_REQUEST_TIMEOUT_MS = 360_000;

/** Returns the first mark of a generation. Each generation has space for 2^32 marks, one every few seconds. */
export const firstSyncMarkOfGeneration = (generation: number): number => generation * 2 ** 32 + 1;

/** The reason why a disk operation failed. `damaged` means that a block's checksum is wrong. */
export type DiskError = 'full' | 'damaged' | 'failed';

export type MessageToVolumeCopy = { generation: number; session: number } &
  /**
   * In `hello`, `wantsProof` means that the writer understands a copy's proof of its state (proof.ts). Writers of
   * earlier releases do not.
   */
  (
    | { type: 'hello'; wantsProof?: boolean }
    | { type: 'beat'; sentMs: number }
    /**
     * A `write` without data writes zeros. `mayWait` means that nothing waits for it before the next flush, so it and
     * its response may be batched with later messages. With `isLost` it has no data, and marks whole blocks as lost.
     */
    | {
        type: 'write';
        id: number;
        mark: number;
        at: number;
        length: number;
        data?: Uint8Array;
        mayWait?: boolean;
        isLost?: boolean;
      }
    | { type: 'read'; id: number; at: number; length: number }
    /**
     * Requests the checksums of a region's blocks (block-checksums.ts). With `isQuick`, the copy returns its stored
     * checksums if it trusts them all. Otherwise it reads and verifies the data.
     */
    | { type: 'checksums'; id: number; at: number; length: number; isQuick: boolean }
    /** Confirms the hashes that the copy has reported for unverified blocks. It stores them as their checksums. */
    | { type: 'adopt'; id: number; at: number; length: number; data: Uint8Array }
    /** The request for checksums that writers of release 0.3 send (../process/checksums/legacy-checksums.ts). */
    | { type: 'legacyChecksums'; id: number; at: number; length: number; isQuick: boolean }
    | { type: 'flush'; id: number }
    /**
     * Announces a new synced mark. `hot` is the number of recently written regions that are likely to be written again.
     * `data` starts a snapshot of all writes with this mark or older (snapshot-chain.ts), and a copy that keeps the
     * snapshot responds with data. `floor` is the synced mark that all in-sync copies have acknowledged. It is not
     * exchanged with earlier releases.
     */
    | { type: 'settle'; id: number; syncedMark: number; hot: number; floor?: number; data?: Uint8Array }
    | { type: 'bye'; id: number }
  );

export type MessageFromVolumeCopy =
  | {
      type: 'welcome';
      session: number;
      syncedMark: number;
      /** The mark of each region, or 0 if it was never written. */
      marks: Float64Array;
      /** Whether writes that this copy accepted may be missing, because its machine lost power. */
      lost: boolean;
      /** How much longer another writer may still believe that it is the only one. */
      busyMs: number;
      /**
       * The synced mark that all in-sync copies had reached (`floor`) when this copy received its own synced mark.
       */
      floor?: number;
      /** True if the copy's files were replaced since it wrote them, or its node has a new identity. */
      isMoved?: boolean;
      /**
       * The fields of the copy's `Progress` (copy.ts). A copy of an earlier release sends none.
       */
      acknowledged?: number;
      flushGeneration?: number;
      flushId?: number;
      /** True if `acknowledged` is from an earlier boot, and may be too low. */
      isRebooted?: boolean;
      /** Whether the copy understands `checksums` and `adopt`. Copies of earlier releases do not. */
      hasBlockChecksums?: boolean;
      /** Whether the copy understands `isLost`. A copy of an earlier release would write zeros. */
      storesLostBlocks?: boolean;
    }
  /**
   * Rejects a writer. If `session` is set, the copy has already accepted this or a later session of the same writer.
   */
  | { type: 'refused'; generation: number; session?: number }
  | { type: 'beat'; session: number; sentMs: number }
  /** A region is damaged, and must be fetched from another copy. */
  | { type: 'damaged'; session: number; region: number }
  | ({ type: 'done'; session: number; id: number; mayWait?: boolean } & VolumeDiskResult);

/** The result of a disk operation. */
export interface VolumeDiskResult {
  data?: Uint8Array;
  /** True if some blocks of `data` have no checksum that can be trusted. */
  isUnverified?: boolean;
  error?: DiskError;
}

export type VolumeCopyHandshake = Extract<MessageFromVolumeCopy, { type: 'welcome' }>;

/** Returns the first and the last region that a byte range touches. */
export const regionsOfByteRange = (at: number, length: number): [first: number, last: number] => [
  Math.floor(at / VOLUME_REGION_BYTES),
  Math.floor((at + Math.max(1, length) - 1) / VOLUME_REGION_BYTES),
];

/**
 * The protocol between the one writer of a volume and its copies: their messages, and the timeouts that both rely on.
 * Owns: writer.ts (on the node of the Pod; core.ts names its parts), copy.ts (beside each set of files). Both are pure: messages, results of the disk and the time
 * come in; messages, work for the disk, answers and requested changes of the record go out.
 * Imports: std, and the types of the record. Never: sockets, files, clocks, randomness.
 *
 * A volume is divided into regions. Each copy keeps for each region the *mark* under which it was last written. All regions with a mark
 * below `even` are equal and on the disks of all in-sync copies. So one number says what may differ after a crash, and what a copy has
 * missed. The marks of a newer writer are greater than all of older ones.
 *
 * A link keeps the order of messages and loses none, or it ends. A node has at most one writer of a volume.
 */

export const REGION_BYTES = 2 ** 20;
/** The unit in which copies are compared, and in which differences are sent. */
export const COMPARED_BLOCK_BYTES = 64 * 1024;
/** How often `tick` is called. */
export const TICK_MS = 500;
/** A copy that has not answered for this long is marked as behind. */
export const SILENT_MS = 3000;
/** For this long after a heartbeat, a copy guarantees that no other writer has started. */
export const LEASE_MS = 10_000;
/** Clocks may run at different rates, so the writer trusts a lease for less time. */
export const LEASE_MARGIN_MS = 500;

/** The first mark of a generation. It has space for 2^32 marks, one every few seconds. */
export const firstMark = (generation: number): number => generation * 2 ** 32 + 1;

/** Why a disk operation failed. `damaged`: a block's checksum is wrong. */
export type DiskError = 'full' | 'damaged' | 'failed';

export type ToCopy = { generation: number; session: number } &
  /** `wantsProof`: the writer understands a copy's proof of its state (proof.ts). Those of earlier releases do not. */
  (
    | { type: 'hello'; wantsProof?: boolean }
    | { type: 'beat'; sentMs: number }
    /**
     * Without data it writes zeros. `mayWait`: nothing waits for it before the next flush, so it and its response may be
     * batched with later messages.
     */
    | { type: 'write'; id: number; mark: number; at: number; length: number; data?: Uint8Array; mayWait?: boolean }
    | { type: 'read'; id: number; at: number; length: number }
    /**
     * Answered with data: checksums of equal length for each COMPARED_BLOCK_BYTES of one region. `isQuick`: the CRCs that the copy
     * has stored, if it has them. Otherwise the copy reads the data and uses a cryptographic hash.
     */
    | { type: 'checksums'; id: number; at: number; length: number; isQuick: boolean }
    | { type: 'flush'; id: number }
    /**
     * `hot`: this many recently written regions are likely to be written again. `data` starts a snapshot of all writes with
     * this mark or older (snapshot-chain.ts). A copy that keeps it responds with data. `floor`: the `even` mark that all
     * in-sync copies have acknowledged; it is not exchanged with earlier releases.
     */
    | { type: 'even'; id: number; even: number; hot: number; floor?: number; data?: Uint8Array }
    | { type: 'bye'; id: number }
  );

export type FromCopy =
  | {
      type: 'welcome';
      session: number;
      even: number;
      /** One for each region; 0: never written. */
      marks: Float64Array;
      /** Whether writes that this copy accepted may be missing, because its machine lost power. */
      lost: boolean;
      /** How long another writer may still believe that it is the only one. */
      busyMs: number;
      /** The `floor` that came with its `even` mark. */
      floor?: number;
      /** Its files are not those that it wrote, or its node has a new identity. */
      isMoved?: boolean;
      /** Its `Progress` (copy.ts). A copy of an earlier release sends none, and cannot send checksums either. */
      acknowledged?: number;
      flushGeneration?: number;
      flushId?: number;
      /** `acknowledged` is from an earlier boot, and may be too low. */
      isRebooted?: boolean;
    }
  /** With `session`: the copy has accepted this or a later session of the same writer before. */
  | { type: 'refused'; generation: number; session?: number }
  | { type: 'beat'; session: number; sentMs: number }
  /** A region is damaged, and must be fetched from another copy. */
  | { type: 'damaged'; session: number; region: number }
  | { type: 'done'; session: number; id: number; data?: Uint8Array; error?: DiskError; mayWait?: boolean };

export type Welcome = Extract<FromCopy, { type: 'welcome' }>;

/** The regions that a range of bytes touches, as the first and the last one. */
export const regionsOf = (at: number, length: number): [first: number, last: number] => [
  Math.floor(at / REGION_BYTES),
  Math.floor((at + Math.max(1, length) - 1) / REGION_BYTES),
];

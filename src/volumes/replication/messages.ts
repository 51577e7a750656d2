/**
 * The protocol between the one writer of a volume and its copies: what they tell each other, and the times on which both rely.
 * Owns: writer.ts (on the node of the Pod; core.ts names its parts), copy.ts (beside each set of files). Both are pure: messages, results of the disk and the time
 * come in; messages, work for the disk, answers and requested changes of the record go out.
 * Imports: std. Never: sockets, files, clocks, randomness.
 *
 * A volume is divided into regions. Each copy keeps for each region the *mark* under which it was last written. All regions with a mark
 * below `even` are equal and on the disks of all whole copies. So one number says what may differ after a crash, and what a copy has
 * missed. The marks of a newer writer are greater than all of older ones.
 *
 * A link keeps the order of messages and loses none, or it ends. A node has at most one writer of a volume.
 */

export const REGION_BYTES = 2 ** 20;
/** How often `tick` is called. */
export const TICK_MS = 500;
/** A copy that has not answered for this long is taken out of the record. */
export const SILENT_MS = 3000;
/** For so long after a heartbeat a copy promises that no other writer has begun. */
export const LEASE_MS = 10_000;
/** Clocks may differ in speed: the writer believes in the promise for a shorter time. */
export const LEASE_MARGIN_MS = 500;

/** The first mark of a generation. It has room for 2^32 marks, one every few seconds. */
export const firstMark = (generation: number): number => generation * 2 ** 32 + 1;

/** Why a disk did not do something. `damaged`: the checksum of a block is wrong. */
export type DiskError = 'full' | 'damaged' | 'failed';

export type ToCopy = { generation: number; session: number } & (
  | { type: 'hello' }
  | { type: 'beat'; sentMs: number }
  /** Without data it writes zeros. `mayWait`: nobody waits for it before the next flush, so both it and its answer may travel with what comes next. */
  | { type: 'write'; id: number; mark: number; at: number; length: number; data?: Uint8Array; mayWait?: boolean }
  | { type: 'read'; id: number; at: number; length: number }
  | { type: 'flush'; id: number }
  /**
   * `hot`: so many regions that were written last are about to be written again. `data`: begins a snapshot, which has all writes with this mark and
   * older ones (snapshot-chain.ts). The copy that keeps it answers with data.
   */
  | { type: 'even'; id: number; even: number; hot: number; data?: Uint8Array }
  | { type: 'bye'; id: number }
);

export type FromCopy =
  | {
      type: 'welcome';
      session: number;
      even: number;
      /** One for each region; 0: never written. */
      marks: Float64Array;
      /** True if writes that this copy had taken may be missing, since its machine lost power. */
      lost: boolean;
      /** For so long another writer may still believe that it is the only one. */
      busyMs: number;
    }
  | { type: 'refused'; generation: number }
  | { type: 'beat'; session: number; sentMs: number }
  /** A region is not what was written there: it has to come from another copy. */
  | { type: 'damaged'; session: number; region: number }
  | { type: 'done'; session: number; id: number; data?: Uint8Array; error?: DiskError; mayWait?: boolean };

/** The regions that a range of bytes touches, as the first and the last one. */
export const regionsOf = (at: number, length: number): [first: number, last: number] => [
  Math.floor(at / REGION_BYTES),
  Math.floor((at + Math.max(1, length) - 1) / REGION_BYTES),
];

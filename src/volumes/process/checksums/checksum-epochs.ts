/**
 * The epochs that tell which checksums of a copy are trusted (checksum-page.ts). They are stored with its marks
 * (../copies/marks-files.ts).
 *
 * Checksums lose their trust after a power cut, when a folder comes from a backup, and when a release that does not
 * maintain them has written the copy. Raising the epochs rewrites no checksum, however much data is affected.
 */

export const CHECKSUMS_FILE = 'checksums';

export interface ChecksumEpochs {
  /** The epoch of new checksums. It is at least 1. */
  readonly epoch: number;
  /** Returns the earliest epoch whose checksums are trusted in a region. */
  trustedEpochOf(region: number): number;
}

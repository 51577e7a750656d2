/**
 * The file `checksums` next to a data file: a page for each region (checksum-page.ts). A page is used only under the lock
 * of its region. Changes are written through at once, so the cache of pages may drop any that is not in use.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { SystemError, VolumeDisk, VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import { readAroundBadSectors } from './bad-sectors.ts';
import type { ChecksumEpochs } from './checksum-epochs.ts';
import { CHECKSUM_PAGE_BYTES, CHECKSUM_SLOT_BYTES, ChecksumPage } from './checksum-page.ts';
import { readFully, writeFiles } from '../file-io.ts';
import { RegionLocks } from '../copies/region-locks.ts';

/** The pages of all files in one process, keyed by file and region. */
export type ChecksumPageCache = BoundedCache<string, ChecksumPage>;

/** The cache holds the checksums of the last 1 to 2 GiB of regions that were used. */
export const createChecksumPageCache = (): ChecksumPageCache => new BoundedCache({ bytesMax: 9 * MIB });

type PageUser = (page: ChecksumPage | SystemError) => void;

let filesOpened = 0;

export class ChecksumFile {
  readonly file: VolumeFileHandle;
  readonly #disk: VolumeDisk;
  readonly #epochs: ChecksumEpochs;
  readonly #cache: ChecksumPageCache;
  readonly #key = `${(filesOpened += 1)} `;
  readonly #locks = new RegionLocks();
  /** For each locked region its page, or the users that wait while it is read. */
  readonly #inUse = new Map<number, ChecksumPage | PageUser[]>();

  constructor(
    file: VolumeFileHandle,
    epochs: ChecksumEpochs,
    { disk, checksumPages: cache }: { disk: VolumeDisk; checksumPages: ChecksumPageCache },
  ) {
    this.#disk = disk;
    this.file = file;
    this.#epochs = epochs;
    this.#cache = cache;
  }

  /** Locks a region, and passes its page or the error of reading it. In both cases the caller must `unlock` it. */
  lock(region: number, isExclusive: boolean, use: PageUser): void {
    this.#locks.acquire(region, isExclusive, () => {
      const known = this.#inUse.get(region) ?? this.#cache.get(this.#key + region);
      if (known === undefined) this.#load(region, use);
      else if (Array.isArray(known)) known.push(use);
      else {
        this.#inUse.set(region, known);
        use(known);
      }
    });
  }

  unlock(region: number): void {
    if (this.#locks.release(region)) this.#inUse.delete(region);
  }

  /** Runs work under the exclusive lock of a region. The lock is requested at once. */
  async exclusively<T>(region: number, work: (page: ChecksumPage) => Promise<T>): Promise<T> {
    const page = await new Promise<ChecksumPage | SystemError>((resolve) => this.lock(region, true, resolve));
    try {
      if (!(page instanceof ChecksumPage)) throw page;
      return await work(page);
    } finally {
      this.unlock(region);
    }
  }

  /** Returns the write that stores the checksums of some blocks of a region. */
  writeOf(region: number, first: number, data: Uint8Array): VolumeFileWrite {
    return { file: this.file, at: region * CHECKSUM_PAGE_BYTES + first * CHECKSUM_SLOT_BYTES, data };
  }

  async close(): Promise<void> {
    await this.#locks.untilIdle();
    await this.file.close();
  }

  #load(region: number, use: PageUser): void {
    const users = [use];
    const bytes = Buffer.alloc(CHECKSUM_PAGE_BYTES);
    this.#inUse.set(region, users);
    const loaded = (error: SystemError | null): void => {
      const { epoch } = this.#epochs;
      const page = new ChecksumPage(bytes, { epoch, trustedEpoch: this.#epochs.trustedEpochOf(region) });
      if (error === null) {
        this.#inUse.set(region, page);
        this.#cache.set(this.#key + region, page, CHECKSUM_PAGE_BYTES);
      } else this.#inUse.delete(region);
      for (const user of users) user(error ?? page);
    };
    readFully(this.file, bytes, region * CHECKSUM_PAGE_BYTES, (error) => {
      if (error === null) loaded(null);
      else this.#salvage(region, bytes).then(() => loaded(null), loaded);
    });
  }

  /** Replaces a page that cannot be read by a blank one, which leaves its blocks unverified. */
  async #salvage(region: number, bytes: Buffer): Promise<void> {
    const bad = await readAroundBadSectors(this.file, region * CHECKSUM_PAGE_BYTES, bytes);
    if (bad.length > 0) await writeFiles(this.#disk, [this.writeOf(region, 0, bytes)]);
  }
}

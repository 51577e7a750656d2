/**
 * Reads a file that may have bad sectors. For a bad sector a disk returns an error rather than wrong bytes. This module
 * substitutes zeros, so that the checksums detect the sector like any other damage and the data around it remains
 * usable.
 * Imports: ports, base.
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';

/** The kernel's smallest read unit. One bad sector makes this much unreadable. */
const pageBytes = 4096;
/**
 * The maximum number of unreadable pages in one file (1 MiB). With more, the disk is considered broken, and each
 * further page may take seconds to fail.
 */
const holesMax = 256;

/** An unreadable page. `to` is exclusive, and may be beyond the end of the file. */
export interface UnreadableRange {
  from: number;
  to: number;
}

export interface BadSectorTolerantFile extends Pick<DiskFile, 'read' | 'size' | 'close'> {
  /** The unreadable pages found so far. */
  readonly unreadableRanges: readonly UnreadableRange[];
}

/** Opens a file for reading, tolerating bad sectors. @throws those of the disk. */
export async function openToleratingBadSectors(disk: Disk, path: string): Promise<BadSectorTolerantFile> {
  const file = await disk.open(path);
  const unreadableRanges: UnreadableRange[] = [];
  return {
    unreadableRanges,
    size: () => file.size(),
    close: () => file.close(),
    read: async (offset, length) => {
      try {
        return await file.read(offset, length);
      } catch (error) {
        if (!isKontikiError(error, 'DISK_IO')) throw error;
        return await readAround(file, unreadableRanges, {
          from: offset,
          to: Math.min(offset + length, await file.size()),
        });
      }
    },
  };
}

/** Reads the whole file, or its first `length` bytes, tolerating bad sectors. */
export async function readToleratingBadSectors(
  disk: Disk,
  path: string,
  length?: number,
): Promise<{ bytes: Uint8Array; holes: readonly UnreadableRange[] }> {
  const file = await openToleratingBadSectors(disk, path);
  try {
    return { bytes: await file.read(0, length ?? (await file.size())), holes: file.unreadableRanges };
  } finally {
    await file.close();
  }
}

async function readAround(file: DiskFile, holes: UnreadableRange[], part: UnreadableRange): Promise<Uint8Array> {
  const bytes = new Uint8Array(Math.max(0, part.to - part.from));
  const firstPage = Math.floor(part.from / pageBytes) * pageBytes;
  for (let page = firstPage; page < part.to; page += pageBytes) {
    // Skip pages already known to be bad, because the disk would retry for seconds each time.
    if (holes.some((hole) => hole.from === page)) continue;
    const from = Math.max(part.from, page);
    try {
      bytes.set(await file.read(from, Math.min(part.to, page + pageBytes) - from), from - part.from);
    } catch (error) {
      if (!isKontikiError(error, 'DISK_IO') || holes.length >= holesMax) throw error;
      holes.push({ from: page, to: page + pageBytes });
    }
  }
  return bytes;
}

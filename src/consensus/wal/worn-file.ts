/**
 * Reads a file that may have bad sectors. A disk answers for those with an error, and not with wrong bytes. Here zeros replace them, so
 * that the checksums find them like any other damage, and the data around them still counts.
 * Imports: ports, std.
 */
import { isFault } from '#src/base/fault.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';

/** The least that the kernel reads at once: one bad sector costs as much. */
const pageBytes = 4096;
/** At most this many in one file (1 MiB). With more the disk does not work, and each may take it seconds. */
const holesMax = 256;

/** A page that cannot be read; `to` is not included, and may be beyond the end of the file. */
export interface Hole {
  from: number;
  to: number;
}

export interface WornFile extends Pick<DiskFile, 'read' | 'size' | 'close'> {
  /** The bad places found so far. */
  readonly holes: readonly Hole[];
}

/** Open a file only to read it. Faults: those of the disk. */
export async function openWorn(disk: Disk, path: string): Promise<WornFile> {
  const file = await disk.open(path);
  const holes: Hole[] = [];
  return {
    holes,
    size: () => file.size(),
    close: () => file.close(),
    read: async (offset, length) => {
      try {
        return await file.read(offset, length);
      } catch (error) {
        if (!isFault(error, 'DISK_IO')) throw error;
        return await readAround(file, holes, { from: offset, to: Math.min(offset + length, await file.size()) });
      }
    },
  };
}

/** Read the whole file, or its beginning. */
export async function readWorn(
  disk: Disk,
  path: string,
  length?: number,
): Promise<{ bytes: Uint8Array; holes: readonly Hole[] }> {
  const file = await openWorn(disk, path);
  try {
    return { bytes: await file.read(0, length ?? (await file.size())), holes: file.holes };
  } finally {
    await file.close();
  }
}

async function readAround(file: DiskFile, holes: Hole[], part: Hole): Promise<Uint8Array> {
  const bytes = new Uint8Array(Math.max(0, part.to - part.from));
  const firstPage = Math.floor(part.from / pageBytes) * pageBytes;
  for (let page = firstPage; page < part.to; page += pageBytes) {
    // The disk would try for seconds each time.
    if (holes.some((hole) => hole.from === page)) continue;
    const from = Math.max(part.from, page);
    try {
      bytes.set(await file.read(from, Math.min(part.to, page + pageBytes) - from), from - part.from);
    } catch (error) {
      if (!isFault(error, 'DISK_IO') || holes.length >= holesMax) throw error;
      holes.push({ from: page, to: page + pageBytes });
    }
  }
  return bytes;
}

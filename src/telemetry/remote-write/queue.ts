/** A queue of requests that wait to be sent, each in a file, so that a restart loses none. */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export interface RemoteWriteQueue {
  /**
   * Adds a request with this many samples, and returns the number of requests that were dropped to make space. @throws Error
   * if the disk is full.
   */
  add(bytes: Uint8Array, samples?: number): number;
  /** The oldest request. @throws Error when it cannot be read now. */
  first(): { name: string; bytes: Uint8Array; samples: number } | undefined;
  remove(name: string): void;
  readonly length: number;
  /** The total number of queued samples. Requests written by earlier releases have no count, and count as 0. */
  readonly samples: number;
}

/** Matches a queue file name, which holds the request's sequence number and sample count. */
const FILE = /^(\d{12})(?:-(\d+))?\.snappy$/;
const samplesIn = (name: string): number => Number(FILE.exec(name)?.[2] ?? 0);

/** Opens the on-disk request queue. When it exceeds `bytesMax`, the oldest requests are dropped. */
export function openRemoteWriteQueue(directory: string, { bytesMax }: { bytesMax: number }): RemoteWriteQueue {
  mkdirSync(directory, { recursive: true });
  const files = new Map<string, number>();
  for (const name of readdirSync(directory).toSorted()) {
    // A file with any other name is incomplete: it was still being written when the process died.
    if (FILE.test(name)) files.set(name, statSync(join(directory, name)).size);
    else rmSync(join(directory, name), { recursive: true, force: true });
  }
  let last = Number(FILE.exec([...files.keys()].at(-1) ?? '')?.[1] ?? 0);
  let bytes = [...files.values()].reduce((sum, size) => sum + size, 0);

  function remove(name: string): void {
    rmSync(join(directory, name), { force: true });
    bytes -= files.get(name) ?? 0;
    files.delete(name);
  }

  return {
    add(request, samples = 0) {
      let dropped = 0;
      for (const [name] of files) {
        if (bytes + request.length <= bytesMax) break;
        remove(name);
        dropped += 1;
      }
      last += 1;
      const name = `${String(last).padStart(12, '0')}-${samples}.snappy`;
      writeFileSync(join(directory, `${name}.new`), request);
      renameSync(join(directory, `${name}.new`), join(directory, name));
      files.set(name, request.length);
      bytes += request.length;
      return dropped;
    },
    first() {
      for (const [name] of files) {
        try {
          return { name, bytes: readFileSync(join(directory, name)), samples: samplesIn(name) };
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
          // The file was removed externally.
          remove(name);
        }
      }
      return undefined;
    },
    remove,
    get length() {
      return files.size;
    },
    get samples() {
      return [...files.keys()].reduce((sum, name) => sum + samplesIn(name), 0);
    },
  };
}

/** A queue of requests that wait to be sent, each in a file, so that a restart loses none. */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Queue {
  /**
   * Adds a request with this many samples, and returns the number of requests that were dropped to make space. @throws Error
   * if the disk is full.
   */
  add(bytes: Uint8Array, samples?: number): number;
  /** The oldest request. @throws Error when it cannot be read now. */
  first(): { name: string; bytes: Uint8Array; samples: number } | undefined;
  remove(name: string): void;
  readonly length: number;
  /** The samples of all requests. Those of requests from earlier releases are not known, and count as 0. */
  readonly samples: number;
}

/** The number of the request, and that of its samples. */
const FILE = /^(\d{12})(?:-(\d+))?\.snappy$/;
const samplesIn = (name: string): number => Number(FILE.exec(name)?.[2] ?? 0);

/**
 * A queue of requests that wait to be sent, each in a file, so that a restart loses none. When there are too many, the oldest are dropped.
 */
export function openQueue(directory: string, { bytesMax }: { bytesMax: number }): Queue {
  mkdirSync(directory, { recursive: true });
  const files = new Map<string, number>();
  for (const name of readdirSync(directory).toSorted()) {
    // Other files were being written when the process died.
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
          // The file was removed from outside.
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

/** Records the images that a node has pulled, and when it used each last. The node may remove only these. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fullImageName } from '#src/base/image-reference.ts';

/** How long an image must be unused before it may be removed. A recently used image may be about to be used again. */
export const IMAGE_UNUSED_MS_MIN = 120_000;

export interface PulledImages {
  add(image: string): void;
  has(image: string): boolean;
  use(image: string): void;
  forget(image: string): void;
  /** The images that have been unused for at least `ms`, least recently used first. */
  unusedFor(ms: number): string[];
}

/** Creates the record of pulled images. Without a file it lasts for the life of the process. */
export function createPulledImages(file?: string): PulledImages {
  /** The wall-clock time of each image's last use in ms, keyed by reference. */
  const usedAtMs = new Map<string, number>(Object.entries(readKept(file)));

  /**
   * Returns the spelling of an image name under which the image is recorded, since Pods and archives may write one name
   * in several ways.
   */
  const recorded = (image: string): string =>
    usedAtMs.has(image) ? image : (usedAtMs.keys().find((one) => fullImageName(one) === fullImageName(image)) ?? image);

  function keep(): void {
    if (file === undefined) return;
    try {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(`${file}.new`, JSON.stringify(Object.fromEntries(usedAtMs)));
      renameSync(`${file}.new`, file);
    } catch {
      // A failed write is tolerated, because images are removed precisely when the disk is full. The next write
      // includes this change.
    }
  }

  return {
    add(image) {
      usedAtMs.set(recorded(image), Date.now());
      keep();
    },
    has: (image) => usedAtMs.has(recorded(image)),
    use(image) {
      // The time of an image's last use is not written to disk on every use, so after a restart it may be older than
      // the real one.
      const name = recorded(image);
      if (usedAtMs.has(name)) usedAtMs.set(name, Date.now());
    },
    forget(image) {
      if (usedAtMs.delete(recorded(image))) keep();
    },
    unusedFor: (ms) =>
      [...usedAtMs]
        .filter(([, atMs]) => Date.now() - atMs >= ms)
        .toSorted(([, a], [, b]) => a - b)
        .map(([image]) => image),
  };
}

function readKept(file: string | undefined): Record<string, number> {
  if (file === undefined) return {};
  try {
    const kept: unknown = JSON.parse(readFileSync(file, 'utf8'));
    return Object.fromEntries(
      Object.entries((kept ?? {}) as Record<string, unknown>).filter(([, at]) => typeof at === 'number'),
    ) as Record<string, number>;
  } catch {
    return {}; // The file is missing or corrupt, so no image will be removed.
  }
}

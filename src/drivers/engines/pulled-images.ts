/** Records the images that a node has pulled, and when it used each last. The node may remove only these. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fullImageName } from '#src/base/image-reference.ts';

/** An image that was just used may be about to be used again. */
export const UNUSED_MS = 120_000;

export interface PulledImages {
  add(image: string): void;
  has(image: string): boolean;
  use(image: string): void;
  forget(image: string): void;
  /** Oldest first. */
  unusedFor(ms: number): string[];
}

/** Creates the record of pulled images. Without a file it lasts for the life of the process. */
export function createPulledImages(file?: string): PulledImages {
  /** The last use of each image by reference, as wall clock in ms. */
  const usedAtMs = new Map<string, number>(Object.entries(readKept(file)));

  /** The spelling under which the image is recorded: Pods and archives may write one name in several ways. */
  const recorded = (image: string): string =>
    usedAtMs.has(image) ? image : (usedAtMs.keys().find((one) => fullImageName(one) === fullImageName(image)) ?? image);

  function keep(): void {
    if (file === undefined) return;
    try {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(`${file}.new`, JSON.stringify(Object.fromEntries(usedAtMs)));
      renameSync(`${file}.new`, file);
    } catch {
      // A full disk is when images have to go. The next change is written with this one.
    }
  }

  return {
    add(image) {
      usedAtMs.set(recorded(image), Date.now());
      keep();
    },
    has: (image) => usedAtMs.has(recorded(image)),
    use(image) {
      // The use is not written to disk each time: after a restart an older time may count.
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
    return {}; // The file is missing or torn: no image is removed then.
  }
}

/** Records in a file which of the cluster's loaded images a node has installed. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { InstalledImageRecord, InstalledImageRecords } from '#src/base/ports/runtime.ts';
import { boundedStringCheck, objectShapeCheck } from '#src/base/shape.ts';
import { readJsonFile, writeJsonFileAtomic } from '../system/json-files.ts';

const FILE = 'image-receipts.json';
const isReceipt = objectShapeCheck({
  loadedAt: boundedStringCheck(64),
  digest: boundedStringCheck(256),
  imageId: boundedStringCheck(256),
});

/**
 * Creates the store that records which images were installed from the cluster. `directory` is the node's `runtime`
 * folder; without it the records are kept only in memory. A lost record only costs another check.
 */
export function createInstalledImageRecords(directory: string | undefined): InstalledImageRecords {
  const stored =
    directory === undefined ? undefined : readJsonFile<Record<string, InstalledImageRecord>>(join(directory, FILE));
  const all = new Map(Object.entries(stored ?? {}).filter(([, receipt]) => isReceipt(receipt)));
  return {
    all,
    set(name, receipt) {
      if (receipt === undefined) all.delete(name);
      else all.set(name, receipt);
      if (directory === undefined) return;
      mkdirSync(directory, { recursive: true });
      writeJsonFileAtomic(join(directory, FILE), Object.fromEntries(all));
    },
  };
}

/**
 * Returns true if the image was installed from the cluster. Such an image must never be garbage-collected, because no
 * registry could supply it again.
 */
export const isImageInstalledFromCluster = ({ all }: InstalledImageRecords, imageId: string): boolean =>
  all.values().some((receipt) => receipt.imageId === imageId);

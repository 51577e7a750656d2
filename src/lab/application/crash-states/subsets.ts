/**
 * Enumerates the subsets of unflushed writes that a disk may have stored at a power cut, each with the files that it
 * leaves. Pure.
 */
import { assert } from '#src/base/errors.ts';
import type { Prng } from '#src/sim/random.ts';
import { type DiskFiles, listDiskFiles, listFilesOfDisk } from './files.ts';
import { type BlockId, type BlockStore, type BlockWrite, type DiskImage, ZERO_BLOCK } from './record.ts';

/** A cut with more subsets that matter gets `DRAWN_SUBSETS` of them. */
const SUBSETS_MAX = 64;
export const DRAWN_SUBSETS = 10;

export interface StoredSubset {
  kept: readonly BlockWrite[];
  files: DiskFiles;
}

/** A block that the listing has read: which of its versions it got, where 0 is the durable one, and how many there are. */
interface Choice {
  taken: number;
  count: number;
}

/**
 * Returns subsets that leave every possible set of files, or undefined if that takes too many.
 *
 * Even a small sync has a dozen blocks in flight, and so thousands of subsets. But most of these blocks cannot matter: they
 * belong to a transaction without its commit block, or the journal's replay overwrites them. So the choice for a block is
 * made only when the listing of the files reads it, and the choices are searched depth-first. Two subsets that agree on
 * all blocks that were read give the same listing, so nothing is overlooked.
 */
export function listAllSubsets(
  store: BlockStore,
  durable: readonly DiskImage[],
  unflushed: readonly BlockWrite[],
): StoredSubset[] | undefined {
  const versions = durable.map((image, disk) => {
    const changing = unflushed.filter((one) => one.disk === disk && one.id !== (image.get(one.block) ?? ZERO_BLOCK));
    return Map.groupBy(changing, ({ block }) => block);
  });
  const subsets: StoredSubset[] = [];
  const choices: Choice[] = [];
  do {
    const kept: BlockWrite[] = [];
    let made = 0;
    const files = durable.map((image, disk) => {
      const chosen: DiskImage = new Map();
      const idOf = (block: number): BlockId => {
        const writes = versions[disk]!.get(block);
        if (writes !== undefined && !chosen.has(block)) {
          const { taken, count } = (choices[made++] ??= { taken: 0, count: writes.length + 1 });
          assert(count === writes.length + 1, 'invariant: the same choices make the listing read the same blocks');
          const write = writes[taken - 1];
          if (write !== undefined) kept.push(write);
          chosen.set(block, write?.id ?? image.get(block) ?? ZERO_BLOCK);
        }
        return chosen.get(block) ?? image.get(block) ?? ZERO_BLOCK;
      };
      return listFilesOfDisk(store, { idOf, writtenBlocks: () => [...image.keys(), ...versions[disk]!.keys()] });
    });
    subsets.push({ kept, files });
    if (subsets.length > SUBSETS_MAX || 2 ** choices.length > SUBSETS_MAX) return undefined;
  } while (advance(choices));
  return subsets;
}

/** Goes on to the next branch of the search. Returns false after the last. */
function advance(choices: Choice[]): boolean {
  for (let last = choices.pop(); last !== undefined; last = choices.pop())
    if (last.taken + 1 < last.count) return choices.push({ ...last, taken: last.taken + 1 }) > 0;
  return false;
}

/** Returns none of the writes, all of them, and a few other subsets. */
export function drawSubsets(
  { store, prng }: { store: BlockStore; prng: Prng },
  durable: readonly DiskImage[],
  writes: readonly BlockWrite[],
): StoredSubset[] {
  const others = Array.from({ length: DRAWN_SUBSETS - 2 }, (_, at) => {
    // A disk that stores in order leaves a prefix. One missing block is what an optimistic recovery overlooks most easily.
    const drawn = prng.below(writes.length);
    if (at % 4 === 0) return writes.slice(0, drawn);
    return at % 4 === 1 ? writes.toSpliced(drawn, 1) : writes.filter(() => prng.chance(0.5));
  });
  return [[], writes, ...others].map((kept) => ({ kept, files: listDiskFiles(store, durable, kept) }));
}

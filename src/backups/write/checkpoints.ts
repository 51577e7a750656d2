/** The checkpoints of an upload: an index of the ranges that it has finished, with the table of the one that it is in. */
import { readOrFindDamage } from '../format/damage.ts';
import { removeUnlockedFiles } from '../places/target.ts';
import {
  BACKUP_PAGE_BYTES,
  readVolumeBackupIndex,
  type VolumeBackupIndex,
  type VolumeBackupStore,
  writeVolumeBackupIndex,
} from '../format/volumes.ts';
import { IndexFiles } from '../format/index-files.ts';

/** An interruption costs a fifth of what was sent, and at most this many packs: 256 MiB. */
const PACKS_BETWEEN_MAX = 32;

const numberOf = (name: string, cut: string): number => Number(name.slice(cut.length + 1, -'.partial'.length));

/** Returns the checkpoints of a snapshot's upload among a folder's files, oldest first. Earlier releases wrote no number. */
export function checkpointsAmong(names: readonly string[], cut: string): string[] {
  return names
    .filter((name) => name.startsWith(`${cut}.`) && name.endsWith('.partial') && numberOf(name, cut) >= 0)
    .toSorted((a, b) => numberOf(a, cut) - numberOf(b, cut));
}

/**
 * Returns the checkpoint from which a snapshot's upload can resume. If it lacks a file, it is set back to the range of that
 * file. `names` is the listing of the volume's folder.
 * @throws those of the place.
 */
export async function findCheckpoint(
  store: VolumeBackupStore,
  cut: string,
  names: readonly string[],
): Promise<VolumeBackupIndex | undefined> {
  const name = checkpointsAmong(names, cut).at(-1);
  if (name === undefined) return undefined;
  // An upload may have run for days, so only a checkpoint that is gone, damaged or of another key lets it start over.
  const reading = await readOrFindDamage(store, () => readVolumeBackupIndex(store, name));
  const begun = reading.state === 'read' ? reading.value : undefined;
  if (begun?.keyId !== store.key.keyId || begun.ranges === undefined) return undefined;
  const { ranges, rangePages = 0, reached = 0, lost = [] } = begun;
  const setBackTo = (range: number): VolumeBackupIndex => ({
    ...begun,
    ranges: ranges.filter(([number]) => number < range),
    lost: lost.filter((page) => page < range * rangePages),
    reached: range * rangePages * BACKUP_PAGE_BYTES,
  });
  const files = await IndexFiles.list(store, names);
  for (const range of ranges) {
    const [number] = range;
    if ((await files.addRange(range)).length > 0) return setBackTo(number);
  }
  const open = Math.floor(reached / BACKUP_PAGE_BYTES / rangePages);
  return files.addPacks(begun.packs).length > 0 ? setBackTo(open) : begun;
}

export class CheckpointWriter {
  sentBytes = 0;
  readonly #store: VolumeBackupStore;
  /** The number of an earlier attempt's last checkpoint. The highest number counts, so this one's go on from there. */
  readonly #numberBefore: number;
  #packsNoted = 0;
  #last: string | undefined;

  constructor(store: VolumeBackupStore, cut: string, names: readonly string[]) {
    this.#store = store;
    this.#numberBefore = numberOf(checkpointsAmong(names, cut).at(-1) ?? '', cut);
  }

  /** `packs` is the number that this attempt has sent. */
  isDue(packs: number): boolean {
    const unnoted = packs - this.#packsNoted;
    return unnoted > 0 && unnoted >= Math.min(PACKS_BETWEEN_MAX, packs / 5);
  }

  async write(packs: number, checkpoint: VolumeBackupIndex): Promise<void> {
    this.#packsNoted = packs;
    const name = `${checkpoint.cut}.${this.#numberBefore + packs}.partial`;
    try {
      this.sentBytes += await writeVolumeBackupIndex(this.#store, name, checkpoint);
    } catch {
      return; // A checkpoint only saves time after an interruption. A place that is really away fails the next pack.
    }
    await this.remove();
    this.#last = name;
  }

  /** One that stays is removed with the other unneeded files. */
  async remove(): Promise<void> {
    const { place, folder } = this.#store;
    if (this.#last !== undefined) await removeUnlockedFiles(place, [this.#last], folder).catch(() => undefined);
  }
}

/** Decides from the files `regions` and `marks`, of which either may be damaged, what a copy's metadata is. Pure. */
import { KontikiError } from '#src/base/errors.ts';
import type { SalvagedFile } from '../checksums/bad-sectors.ts';
import {
  createRegionTable,
  decodeHeaderSlots,
  decodePlainMarks,
  decodeSector,
  type HeaderSlot,
  REGIONS_PER_SECTOR,
  type RegionTable,
  sectorsFor,
  TABLE_AT,
} from './marks-format.ts';

export interface StoredMarksFiles {
  folder: string;
  regions: SalvagedFile | undefined;
  marks: SalvagedFile | undefined;
  /** The file `checksum-epochs`, which only release 0.4 creates. */
  legacyEpochs: SalvagedFile | undefined;
}

export interface RecoveredMarks {
  table: RegionTable;
  /** The regions whose epochs were in a damaged sector. */
  damaged: Set<number>;
  /** The regions that may have been written just before a power cut, and have got the highest mark for that reason. */
  guessed: number[];
  /** Whether the disk has damaged a file. Differences that a crash explains do not count. */
  isDamaged: boolean;
}

/** Returns the newest header, or undefined if the copy has never had one. @throws VOLUME_DAMAGED. */
export function newestHeaderOf({ folder, regions, marks, legacyEpochs }: StoredMarksFiles): HeaderSlot | undefined {
  const [plain] = decodeHeaderSlots(marks?.content);
  const isLegacy = plain !== undefined && (plain.table === undefined || legacyEpochs !== undefined);
  if (isLegacy && marks?.badBlocks.length === 0) return { ...plain, table: undefined };
  const [checked] = decodeHeaderSlots(regions?.content);
  const newest = (checked?.sequence ?? 0) > (plain?.sequence ?? 0) ? checked : plain;
  // With bad sectors in both files, the newest header may be in neither.
  const isUnreadable = [regions, marks].every((file) => file === undefined || file.badBlocks.length > 0);
  const isNew = (marks?.content.length ?? TABLE_AT) >= TABLE_AT && marks?.content.some((byte) => byte !== 0) !== true;
  if (!isLegacy && !isUnreadable && (newest !== undefined || isNew)) return newest;
  throw new KontikiError(
    'VOLUME_DAMAGED',
    `the marks in ${folder} are damaged: the replica must be rebuilt`,
    'elsewhere',
  );
}

/** `header` is the result of `newestHeaderOf`, and `bootId` that of the running machine. */
export function recoverMarks(
  files: StoredMarksFiles,
  header: HeaderSlot | undefined,
  { regions, bootId }: { regions: number; bootId: string },
): RecoveredMarks {
  const plain = decodePlainMarks(files.marks?.content);
  const table = createRegionTable(Math.max(regions, plain.length, (header?.table?.sectors ?? 0) * REGIONS_PER_SECTOR));
  const found: RecoveredMarks = { table, damaged: new Set(), guessed: [], isDamaged: false };
  if (header === undefined) return found;
  if (header.table === undefined) {
    table.marks.set(plain);
    const epochs = files.legacyEpochs?.content ?? Buffer.alloc(0);
    for (let at = 0; at + 2 <= epochs.length; at += 2) table.epochs[at / 2] = epochs.readUInt16LE(at);
    return found;
  }
  const { head } = header;
  const { highestMark, sectors } = header.table;
  const plainSlots = decodeHeaderSlots(files.marks?.content);
  // `marks` is synced only with a new header, so a power cut may have taken its newest marks.
  const isPlainExact = plainSlots.length > 0 && (head.bootId === bootId || highestMark < head.syncedMark);
  // The older slot was durable, with all earlier marks, before the newer one was written.
  const settledMark = plainSlots[1]?.head.syncedMark ?? 0;
  const content = files.regions?.content ?? Buffer.alloc(0);
  for (let sector = 0; sector < sectorsFor(table.marks.length); sector += 1) {
    const isValid = decodeSector(content, sector, table);
    for (let region = sector * REGIONS_PER_SECTOR; region < (sector + 1) * REGIONS_PER_SECTOR; region += 1) {
      const other = plain[region] ?? 0;
      const isPossible = Number.isSafeInteger(other) && other >= 0;
      if (isValid) {
        const mark = table.marks[region]!;
        found.isDamaged ||= !isPossible || (other !== mark && Math.max(other, mark) < settledMark);
      } else if (isPossible && (isPlainExact || sector >= sectors)) table.marks[region] = other;
      else if (region < regions) {
        table.marks[region] = highestMark;
        found.guessed.push(region);
      }
      if (!isValid && sector < sectors) found.damaged.add(region);
    }
  }
  // The first two headers fill all slots.
  const slots = plainSlots.length + decodeHeaderSlots(content).length;
  found.isDamaged ||= found.damaged.size > 0 || (slots < 4 && header.sequence > header.table.firstSequence + 1);
  return found;
}

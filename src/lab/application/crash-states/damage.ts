/**
 * Generates disk states with targeted corruption for a crash-consistency test: a torn sector, or a flipped bit. Both
 * hit only the data of files. Damage to ext4's own metadata would test the file system, and not the application. Pure.
 */
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { fileFinderOf, fingerprintOfFiles, listDiskFiles } from './files.ts';
import { type BlockWrite, type CrashRecord, ZERO_BLOCK } from './record.ts';
import { type CrashState, cutsToCompare, spreadSample, type StateSearchTools, writesOfState } from './states.ts';

const SECTOR_BYTES = 512;
const TORN_BLOCKS_PER_CUT_MAX = 4;
/** Each tear costs a reading of the file system. After this many, one boundary of each block is drawn. */
const COMPARED_TEARS_MAX = 1000;

/**
 * Returns states in which one unflushed block is new on one side of a sector's boundary, and old on the other. Only
 * overwrites in place can show: ext4 makes appended data a part of the file only after it is durable. `known` has the
 * fingerprints of the states without damage. `isWhole` is false if cuts, blocks or boundaries were drawn.
 */
export async function findTornSectors(
  record: CrashRecord,
  tools: StateSearchTools,
  known: ReadonlyMap<string, unknown>,
): Promise<{ states: CrashState[]; isWhole: boolean }> {
  const { store, prng } = tools;
  const states = new Map<string, CrashState>();
  let cutsLeft = record.cutCount - (tools.skipsFirstStart === true ? record.firstStartCuts() : 0);
  let isWhole = true;
  let compared = 0;
  for await (const { cut, durable } of cutsToCompare(record, tools)) {
    cutsLeft -= 1;
    if (cut.unflushed.length === 0) continue;
    const findFile = fileFinderOf(listDiskFiles(store, durable, cut.unflushed));
    const newest = new Map(cut.unflushed.map((write) => [`${write.disk}/${write.block}`, write]));
    const tearable = [...newest.values()].flatMap((write) => {
      const file = findFile(write);
      if (file === undefined) return [];
      const old = store.get(durable[write.disk]!.get(write.block) ?? ZERO_BLOCK);
      const sectors = differingSectors(old, store.get(write.id), file.usedBytes);
      return sectors.length < 2 ? [] : { ...file, write, sectors };
    });
    isWhole &&= tearable.length <= TORN_BLOCKS_PER_CUT_MAX;
    for (const { write, path, offset, sectors } of spreadSample(tearable, TORN_BLOCKS_PER_CUT_MAX, prng)) {
      const old = store.get(durable[write.disk]!.get(write.block) ?? ZERO_BLOCK);
      const written = store.get(write.id);
      const chosen = compared < COMPARED_TEARS_MAX ? sectors.slice(1) : spreadSample(sectors.slice(1), 1, prng);
      isWhole &&= chosen.length === sectors.length - 1;
      const tears = chosen.flatMap((sector) =>
        (['before', 'after'] as const).map((newPart) => ({ newPart, boundary: sector * SECTOR_BYTES })),
      );
      compared += tears.length;
      for (const { newPart, boundary } of tears) {
        const torn = Uint8Array.from(newPart === 'before' ? written : old);
        torn.set((newPart === 'before' ? old : written).subarray(boundary), boundary);
        const place = { path, offset: offset + boundary, write: { ...write, id: store.put(torn) } };
        const state: CrashState = { cut, kept: cut.unflushed, damage: { kind: 'torn-sector', newPart, ...place } };
        const fingerprint = fingerprintOfFiles(store, listDiskFiles(store, durable, writesOfState(state)));
        if (!known.has(fingerprint)) states.set(fingerprint, state);
      }
    }
  }
  return { states: [...states.values()], isWhole: isWhole && cutsLeft === 0 };
}

/**
 * Returns `count` states of the end of the record, each with one flipped bit, and the number of bits to choose from. These
 * are the bits of the bytes that changed while the client was writing, because the acknowledged numbers are among them. A
 * bit anywhere in a database's files would seldom be read.
 */
export function drawFlippedBits(
  record: CrashRecord,
  { store, prng }: StateSearchTools,
  count: number,
): { states: CrashState[]; bitCount: number } {
  const cut = record.lastCut();
  const before = record.imagesAt(cutBeforeFirstStoredWrite(record), []);
  const files = listDiskFiles(store, record.imagesAt(cut.number, cut.unflushed));
  const changesIn = ({ disk, block, id }: BlockWrite, usedBytes: number): number[] =>
    differingBytes(store.get(before[disk]!.get(block) ?? ZERO_BLOCK), store.get(id), usedBytes);
  const blocks = files.flatMap((ofDisk, disk) =>
    [...ofDisk].flatMap(([path, { bytes, blocks: all }]) =>
      all.flatMap(({ index, block, id }) => {
        if (id === (before[disk]!.get(block) ?? ZERO_BLOCK)) return [];
        const write = { disk, block, id };
        const offset = index * DISK_BLOCK_BYTES;
        const usedBytes = Math.min(DISK_BLOCK_BYTES, bytes - offset);
        const bitCount = 8 * changesIn(write, usedBytes).length;
        return bitCount === 0 ? [] : { path, write, offset, usedBytes, bitCount };
      }),
    ),
  );
  // Each file gets its turn, so that a large log does not hide a small index.
  const byFile = [...Map.groupBy(blocks, ({ path, write }) => `${write.disk}/${path}`).values()];
  const turns = spreadSample(byFile, count, prng);
  const states = new Map<string, CrashState>();
  for (let draw = 0; turns.length > 0 && states.size < count && draw < 4 * count; draw += 1) {
    const ofFile = turns[draw % turns.length]!;
    const { path, write, offset, usedBytes } = ofFile[prng.below(ofFile.length)]!;
    const changes = changesIn(write, usedBytes);
    const at = changes[prng.below(changes.length)]!;
    const bit = prng.below(8);
    const flipped = Uint8Array.from(store.get(write.id));
    flipped[at]! ^= 1 << bit;
    const place = { path, offset: offset + at, write: { ...write, id: store.put(flipped) } };
    const state: CrashState = { cut, kept: cut.unflushed, damage: { kind: 'flipped-bit', bit, ...place } };
    states.set(`${write.disk}/${write.block}/${at}/${bit}`, state);
  }
  return { states: [...states.values()], bitCount: blocks.reduce((sum, { bitCount }) => sum + bitCount, 0) };
}

/** Earlier attempts have failed, while the application was still starting. */
function cutBeforeFirstStoredWrite(record: CrashRecord): number {
  for (const { cut } of record.cuts()) if (cut.attempted >= record.acknowledged[0]!) return cut.number;
  return record.cutCount;
}

function differingSectors(old: Uint8Array, now: Uint8Array, length: number): number[] {
  const sectors = [];
  for (let at = 0; at < length; at += 1) {
    if (old[at] === now[at]) continue;
    sectors.push(Math.floor(at / SECTOR_BYTES));
    at |= SECTOR_BYTES - 1;
  }
  return sectors;
}

function differingBytes(old: Uint8Array, now: Uint8Array, length: number): number[] {
  const offsets = [];
  for (let at = 0; at < length; at += 1) if (old[at] !== now[at]) offsets.push(at);
  return offsets;
}

/** Damages one spot in the files of a closed log, and checks how the `kontiki recover` tools handle it. */
import { isSnapshotFileName, walSegmentIdOf } from '#src/consensus/wal/names.ts';
import { salvageWal } from '#src/consensus/wal/salvage.ts';
import { measureSnapshotFile, salvageSnapshotFile } from '#src/consensus/wal/snapshot-file.ts';
import type { SimDiskMedium } from '#src/sim/disk.ts';
import { simSectorBytes } from '#src/sim/inode.ts';
import type { Prng } from '#src/sim/random.ts';
import { assertEqualToModel, assertGuarantee, pickWithPrng } from '../../modelled.ts';
import { generateSnapshotChunks, isSameBytes } from './calls.ts';
import { SIM_WAL_DIRECTORY, type SimWalHost } from './machine.ts';
import { describeWalModel, type WalModelState } from './model.ts';

const RULE = 'Salvage';
const BLOCK_HEADER_BYTES = 8;

export interface WalFileDamage {
  name: string;
  kind: 'a flipped bit' | 'an unreadable sector' | 'a zeroed sector';
  offset: number;
  /**
   * True if a snapshot's checksums can repair the damage: a single flipped bit that is not in a block's length field.
   */
  isMendable: boolean;
}

export function damageWalFile({ names }: SimDiskMedium, { snapshot }: WalModelState, prng: Prng): WalFileDamage {
  const all = names
    .list(SIM_WAL_DIRECTORY)
    .filter((name) => (names.file(`${SIM_WAL_DIRECTORY}/${name}`)?.size ?? 0) > 0);
  const segments = all.filter((name) => walSegmentIdOf(name) !== undefined);
  const name =
    pickWithPrng(
      [segments.at(-1), pickWithPrng(segments, prng), all.find(isSnapshotFileName), pickWithPrng(all, prng)],
      prng,
    ) ?? segments[0]!;
  const file = names.file(`${SIM_WAL_DIRECTORY}/${name}`)!;
  const written = file.read(0, file.size).findLastIndex((byte) => byte !== 0) + 1;
  const offset = Math.min(
    file.size - 1,
    prng.below(pickWithPrng([16, simSectorBytes, written + 1, written + 1, written + 1], prng)),
  );
  const kind = pickWithPrng(
    ['a flipped bit', 'a flipped bit', 'an unreadable sector', 'a zeroed sector'] as const,
    prng,
  );
  const sector = offset - (offset % simSectorBytes);
  if (kind === 'a flipped bit') file.flipBit(offset, prng.below(8));
  else if (kind === 'an unreadable sector') file.lose(offset);
  else file.overwrite(sector, new Uint8Array(Math.min(simSectorBytes, file.size - sector)));
  const isMendable =
    kind === 'a flipped bit' && isSnapshotFileName(name) && !isInLength(generateSnapshotChunks(snapshot!), offset);
  return { name, kind, offset, isMendable };
}

/**
 * Returns true if the offset is in a block length that salvage cannot guess. Salvage guesses lengths only for blocks of
 * the store's usual size and for the last block.
 */
function isInLength(chunks: readonly Uint8Array[], offset: number): boolean {
  let start = 0;
  for (const { length } of chunks.slice(0, -1)) {
    if (offset >= start && offset < start + BLOCK_HEADER_BYTES / 2) return true;
    start += BLOCK_HEADER_BYTES + length;
  }
  return false;
}

/**
 * Checks that the last surviving copy of a log is salvaged completely if it is undamaged, and that one flipped bit
 * costs no byte of its snapshot.
 */
export async function checkWalSalvage(
  machine: SimWalHost,
  state: WalModelState,
  done: WalFileDamage | undefined,
): Promise<void> {
  const { place, disk } = machine;
  const names = await disk.list(SIM_WAL_DIRECTORY);
  const found = await salvageWal(place, names, { distrustSnapshots: false, lastCopy: true });
  if (done === undefined || isSnapshotFileName(done.name))
    assertEqualToModel(RULE, 'the salvaged log', {
      found: [
        describeWalModel({ ...found, snapshot: found.snapshot?.meta }),
        found.isVoteUncertain,
        found.isSnapshotDamaged,
      ],
      wanted: [describeWalModel(state), false, done !== undefined && found.isSnapshotDamaged],
    });
  if (state.snapshot === undefined) return;
  assertGuarantee(found.snapshot?.meta.index === state.snapshot.index, RULE, 'the snapshot is not salvaged');
  const path = `${SIM_WAL_DIRECTORY}/${found.snapshot.file}`;
  const wanted = generateSnapshotChunks(state.snapshot);
  const isHit = done?.name === found.snapshot.file;
  if (!isHit) {
    const { bytes, sha256 } = await measureSnapshotFile(disk, path);
    assertGuarantee(
      bytes === found.snapshot.bytes && sha256 === found.snapshot.sha256,
      RULE,
      'a sound snapshot is mismeasured',
    );
  }
  if (isHit && !done.isMendable) return;
  assertGuarantee(found.isSnapshotDamaged === isHit, RULE, `the snapshot is called ${isHit ? 'sound' : 'damaged'}`);
  const blocks = await Array.fromAsync(salvageSnapshotFile(disk, path, found.snapshot));
  const isRight = blocks.every(({ bytes, isSound }, at) => !isSound || isSameBytes(bytes, wanted[at]!));
  assertGuarantee(isRight, RULE, 'a block with wrong bytes is called sound');
  const soundCount = blocks.filter(({ isSound }) => isSound).length;
  assertGuarantee(
    soundCount >= wanted.length - (isHit ? 1 : 0),
    RULE,
    `${soundCount} of ${wanted.length} blocks are salvaged`,
  );
}

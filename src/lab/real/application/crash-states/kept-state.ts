/**
 * The folder that saves a disk state from which an application failed to recover: `CLAIM.img` for each claim, a sparse
 * image that `mount -o loop` and `debugfs` take, and `state.json` with the writes that the application must have.
 */
import { closeSync, ftruncateSync, mkdirSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import {
  booleanValidator,
  enumValidator,
  integerRangeValidator,
  listValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
  textValidator,
} from '#src/base/validators.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { KeptCrashState } from '#src/lab/application/crash-states/crash-states.ts';
import { type BlockStore, type DiskImage, ZERO_BLOCK } from '#src/lab/application/crash-states/record.ts';
import { DISK_DAMAGE_KINDS } from '#src/lab/application/crash-states/spec.ts';
import { UsageError } from '#src/local/usage-error.ts';

const STATE_FILE = 'state.json';
const COUNT = integerRangeValidator(0, Number.MAX_SAFE_INTEGER);

const STATE = objectValidator({
  version: integerRangeValidator(1, 1),
  variant: stringValidator,
  kind: enumValidator(['crash', ...DISK_DAMAGE_KINDS]),
  moment: stringValidator,
  acknowledged: listValidator(COUNT),
  unwritten: objectValidator({ from: COUNT, to: COUNT }),
  hasZeroTail: optionalValidator(booleanValidator),
  claims: listValidator(
    objectValidator({
      name: textValidator(/^[a-z0-9][-a-z0-9.]*$/, 'the name of a claim'),
      bytes: COUNT,
      /** The blocks that hold data. Node cannot ask a file for its holes, and a claim may have terabytes of them. */
      ranges: listValidator(objectValidator({ block: COUNT, count: COUNT })),
    }),
  ),
});

export async function writeKeptState(
  folder: string,
  state: KeptCrashState & { variant: string },
  store: BlockStore,
): Promise<void> {
  const { variant, kind, moment, acknowledged, unwritten } = state;
  mkdirSync(folder, { recursive: true });
  const claims = state.claims.map((name, disk) => {
    const bytes = state.diskBytes[disk]!;
    return {
      name,
      bytes,
      ranges: writeImage(join(folder, `${name}.img`), { image: state.images[disk]!, bytes }, store),
    };
  });
  const content = {
    version: 1,
    variant,
    kind,
    moment,
    acknowledged,
    unwritten,
    ...(state.hasZeroTail && { hasZeroTail: true }),
    claims,
  };
  await writePrivateFileAtomically(join(folder, STATE_FILE), `${JSON.stringify(content)}\n`);
}

function writeImage(
  path: string,
  { image, bytes }: { image: DiskImage; bytes: number },
  store: BlockStore,
): { block: number; count: number }[] {
  const ranges: { block: number; count: number }[] = [];
  const descriptor = openSync(path, 'w', 0o600);
  try {
    ftruncateSync(descriptor, bytes);
    for (const [block, id] of [...image].sort(([a], [b]) => a - b)) {
      if (id === ZERO_BLOCK) continue;
      if (writeSync(descriptor, store.get(id), 0, DISK_BLOCK_BYTES, block * DISK_BLOCK_BYTES) < DISK_BLOCK_BYTES)
        throw new Error(`${path}: the disk is full`);
      const last = ranges.at(-1);
      if (last !== undefined && last.block + last.count === block) last.count += 1;
      else ranges.push({ block, count: 1 });
    }
  } finally {
    closeSync(descriptor);
  }
  return ranges;
}

/** @throws UsageError. */
export const readKeptVariant = (folder: string): string => explained(folder, () => readStateFile(folder).variant);

/** @throws UsageError. */
export function readKeptState(folder: string, store: BlockStore): KeptCrashState {
  return explained(folder, () => {
    const { kind, moment, acknowledged, unwritten, hasZeroTail, claims } = readStateFile(folder);
    return {
      kind,
      moment,
      acknowledged,
      unwritten,
      ...(hasZeroTail && { hasZeroTail }),
      claims: claims.map(({ name }) => name),
      diskBytes: claims.map(({ bytes }) => bytes),
      images: claims.map(({ name, ranges }) => readImage(join(folder, `${name}.img`), ranges, store)),
    };
  });
}

const readStateFile = (folder: string) => STATE(JSON.parse(readFileSync(join(folder, STATE_FILE), 'utf8')), '');

function readImage(path: string, ranges: readonly { block: number; count: number }[], store: BlockStore): DiskImage {
  const image: DiskImage = new Map();
  const bytes = new Uint8Array(DISK_BLOCK_BYTES);
  const descriptor = openSync(path, 'r');
  try {
    for (const { block: first, count } of ranges)
      for (let block = first; block < first + count; block += 1) {
        if (readSync(descriptor, bytes, 0, DISK_BLOCK_BYTES, block * DISK_BLOCK_BYTES) < DISK_BLOCK_BYTES)
          throw new Error(`${path} ends before block ${block}`);
        image.set(block, store.put(bytes));
      }
  } finally {
    closeSync(descriptor);
  }
  return image;
}

function explained<T>(folder: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new UsageError(`--state: ${folder} is no state that 'lab run' has kept: ${errorMessageOf(error)}`);
  }
}

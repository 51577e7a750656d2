/** The JSON file `label` beside a copy's data: which volume and which history the bytes belong to (../records/lineage.ts). */
import { open, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Lineage, VolumeRecord } from '#src/volumes/record.ts';
import type { CopyFacts } from '#src/volumes/records/lineage.ts';
import type { CopyHead } from '#src/volumes/replication/copy.ts';
import { CopyFiles } from './copy-files.ts';
import { snapshotNamesIn } from './snapshot-files.ts';

export interface CopyLabel {
  volume: string;
  cluster: string;
  lineage?: Lineage | undefined;
  shared?: boolean | undefined;
}

/** Undefined: the record is of an earlier release, and names no cluster yet. */
export function labelOf({ id, cluster, lineage, shared }: VolumeRecord): CopyLabel | undefined {
  return cluster === undefined ? undefined : { volume: id, cluster, lineage, shared };
}

/** Undefined: the copy is new, or of an earlier release. */
export async function readLabel(folder: string): Promise<CopyLabel | undefined> {
  try {
    return JSON.parse(await readFile(join(folder, 'label'), 'utf8')) as CopyLabel;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Resolves when it is durable. */
export async function writeLabel(folder: string, label: CopyLabel): Promise<void> {
  await writeFile(join(folder, 'label.new'), JSON.stringify(label), { mode: 0o600, flush: true });
  await rename(join(folder, 'label.new'), join(folder, 'label'));
  await using directory = await open(folder);
  await directory.sync();
}

export function factsFrom(
  label: CopyLabel | undefined,
  found: { head: CopyHead | undefined; bytes: number; cuts: string[] },
): CopyFacts {
  const { generation = 0, even = 0 } = found.head ?? {};
  const { cluster, lineage, shared } = label ?? {};
  return { bytes: found.bytes, generation, even, cluster, lineage, shared, cuts: found.cuts };
}

/** Of a copy that is not open. Faults: VOLUME_DAMAGED, and those of the disk. */
export async function factsIn(folder: string): Promise<CopyFacts> {
  const head = await CopyFiles.headIn<CopyHead>(folder);
  const bytes = head === undefined ? 0 : (await stat(join(folder, 'data'))).size;
  return factsFrom(await readLabel(folder), { head, bytes, cuts: await snapshotNamesIn(folder) });
}

/**
 * The JSON file `label` next to a volume copy's data. It records which volume the data belongs to, and to which history
 * of that volume (its lineage, src/volumes/records/lineage.ts).
 */
import { join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { VolumeLineage, VolumeRecord } from '#src/volumes/record.ts';
import type { VolumeCopyMetadata } from '#src/volumes/records/lineage.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';
import {
  type CheckedFile,
  decodeCheckedJson,
  encodeCheckedJson,
  readCheckedFile,
  replaceFile,
} from './checked-files.ts';
import { VolumeCopyFiles } from './copy-files.ts';
import { listCopySnapshotNames } from '../snapshots/snapshot-files.ts';

export interface VolumeCopyIdentity {
  volume: string;
  cluster: string;
  lineage?: VolumeLineage | undefined;
  shared?: boolean | undefined;
}

/**
 * Builds a volume copy's label from the volume record. Returns undefined if the record is from an earlier release and
 * names no cluster yet.
 */
export function volumeCopyIdentityFor({ id, cluster, lineage, shared }: VolumeRecord): VolumeCopyIdentity | undefined {
  return cluster === undefined ? undefined : { volume: id, cluster, lineage, shared };
}

export const readVolumeCopyLabel = (disk: VolumeDisk, folder: string): Promise<CheckedFile<VolumeCopyIdentity>> =>
  readCheckedFile(
    disk,
    join(folder, 'label'),
    (content) => decodeCheckedJson(content.toString()) as VolumeCopyIdentity,
  );

/**
 * Reads a copy's label. Returns undefined if the copy is new or from an earlier release, or the label is damaged. A copy
 * without a label gets one from the record, unless its writes may be missing from the volume (src/volumes/records/lineage.ts).
 */
export async function readVolumeCopyIdentity(
  disk: VolumeDisk,
  folder: string,
): Promise<VolumeCopyIdentity | undefined> {
  const file = await readVolumeCopyLabel(disk, folder);
  return file.state === 'intact' ? file.value : undefined;
}

/** Writes a copy's label atomically, and resolves when it is durable. */
export const writeVolumeCopyIdentity = (disk: VolumeDisk, folder: string, label: VolumeCopyIdentity): Promise<void> =>
  replaceFile(disk, join(folder, 'label'), encodeCheckedJson(label));

export function buildVolumeCopyMetadata(
  label: VolumeCopyIdentity | undefined,
  found: { head: VolumeCopyHeader | undefined; isMoved?: boolean; bytes: number; cuts: string[] },
): VolumeCopyMetadata {
  const { generation = 0, syncedMark: even = 0, floor } = found.head ?? {};
  const { cluster, lineage, shared } = label ?? {};
  const { bytes, cuts, isMoved } = found;
  return { bytes, generation, even, floor, ...(isMoved === true && { isMoved }), cluster, lineage, shared, cuts };
}

/** Reads the metadata of a copy that is not open. @throws VOLUME_DAMAGED, and disk errors. */
export async function readVolumeCopyMetadata(disk: VolumeDisk, folder: string): Promise<VolumeCopyMetadata> {
  const head = await VolumeCopyFiles.headIn(disk, folder);
  const bytes = head === undefined ? 0 : (await disk.stat(join(folder, 'data'))).bytes;
  return buildVolumeCopyMetadata(await readVolumeCopyIdentity(disk, folder), {
    head,
    bytes,
    cuts: await listCopySnapshotNames(disk, folder),
  });
}

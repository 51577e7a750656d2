/** Reads the volumes of a backup for a restore: what the backup has of each, and the content itself. */
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { FilledRegions, VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { backupContentFolder, indexesAmong, indexNameOf } from '../format/backup-names.ts';
import { restoreClaimFiles } from '../claim-files.ts';
import { markAsDamaged, markedAsDamaged, readOrFindDamage } from '../format/damage.ts';
import { describeLostBlocks } from './lost-blocks.ts';
import { type BackupLocation, findManifest, groupOfVolume, volumeIndexOf } from '../format/manifest.ts';
import { readVolumeBackupContent, type VolumeContentReading } from '../format/volume-content.ts';
import { findFilledRegions } from './filled-regions.ts';
import { findDamagedFiles } from '../format/index-files.ts';
import type { BackupVolumeContent } from './restore-claims.ts';
import type { RestoreVolumeDataStep } from './restore-steps.ts';
import type { CompressionCodec } from '../format/sealed-files.ts';
import {
  BACKUP_PAGE_BYTES,
  BACKUP_REGION_PAGES,
  type BackupExtent,
  deriveVolumeBackupKey,
  holderOfFile,
  isRootIndex,
  readVolumeBackupIndex,
  readVolumeBackupIndexHeader,
} from '../format/volumes.ts';

const PARTIAL_ADVICE = '--partial restores the rest';
/** A share that times out gives the same error as a bad sector, so an intact file can be marked as damaged. */
const VERIFY_ADVICE = "if the place had a passing fault, 'kontiki backup verify' reads them again";

export interface VolumeRestoreSource extends BackupLocation {
  /** If true, a volume is restored although some of its blocks are lost. */
  isPartial?: boolean | undefined;
}

async function locateIndex(of: BackupLocation, id: string) {
  const { place, time } = of;
  const folder = `${backupContentFolder(of.clusterId, 'volumes')}/${id}`;
  const names = await place.names(folder);
  const manifest = await findManifest(of);
  const name = volumeIndexOf({ time, manifest }, id, indexesAmong(names));
  if (name === undefined) return undefined;
  return { place, folder, name, isMarked: markedAsDamaged(names).has(name), group: groupOfVolume(manifest, id) };
}

/** Returns what a backup has of a volume, for the plan of a restore. */
export async function findVolumeBackupContent(
  of: VolumeRestoreSource,
  id: string,
): Promise<BackupVolumeContent | undefined> {
  const found = await locateIndex(of, id);
  if (found === undefined) return undefined;
  const { folder, name, isMarked, group } = found;
  const reading = await readOrFindDamage(found, () => readVolumeBackupIndexHeader(found, name));
  // One volume's index must not keep the others from being restored.
  if (reading.state !== 'read')
    return {
      cutAt: '',
      bytes: 0,
      usedBytes: 0,
      damage: `${errorMessageOf(reading.error)}; name an older backup with --backup`,
    };
  const { cut, cutAt, bytes, usedBytes, lost = [] } = reading.value;
  const content = {
    cut,
    cutAt,
    bytes,
    usedBytes,
    ...(group && { group }),
    ...(of.isPartial === true && { mayLack: true }),
    ...(name !== indexNameOf(of.time) && { isOlder: true }),
  };
  if (isMarked && !isRootIndex(reading.value))
    return { ...content, damage: `${folder}/${name} is damaged; name an older backup with --backup` };
  const absent = await findDamagedFiles(found, reading.value);
  const gaps = [
    absent.length > 0 &&
      `${absent.length} of its files are missing or damaged, such as ${holderOfFile(found, absent[0]!).folder}/${absent[0]}`,
    lost.length > 0 && `${lost.length} of its blocks were lost on every replica before the backup`,
  ].flatMap((gap) => gap || []);
  if (gaps.length === 0) return content;
  const text = gaps.join(', and ');
  const advice = absent.length > 0 ? `${VERIFY_ADVICE}; ${PARTIAL_ADVICE}` : PARTIAL_ADVICE;
  return { ...content, gaps: text, ...(of.isPartial !== true && { damage: `${text}; ${advice}` }) };
}

export interface VolumeFillContext {
  source: VolumeRestoreSource & { clusterKey: string };
  /** True for a backup of this cluster. Damage in it is marked, so that the next backup sends that data again. */
  isOwn: boolean;
  crypto: Pick<Crypto, 'seal' | 'open' | 'sha256'>;
  compression: CompressionCodec | undefined;
  /** Without it, only `fillReplicated` can be filled. */
  peers?: Peers;
  fillReplicated: (
    to: RestoreVolumeDataStep['to'],
    extents: AsyncIterable<BackupExtent>,
    kept?: FilledRegions,
  ) => Promise<void>;
  /** Without it, an interrupted restore starts over. */
  countFilledRegions?: VolumeContentClient['countFilledRegions'] | undefined;
  onRead: VolumeContentReading['onRead'];
}

/** Creates the volume `to` from a backup. Returns what is missing in it. @throws BACKUP_ABSENT, BACKUP_BROKEN. */
export async function fillVolumeFromBackup(
  { source, isOwn, crypto, compression, peers, fillReplicated, countFilledRegions, onRead }: VolumeFillContext,
  id: string,
  { node, ...to }: RestoreVolumeDataStep['to'],
): Promise<string | undefined> {
  const found = await locateIndex(source, id);
  if (found === undefined) throw new KontikiError('BACKUP_ABSENT', `the backup has no volume ${id}`, 'never');
  const { place, folder, name } = found;
  const { keyId } = await readVolumeBackupIndexHeader(found, name);
  const store = {
    place,
    folder,
    crypto,
    compression,
    key: deriveVolumeBackupKey(source.clusterKey, keyId, id, crypto),
  };
  const mark = async (file: string, state: string): Promise<void> => {
    // If that fails, the damage is the more useful error, and reading back finds it again.
    if (isOwn && state === 'damaged') await markAsDamaged(store, file).catch(() => undefined);
  };
  const reading = await readOrFindDamage(store, () => readVolumeBackupIndex(store, name));
  await mark(name, reading.state);
  if (reading.state !== 'read') throw reading.error;
  const index = reading.value;
  // An archive with a gap cannot be unpacked.
  const allowsLoss = source.isPartial === true && node === undefined;
  const refuse = (why: string, cause?: unknown): KontikiError =>
    new KontikiError('BACKUP_BROKEN', node === undefined ? `${why}; ${PARTIAL_ADVICE}` : why, 'never', cause);
  if (index.lost !== undefined && !allowsLoss) throw refuse(`${index.lost.length} blocks of ${id} are lost`);
  const onUnreadable: NonNullable<VolumeContentReading['onUnreadable']> = async (file, { state, error }) => {
    await mark(file, state);
    if (!allowsLoss) throw refuse(errorMessageOf(error), error);
  };
  if (node !== undefined) {
    assert(peers !== undefined, `the files of ${id} cannot be sent to ${node} without a link`);
    await restoreClaimFiles(store, { peers, index, directory: { id: to.id, node }, onRead, onUnreadable });
    return undefined;
  }
  const kept = countFilledRegions && (await findFilledRegions(store, index, (some) => countFilledRegions(to.id, some)));
  const fromPage = (kept?.count ?? 0) * BACKUP_REGION_PAGES;
  const lost: [page: number, pages: number][] = [];
  async function* extents(): AsyncGenerator<BackupExtent> {
    for await (const extent of readVolumeBackupContent(store, index, { fromPage, onRead, onUnreadable })) {
      if (extent.isLost) lost.push([extent.offset / BACKUP_PAGE_BYTES, extent.bytes.length / BACKUP_PAGE_BYTES]);
      yield extent;
    }
  }
  await fillReplicated(to, extents(), kept);
  return lost.length === 0 ? undefined : await describeLostBlocks(store, index, lost);
}

/** `kontiki backup export NAMESPACE/CLAIM`: writes a claim of a backup to a file. It needs no cluster and no root. */
import { open, rename, rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import { volumeIdentityOf } from '#src/api/local-path.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { LOCAL_PATH_DRIVER } from '#src/api/volume-binding.ts';
import { missingBackupContentReason } from '#src/backups/coverage.ts';
import { formatMebibytes } from '#src/backups/inventory.ts';
import { createBackupPlaceOpener, locateBackups } from '#src/backups/places/locate.ts';
import { isVolumeClaimItem } from '#src/backups/restore/namespace.ts';
import {
  type BackupVolumeContent,
  describeContentCaveat,
  describeUnusableContent,
} from '#src/backups/restore/restore-claims.ts';
import type { BackupVolumeReader } from '#src/backups/restore/restore-executor.ts';
import { chooseNamespaceSource, type NamespaceSource } from '#src/backups/restore/restore-source.ts';
import {
  fillVolumeFromBackup,
  findVolumeBackupContent,
  type VolumeFillContext,
} from '#src/backups/restore/volume-reader.ts';
import type { BackupExtent } from '#src/backups/format/volumes.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { ZSTD_COMPRESSION } from '#src/host/compression.ts';
import { readFlags, readTextFlag, UsageError } from '../../usage.ts';
import { ByteProgressBar } from '../byte-progress.ts';
import { BUCKET_FLAGS, parseBackupSource, PARTIAL_FLAG, readBucketFlags, readRestoreKeys } from './restore-source.ts';

export const BACKUP_EXPORT_FLAGS = {
  from: {
    type: 'string',
    value: 'PLACE',
    meaning: 'required: the folder of the backups, a file in it, or https://HOST/BUCKET/PREFIX/',
  },
  key: { type: 'string', value: 'FILE', meaning: "the cluster's key, from 'kontiki secrets key FILE'" },
  to: { type: 'string', value: 'FILE', meaning: 'required: the new file, a sparse disk image' },
  backup: { type: 'string', value: 'FILE', meaning: 'the name of a backup there (default: the newest)' },
  ...BUCKET_FLAGS,
  partial: PARTIAL_FLAG,
} as const;

/** Returns the exit code: 1 if the file lacks blocks. */
export async function exportBackedUpClaim(args: string[]): Promise<number> {
  const flags = readFlags(args, BACKUP_EXPORT_FLAGS, 1);
  const [given = ''] = flags.positionals;
  const [, namespace, claim = ''] = /^([^/]+)\/([^/]+)$/.exec(given) ?? [];
  if (namespace === undefined) throw new UsageError(`the claim is '${given}'; it must be NAMESPACE/CLAIM`);
  const from = readTextFlag(flags, 'from', '');
  const to = readTextFlag(flags, 'to', '');
  if (from === '') throw new UsageError('export needs --from, the folder or bucket of the backups');
  if (to === '') throw new UsageError('export needs --to, the file to write');
  const path = resolve(to);
  if (pathExistsOrThrow(path))
    throw new KontikiError('CLI_NOT_EMPTY', `${path} exists; name a new file with --to`, 'never');
  const { place, backup: name } = parseBackupSource(
    from,
    readTextFlag(flags, 'backup', ''),
    readBucketFlags(flags, from),
  );
  const { keys = [] } = readRestoreKeys(readTextFlag(flags, 'key', ''), from);

  const ports = { http: createHttp(), crypto: createCrypto(), clock: createClock() };
  const target = await locateBackups(createBackupPlaceOpener(ports, createDisk), place, name);
  const volumes = { contents: (source: VolumeFillContext['source']) => createImageWriter(source, ports.crypto, path) };
  const { chosen, note } = await chooseNamespaceSource(
    { ...ports, target, volumes, keys },
    { namespace, name, needsVolumes: true, isPartial: flags.values['partial'] === true },
  );
  const { id, content, isArchive } = await findClaimIn(chosen, claim);
  const about = [
    `${given}, as it was at ${content.cutAt.slice(0, 19)}Z (${chosen.name})`,
    describeContentCaveat(content),
  ];
  console.log(about.filter(Boolean).join('; '));
  if (note !== undefined) console.log(`note: ${note}`);

  const bar = new ByteProgressBar();
  const progress = { doneBytes: 0, totalBytes: content.usedBytes };
  const loss = await chosen.contents
    .fill(id, { id, bytes: content.bytes, copies: 1, shared: false }, (bytes) => {
      progress.doneBytes += bytes;
      bar.show(progress);
    })
    .finally(() => bar.clear());
  if (typeof loss === 'string') console.log(`NOT EXPORTED, and zeros in the file: ${loss}`);
  const data = typeof loss === 'string' ? '' : `, with ${formatMebibytes(content.usedBytes)} of data`;
  console.log(`${path}: ${isArchive ? 'a tar archive' : 'a disk image'} of ${formatMebibytes(content.bytes)}${data}`);
  return typeof loss === 'string' ? 1 : 0;
}

/** @throws BACKUP_ABSENT, BACKUP_BROKEN. */
async function findClaimIn(
  { name: file, backup, contents }: NamespaceSource,
  name: string,
): Promise<{ id: string; content: BackupVolumeContent; isArchive: boolean }> {
  const claims = backup.objects.filter(isVolumeClaimItem).map(({ object }) => object as PersistentVolumeClaim);
  const claim = claims.find(({ metadata }) => metadata.name === name);
  const title = `${backup.name}/${name}`;
  // A volume with the policy Retain outlives its claim, and is still backed up.
  const retained = [...backup.volumes.values()]
    .filter(({ spec }) => spec?.claimRef?.namespace === backup.name && spec.claimRef.name === name)
    .toSorted((a, b) => (a.metadata.creationTimestamp ?? '').localeCompare(b.metadata.creationTimestamp ?? ''));
  const volume = claim === undefined ? retained.at(-1) : backup.volumes.get(claim.spec?.volumeName ?? '');
  const { driver = '', volumeHandle: id } = volumeIdentityOf(volume);
  const content = id === undefined ? undefined : await contents.find(id);
  if (id === undefined || content === undefined) {
    const names = claims.map(({ metadata }) => metadata.name).join(', ') || 'none';
    if (claim === undefined)
      throw new KontikiError('BACKUP_ABSENT', `${file} has no claim ${title}; its claims there: ${names}`, 'never');
    const why = volume === undefined ? 'it had no volume yet' : missingBackupContentReason(claim, volume);
    throw new KontikiError('BACKUP_ABSENT', `${title} cannot be exported from ${file}: ${why}`, 'never');
  }
  const damage = describeUnusableContent(content, driver);
  if (damage !== undefined)
    throw new KontikiError('BACKUP_BROKEN', `${title} cannot be exported from ${file}: ${damage}`, 'never');
  return { id, content, isArchive: driver === LOCAL_PATH_DRIVER };
}

/** Opens the volumes of a backup as a restore does, but fills the file `path` in place of a new volume. */
function createImageWriter(
  source: VolumeFillContext['source'],
  crypto: VolumeFillContext['crypto'],
  path: string,
): BackupVolumeReader {
  const context = { source, crypto, compression: ZSTD_COMPRESSION, isOwn: false };
  const fillReplicated: VolumeFillContext['fillReplicated'] = ({ bytes }, extents) =>
    writeSparseFile(path, bytes, extents);
  return {
    find: (id) => findVolumeBackupContent(source, id),
    fill: (id, to, onRead) => fillVolumeFromBackup({ ...context, fillReplicated, onRead }, id, to),
    drop: () => rm(path, { force: true }),
  };
}

/** The file gets its name only when it is complete. @throws CLI_OUTPUT, and those of `extents`. */
async function writeSparseFile(path: string, bytes: number, extents: AsyncIterable<BackupExtent>): Promise<void> {
  const aside = `${path}.partial`;
  const failure = (error: unknown): unknown =>
    isKontikiError(error)
      ? error
      : new KontikiError('CLI_OUTPUT', `could not write ${path}: ${errorMessageOf(error)}`, 'never', error);
  try {
    // An interrupted export has left it. Creating it anew follows no link, and sets the mode: the data is not encrypted.
    await rm(aside, { force: true });
    await using file = await open(aside, 'wx', 0o600);
    await file.truncate(bytes);
    for await (const { offset, bytes: data, isLost, release } of extents) {
      for (let at = 0; !isLost && at < data.length;)
        at += (await file.write(data, at, data.length - at, offset + at)).bytesWritten;
      release?.();
    }
    await file.sync();
    await rename(aside, path);
  } catch (error) {
    await rm(aside, { force: true }).catch(() => undefined); // The first error says more.
    throw failure(error);
  }
}

/** Finds and opens the backup that a restore in this cluster names, with its volumes and images. */
import { volumeIdentityOf } from '#src/api/local-path.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { type BackupHeader, openBackup } from '../format/backup.ts';
import {
  type BackupVolumePresence,
  backupVolumeTimestamp,
  chooseBackupWithVolumes,
  chooseNewestWithNamespace,
  chooseUnmixedBackup,
  findLatestBackups,
  type MixedBackup,
} from './choose-backup.ts';
import { findClaimGroups, groupMixtureRefusal, mixedVolumesOf, withGroupCheck } from '../claim-groups.ts';
import { isCoveredByBackups } from '../coverage.ts';
import type { BackupAtPlace } from '../image-backups.ts';
import { type NamespaceBackup, readNamespaceBackup } from './namespace-backup.ts';
import { isPodItem, isVolumeClaimItem } from './namespace.ts';
import type { BackupVolumeReader } from './restore-executor.ts';
import type { BackupTarget } from '../places/target.ts';
import type { VolumeBackupService } from '../volume-backups.ts';

export interface RestoreSourceContext {
  target: BackupTarget;
  clock: Clock;
  crypto: Crypto;
  volumes: Pick<VolumeBackupService, 'contents'>;
  /** This cluster's id, and all its keys that this node has, in hex. Absent without a cluster. */
  own?: { clusterId: string; keys: string[] };
  /** The keys of another cluster that the user has given. */
  keys: readonly string[];
}

export interface NamespaceSource extends BackupVolumePresence, MixedBackup {
  backup: NamespaceBackup;
  stored: BackupAtPlace;
  /** Its volumes. One that does not fit the rest of its claim group counts as damaged, unless the restore is partial. */
  contents: BackupVolumeReader;
}

/** Reads a namespace from the backup `name`, or else from the latest that has it. `note` explains an unexpected choice. */
export async function chooseNamespaceSource(
  context: RestoreSourceContext,
  wanted: { namespace: string; name: string | undefined; needsVolumes: boolean; isPartial: boolean },
): Promise<{ chosen: NamespaceSource; note?: string }> {
  const { target, keys, own, clock } = context;
  const load = (name: string): Promise<NamespaceSource> => loadNamespace(context, name, wanted);
  const loadOther = (name: string): Promise<NamespaceSource | undefined> =>
    load(name).catch((error: unknown) => {
      if (isKontikiError(error, 'RESTORE_NO_NAMESPACE')) return undefined;
      throw error;
    });
  if (wanted.name !== undefined) return { chosen: await load(wanted.name) };
  const names = await findLatestBackups(target, { keys, ...(own && { own }), nowMs: clock.wallMs() });
  const newest = await chooseNewestWithNamespace(target, names, load);
  if (!wanted.needsVolumes) return newest;
  const others = names.slice(1).filter((name) => name !== newest.chosen.name);
  const whole = await chooseBackupWithVolumes([newest.chosen.name, ...others], loadOther, newest.chosen);
  const unmixed = wanted.isPartial ? undefined : await chooseUnmixedBackup(target, whole.chosen, loadOther);
  const { chosen, note: why } = unmixed ?? whole;
  const note = [newest.note, why].filter(Boolean).join('; ');
  return { chosen, ...(note !== '' && { note }) };
}

/** Returns where a backup's volumes and images are, and the key that opens them. @throws BACKUP_KEY. */
export function describeStoredBackup(
  { target, keys, own }: RestoreSourceContext,
  name: string,
  header: BackupHeader,
): BackupAtPlace {
  const { clusterId } = header;
  const clusterKey =
    header.clusterKey ?? [...keys, ...(own?.keys ?? [])].find((key) => clusterKeyIdOf(key) === header.keyId);
  if (clusterKey === undefined) {
    const why =
      keys.length === 0
        ? `${own === undefined ? 'it is encrypted' : 'this one does not have its key'}: name the file with --key`
        : 'the file that --key names has another key';
    const message = `the backup is from the cluster ${clusterId}, and ${why}`;
    throw new KontikiError(
      'BACKUP_KEY',
      `${message}; the right one is from 'kontiki backup schedule --key' or 'kontiki secrets key' in that cluster`,
      'never',
    );
  }
  const time = backupVolumeTimestamp(name, header);
  return { place: target, clusterId, clusterKey, keyId: clusterKeyIdOf(clusterKey), time };
}

async function loadNamespace(
  context: RestoreSourceContext,
  name: string,
  { namespace, isPartial }: { namespace: string; isPartial: boolean },
): Promise<NamespaceSource> {
  const file = await openBackup(await context.target.open(name));
  const stored = describeStoredBackup(context, name, file.header);
  const backup = await readNamespaceBackup(file, {
    name: namespace,
    crypto: context.crypto,
    clusterKey: stored.clusterKey,
  });
  const reader = context.volumes.contents({ ...stored, isPartial });
  const findChecked = withGroupCheck((id) => reader.find(id), claimGroupsIn(backup));
  const find: BackupVolumeReader['find'] = async (id) => {
    const content = await findChecked(id);
    return content?.mixture === undefined || isPartial
      ? content
      : { ...content, damage: groupMixtureRefusal(content.mixture) };
  };
  const contents = { ...reader, find };
  const mixed = new Set<string>();
  const has: string[] = [];
  const lacks: string[] = [];
  for (const { object } of backup.objects.filter(isVolumeClaimItem)) {
    const claim = object as PersistentVolumeClaim;
    const volume = backup.volumes.get(claim.spec?.volumeName ?? '');
    if (volume === undefined || !isCoveredByBackups(claim, volume)) continue;
    const content = await contents.find(volumeIdentityOf(volume).volumeHandle ?? '');
    for (const id of mixedVolumesOf(content)) mixed.add(id);
    (content === undefined || content.damage !== undefined ? lacks : has).push(volume.metadata.name ?? '');
  }
  return { name, backup, stored, contents, has, lacks, mixed: [...mixed] };
}

function claimGroupsIn({ objects, volumes }: NamespaceBackup): string[][] {
  const pods = objects.filter(isPodItem).map(({ object }) => object as Pod);
  const claims = objects.filter(isVolumeClaimItem).map(({ object }) => object as PersistentVolumeClaim);
  return findClaimGroups({ pods, claims, volumes: volumes.values() });
}

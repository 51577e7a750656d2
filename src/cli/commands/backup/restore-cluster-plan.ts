/** The plan of `kontiki restore --cluster`: finds and reads the backup on this machine, and describes what comes back. */
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { openBackup, type BackupHeader } from '#src/backups/format/backup.ts';
import {
  backupVolumeTimestamp,
  chooseUnmixedBackup,
  findLatestBackups,
  SeveralClustersError,
} from '#src/backups/restore/choose-backup.ts';
import {
  chooseRestoredNodeName,
  planClusterRestore,
  type ClusterRestorePlan,
  type VolumeRestoreOutcome,
} from '#src/backups/restore/cluster-restore-plan.ts';
import { createBackupDecryptor } from '#src/backups/format/encrypted-values.ts';
import { storedImagesOf } from '#src/backups/image-backups.ts';
import { formatMebibytes, type InventoryItem, inventoryOfImages } from '#src/backups/inventory.ts';
import { createBackupPlaceOpener, locateBackups } from '#src/backups/places/locate.ts';
import { loadStoreFromBackup } from '#src/backups/format/read-store.ts';
import { describeContentCaveat } from '#src/backups/restore/restore-claims.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import { findVolumeBackupContent } from '#src/backups/restore/volume-reader.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createRandom } from '#src/drivers/random.ts';
import { formatTextTable } from '../../help.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { defaultNodeName } from '../node/own-address.ts';
import { promptForAnswer } from '../../prompt.ts';
import type { RestoreSource } from './restore-source.ts';

export interface LoadedClusterBackup extends ClusterRestorePlan {
  name: string;
  backup: string;
  header: BackupHeader;
  clusterKey: string;
  store: KeyValueStore;
  node: string;
  /** The loaded images, by whether the backup has them. */
  inventory: InventoryItem[];
}

/** Loads the backup and plans the restore. @throws BACKUP_*, RESTORE_UNCLEAR. */
export async function loadClusterBackup(
  source: RestoreSource,
  { name, address, keys, isPartial }: { name: string; address?: string; keys: string[]; isPartial?: boolean },
): Promise<LoadedClusterBackup> {
  const ports = { http: createHttp(), crypto: createCrypto(), clock: createClock() };
  const target = await locateBackups(createBackupPlaceOpener(ports, createDisk), source.place, source.backup);
  const random = createRandom();

  async function load(backup: string): Promise<LoadedClusterBackup> {
    const { header, body } = await openBackup(await target.open(backup), backup).catch((error: unknown) => {
      if (!isKontikiError(error, 'BACKUP_BROKEN')) throw error;
      const message = `${error.message}; name an older one with --backup`;
      throw new KontikiError(error.code, message, 'never', error);
    });
    const clusterKey = header.clusterKey ?? keys.find((key) => clusterKeyIdOf(key) === header.keyId);
    if (clusterKey === undefined) {
      const why = keys.length === 0 ? 'is encrypted' : 'has another key, of another cluster or from after a rotation';
      const remedy = "--key names the file that 'kontiki secrets key FILE' wrote, or pki.json of one of its nodes";
      throw new KontikiError('BACKUP_KEY', `${backup} ${why}; ${remedy}`, 'never');
    }
    const store = await loadStoreFromBackup(body());
    const stored = { place: target, clusterId: header.clusterId, time: backupVolumeTimestamp(backup, header) };
    const open = createBackupDecryptor(store, createCrypto(), clusterKey);
    // Only one node writes to a folder, whereas the writer of a bucket is whichever one has led last.
    const isBucket = 's3' in source.place;
    const node =
      name ||
      (isBucket
        ? chooseRestoredNodeName({ store, open }, { address, hostName: defaultNodeName(), writer: header.node })
        : header.node);
    const plan = await planClusterRestore({
      store,
      open,
      backup,
      find: (id) => findVolumeBackupContent({ ...stored, isPartial }, id),
      isPartial,
      node,
      uuid: () => random.uuid(),
      nowMs: Date.now(),
    });
    const images = await storedImagesOf({ ...stored, keyId: clusterKeyIdOf(clusterKey) });
    const inventory = inventoryOfImages(plan.images, ({ digest }) => images.has(digest));
    return { ...plan, name: backup, backup, header, clusterKey, store, node, inventory };
  }

  const first = await load(source.backup ?? (await chooseLatestBackup(target, keys)));
  const isFree = source.backup === undefined && isPartial !== true;
  const { chosen = first, note } = (isFree ? await chooseUnmixedBackup(target, first, load) : undefined) ?? {};
  if (note !== undefined) chosen.notes.push(note);
  if (isInFuture(chosen.header.takenAtMs, Date.now()))
    chosen.notes.push("the backup is dated in the future: check this machine's clock first");
  return chosen;
}

/** Asks the user if several clusters have written to the place. @throws RESTORE_UNCLEAR without an answer. */
async function chooseLatestBackup(target: BackupTarget, keys: string[]): Promise<string> {
  try {
    return (await findLatestBackups(target, { keys, nowMs: Date.now() }))[0]!;
  } catch (error) {
    if (!(error instanceof SeveralClustersError)) throw error;
    const question = [
      `several clusters with this key have written to ${target.place}, as after an earlier restore or a drill:`,
      ...error.backups.map((backup, at) => `  ${at + 1}  ${backup}`),
      `restore which? [1-${error.backups.length}]`,
    ];
    const chosen = error.backups[Number(await promptForAnswer(question.join('\n'))) - 1];
    if (chosen === undefined) throw error;
    return chosen;
  }
}

/** `start` says how the cluster starts. */
export function describeClusterRestorePlan(plan: LoadedClusterBackup, start: string): string[] {
  const { backup, header, namespaces, objectCount, volumes, notes, inventory } = plan;
  const rows = volumes.map((one) => [one.claim, ...describeFate(one)]);
  const images = inventory.map(({ what, state }) => [
    what,
    state === 'lost' ? 'NOT IN THE BACKUP: load it again afterwards' : state,
  ]);
  return [
    `the cluster ${header.clusterId}, as it was at ${new Date(header.takenAtMs).toISOString().slice(0, 19)}Z (${backup})`,
    `${objectCount} objects in the namespaces ${namespaces.join(', ')}`,
    start,
    ...(rows.length === 0 ? [] : ['', formatTextTable([['VOLUME', 'CONTENT', ''], ...rows]), '']),
    ...(images.length === 0 ? [] : [formatTextTable([['LOADED IMAGE', 'CONTENT'], ...images]), '']),
    ...notes.map((note) => withUserInvocation(`note: ${note}`)),
  ];
}

function describeFate(one: VolumeRestoreOutcome): [string, string] {
  if (one.fate === 'filled' && one.content.damage !== undefined) return ['INCOMPLETE', one.content.damage];
  if (one.fate === 'filled') {
    const about = [`as it was at ${one.content.cutAt.slice(0, 19)}Z`, describeContentCaveat(one.content)];
    return [formatMebibytes(one.content.usedBytes), about.filter(Boolean).join('; ')];
  }
  return [
    { empty: 'empty', deleted: 'deleted', lost: 'NOT IN THE BACKUP', untouched: 'stays as it is' }[one.fate],
    one.why,
  ];
}

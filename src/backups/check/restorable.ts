/**
 * Finds out whether a backup could be restored today. Intact files are not enough: a policy may refuse a claim, or the
 * disks may have no room for a second volume beside the live one. So after each backup this plans the restore of each
 * namespace with the code of a restore, up to its dry runs. It changes nothing.
 *
 * A restore in place writes only what differs from the backup, which is little at this moment. So each object is also tried
 * as if it were gone, wherever a rule could refuse it, and each workload as if its Pods were.
 * Read next: ../restore/restore.ts, ../restore/restore-admission.ts.
 */
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import { chooseNodesForVolumeCopies, type VolumeCopyCandidateNode } from '#src/volumes/records/placement.ts';
import { noRoomForVolumeError } from '#src/volumes/records/space.ts';
import { isCoveredByBackups } from '../coverage.ts';
import { RESTORE_REHEARSAL_NAMESPACE } from '../format/backup-names.ts';
import type { NamespaceBackup } from '../restore/namespace-backup.ts';
import { isPodItem, isVolumeClaimItem, restorableObjectsOf } from '../restore/namespace.ts';
import { describeAdmissionRefusal, dryRunRestoredObject } from '../restore/restore-admission.ts';
import type { BackupVolumeReader } from '../restore/restore-executor.ts';
import type { RestoreVolumeDataStep } from '../restore/restore-steps.ts';
import { planRestore, type RestoreClusterAccess } from '../restore/restore.ts';
import { dryRunRestartOfWorkloads } from '../restore/workload-admission.ts';

/** The next backup waits for this check. Plans take as long as they need; this bounds the dry runs beyond them. */
const CHECK_MS_MAX = 300_000;
const RULE_RESOURCES = [
  'validatingwebhookconfigurations',
  'mutatingwebhookconfigurations',
  'validatingadmissionpolicybindings',
];
/** kube-system comes back only with the whole cluster, which passes no admission. */
const SKIPPED_NAMESPACES = ['kube-system', RESTORE_REHEARSAL_NAMESPACE];

export interface RestorabilityCheck extends RestoreClusterAccess {
  uuid: () => string;
  /** Yields those of the namespaces that the backup has. */
  readNamespaces: (names: readonly string[]) => AsyncIterable<NamespaceBackup>;
  /** Undefined if the settings exclude the volumes. */
  volumes: BackupVolumeReader | undefined;
  /** Returns the space that each node has for restored volumes. Nodes that do not answer are missing. */
  room: () => Promise<VolumeCopyCandidateNode[]>;
}

/**
 * Returns what stands in the way, each as `NAMESPACE: reason`. An error means that it is unknown.
 * @throws BACKUP_CHECK_SLOW, and those of the place and of the cluster's API.
 */
export async function findRestoreObstacles(check: RestorabilityCheck): Promise<string[]> {
  const obstacles: string[] = [];
  try {
    for await (const obstacle of checkNamespaces(check)) obstacles.push(obstacle);
  } catch (error) {
    // One obstacle decides the question, whatever the other namespaces have.
    if (obstacles.length === 0) throw error;
    obstacles.push(`perhaps more, which was not checked: ${errorMessageOf(error)}`);
  }
  return obstacles;
}

async function* checkNamespaces(check: RestorabilityCheck): AsyncGenerator<string> {
  const { client, clock, controllerClient = client } = check;
  let leftMs = CHECK_MS_MAX;
  const { items } = await client.list<Namespace>(NAMESPACES, { isLean: true });
  const names = items.flatMap(({ metadata: { name = '', deletionTimestamp } }) =>
    deletionTimestamp !== undefined || SKIPPED_NAMESPACES.includes(name) ? [] : name,
  );
  const hasRules = await hasAdmissionRules(client);
  for await (const backup of check.readNamespaces(names)) {
    const { name: namespace, objects } = backup;
    const found = [...findVolumesWithoutClaim(backup), ...(await planInPlace(check, backup))];
    const add = (refusal: { action: string; message: string }): void => {
      const isKnown = found.some((one) => one.includes(`${refusal.action}: `));
      if (!isKnown) found.push(describeAdmissionRefusal(refusal));
    };
    const untilMs = clock.monotonicMs() + leftMs;
    (await dryRunRestartOfWorkloads({ client: controllerClient, namespace, live: objects })).forEach(add);
    // Without webhooks and policies only Pod Security can refuse an object that the cluster has accepted before.
    for (const item of restorableObjectsOf(objects, namespace).filter((one) => hasRules || isPodItem(one))) {
      if (clock.monotonicMs() >= untilMs) {
        const message = `the check has reached ${namespace} after ${CHECK_MS_MAX / 60_000} minutes of dry runs`;
        throw new KontikiError('BACKUP_CHECK_SLOW', message, 'later');
      }
      const message = await dryRunRestoredObject(client, item);
      if (message !== undefined) add({ action: `creating ${item.title}`, message });
    }
    leftMs = untilMs - clock.monotonicMs();
    yield* found.map((one) => `${backup.name}: ${one}`);
  }
}

async function hasAdmissionRules(client: Client): Promise<boolean> {
  for (const resource of RULE_RESOURCES) {
    const { items } = await client.list({ group: 'admissionregistration.k8s.io', version: 'v1', resource });
    if (items.length > 0) return true;
  }
  return false;
}

async function planInPlace(check: RestorabilityCheck, backup: NamespaceBackup): Promise<string[]> {
  const { volumes } = check;
  const covered = backup.objects.filter(isVolumeClaimItem).flatMap(({ object }) => {
    const claim = object as PersistentVolumeClaim;
    const volume = backup.volumes.get(claim.spec?.volumeName ?? '');
    return volume !== undefined && isCoveredByBackups(claim, volume) ? [claim.metadata.name] : [];
  });
  if (volumes === undefined || covered.length === 0) return [];
  try {
    const { plan, fills = [] } = await planRestore({ ...check, backup, to: backup.name, volumes });
    // The status already lists the claims that backups do not cover.
    const missing = (plan.missing ?? []).filter(({ claim }) => covered.includes(claim));
    return [
      ...missing.map(({ claim, why }) => `the data of ${claim}: ${why}`),
      ...findFillsWithoutRoom(fills, await check.room()),
    ];
  } catch (error) {
    if (isKontikiError(error, 'RESTORE_ENDING')) return [];
    if (isKontikiError(error, 'RESTORE_REFUSED') || isKontikiError(error, 'RESTORE_SAVED')) return [error.message];
    throw error;
  }
}

/** Places the new volumes as the cluster would, one after the other. The live ones stay meanwhile, for `--undo`. Pure. */
function findFillsWithoutRoom(
  fills: readonly RestoreVolumeDataStep[],
  room: readonly VolumeCopyCandidateNode[],
): string[] {
  const nodes = room.map((one) => ({ ...one }));
  return fills.flatMap(({ claim, to: { bytes, copies, node }, isResumed }) => {
    if (node !== undefined || isResumed === true) return [];
    if (nodes.length === 0) throw new KontikiError('VOLUME_NO_NODE', 'no node has reported its free space', 'later');
    const chosen = chooseNodesForVolumeCopies(nodes, { bytes, count: copies });
    for (const one of chosen) one.freeBytes -= bytes;
    return chosen.length > 0 ? [] : [`a new volume for ${claim}: ${noRoomForVolumeError(bytes, nodes).message}`];
  });
}

/**
 * Finds the volumes that are reserved for a claim that does not exist, as a restore that failed halfway may leave them. The
 * backup has their data, but no restore of the namespace would use it. A Released one was given up on purpose. Pure.
 */
function findVolumesWithoutClaim({ name, objects, volumes }: NamespaceBackup): string[] {
  const claims = new Set(objects.filter(isVolumeClaimItem).map(({ object }) => object.metadata?.name));
  const isAwaitingClaim = ({ spec }: PersistentVolume): boolean =>
    spec?.csi?.driver === REPLICATED_VOLUME_DRIVER && spec.claimRef?.namespace === name && !spec.claimRef.uid;
  return [...volumes.values()]
    .filter((volume) => isAwaitingClaim(volume) && !claims.has(volume.spec?.claimRef?.name))
    .map(
      ({ metadata, spec }) => `the volume ${metadata.name} has no claim; create ${spec?.claimRef?.name}, or delete it`,
    );
}

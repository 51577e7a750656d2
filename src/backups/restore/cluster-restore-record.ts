/**
 * The record of a whole-cluster restore: the ConfigMap `cluster-restore` in kube-system. It is part of the state with
 * which the first node starts, so no backup can be written before it exists. Until the restore has finished, no backup
 * is written or pruned.
 */
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import { found, type Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import type { RestoreVolumeDataStep } from './restore-steps.ts';

export const CLUSTER_RESTORE_CONFIG_MAP = 'cluster-restore';
/**
 * The taint that keeps Pods off the first node while volumes are filled, so that Jobs do not use up their retries
 * without their databases.
 */
export const CLUSTER_RESTORE_TAINT = 'kontiki/restoring';
const HERE = { namespace: CLUSTER_SETTINGS_NAMESPACE };

export interface VolumeDataRestore {
  /** The name of the PersistentVolume, and NAMESPACE/NAME of its claim. */
  volume: string;
  claim: string;
  /** The id of the volume in the backup. If absent, the volume starts empty. */
  from?: string;
  to: RestoreVolumeDataStep['to'];
  usedBytes: number;
}

export interface UnrestorableVolume {
  volume: string;
  claim: string;
  why: string;
}

export interface ClusterRestoreRecord {
  version: 1;
  /** The name of the backup's file. */
  backup: string;
  /** The name of the restored cluster's first node. */
  node: string;
  fills: VolumeDataRestore[];
  /** Volumes whose data the backup does not have. */
  lost: UnrestorableVolume[];
}

/** Returns true if the cluster deletes this PersistentVolume as soon as its claim is gone. */
export const isVolumeDeletedWithClaim = ({ metadata, spec }: PersistentVolume): boolean =>
  metadata.deletionTimestamp !== undefined ||
  // A claimRef without a uid only reserves the volume for a claim that has yet to be created.
  (spec?.persistentVolumeReclaimPolicy === 'Delete' && spec.claimRef?.uid !== undefined);

export const clusterRestoreRecordData = (restore: ClusterRestoreRecord): Record<string, string> => ({
  state: 'running',
  'plan.json': JSON.stringify(restore),
});

const readMap = async (client: Pick<Client, 'get'>): Promise<ConfigMap | undefined> =>
  await found(client.get<ConfigMap>(CONFIG_MAPS, CLUSTER_RESTORE_CONFIG_MAP, HERE));

export const isRestoreRunning = async (client: Pick<Client, 'get'>): Promise<boolean> =>
  (await readMap(client))?.data?.['state'] === 'running';

/** Reads the plan of the cluster restore from its ConfigMap. @throws RESTORE_UNKNOWN. */
export async function readClusterRestore(client: Client): Promise<ClusterRestoreRecord> {
  const text = (await readMap(client))?.data?.['plan.json'];
  const restore = text === undefined ? undefined : (JSON.parse(text) as ClusterRestoreRecord);
  if (restore?.version === 1) return restore;
  const message = `this cluster has no restore to continue: the ConfigMap ${CLUSTER_SETTINGS_NAMESPACE}/${CLUSTER_RESTORE_CONFIG_MAP} is missing or changed`;
  throw new KontikiError('RESTORE_UNKNOWN', `${message}; restore into an empty directory`, 'never');
}

export async function finishClusterRestore(client: Client): Promise<void> {
  await client.patch(
    CONFIG_MAPS,
    CLUSTER_RESTORE_CONFIG_MAP,
    { type: 'merge', body: { data: { state: 'finished' } } },
    HERE,
  );
}

export const CLUSTER_RESTORE_RETRY_ADVICE = "If 'kontiki restore --cluster' has ended, repeat it.";
/** The error in the progress of a restore whose run has ended with its node's process. A new run continues it. */
export const CLUSTER_RESTORE_FORGOTTEN = 'the node has restarted';

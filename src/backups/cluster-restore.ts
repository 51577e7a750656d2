/**
 * The second half of `kontiki restore --cluster`, which runs on the restored node: it writes the backed-up data into
 * the volumes, unblocks Pods and backups, and checks the result. A volume awaits its data while its PersistentVolume
 * has the annotation `AWAITS_RESTORE_ANNOTATION`, and no kubelet mounts it until then. So a run may be interrupted
 * anywhere, and the next run finishes the work.
 * Read next: cluster-restore-plan.ts (the first half).
 */
import { isApiError } from '#src/api/api-error.ts';
import { findCondition, isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { NAMESPACES, NODES, PERSISTENT_VOLUMES, PODS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { AWAITS_RESTORE_ANNOTATION, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { errorMessageOf, isFault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { found, type Client } from '#src/client/client.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import {
  finishClusterRestore,
  CLUSTER_RESTORE_TAINT,
  isVolumeDeletedWithClaim,
  type ClusterRestoreRecord,
  type VolumeDataRestore,
} from './cluster-restore-record.ts';
import { listUnreadyWorkloads } from './readiness.ts';
import type { BackupVolumeReader } from './restore-executor.ts';

const READY_MS = 300_000;
/**
 * How long all other Pods must have been ready before the restore reports the Pods that cannot start without an
 * operator's help.
 */
const SETTLED_MS = 15_000;
const POLL_MS = 1000;
const CONFLICTS_MAX = 20;

export interface ClusterRestoreProgress {
  /** The completed steps, as lines for the user. */
  steps: string[];
  /** The volume whose data is currently being restored, with its progress. */
  filling?: { claim: string; doneBytes: number; usedBytes: number } | undefined;
  end?: ClusterRestoreResult;
  /** The error that ended the restore early. */
  error?: string;
}

export interface ClusterRestoreResult {
  /** The number of volumes whose data was restored. */
  restored: number;
  /** The volumes whose data could not be restored. The restore is not finished, and the next run tries them again. */
  failed: string[];
  /** Volumes whose data the backup does not have. */
  lost: string[];
  /** The claims whose restored volumes have fewer copies (replicas) than before the restore. */
  exposed: string[];
  unready: string[];
}

export interface ClusterRestoreOptions {
  client: Client;
  clock: Clock;
  restore: ClusterRestoreRecord;
  /** Opens the volume contents of the backup. It is not called if all volumes already have their data. */
  contents: () => Promise<Pick<BackupVolumeReader, 'fill' | 'drop'>>;
  createEmpty: (to: VolumeDataRestore['to']) => Promise<void>;
  replicated: () => Promise<VolumeView[]>;
  progress: ClusterRestoreProgress;
}

export async function runClusterRestore(options: ClusterRestoreOptions): Promise<ClusterRestoreResult> {
  const { client, restore, progress } = options;
  const errors = await fillVolumes(options);
  // Remove the taint even after errors, so that other applications need not wait for a failed volume.
  await removeTaint(client, restore.node);
  if (errors.size === 0) await finishClusterRestore(client);

  const volumes = await volumesByName(client);
  const lost = restore.lost.filter(({ volume }) => volumes.has(volume));
  progress.steps.push('waiting for the Pods');
  const unready = await untilSettled(options, new Set([...errors.keys(), ...lost.map(({ claim }) => claim)]));
  const filled = restore.fills.filter(({ volume, claim }) => volumes.has(volume) && !errors.has(claim));
  const views = new Map((await options.replicated()).map((view) => [view.id, view]));
  const exposed: string[] = [];
  for (const { volume, claim, to } of filled.filter((one) => one.to.node === undefined)) {
    const copies = views.get(to.id)?.copies.filter((one) => one.state === 'whole' && one.isThere && !one.isEmpty) ?? [];
    if (copies.length > 0 && copies.length < to.copies) exposed.push(claim);
    if (copies.length === 0 && !(await wasDeleted(client, { volume, claim })))
      errors.set(claim, "no node reports a copy of it; see 'kontiki volume'");
  }
  return {
    restored: filled.filter(({ from, claim }) => from !== undefined && !errors.has(claim)).length,
    failed: [...errors].map(([claim, why]) => `${claim}: ${why}`),
    lost: lost.map(({ claim, why }) => `${claim}: ${why}`),
    exposed,
    unready,
  };
}

async function volumesByName(client: Client): Promise<Map<string, PersistentVolume>> {
  const { items } = await client.list<PersistentVolume>(PERSISTENT_VOLUMES, { isLean: true });
  return new Map(items.map((volume) => [volume.metadata.name ?? '', volume]));
}

/** Fills the volumes that await their data, and returns the errors keyed by claim. */
async function fillVolumes(options: ClusterRestoreOptions): Promise<Map<string, string>> {
  const { client, restore, progress } = options;
  const volumes = await volumesByName(client);
  const waiting = restore.fills.filter(
    ({ volume }) => volumes.get(volume)?.metadata.annotations?.[AWAITS_RESTORE_ANNOTATION] !== undefined,
  );
  const errors = new Map<string, string>();
  if (waiting.length === 0) return errors;
  const contents = await options.contents();
  for (const [at, { volume, claim, from, to, usedBytes }] of waiting.entries()) {
    const filling = { claim, doneBytes: 0, usedBytes };
    progress.filling = filling;
    const count = `${restore.fills.length - waiting.length + at + 1} of ${restore.fills.length}`;
    try {
      const work =
        from === undefined ? options.createEmpty(to) : contents.fill(from, to, (bytes) => (filling.doneBytes += bytes));
      await work.catch((error: unknown) => {
        // VOLUME_FILLED means that an earlier run was interrupted after the last byte but before it removed the
        // annotation.
        if (!isFault(error, 'VOLUME_FILLED')) throw error;
      });
      const body = { metadata: { annotations: { [AWAITS_RESTORE_ANNOTATION]: null } } };
      await client.patch(PERSISTENT_VOLUMES, volume, { type: 'merge', body });
      progress.steps.push(`volume ${count}: ${claim} is ${from === undefined ? 'created empty' : 'filled'}`);
    } catch (error) {
      if (await wasDeleted(client, { volume, claim })) {
        // Delete the replicated volume here. The driver may have handled the claim's deletion before this volume
        // existed, and then nothing else would remove the volume.
        const outcome = await (to.node === undefined ? contents.drop(to.id) : Promise.resolve()).then(
          () => '',
          (left: unknown) => `; 'kontiki volume' may still list ${to.id}: ${errorMessageOf(left)}`,
        );
        progress.steps.push(`volume ${count}: ${claim} was deleted meanwhile${outcome}`);
        continue;
      }
      errors.set(claim, errorMessageOf(error));
      progress.steps.push(`volume ${count}: ${claim} FAILED`);
    }
  }
  progress.filling = undefined;
  return errors;
}

/** Returns true if the claim was deleted in the restored cluster, and its volume is gone or about to go. */
async function wasDeleted(client: Client, fill: Pick<VolumeDataRestore, 'volume' | 'claim'>): Promise<boolean> {
  const [namespace = '', name = ''] = fill.claim.split('/');
  const claim = await found(client.get<PersistentVolumeClaim>(VOLUME_CLAIMS, name, { namespace }));
  if (claim?.spec?.volumeName === fill.volume && claim.metadata.deletionTimestamp === undefined) return false;
  const volume = await found(client.get<PersistentVolume>(PERSISTENT_VOLUMES, fill.volume));
  return volume === undefined || isVolumeDeletedWithClaim(volume);
}

async function removeTaint(client: Client, name: string): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    const node = await found(client.get<Node>(NODES, name));
    const taints = node?.spec?.taints?.filter(({ key }) => key !== CLUSTER_RESTORE_TAINT);
    if (taints === undefined || taints.length === node?.spec?.taints?.length) return;
    try {
      return void (await client.update<Node>(NODES, { ...node!, spec: { ...node!.spec, taints } }));
    } catch (error) {
      if (!isApiError(error, 'Conflict') || attempt === CONFLICTS_MAX) throw error;
    }
  }
}

/**
 * Waits for the workloads, and returns those that are still not ready. `without` lists the claims that have no data.
 */
async function untilSettled({ client, clock }: ClusterRestoreOptions, without: ReadonlySet<string>): Promise<string[]> {
  const beganMs = clock.monotonicMs();
  for (let busyMs = beganMs; ; await pause(clock, POLL_MS)) {
    const pods = (await client.list<Pod>(PODS, { isLean: true })).items.filter(isAwaited);
    // Check the Pods first, because a workload's status is that of the backup until its controller has seen them.
    const unready = pods.length > 0 ? pods.map((pod) => describePod(pod, without)) : await unreadyWorkloads(client);
    const nowMs = clock.monotonicMs();
    if (pods.length === 0 || pods.some((pod) => obstacleOf(pod, without) === undefined)) busyMs = nowMs;
    if (unready.length === 0 || nowMs - busyMs > SETTLED_MS || nowMs - beganMs > READY_MS) return unready;
  }
}

const isAwaited = (pod: Pod): boolean =>
  !isPodTerminal(pod) &&
  pod.metadata.deletionTimestamp === undefined &&
  !isConditionTrue(pod.status?.conditions, 'Ready');

/** Returns the reason why a Pod will not become ready by waiting; undefined if it may. */
function obstacleOf(pod: Pod, without: ReadonlySet<string>): string | undefined {
  const claim = volumeClaimNamesOf(pod).find((name) => without.has(`${pod.metadata.namespace}/${name}`));
  if (claim !== undefined) return `its claim ${claim} is not restored`;
  const scheduled = findCondition(pod.status?.conditions, 'PodScheduled');
  return scheduled?.status === 'False' ? (scheduled.message ?? 'it cannot be scheduled') : undefined;
}

const describePod = (pod: Pod, without: ReadonlySet<string>): string =>
  `Pod ${pod.metadata.namespace}/${pod.metadata.name}: ${obstacleOf(pod, without) ?? pod.status?.phase ?? 'Pending'}`;

async function unreadyWorkloads(client: Client): Promise<string[]> {
  const unready: string[] = [];
  for (const { metadata: { name = '' } = {} } of (await client.list(NAMESPACES, { isLean: true })).items)
    for (const one of await listUnreadyWorkloads(client, name)) unready.push(`${one} (namespace ${name})`);
  return unready;
}

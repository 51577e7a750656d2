/**
 * The second half of `kontiki restore --cluster`, which runs on the restored node: it installs the loaded images, fills
 * the volumes, unblocks Pods and backups, and checks the result. A volume awaits its data while its PersistentVolume
 * has the annotation `AWAITS_RESTORE_ANNOTATION`, and no kubelet mounts it until then. So a run may be interrupted
 * anywhere, and the next run finishes the work.
 * Read next: cluster-restore-plan.ts (the first half).
 */
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { NAMESPACES, NODES, PERSISTENT_VOLUMES, PODS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { AWAITS_RESTORE_ANNOTATION, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { found, type Client } from '#src/client/client.ts';
import { retryOnConflict } from '#src/client/conflicts.ts';
import {
  describeLoadedImage,
  findLoadedImageForPod,
  type LoadedImage,
  readLoadedImages,
} from '#src/client/loaded-images.ts';
import type { VolumeView } from '#src/volumes/record.ts';
import {
  finishClusterRestore,
  CLUSTER_RESTORE_TAINT,
  isVolumeDeletedWithClaim,
  type ClusterRestoreRecord,
  type VolumeDataRestore,
} from './cluster-restore-record.ts';
import type { BackupImageReader } from '../image-backups.ts';
import { createPatientClient, type Patience, untilAnswered, createStallTimer } from './patience.ts';
import { countReadyPods, describeUnreadyPod, isAwaitedPod, listUnreadyWorkloads } from './readiness.ts';
import type { BackupVolumeReader } from './restore-executor.ts';
import { RESTORE_REHEARSAL_NAMESPACE } from '../format/backup-names.ts';

const READY_MS = 300_000;
/**
 * How long all other Pods must have been ready before the restore reports the Pods that cannot start without an
 * operator's help.
 */
const SETTLED_MS = 15_000;
const POLL_MS = 1000;
const WAITING_MAX = 10;

export interface ClusterRestoreProgress {
  /** The completed steps, as lines for the user. */
  steps: string[];
  /** The volume whose data is currently being restored, with its progress. */
  filling?: { claim: string; doneBytes: number; usedBytes: number } | undefined;
  /** What the restore is waiting for at the moment, one line for each Pod or workload. */
  waiting?: string[] | undefined;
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
  /** The loaded images that were not restored, with the reasons. Absent from a node of an earlier release. */
  lostImages?: string[];
  /** The volumes that this run has restored only in part, with what they lack. */
  partial?: string[];
}

export interface ClusterRestoreOptions {
  client: Client;
  clock: Clock;
  restore: ClusterRestoreRecord;
  /** Opens the volume contents of the backup. It is not called if all volumes already have their data. */
  contents: () => Promise<Pick<BackupVolumeReader, 'fill' | 'drop'>>;
  /** Opens the images of the backup. It is not called if the cluster has no loaded images. */
  images?: () => Promise<Pick<BackupImageReader, 'install'>>;
  createEmpty: (to: VolumeDataRestore['to']) => Promise<void>;
  replicated: () => Promise<VolumeView[]>;
  progress: ClusterRestoreProgress;
}

/** What Pods wait for in vain: the claims without data, as NAMESPACE/NAME, and the images that are not there. */
interface Unrestored {
  claims: ReadonlySet<string>;
  images: LoadedImage[];
}

export async function runClusterRestore(given: ClusterRestoreOptions): Promise<ClusterRestoreResult> {
  const { clock, restore, progress } = given;
  const patience = { clock, say: (line: string) => void (progress.waiting = [line]) };
  const client = createPatientClient(given.client, patience);
  const options = { ...given, client, patience };
  const lostImages = await installImages(options);
  const partial: string[] = [];
  const errors = await fillVolumes(options, partial);
  // Remove the taint even after errors, so that other applications need not wait for a failed volume.
  await removeTaint(client, restore.node);
  if (errors.size === 0) await finishClusterRestore(client);

  const volumes = await volumesByName(client);
  const lost = restore.lost.filter(({ volume }) => volumes.has(volume));
  progress.steps.push('waiting for the Pods');
  const claims = new Set([...errors.keys(), ...lost.map(({ claim }) => claim)]);
  const unready = await untilSettled(options, { claims, images: [...lostImages.keys()] });
  const filled = restore.fills.filter(({ volume, claim }) => volumes.has(volume) && !errors.has(claim));
  const views = new Map((await untilAnswered(patience, options.replicated)).map((view) => [view.id, view]));
  const exposed: string[] = [];
  for (const { volume, claim, to } of filled.filter((one) => one.to.node === undefined)) {
    const copies = views.get(to.id)?.copies.filter((one) => one.state === 'whole' && one.isThere && !one.isEmpty) ?? [];
    if (copies.length > 0 && copies.length < to.copies) exposed.push(claim);
    if (copies.length === 0 && !(await wasDeleted(client, { volume, claim })))
      errors.set(claim, "no node reports a replica of it; see 'kontiki volume'");
  }
  return {
    restored: filled.filter(({ from, claim }) => from !== undefined && !errors.has(claim)).length,
    failed: [...errors].map(([claim, why]) => `${claim}: ${why}`),
    lost: lost.map(({ claim, why }) => `${claim}: ${why}`),
    exposed,
    unready,
    ...(partial.length > 0 && { partial }),
    lostImages: [...lostImages].map(([image, why]) => `${describeLoadedImage(image)}: ${why}`),
  };
}

type PatientOptions = ClusterRestoreOptions & { patience: Patience };

/** Installs the cluster's loaded images on this node, and returns the errors. */
async function installImages({
  client,
  images,
  progress,
  patience,
}: PatientOptions): Promise<Map<LoadedImage, string>> {
  const errors = new Map<LoadedImage, string>();
  const listed = await readLoadedImages(client).catch((error: unknown) => {
    if (!isKontikiError(error, 'KUBELET_IMAGE')) throw error;
    return []; // The list is corrupt, which the nodes report as a problem.
  });
  if (listed.length === 0 || images === undefined) return errors;
  const reader = await images();
  for (const [at, image] of listed.entries()) {
    progress.waiting = [`loading the image ${describeLoadedImage(image)}`];
    await untilAnswered(patience, () => reader.install(image)).catch((error: unknown) =>
      errors.set(image, errorMessageOf(error)),
    );
    const outcome = errors.has(image) ? 'FAILED' : 'is loaded';
    progress.steps.push(`image ${at + 1} of ${listed.length}: ${describeLoadedImage(image)} ${outcome}`);
  }
  progress.waiting = undefined;
  return errors;
}

async function volumesByName(client: Client): Promise<Map<string, PersistentVolume>> {
  const { items } = await client.list<PersistentVolume>(PERSISTENT_VOLUMES, { isLean: true });
  return new Map(items.map((volume) => [volume.metadata.name ?? '', volume]));
}

/** Fills the volumes that await their data, and returns the errors keyed by claim. Losses are added to `partial`. */
async function fillVolumes(options: PatientOptions, partial: string[]): Promise<Map<string, string>> {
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
      const work = (): Promise<string | void> => {
        filling.doneBytes = 0;
        return from === undefined
          ? options.createEmpty(to)
          : contents.fill(from, to, (bytes) => (filling.doneBytes += bytes));
      };
      const loss = await untilAnswered(options.patience, work).catch((error: unknown) => {
        // VOLUME_FILLED means that an earlier run was interrupted after the last byte but before it removed the
        // annotation.
        if (!isKontikiError(error, 'VOLUME_FILLED')) throw error;
      });
      if (typeof loss === 'string') partial.push(`a part of ${claim}: ${loss}`);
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
  await retryOnConflict(async () => {
    const node = await found(client.get<Node>(NODES, name));
    const taints = node?.spec?.taints?.filter(({ key }) => key !== CLUSTER_RESTORE_TAINT);
    if (taints === undefined || taints.length === node?.spec?.taints?.length) return;
    await client.update<Node>(NODES, { ...node!, spec: { ...node!.spec, taints } });
  });
}

/** Waits for the workloads, except those of a rehearsal, and returns those that are still not ready. */
async function untilSettled(
  { client, clock, progress }: ClusterRestoreOptions,
  without: Unrestored,
): Promise<string[]> {
  const stalledMs = createStallTimer(clock);
  for (let busyMs = clock.monotonicMs(); ; await pause(clock, POLL_MS)) {
    const { items } = await client.list<Pod>(PODS, { isLean: true });
    const pods = items.filter((pod) => isAwaitedPod(pod) && pod.metadata.namespace !== RESTORE_REHEARSAL_NAMESPACE);
    // Check the Pods first, because a workload's status is that of the backup until its controller has seen them.
    const unready = pods.length > 0 ? pods.map((pod) => describePod(pod, without)) : await unreadyWorkloads(client);
    progress.waiting = unready.slice(0, WAITING_MAX);
    const nowMs = clock.monotonicMs();
    if (pods.length === 0 || pods.some((pod) => obstacleOf(pod, without) === undefined)) busyMs = nowMs;
    if (unready.length === 0 || nowMs - busyMs > SETTLED_MS || stalledMs(countReadyPods(items)) > READY_MS)
      return unready;
  }
}

/** Returns the reason why a Pod will not become ready by waiting; undefined if it may. */
function obstacleOf(pod: Pod, without: Unrestored): string | undefined {
  const claim = volumeClaimNamesOf(pod).find((name) => without.claims.has(`${pod.metadata.namespace}/${name}`));
  if (claim !== undefined) return `its claim ${claim} is not restored`;
  const { containers = [], initContainers = [] } = pod.spec ?? {};
  for (const { image = '' } of [...initContainers, ...containers])
    if (findLoadedImageForPod(without.images, { image, namespace: pod.metadata.namespace ?? '' }) !== undefined)
      return `its loaded image ${image} is not restored`;
  const scheduled = findCondition(pod.status?.conditions, 'PodScheduled');
  return scheduled?.status === 'False' ? (scheduled.message ?? 'it cannot be scheduled') : undefined;
}

const describePod = (pod: Pod, without: Unrestored): string =>
  `Pod ${pod.metadata.namespace}/${pod.metadata.name}: ${obstacleOf(pod, without) ?? describeUnreadyPod(pod)}`;

async function unreadyWorkloads(client: Client): Promise<string[]> {
  const unready: string[] = [];
  for (const { metadata: { name = '' } = {} } of (await client.list(NAMESPACES, { isLean: true })).items)
    if (name !== RESTORE_REHEARSAL_NAMESPACE)
      for (const one of await listUnreadyWorkloads(client, name)) unready.push(`${one} (namespace ${name})`);
  return unready;
}

/**
 * Executes the steps of a restore, one at a time. It decides nothing: each write is named by a step, and deletions are
 * conditional on the uid that the plan saw.
 * Read next: restore-steps.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, deepEqual, type KubeObject, type OwnerReference } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { NAMESPACES, PERSISTENT_VOLUMES, PODS, type ResourceRef } from '#src/api/resources.ts';
import { REPLICATED_VOLUME_DRIVER, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { found, type Client } from '#src/client/client.ts';
import { retryOnConflict } from '#src/client/conflicts.ts';
import {
  isVolumeClaimItem,
  isPodItem,
  isUntouchedDefaultAccount,
  formatStoredObjectTitle,
  restoreOntoLiveObject,
  type RestorableObject,
} from './namespace.ts';
import { isAwaitedPod } from './readiness.ts';
import type { BackupVolumeContent } from './restore-claims.ts';
import type { RestoreStep, RestoreTargetObject, RestoreVolumeDataStep } from './restore-steps.ts';
import { markPreRestoreStateFinished, removePreRestoreStates } from './saved-states.ts';
import { FILLED_BY_RESTORE_ANNOTATION, isReservedByRestore, isUnusedRestoredVolume } from './set-aside.ts';
import { targetAfterStep, type TargetEditStep, volumeAfterStep } from './step-edits.ts';
import { waitUntilGone } from './until-gone.ts';

const POLL_MS = 500;
const SERVED_MS = 30_000;
const PROGRESS_MS = 5000;

/** The content of volumes in a backup (../volume-backups.ts). */
export interface BackupVolumeReader {
  /** Looks up a volume's content; undefined if the backup has none. */
  find(id: string): Promise<BackupVolumeContent | undefined>;
  /** Creates the volume `to` with the content of `id`. `onRead` gets the size of each piece. A partial restore returns what is missing. */
  fill(id: string, to: RestoreVolumeDataStep['to'], onRead?: (bytes: number) => void): Promise<string | void>;
  /** Deletes a replicated volume that `fill` has created, even if unfinished. */
  drop(id: string): Promise<void>;
  /** The number of copies of each replicated volume of this cluster, by id. */
  copies?(): Promise<ReadonlyMap<string, number>>;
}

export interface RestoreExecutionContext {
  client: Client;
  clock: Clock;
  namespace: string;
  volumes: BackupVolumeReader;
  save: (step: Extract<RestoreStep, { type: 'save' }>, client: Client) => Promise<void>;
  /** Called once a new namespace exists, before anything is created in it. */
  before?: (() => Promise<void>) | undefined;
  say: (text: string) => void;
}

/**
 * Executes the steps of a restore, and returns the objects that could not be written. Any other failure ends the run,
 * since later steps depend on earlier ones.
 */
export async function executeRestoreSteps(
  steps: readonly RestoreStep[],
  execution: RestoreExecutionContext,
): Promise<string[]> {
  return await new Executor({ ...execution, client: withRestoreValidation(execution.client) }).run(steps);
}

/** Wraps a client so that its writes are not rejected by validation rules that became stricter after the backup. */
export function withRestoreValidation(client: Client): Client {
  return {
    ...client,
    create: (resource, object, options) => client.create(resource, object, { ...options, isRestored: true }),
    update: (resource, object, options) => client.update(resource, object, { ...options, isRestored: true }),
  };
}

/** Returns an owner reference with the owner's current uid; undefined if the owner does not exist. */
export async function resolveOwnerReference(
  client: Client,
  owner: OwnerReference,
  namespace: string,
): Promise<OwnerReference | undefined> {
  const group = owner.apiVersion.includes('/') ? owner.apiVersion.split('/')[0] : '';
  const kind = client
    .kinds()
    .find((one) => one.group === group && one.kind === owner.kind && one.verbs.includes('get'));
  const object = kind && (await found(client.get(kind, owner.name, kind.namespaced ? { namespace } : {})));
  const { uid, deletionTimestamp } = object?.metadata ?? {};
  return uid === undefined || deletionTimestamp !== undefined ? undefined : { ...owner, uid };
}

class Executor {
  readonly #of: RestoreExecutionContext;
  readonly #troubles: string[] = [];
  /** The volumes that have received their restored data while the namespace itself is still unchanged. */
  #filled: RestoreVolumeDataStep[] = [];
  /** The volumes whose claims could not be created. */
  readonly #unclaimed = new Set<string>();

  constructor(of: RestoreExecutionContext) {
    this.#of = of;
  }

  async run(steps: readonly RestoreStep[]): Promise<string[]> {
    const writes = steps.filter(({ type }) => type === 'create' || type === 'update');
    try {
      for (const step of steps) {
        if (step === writes[0]) this.#of.say(`brings back ${writes.length} object${writes.length === 1 ? '' : 's'}`);
        await this.#perform(step);
      }
    } catch (error) {
      for (const { to, claim } of this.#filled)
        await this.#drop(to.id, to.id).catch((left: unknown) =>
          this.#of.say(
            `failed to delete the volume ${to.id}, which was filled for ${claim} and still takes space: ${errorMessageOf(left)}`,
          ),
        );
      throw error;
    }
    return this.#troubles;
  }

  async #fill(step: RestoreVolumeDataStep): Promise<void> {
    const { client, volumes, say } = this.#of;
    const { claim, from, to, volume, isResumed } = step;
    say(
      `filling the volume of ${claim}: ${Math.ceil(step.usedBytes / 1024 / 1024)} MiB${isResumed ? ', from where an earlier restore has stopped' : ''}`,
    );
    this.#filled.push(step);
    // Create the PersistentVolume before filling the volume. In a cluster without volumes this makes the nodes
    // start their volume processes, and it lets the next restore find the volume.
    if (isResumed)
      await this.#editVolume(to.id, (begun) => {
        if (!isUnusedRestoredVolume(begun, this.#of.namespace)) throw changed(`the volume ${to.id} is in use`);
        return { ...begun, spec: { ...begun.spec, ...volume.spec } };
      });
    else await client.create(PERSISTENT_VOLUMES, volume);
    try {
      const loss = await volumes.fill(from, to, this.#createProgressReporter(step));
      if (typeof loss === 'string') this.#troubles.push(`a part of ${claim}: ${loss}`);
    } catch (error) {
      // The earlier restore was interrupted after the last byte.
      if (isResumed && isKontikiError(error, 'VOLUME_FILLED')) return;
      if (isKontikiError(error) && error.retry !== 'never') this.#keepResumableVolumes();
      throw error;
    }
  }

  /** A line needs both some time and a tenth of the data since the last one, so a claim gets at most ten. */
  #createProgressReporter({ claim, usedBytes }: RestoreVolumeDataStep): (bytes: number) => void {
    const { clock, say } = this.#of;
    let doneBytes = 0;
    let said = { bytes: 0, atMs: clock.monotonicMs() };
    return (bytes) => {
      doneBytes += bytes;
      if (doneBytes - said.bytes < usedBytes / 10 || clock.monotonicMs() - said.atMs < PROGRESS_MS) return;
      said = { bytes: doneBytes, atMs: clock.monotonicMs() };
      say(`${claim}: ${Math.floor(doneBytes / 1024 ** 2)} of ${Math.ceil(usedBytes / 1024 ** 2)} MiB`);
    };
  }

  /** Hours of filling must not be lost because the place or a node was away for some minutes. */
  #keepResumableVolumes(): void {
    const isResumable = ({ volume }: RestoreVolumeDataStep): boolean =>
      volume.metadata.annotations?.[FILLED_BY_RESTORE_ANNOTATION] !== '';
    for (const { to, claim } of this.#filled.filter(isResumable))
      this.#of.say(
        `keeps the volume ${to.id} for ${claim}: repeat the restore to go on with it, or delete that PersistentVolume`,
      );
    this.#filled = this.#filled.filter((step) => !isResumable(step));
  }

  async #perform(step: RestoreStep): Promise<unknown> {
    const { client, namespace } = this.#of;
    switch (step.type) {
      case 'note':
      case 'keepClaim':
      case 'missingData':
        return;
      case 'createAround': {
        const { kind, object } = step.stored;
        const { name = '', labels, annotations } = object.metadata ?? {};
        const { status: _status, ...rest } = object as KubeObject & { status?: unknown };
        const metadata = { name, ...(labels && { labels }), ...(annotations && { annotations }) };
        return await this.#attempt(formatStoredObjectTitle(step.stored), () =>
          client.create(kind, { ...rest, metadata }),
        );
      }
      case 'dropUnused':
        return await this.#drop(step.volume, step.id);
      case 'fill':
        return await this.#fill(step);
      case 'createNamespace':
        await client.create(NAMESPACES, step.object);
        await this.#of.before?.();
        return (this.#filled = []);
      case 'save':
        return await this.#save(step);
      case 'retain':
      case 'park':
        return await this.#editVolume(step.volume, (volume) => volumeAfterStep(step, volume, namespace));
      case 'pause':
        return await this.#pause(step);
      case 'disown':
        return await this.#editTarget(step);
      case 'delete':
        return await this.#delete(step);
      case 'stopPods':
        return await this.#stopPods(step);
      case 'awaitGone':
        return await waitUntilGone(this.#of, { step, failure: 'deleted objects still exist' }, () =>
          this.#left(step.targets),
        );
      case 'reserve':
        return await this.#editVolume(step.volume, (volume) => {
          const { claimRef } = volume.spec!;
          const isOurs = claimRef === undefined || (claimRef.namespace === namespace && claimRef.name === step.claim);
          if (
            !isOurs &&
            !isReservedByRestore(volume, 'saved', namespace) &&
            !isReservedByRestore(volume, 'filling', namespace)
          )
            throw changed(`the volume ${step.volume} was bound to ${claimRef.namespace}/${claimRef.name}`);
          return volumeAfterStep(step, volume, namespace);
        });
      case 'create':
        return await this.#attempt(step.item.title, () => this.#createOrNoteUnclaimed(step.item));
      case 'update':
        return await this.#attempt(step.item.title, () => this.#update(step.item));
      case 'own':
        return await this.#attempt(step.item.title, () => this.#own(step.item));
      case 'release':
        // A volume whose claim could not be created stays held, so that nothing deletes it and backups report the claim.
        if (this.#unclaimed.has(step.volume)) return;
        return await this.#editVolume(step.volume, (volume) => volumeAfterStep(step, volume, namespace));
      case 'resume':
        return await this.#attempt(step.target.title, () => this.#editTarget(step));
      case 'replaceStuckPods':
        return await this.#attempt(step.target.title, () => this.#replaceStuckPods(step));
      case 'finish':
        // Mark the saved state as finished only if nothing failed. After a failure the same restore is run again, and
        // `--undo` must still return to the state before the first run.
        return this.#troubles.length === 0 && (await markPreRestoreStateFinished(client, namespace, step.number));
      case 'forgetSaved':
        return await removePreRestoreStates(client, namespace, step.numbers);
      case 'forgetVolume':
        return await this.#editVolume(step.volume, (volume) => {
          if (!isReservedByRestore(volume, 'saved', namespace))
            throw changed(`the volume ${step.volume} is in use again`);
          const free = volumeAfterStep({ ...step, type: 'release' }, volume, namespace);
          // With a claimRef uid that matches no claim, the volume becomes Released, as after its claim's deletion.
          const claimRef = { ...volume.spec!.claimRef, uid: volume.metadata.uid ?? '' };
          return { ...free, spec: { ...free.spec, claimRef } };
        });
    }
  }

  async #save(step: Extract<RestoreStep, { type: 'save' }>): Promise<void> {
    const { client, save, say } = this.#of;
    await save(step, client).catch((error: unknown) => {
      if (isKontikiError(error, 'RESTORE_REFUSED')) this.#keepResumableVolumes();
      throw error;
    });
    say(`${FIXED_TEXTS.restoreStateSaved} the current state as number ${step.number}`);
    this.#filled = [];
  }

  async #createOrNoteUnclaimed(item: RestorableObject): Promise<void> {
    try {
      await this.#create(item);
    } catch (error) {
      if (isVolumeClaimItem(item)) this.#unclaimed.add((item.object as PersistentVolumeClaim).spec?.volumeName ?? '');
      throw error;
    }
  }

  async #attempt(title: string, work: () => Promise<unknown>): Promise<void> {
    await work().catch((error: unknown) => {
      if (this.#troubles.some((one) => one.startsWith(`${title}: `))) return;
      this.#troubles.push(`${title}: ${errorMessageOf(error)}`);
      // The wait for the Pods comes before the result, and may take minutes because of this very failure.
      this.#of.say(`failed to write ${title}: ${errorMessageOf(error)}`);
    });
  }

  /** Reads, changes and writes an object. Returns the resulting object; undefined if it does not exist. */
  async #edit<T extends KubeObject>(
    resource: ResourceRef,
    name: string,
    change: (object: T) => T | Promise<T>,
  ): Promise<T | undefined> {
    const { client, namespace } = this.#of;
    return await retryOnConflict(async () => {
      const object = await found(client.get<T>(resource, name, resource === PERSISTENT_VOLUMES ? {} : { namespace }));
      if (object === undefined) return undefined;
      const next = await change(object);
      return deepEqual(next, object) ? object : await client.update(resource, next);
    });
  }

  async #editTarget(step: TargetEditStep): Promise<void> {
    const { kind, name, uid } = step.target;
    await this.#edit(kind, name, (object) => (object.metadata?.uid === uid ? targetAfterStep(step, object) : object));
  }

  async #editVolume(name: string, change: (volume: PersistentVolume) => PersistentVolume): Promise<void> {
    const written = await this.#edit(PERSISTENT_VOLUMES, name, change);
    if (written === undefined) throw changed(`the volume ${name} was deleted`);
  }

  async #drop(name: string, id: string): Promise<void> {
    const { client, namespace, volumes } = this.#of;
    const volume = await this.#edit<PersistentVolume>(PERSISTENT_VOLUMES, name, (one) => {
      if (!isUnusedRestoredVolume(one, namespace)) throw changed(`the volume ${name} is in use`);
      return { ...one, spec: { ...one.spec, persistentVolumeReclaimPolicy: 'Delete' } };
    });
    // The data is deleted outside of the API, and the edit above may have written nothing. This write fails if the restore
    // has lost its Lease. Its successor may have resumed this very volume, and would give a claim one without data.
    await found(client.delete(PERSISTENT_VOLUMES, name, { dryRun: true }));
    // Delete the PersistentVolume last, so that the next restore can find whatever a failure here leaves behind.
    if (volume?.spec?.csi?.driver === REPLICATED_VOLUME_DRIVER) await volumes.drop(id);
    await found(client.delete(PERSISTENT_VOLUMES, name));
  }

  /**
   * Pauses a workload. For a StatefulSet it waits until the controller has seen the change and all Pods are gone,
   * because until then the controller could still delete claims under the former retention policy.
   */
  async #pause(step: Extract<RestoreStep, { type: 'pause' }>): Promise<void> {
    const { target } = step;
    const { client, namespace, say } = this.#of;
    say(`stops ${target.title}`);
    await this.#editTarget(step);
    if (target.kind.resource !== 'statefulsets') return;
    await waitUntilGone(this.#of, { step, failure: `${target.title} has not stopped` }, async () => {
      const set = await found(client.get(target.kind, target.name, { namespace }));
      const { observedGeneration = 0 } =
        (set as { status?: { observedGeneration?: number } } | undefined)?.status ?? {};
      if (set === undefined || set.metadata?.deletionTimestamp !== undefined) return [];
      if (observedGeneration < (set.metadata?.generation ?? 0)) return ['its controller has not seen the change'];
      return await this.#endPods((pod) => controllerOf(pod)?.uid === target.uid);
    });
  }

  async #replaceStuckPods(step: Extract<RestoreStep, { type: 'replaceStuckPods' }>): Promise<void> {
    const { kind, name, uid } = step.target;
    const { client, namespace } = this.#of;
    await waitUntilGone(this.#of, { step, failure: 'its rollout has not begun' }, async () => {
      const { metadata, spec, status } = await client.get<StatefulSet>(kind, name, { namespace });
      if (status?.observedGeneration !== metadata.generation) return ['its controller has not seen the change'];
      const firstOrdinal = (spec?.ordinals?.start ?? 0) + (spec?.updateStrategy?.rollingUpdate?.partition ?? 0);
      const isOutdated = (pod: Pod): boolean =>
        Number(pod.metadata.name?.slice(name.length + 1)) >= firstOrdinal &&
        pod.metadata.labels?.['controller-revision-hash'] !== status?.updateRevision;
      await this.#endPods((pod) => controllerOf(pod)?.uid === uid && isAwaitedPod(pod) && isOutdated(pod));
      return [];
    });
  }

  /** Deletes the matching Pods, and returns those that still exist. */
  async #endPods(isMeant: (pod: Pod) => boolean): Promise<string[]> {
    const { client, namespace } = this.#of;
    const pods = (await client.list<Pod>(PODS, { namespace, isLean: true })).items.filter(isMeant);
    for (const {
      metadata: { name = '', uid = '', deletionTimestamp },
    } of pods)
      if (deletionTimestamp === undefined)
        await found(client.delete(PODS, name, { namespace, preconditions: { uid } })).catch((error: unknown) => {
          if (!isApiError(error, 'Conflict')) throw error;
        });
    return pods.map(({ metadata }) => `Pod ${metadata.name}`);
  }

  /**
   * Deletes the Pods that use these claims. A Pod that a controller creates meanwhile is not scheduled, since its claim
   * is being deleted.
   */
  async #stopPods(step: Extract<RestoreStep, { type: 'stopPods' }>): Promise<void> {
    const { claims } = step;
    const names = new Set(claims.map(({ name }) => name));
    const uses = (pod: Pod): boolean => volumeClaimNamesOf(pod).some((name) => names.has(name));
    await this.#endPods(uses);
    await waitUntilGone(this.#of, { step, failure: 'claims are still in use' }, async () => {
      const left = await this.#left(claims);
      if (left.length === 0) return [];
      return [...(await this.#endPods((pod) => uses(pod) && (pod.spec?.nodeName ?? '') !== '')), ...left];
    });
  }

  async #delete({ target, orphans, volumeName }: Extract<RestoreStep, { type: 'delete' }>): Promise<void> {
    const { client, namespace } = this.#of;
    const { kind, name, uid, title } = target;
    const live = await found(client.get(kind, name, { namespace }));
    if (live?.metadata?.uid !== uid || live.metadata.deletionTimestamp !== undefined) return;
    if (volumeName !== undefined && ((live as PersistentVolumeClaim).spec?.volumeName ?? '') !== volumeName)
      throw changed(`${title} got a volume`);
    const propagationPolicy = orphans === true ? 'Orphan' : 'Background';
    await found(client.delete(kind, name, { namespace, propagationPolicy, preconditions: { uid } }));
  }

  async #left(targets: readonly RestoreTargetObject[]): Promise<string[]> {
    const { client, namespace } = this.#of;
    const left: string[] = [];
    for (const { kind, name, uid, title } of targets) {
      const { metadata } = (await found(client.get(kind, name, { namespace }))) ?? {};
      if (metadata?.uid === uid)
        left.push(`${title}${metadata.finalizers ? ` (${metadata.finalizers.join(', ')})` : ''}`);
    }
    return left;
  }

  async #ownersOf({ owners }: RestorableObject): Promise<OwnerReference[]> {
    const now: OwnerReference[] = [];
    for (const owner of owners)
      now.push(
        ...[await resolveOwnerReference(this.#of.client, owner, this.#of.namespace)].filter((one) => one !== undefined),
      );
    return now;
  }

  async #create(item: RestorableObject): Promise<void> {
    const { client, clock, namespace, say } = this.#of;
    const { kind, title } = item;
    // A custom kind is served only a moment after its definition was created.
    const untilMs = clock.monotonicMs() + SERVED_MS;
    const isServed = (): boolean =>
      client.kinds().some((one) => one.apiVersion === kind.apiVersion && one.kind === kind.kind);
    while (kind.custom !== undefined && !isServed() && clock.monotonicMs() < untilMs) await pause(clock, POLL_MS);
    const object = owned(item.object, await this.#ownersOf(item));
    try {
      await client.create(kind, object, { namespace });
    } catch (error) {
      // A controller may have created the object first, as with the ServiceAccount `default` or an operator's Pods.
      if (isApiError(error, 'AlreadyExists'))
        return isPodItem(item) && item.owners.length > 0 ? undefined : await this.#update(item);
      if (isApiError(error) && isUntouchedDefaultAccount(item)) return;
      const { spec } = object as { spec?: { ports?: { nodePort?: number }[] } };
      if (
        kind.resource !== 'services' ||
        !errorMessageOf(error).includes(FIXED_TEXTS.nodePortAllocated) ||
        spec?.ports === undefined
      )
        throw error;
      const free = { ...object, spec: { ...spec, ports: spec.ports.map(({ nodePort: _taken, ...port }) => port) } };
      await client.create(kind, free, { namespace });
      say(`${title} gets a new node port: the old one is in use`);
    }
  }

  async #update(item: RestorableObject): Promise<void> {
    const { kind, object } = item;
    const { volumeName: wanted } = (isVolumeClaimItem(item) && (object as PersistentVolumeClaim).spec) || {};
    const written = await this.#edit(kind, object.metadata.name ?? '', async (live) => {
      const { volumeName = wanted } = (live as PersistentVolumeClaim).spec ?? {};
      if (wanted !== undefined && volumeName !== wanted)
        throw new Error(`a controller has created it meanwhile with the volume ${volumeName}, not ${wanted}`);
      return owned(restoreOntoLiveObject(kind, object, live), await this.#ownersOf(item));
    });
    if (written === undefined) throw new Error('it was deleted meanwhile');
  }

  async #own(item: RestorableObject): Promise<void> {
    const owners = await this.#ownersOf(item);
    await this.#edit(item.kind, item.object.metadata.name ?? '', (live) => owned(live, owners));
  }
}

const changed = (what: string): KontikiError =>
  new KontikiError('RESTORE_CHANGED', `${what} after the plan was made`, 'later');

function owned(object: KubeObject, owners: OwnerReference[]): KubeObject {
  const { ownerReferences: _before, ...metadata } = object.metadata ?? {};
  return { ...object, metadata: { ...metadata, ...(owners.length > 0 && { ownerReferences: owners }) } };
}

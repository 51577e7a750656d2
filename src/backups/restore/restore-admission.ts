/**
 * Sends the writes of a restore through admission as dry runs, before any of them happens.
 *
 * A restore replaces a claim by deleting it and creating it again. If a webhook or a policy refused the creation, the
 * application would be down, and `--undo` would be refused for the same reason. So a restore begins only if everything
 * that it deletes can be deleted, can be replaced, and can be brought back by an undo.
 *
 * ResourceQuotas and LimitRanges refuse no restored object (`WriteOptions.isRestored`). They are part of the namespace
 * that is restored, and Kubernetes lets the objects stand that existed before them.
 * Read next: workload-admission.ts (the Pods that controllers create), restore.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { isPodBeingDeleted } from '#src/api/pod-state.ts';
import { NAMESPACES, PERSISTENT_VOLUMES, PODS, type ResourceRef } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import { found, type Client } from '#src/client/client.ts';
import { retryOnConflict } from '#src/client/conflicts.ts';
import {
  formatStoredObjectTitle,
  isPodItem,
  isUntouchedDefaultAccount,
  isVolumeClaimItem,
  type RestorableObject,
  restoreOntoLiveObject,
} from './namespace.ts';
import { isUnansweredRequest } from './patience.ts';
import type { RestoreStep } from './restore-steps.ts';
import { waitsForPod } from './silent-machines.ts';
import { targetAfterStep, type TargetEditStep, volumeAfterStep } from './step-edits.ts';

const NAMED_MAX = 3;

export interface AdmissionRefusal {
  /** What was tried, such as `creating PersistentVolumeClaim db`. */
  action: string;
  /** The API's message. It may quote a webhook. */
  message: string;
  /** False if the restore can go on without this write, and loses nothing that exists now. */
  stopsRestore: boolean;
}

export interface RestoreDryRun {
  client: Client;
  namespace: string;
  pods: readonly Pod[];
  /** The live objects that an undo would have to create again, if the restore deletes them. Empty for an undo itself. */
  undoable: readonly RestorableObject[];
  /** True if the steps add a copy of a claim. Unlike a restored object, a copy must fit the namespace's limits. */
  isClaimCopy: boolean;
}

/** Returns what admission refuses of these steps. It changes nothing. @throws those of a cluster that gives no answer. */
export async function dryRunRestoreSteps(
  steps: readonly RestoreStep[],
  run: RestoreDryRun,
): Promise<AdmissionRefusal[]> {
  const refusals = new Map<string, AdmissionRefusal>();
  const whole = {
    added: new Set(steps.flatMap(addedTitleOf)),
    updated: new Set<string>(),
    undoableByUid: new Map(run.undoable.map((item) => [item.uid, item])),
  };
  for (const step of steps) {
    for (const { action, send, stopsRestore = true } of trialsOf(step, { ...run, ...whole })) {
      const message = await send();
      if (message !== undefined) refusals.set(action, { action, message, stopsRestore });
      else if (step.type === 'update') whole.updated.add(step.item.title);
    }
    // The API admits nothing into a namespace that does not exist. Such a restore has nothing to delete either.
    if (step.type === 'createNamespace') break;
  }
  return [...refusals.values()];
}

interface Trial {
  action: string;
  /** Returns why the write is refused. */
  send: () => Promise<string | undefined>;
  /** True by default. */
  stopsRestore?: boolean;
}

interface TrialContext extends RestoreDryRun {
  /** The titles of what all steps add, and of what the steps so far could update. */
  added: ReadonlySet<string>;
  updated: ReadonlySet<string>;
  undoableByUid: ReadonlyMap<string, RestorableObject>;
}

/** It has no default, so that a new type of step does not compile until it is tried, or listed as harmless. */
function trialsOf(step: RestoreStep, context: TrialContext): Trial[] {
  const { client, namespace, added, updated, undoableByUid, isClaimCopy } = context;
  const editing = (verb: string, edit: TargetEditStep): Trial => ({
    action: `${verb} ${edit.target.title}`,
    send: () => dryRunEdit(client, { ...edit.target, namespace }, (live) => targetAfterStep(edit, live)),
  });
  switch (step.type) {
    case 'fill': {
      const send = () => dryRunCreate(client, PERSISTENT_VOLUMES, step.volume);
      return step.isResumed === true ? [] : [{ action: `creating the volume of ${step.claim}`, send }];
    }
    case 'createNamespace':
      return [
        { action: `creating the namespace ${namespace}`, send: () => dryRunCreate(client, NAMESPACES, step.object) },
      ];
    // A new volume is tried once it is filled, which is still before the first deletion.
    case 'retain':
    case 'reserve':
    case 'park':
    case 'release': {
      const change = (live: PersistentVolume) => volumeAfterStep(step, live, namespace);
      const send = () => dryRunEdit(client, { kind: PERSISTENT_VOLUMES, name: step.volume }, change);
      return [{ action: `changing PersistentVolume ${step.volume}`, send }];
    }
    case 'pause':
      return [editing('stopping', step), ...podDeletionsOf(step, context)];
    case 'stopPods':
      return podDeletionsOf(step, context);
    case 'resume':
      // An update starts it too, with the backup's fields.
      return updated.has(step.target.title) ? [] : [editing('starting', step)];
    case 'disown':
      return [editing('changing the owners of', step)];
    case 'delete': {
      const { uid, title } = step.target;
      const deleting = { action: `deleting ${title}`, send: () => dryRunDelete(client, step.target, namespace) };
      const item = undoableByUid.get(uid);
      const action = `creating today's ${title} again, as an undo of this restore would`;
      return item ? [deleting, { action, send: () => dryRunRestoredObject(client, item) }] : [deleting];
    }
    case 'update': {
      const { kind, object, title } = step.item;
      const at = { kind, name: object.metadata.name ?? '', namespace };
      const send = () => dryRunEdit(client, at, (live) => restoreOntoLiveObject(kind, object, live));
      return [{ action: `changing ${title}`, send, stopsRestore: false }];
    }
    case 'create': {
      const { item, replaces } = step;
      const send = async () =>
        (await dryRunRestoredObject(client, item, added)) ??
        (isClaimCopy ? await dryRunAgainstLimits(client, item) : undefined);
      return [
        { action: `creating ${item.title}`, send, stopsRestore: replaces !== undefined || isVolumeClaimItem(item) },
      ];
    }
    // These write nothing, come before anything is stopped, or cost no Pod if they fail.
    case 'note':
    case 'keepClaim':
    case 'missingData':
    case 'awaitGone':
    case 'createAround':
    case 'dropUnused':
    case 'save':
    case 'own':
    case 'replaceStuckPods':
    case 'finish':
    case 'forgetVolume':
    case 'forgetSaved':
      return [];
  }
}

const podDeletionsOf = (step: RestoreStep, { client, namespace, pods }: RestoreDryRun): Trial[] =>
  pods
    .filter((pod) => waitsForPod(step, pod) && !isPodBeingDeleted(pod))
    .map(({ metadata: { name = '' } }) => ({
      action: `deleting Pod ${name}`,
      send: () => dryRunDelete(client, { kind: PODS, name }, namespace),
    }));

/**
 * Returns the titles of the objects that these steps remove, and whose deletion is refused. A restore cannot try the deletion
 * of an object that it is only going to add, so its undo must be able to do without that.
 */
export async function findUndeletableObjects(
  steps: readonly RestoreStep[],
  { client, namespace }: Pick<RestoreDryRun, 'client' | 'namespace'>,
): Promise<Set<string>> {
  const titles = new Set<string>();
  for (const step of steps)
    if (
      step.type === 'delete' &&
      !step.isReplaced &&
      (await dryRunDelete(client, step.target, namespace)) !== undefined
    )
      titles.add(step.target.title);
  return titles;
}

/** @throws RESTORE_REFUSED, if one of the refusals stops the restore. */
export function requireAdmittedRestore(refusals: readonly AdmissionRefusal[]): void {
  const stops = refusals.filter(({ stopsRestore }) => stopsRestore);
  if (stops.length === 0) return;
  const named = stops.slice(0, NAMED_MAX).map(describeAdmissionRefusal);
  const more = stops.length > NAMED_MAX ? [`and ${stops.length - NAMED_MAX} more`] : [];
  const message = `${[...named, ...more].join('; ')}; until that is corrected, a restore changes nothing`;
  // With 'later' the command would take it for a node that cannot answer, and ask the others.
  throw new KontikiError('RESTORE_REFUSED', message, 'never');
}

/** Returns a note for the plan if no dry run has tried its objects. */
export const describeUntriedSteps = (steps: readonly RestoreStep[], namespace: string): string[] =>
  steps.some(({ type }) => type === 'createNamespace')
    ? [`${namespace} does not exist yet, so its objects and Pods were not tried against policies and quotas`]
    : [];

export const describeAdmissionRefusal = ({ action, message }: Omit<AdmissionRefusal, 'stopsRestore'>): string =>
  `the cluster refuses ${action}: ${message}`;

/**
 * Returns why the object could not be created; undefined if it could. `added` has the titles of the objects that the
 * same restore creates.
 */
export async function dryRunRestoredObject(
  client: Client,
  item: RestorableObject,
  added: ReadonlySet<string> = new Set(),
): Promise<string | undefined> {
  const { kind, object } = item;
  if (isUntouchedDefaultAccount(item)) return undefined;
  // The restore adds the definition of this kind, so no rule about it can be tried yet.
  if (!client.kinds().some((one) => one.apiVersion === kind.apiVersion && one.kind === kind.kind)) return undefined;
  return await dryRunCreate(client, kind, isPodItem(item) ? withoutAddedReferences(object as Pod, added) : object);
}

export function addedTitleOf(step: RestoreStep): string[] {
  if (step.type === 'createAround') return [formatStoredObjectTitle(step.stored)];
  return step.type === 'create' && step.replaces === undefined ? [step.item.title] : [];
}

/** Admission looks these objects up. They will exist when the Pod is created, but do not exist during the dry run. */
export function withoutAddedReferences(pod: Pod, added: ReadonlySet<string>): Pod {
  const spec = { ...pod.spec! };
  if (added.has(`ServiceAccount ${spec.serviceAccountName}`)) spec.serviceAccountName = 'default';
  if (added.has(`PriorityClass ${spec.priorityClassName}`))
    for (const field of ['priorityClassName', 'priority', 'preemptionPolicy'] as const) delete spec[field];
  if (added.has(`RuntimeClass ${spec.runtimeClassName}`))
    for (const field of ['runtimeClassName', 'overhead'] as const) delete spec[field];
  return { ...pod, spec };
}

/** The API looks for an object of the same name only after admission, so AlreadyExists means that it was admitted. */
export const dryRunCreate = (client: Client, resource: ResourceRef, object: KubeObject): Promise<string | undefined> =>
  refusalOf(client.create(resource, object, { dryRun: true, isRestored: true }), 'AlreadyExists');

/** Without `isRestored` the quotas and LimitRanges apply. So do stricter rules of validation, which are ignored here. */
const dryRunAgainstLimits = (client: Client, { kind, object }: RestorableObject): Promise<string | undefined> =>
  refusalOf(client.create(kind, object, { dryRun: true }), 'Invalid');

const dryRunDelete = (
  client: Client,
  { kind, name }: { kind: ResourceRef; name: string },
  namespace: string,
): Promise<string | undefined> => refusalOf(found(client.delete(kind, name, { namespace, dryRun: true })));

async function dryRunEdit<T extends KubeObject>(
  client: Client,
  { kind, name, namespace }: { kind: ResourceRef; name: string; namespace?: string },
  change: (live: T) => T,
): Promise<string | undefined> {
  const update = async (): Promise<unknown> => {
    const live = await client.get<T>(kind, name, namespace === undefined ? {} : { namespace });
    return await client.update(kind, change(live), { dryRun: true, isRestored: true });
  };
  return await refusalOf(found(retryOnConflict(update)), 'Conflict');
}

async function refusalOf(
  request: Promise<unknown>,
  harmless?: 'AlreadyExists' | 'Conflict' | 'Invalid',
): Promise<string | undefined> {
  try {
    await request;
    return undefined;
  } catch (error) {
    if (!isApiError(error) || isUnansweredRequest(error)) throw error;
    return error.reason === harmless ? undefined : error.message;
  }
}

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
import { NAMESPACES, PERSISTENT_VOLUMES, type ResourceRef } from '#src/api/resources.ts';
import { Fault } from '#src/base/fault.ts';
import { found, type Client } from '#src/client/client.ts';
import {
  formatStoredObjectTitle,
  isPodItem,
  isVolumeClaimItem,
  type RestorableObject,
  restoreOntoLiveObject,
} from './namespace.ts';
import { isUnansweredRequest } from './patience.ts';
import type { RestoreStep, RestoreTargetObject } from './restore-steps.ts';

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
  /** The live objects that an undo would have to create again, if the restore deletes them. Empty for an undo itself. */
  undoable: readonly RestorableObject[];
  /** True if the steps add a copy of a claim. Unlike a restored object, a copy must fit the namespace's limits. */
  isClaimCopy: boolean;
}

/** Returns what admission refuses of these steps. It changes nothing. Faults: those of a cluster that gives no answer. */
export async function dryRunRestoreSteps(
  steps: readonly RestoreStep[],
  { client, namespace, undoable, isClaimCopy }: RestoreDryRun,
): Promise<AdmissionRefusal[]> {
  const refusals: AdmissionRefusal[] = [];
  const record = (action: string, stopsRestore: boolean, message: string | undefined): void =>
    void (message !== undefined && refusals.push({ action, message, stopsRestore }));
  const live = new Map(undoable.map((item) => [item.uid, item]));
  const added = new Set(steps.flatMap(addedTitleOf));
  for (const step of steps) {
    if (step.type === 'fill' && step.isResumed !== true)
      record(`creating the volume of ${step.claim}`, true, await dryRunCreate(client, PERSISTENT_VOLUMES, step.volume));
    if (step.type === 'createNamespace') {
      record(`creating the namespace ${namespace}`, true, await dryRunCreate(client, NAMESPACES, step.object));
      // The API admits nothing into a namespace that does not exist. Such a restore has nothing to delete either.
      break;
    }
    if (step.type === 'delete') {
      const { uid, title } = step.target;
      record(`deleting ${title}`, true, await dryRunDelete(client, step.target, namespace));
      const item = live.get(uid);
      if (item)
        record(
          `creating today's ${title} again, as an undo of this restore would`,
          true,
          await dryRunRestoredObject(client, item),
        );
    }
    if (step.type === 'update') record(`changing ${step.item.title}`, false, await dryRunUpdate(client, step.item));
    if (step.type === 'create') {
      const { item, replaces } = step;
      const message =
        (await dryRunRestoredObject(client, item, added)) ??
        (isClaimCopy ? await dryRunAgainstLimits(client, item) : undefined);
      record(`creating ${item.title}`, replaces !== undefined || isVolumeClaimItem(item), message);
    }
  }
  return refusals;
}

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

/** Faults: RESTORE_REFUSED, if one of the refusals stops the restore. */
export function requireAdmittedRestore(refusals: readonly AdmissionRefusal[]): void {
  const stops = refusals.filter(({ stopsRestore }) => stopsRestore);
  if (stops.length === 0) return;
  const named = stops.slice(0, NAMED_MAX).map(describeAdmissionRefusal);
  const more = stops.length > NAMED_MAX ? [`and ${stops.length - NAMED_MAX} more`] : [];
  const message = `${[...named, ...more].join('; ')}; until that rule is relaxed, a restore changes nothing`;
  // With 'later' the command would take it for a node that cannot answer, and ask the others.
  throw new Fault('RESTORE_REFUSED', message, 'never');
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
const dryRunCreate = (client: Client, resource: ResourceRef, object: KubeObject): Promise<string | undefined> =>
  refusalOf(client.create(resource, object, { dryRun: true, isRestored: true }), 'AlreadyExists');

/** Without `isRestored` the quotas and LimitRanges apply. So do stricter rules of validation, which are ignored here. */
const dryRunAgainstLimits = (client: Client, { kind, object }: RestorableObject): Promise<string | undefined> =>
  refusalOf(client.create(kind, object, { dryRun: true }), 'Invalid');

const dryRunDelete = (
  client: Client,
  { kind, name }: RestoreTargetObject,
  namespace: string,
): Promise<string | undefined> => refusalOf(found(client.delete(kind, name, { namespace, dryRun: true })));

async function dryRunUpdate(client: Client, { kind, object }: RestorableObject): Promise<string | undefined> {
  const { name = '', namespace = '' } = object.metadata;
  const live = await found(client.get(kind, name, { namespace }));
  if (live === undefined) return undefined;
  const next = restoreOntoLiveObject(kind, object, live);
  return await refusalOf(client.update(kind, next, { dryRun: true, isRestored: true }), 'Conflict');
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

/**
 * Tries what a restore sets off: the Pods that controllers create for its workloads.
 *
 * A rule leaves the Pods alone that are older than it. So an application can run for months under a rule that refuses its
 * next Pod, and a restore that stopped it would stop it for good. A refusal therefore stops the restore if it would cost
 * Pods that exist now, after the restore or after its undo. Any other refusal is a note.
 * Read next: workloads.ts, pod-limits.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import { buildEphemeralClaim } from '#src/api/ephemeral-claim.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { describeMissingPodSource } from '#src/api/pod-sources.ts';
import { PODS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Client } from '#src/client/client.ts';
import {
  formatStoredObjectTitle,
  isPodItem,
  type ObjectWithKind,
  type RestorableObject,
  restorableObjectsOf,
} from './namespace.ts';
import { isUnansweredRequest } from './patience.ts';
import {
  findExceededQuota,
  findLimitViolation,
  type PodDemand,
  podLimitsIn,
  withDefaultResources,
} from './pod-limits.ts';
import { addedTitleOf, type AdmissionRefusal, dryRunCreate, withoutAddedReferences } from './restore-admission.ts';
import type { RestoreStep } from './restore-steps.ts';
import {
  activePodsByWorkload,
  buildWorkloadPod,
  deletesPodsToUpdate,
  isActiveCronJobItem,
  isWorkloadItem,
  stoppedTitlesOf,
  wantedPodCount,
} from './workloads.ts';

/** The API cuts the prefix of a generated name to this length. */
const PREFIX_LENGTH_MAX = 58;

export interface WorkloadDryRun {
  /** Should have the identity of the controllers, since a policy may ask who creates a Pod. */
  client: Client;
  namespace: string;
  live: readonly ObjectWithKind[];
}

/** A namespace after a restore. The sets have titles. */
interface Outcome {
  objects: readonly RestorableObject[];
  /** What has lost its Pods on the way. */
  stopped: ReadonlySet<string>;
  added: ReadonlySet<string>;
}

interface Workload {
  title: string;
  /** Its next Pod as admission leaves it, or why that is refused. Undefined if it needs none. */
  next: Pod | string | undefined;
  kept: Pod[];
  newCount: number;
  /** How many of the new Pods replace one that was stopped. */
  owedCount: number;
}

/** Returns the workloads whose Pods would be refused after these steps, or after their undo. It changes nothing. */
export async function dryRunWorkloadPods(
  steps: readonly RestoreStep[],
  { isUndo, ...run }: WorkloadDryRun & { isUndo: boolean },
): Promise<AdmissionRefusal[]> {
  const today = restorableObjectsOf(run.live, run.namespace);
  const outcome = outcomeOf(steps, today);
  const refusals = await findRefusedWorkloads(outcome, run);
  if (isUndo || outcome.stopped.size === 0 || refusals.some(({ stopsRestore }) => stopsRestore)) return refusals;
  // An undo leaves what the restore has added outside of the namespace.
  const added = new Set(steps.filter(({ type }) => type === 'createAround').flatMap(addedTitleOf));
  const undone = await findRefusedWorkloads({ objects: today, stopped: outcome.stopped, added }, run);
  // An object that is missing today may be the very reason for the restore.
  for (const { action, message, stopsRestore, missing } of undone) {
    const why =
      missing === undefined
        ? `${message} (to restore anyway, first scale it to 0, or correct today's template)`
        : `today ${missing}`;
    if (stopsRestore)
      refusals.push({
        action: `${action} after an undo of this restore`,
        message: why,
        stopsRestore: missing === undefined,
      });
  }
  return refusals;
}

/** Returns the workloads that would not get their Pods back if all were stopped, as when the namespace is lost. */
export async function dryRunRestartOfWorkloads(run: WorkloadDryRun): Promise<AdmissionRefusal[]> {
  const objects = restorableObjectsOf(run.live, run.namespace);
  const stopped = new Set(objects.map(({ title }) => title));
  const refusals = await findRefusedWorkloads({ objects, stopped, added: new Set() }, run);
  return refusals.filter(({ stopsRestore }) => stopsRestore);
}

const templateOf = (one: RestorableObject | undefined): unknown =>
  (one?.object as Deployment | undefined)?.spec?.template;

function outcomeOf(steps: readonly RestoreStep[], today: readonly RestorableObject[]): Outcome {
  const objects = new Map(today.map((item) => [item.title, item]));
  const stopped = new Set(steps.flatMap(stoppedTitlesOf));
  for (const step of steps) {
    if (step.type === 'delete') objects.delete(step.target.title);
    if (step.type !== 'create' && step.type !== 'update') continue;
    const { item } = step;
    const isRolledOut = isWorkloadItem(item) && !deepEqual(templateOf(item), templateOf(objects.get(item.title)));
    if (isRolledOut && deletesPodsToUpdate(item)) stopped.add(item.title);
    objects.set(item.title, item);
  }
  return { objects: [...objects.values()], stopped, added: new Set(steps.flatMap(addedTitleOf)) };
}

type WorkloadRefusal = AdmissionRefusal & { missing?: string };

async function findRefusedWorkloads(outcome: Outcome, run: WorkloadDryRun): Promise<WorkloadRefusal[]> {
  const lacking = findLackingWorkloads(outcome, run);
  const isNamed = ({ action }: AdmissionRefusal): boolean => lacking.some((one) => one.action === action);
  return [...lacking, ...(await findUnadmittedWorkloads(outcome, run)).filter((one) => !isNamed(one))];
}

/** Finds the running Pods whose successors would lack a ServiceAccount, a Secret or a ConfigMap. A dry run sees today's. */
function findLackingWorkloads({ objects, stopped }: Outcome, { live, namespace }: WorkloadDryRun): WorkloadRefusal[] {
  const there = new Map(live.map((one) => [formatStoredObjectTitle(one), one.object]));
  for (const { title } of restorableObjectsOf(live, namespace)) there.delete(title);
  for (const { title, object } of objects) there.set(title, object);
  const pods = activePodsByWorkload(live);
  const describeMissing = (pod: Pod): string | undefined => {
    const account = pod.spec?.serviceAccountName || 'default';
    if (account !== 'default' && !there.has(`ServiceAccount ${account}`))
      return `there is no ServiceAccount/${account}`;
    // The plan has a line for each claim.
    return describeMissingPodSource(pod, (kind, name) =>
      kind === 'PersistentVolumeClaim' ? {} : there.get(`${kind} ${name}`),
    );
  };
  return objects.flatMap((item) => {
    const present = pods.get(item.title) ?? [];
    const isRunning = present.some(({ status }) => status?.phase === 'Running');
    if (!stopped.has(item.title) || !isRunning || wantedPodCount(item, present.length) === 0) return [];
    const pod = isPodItem(item) ? (item.object as Pod) : buildWorkloadPod(item);
    const missing = describeMissing(pod);
    const action = `${FIXED_TEXTS.restoreWorkloadPods} ${item.title}`;
    // A backup cannot be corrected, but a workload without Pods stops no restore.
    const stop =
      (item.object as Deployment).spec?.replicas === undefined ? `delete ${item.title}` : `scale ${item.title} to 0`;
    return missing === undefined
      ? []
      : {
          action,
          message: `in the restored state ${missing} (to get the data back, ${stop}, restore, and then add what is missing)`,
          stopsRestore: true,
          missing,
        };
  });
}

async function findUnadmittedWorkloads(outcome: Outcome, run: WorkloadDryRun): Promise<AdmissionRefusal[]> {
  const limits = podLimitsIn(outcome.objects);
  const { workloads, cronJobs, otherPods } = await tryWorkloads(outcome, run);
  const each = (pods: readonly Pod[]): PodDemand[] => pods.map((pod) => ({ pod, count: 1 }));
  const standing = each([...otherPods, ...workloads.flatMap(({ kept }) => kept)]);
  // A CronJob's Pod comes later and ends again, so it is nobody's rival.
  return [...workloads, ...cronJobs].flatMap(({ title, next, newCount, owedCount }): AdmissionRefusal[] => {
    const action = `${FIXED_TEXTS.restoreWorkloadPods} ${title}`;
    if (next === undefined) return [];
    if (typeof next === 'string') return [{ action, message: next, stopsRestore: owedCount > 0 }];
    // The others count with all the Pods that they want, since those can take the room that a stopped Pod leaves.
    const rivals = workloads.flatMap((one) =>
      one.title !== title && typeof one.next === 'object' ? [{ pod: one.next, count: one.newCount }] : [],
    );
    const exceeded = (count: number): string | undefined =>
      findExceededQuota({ pod: next, count }, [...standing, ...rivals], limits);
    const loss = exceeded(owedCount);
    const message = loss ?? exceeded(newCount);
    return message === undefined ? [] : [{ action, message, stopsRestore: loss !== undefined }];
  });
}

async function tryWorkloads(
  { objects, stopped, added }: Outcome,
  { client, live, namespace }: WorkloadDryRun,
): Promise<{ workloads: Workload[]; cronJobs: Workload[]; otherPods: Pod[] }> {
  const today = new Map(restorableObjectsOf(live, namespace).map((item) => [item.title, item]));
  const limits = podLimitsIn(objects);
  const hasSameRanges = deepEqual(limits.ranges, podLimitsIn([...today.values()]).ranges);
  const tryPod = async (item: RestorableObject): Promise<Pod | string> => {
    const built = withDefaultResources(buildWorkloadPod(item), limits);
    const admitted = await dryRunPod(client, withoutAddedReferences(built, added));
    if (typeof admitted === 'string') return admitted;
    // The answer has what webhooks add, but also the defaults of today's LimitRanges.
    const pod = hasSameRanges ? admitted : built;
    return findLimitViolation(pod, limits) ?? (await dryRunEphemeralClaims(client, admitted, item.uid)) ?? pod;
  };
  const pods = activePodsByWorkload(live);
  const workloads: Workload[] = [];
  for (const item of objects.filter(isWorkloadItem)) {
    const { title } = item;
    const present = pods.get(title) ?? [];
    pods.delete(title);
    const wanted = wantedPodCount(item, today.has(title) ? present.length : undefined);
    const keepsPods = !stopped.has(title) && deepEqual(templateOf(item), templateOf(today.get(title)));
    // Such a rollout needs room for a new Pod before an old one goes.
    const surges = !keepsPods && !stopped.has(title) && item.kind.resource === 'deployments' && wanted > 0;
    const kept = keepsPods || surges ? present.slice(0, wanted) : [];
    const newCount = Math.max(wanted - kept.length, surges ? 1 : 0);
    const owedCount = stopped.has(title) ? Math.min(wanted, present.length) : 0;
    workloads.push({ title, kept, newCount, owedCount, next: newCount > 0 ? await tryPod(item) : undefined });
  }
  const cronJobs: Workload[] = [];
  for (const item of objects.filter(isActiveCronJobItem))
    cronJobs.push({ title: item.title, kept: [], newCount: 1, owedCount: 0, next: await tryPod(item) });
  for (const title of stopped) pods.delete(title);
  for (const { title, object } of objects.filter(isPodItem)) pods.set(title, [object as Pod]);
  return { workloads, cronJobs, otherPods: [...pods.values()].flat() };
}

/** Returns the Pod as admission leaves it, or why it is refused. `isRestored` leaves the limits to pod-limits.ts. */
async function dryRunPod(client: Client, pod: Pod): Promise<Pod | string> {
  const { name, generateName = '', ...metadata } = pod.metadata;
  // A generated name would make each report of the same refusal differ.
  const named = {
    ...pod,
    metadata: { ...pod.metadata, name: name ?? `${generateName.slice(0, PREFIX_LENGTH_MAX)}trial` },
  };
  try {
    return await client.create<Pod>(PODS, named, { dryRun: true, isRestored: true });
  } catch (error) {
    if (!isApiError(error) || isUnansweredRequest(error)) throw error;
    if (error.reason !== 'AlreadyExists') return error.message;
    // It was admitted, and a StatefulSet's Pod has its name. Only under another name does the API return the result.
    const renamed =
      name === undefined ? pod : await dryRunPod(client, { ...pod, metadata: { ...metadata, generateName } });
    return typeof renamed === 'string' ? pod : renamed;
  }
}

/** Returns why a claim that is created with the Pod is refused. `uid` stands for the Pod's. */
async function dryRunEphemeralClaims(client: Client, pod: Pod, uid: string): Promise<string | undefined> {
  const owner = { ...pod, metadata: { name: 'trial', ...pod.metadata, uid } };
  for (const volume of pod.spec?.volumes ?? []) {
    const message = volume.ephemeral && (await dryRunCreate(client, VOLUME_CLAIMS, buildEphemeralClaim(owner, volume)));
    if (message !== undefined) return message;
  }
  return undefined;
}

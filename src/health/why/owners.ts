/** Finds the workloads above a Pod, ReplicaSet or Job. */
import { controllerOf } from '#src/api/object.ts';
import { type ExplainedObject, type ExplainerObjectReader, unlessForbidden } from './read-objects.ts';

/** The controllers that stand for what they own, so that a Deployment's ten crashing Pods are one problem. */
const WORKLOAD_TYPES: Readonly<Record<string, string>> = {
  ReplicaSet: 'replicasets.apps',
  Deployment: 'deployments.apps',
  StatefulSet: 'statefulsets.apps',
  DaemonSet: 'daemonsets.apps',
  ReplicationController: 'replicationcontrollers',
  Job: 'jobs.batch',
  CronJob: 'cronjobs.batch',
};
/** A Pod has at most two workloads above it. */
const OWNERS_MAX = 2;

export const isWorkloadKind = (kind: string): boolean => Object.hasOwn(WORKLOAD_TYPES, kind);

/** Returns an object, and then the workloads above it that the reader may read. */
export async function withWorkloadOwners(
  named: ExplainedObject,
  look: ExplainerObjectReader,
): Promise<ExplainedObject[]> {
  const all = [named];
  let { object } = named;
  while (all.length <= OWNERS_MAX && (named.kind.kind === 'Pod' || isWorkloadKind(named.kind.kind))) {
    const { kind = '', name = '', uid } = controllerOf(object) ?? {};
    const type = isWorkloadKind(kind) ? WORKLOAD_TYPES[kind] : undefined;
    const owner = type && (await unlessForbidden(look.find(type, name, object.metadata?.namespace ?? '')));
    if (!owner || owner.object.metadata?.uid !== uid) break;
    all.push(owner);
    ({ object } = owner);
  }
  return all;
}

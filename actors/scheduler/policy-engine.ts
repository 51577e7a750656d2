/**
 * Runs a scheduling policy outside the node's main thread. It keeps an incrementally updated copy of the cluster, and
 * runs the scheduler's own code with the policy's plugins. Requests and responses are plain data, since they cross
 * threads.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import type {
  CSIDriver,
  CSINode,
  PersistentVolume,
  PersistentVolumeClaim,
  StorageClass,
  VolumeAttachment,
} from '#src/api/objects/storage.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { UserPolicyEvaluator } from '#src/base/ports/policies.ts';
import { schedulePodGroup, type SchedulingDecision } from './decide.ts';
import { DeviceTracker, type SchedulerDeviceLists } from './devices/devices.ts';
import { FeasibleNodeSearchState } from './node-result-cache.ts';
import { buildPodInfo } from './pod-info.ts';
import { compilePolicy } from './policy.ts';
import type { PreemptionVictim } from './preemption.ts';
import { SchedulerSnapshot } from './snapshot.ts';
import type { SchedulerStorageLists } from './storage.ts';

/** The changes of the cluster since the last request. An object that is `undefined` was deleted. */
export interface SchedulerClusterChanges {
  nodes: readonly (readonly [name: string, node: Node | undefined])[];
  pods: readonly (readonly [key: string, placed: { pod: Pod; node: string } | undefined])[];
  namespaces: readonly (readonly [name: string, labels: Readonly<Record<string, string>> | undefined])[];
  /** The complete storage and device lists, sent only if something in them has changed. */
  storage?: SchedulerStorageLists & { devices: SchedulerDeviceLists };
}

export interface SchedulerPolicyPodGroup {
  pods: readonly Pod[];
  needed: number;
  name?: string;
}

export interface SchedulerPolicyRequest {
  changes: SchedulerClusterChanges;
  budgets: readonly PodDisruptionBudget[];
  /** The scheduler's setting, for a policy that does not score all nodes. */
  percentageOfNodesToScore?: number;
  /** The nominated Pods, whose capacity on their nodes is reserved. */
  nominated?: readonly { pod: Pod; node: string }[];
  groups: readonly SchedulerPolicyPodGroup[];
}

/** The response of a policy: for each group, a decision per Pod or the policy's error. */
export interface SchedulerPolicyResponse {
  groups: readonly ({ decisions: readonly SchedulingDecision[] } | { error: string })[];
}

export interface SchedulerPolicyHandshake {
  schedulerName: string;
}

export function createEngine(exported: unknown): UserPolicyEvaluator {
  const profile = compilePolicy(exported);
  const lists = {
    claims: new Map<string, PersistentVolumeClaim>(),
    volumes: new Map<string, PersistentVolume>(),
    classes: new Map<string, StorageClass>(),
    csiNodes: new Map<string, CSINode>(),
    csiDrivers: new Map<string, CSIDriver>(),
    attachments: new Map<string, VolumeAttachment[]>(),
  };
  const devices = new DeviceTracker();
  const snapshot = new SchedulerSnapshot({
    devices,
    storage: {
      claim: (namespace, name) => lists.claims.get(`${namespace}/${name}`),
      volume: (name) => lists.volumes.get(`/${name}`),
      volumes: () => [...lists.volumes.values()],
      storageClass: (name) => lists.classes.get(`/${name}`),
      csiNode: (name) => lists.csiNodes.get(`/${name}`),
      hasDriver: (name) =>
        lists.csiDrivers.get(`/${name}`)?.spec.preventPodSchedulingIfMissing === true ||
        [...lists.csiNodes.values()].some(({ spec }) => spec.drivers.some((driver) => driver.name === name)),
      attachments: (node) => lists.attachments.get(node) ?? [],
    },
  });
  const search = new FeasibleNodeSearchState();

  const follow = ({ nodes, pods, namespaces, storage }: SchedulerClusterChanges) => {
    for (const [name, labels] of namespaces) snapshot.setNamespace(name, labels);
    for (const [name, node] of nodes) {
      if (node === undefined) snapshot.removeNode(name);
      else snapshot.setNode(node);
    }
    for (const [key, placed] of pods) {
      if (placed === undefined) snapshot.removePod(key);
      else snapshot.setPod(placed.pod, placed.node);
    }
    if (storage === undefined) return;
    refill(lists.claims, storage.claims);
    refill(lists.volumes, storage.volumes);
    refill(lists.classes, storage.classes);
    devices.refill(storage.devices);
    refill(lists.csiNodes, storage.csiNodes);
    refill(lists.csiDrivers, storage.csiDrivers ?? []);
    lists.attachments = Map.groupBy(storage.attachments, ({ spec }) => spec.nodeName);
  };

  return {
    answer(question): SchedulerPolicyResponse | SchedulerPolicyHandshake {
      if (question === undefined) return { schedulerName: profile.name } satisfies SchedulerPolicyHandshake;
      const {
        changes,
        budgets,
        nominated = [],
        groups,
        percentageOfNodesToScore = 0,
      } = question as SchedulerPolicyRequest;
      const asked = { percentageOfNodesToScore, ...profile };
      follow(changes);
      for (const { pod, node } of nominated) snapshot.nominate(buildPodInfo(pod), node);
      const schedulingContext = { snapshot, search, budgets, pendingVictims: new Map<string, PreemptionVictim>() };
      const answers = groups.map(({ pods, ...group }) => {
        try {
          return { decisions: schedulePodGroup({ ...group, pods: pods.map(buildPodInfo) }, asked, schedulingContext) };
        } catch (error) {
          return { error: errorMessageOf(error) };
        }
      });
      // Discard the nominations, which were only tentative. The real ones arrive with the next request.
      for (const { pod } of snapshot.nominations) snapshot.denominate(pod.key);
      for (const { pods } of groups) {
        for (const { metadata } of pods) {
          const key = `${metadata.namespace ?? ''}/${metadata.name ?? ''}`;
          snapshot.removePod(key);
        }
      }
      return { groups: answers };
    },
  };
}

function refill<T extends KubeObject>(map: Map<string, T>, objects: readonly T[]): void {
  map.clear();
  for (const object of objects) map.set(`${object.metadata?.namespace ?? ''}/${object.metadata?.name ?? ''}`, object);
}

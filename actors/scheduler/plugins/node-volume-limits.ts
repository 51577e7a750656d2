/**
 * Limits the volumes of each CSI driver on a node to the number in its CSINode.
 * Source: Kubernetes 1.36 nodevolumelimits/csi.go.
 */
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { storageClassNameOf } from '#src/api/volume-binding.ts';
import type { NodeFilter, SchedulerPlugin } from '../framework.ts';
import type { NodeInfo } from '../node-info.ts';
import type { PodInfo } from '../pod-info.ts';
import type { SchedulerStorageView } from '../volume-needs.ts';

const FULL = { reasons: ['node(s) exceed max volume count'], unresolvable: false };
/**
 * The rejection for a node that lacks the volume's CSI driver. kube-scheduler rejects such nodes only for drivers with
 * `preventPodSchedulingIfMissing`. Kontiki also does so for every driver that at least one node has, because no autoscaler
 * simulates future nodes, and on a node without the driver the Pod would only wait for its volume.
 */
const NO_DRIVER = { reasons: ['node(s) did not have the CSI driver of a volume'], unresolvable: true };

/** Maps a unique key of each volume to its driver. */
type Volumes = Map<string, string>;

export const nodeVolumeLimitsPlugin: SchedulerPlugin = {
  name: 'NodeVolumeLimits',
  filter({ claims }, { storage }): NodeFilter | undefined {
    if (claims.length === 0 || storage.csiNode === undefined) return undefined;
    const wanted: Volumes = new Map();
    for (const claim of claims) addVolume(wanted, claim, storage);
    if (wanted.size === 0) return undefined;
    const drivers = new Set(wanted.values());
    const required = [...drivers].filter((name) => storage.hasDriver?.(name) === true);
    return {
      refuse(node) {
        const own = storage.csiNode?.(node.name)?.spec.drivers ?? [];
        if (!required.every((driver) => own.some(({ name }) => name === driver))) return NO_DRIVER;
        const limits = own.filter(({ name, allocatable }) => allocatable?.count !== undefined && drivers.has(name));
        if (limits.length === 0) return undefined;
        const attached = volumesOn(node, storage);
        const isFull = limits.some(({ name, allocatable }) => {
          // A volume that is already attached for another Pod is not counted twice against the node's limit.
          const more = [...wanted].filter(([volume, driver]) => driver === name && !attached.has(volume)).length;
          return more > 0 && countOf(attached, name) + more > (allocatable?.count ?? Infinity);
        });
        return isFull ? FULL : undefined;
      },
    };
  },
  mayHelp: (pod, change) =>
    change.type === 'storage' || change.type === 'nodeGone' || (change.type === 'podGone' && hasClaims(change.pod)),
  remedy: (_pod, reason) =>
    reason === FULL.reasons[0]
      ? 'delete a Pod that has a volume of that driver, or add a node that has the driver'
      : 'run the driver of the volume on that node, too; `kubectl get csinodes` shows who has which, and `kontiki volume` what nodes lack for replicated ones',
};

const hasClaims = ({ claims }: PodInfo): boolean => claims.length > 0;

function countOf(volumes: Volumes, driver: string): number {
  let count = 0;
  for (const one of volumes.values()) if (one === driver) count += 1;
  return count;
}

/**
 * Returns the volumes of the Pods that are on the node or assumed to be, plus attached volumes that no Pod uses any
 * more.
 */
function volumesOn({ name, pods }: NodeInfo, storage: SchedulerStorageView): Volumes {
  const volumes: Volumes = new Map();
  for (const { claims } of pods) for (const claim of claims) addVolume(volumes, claim, storage);
  for (const { spec } of storage.attachments?.(name) ?? []) {
    const volume = storage.volume(spec.source.persistentVolumeName ?? '');
    if (volume !== undefined) addBound(volumes, volume);
  }
  return volumes;
}

function addVolume(volumes: Volumes, key: string, storage: SchedulerStorageView): void {
  const slash = key.indexOf('/');
  const claim = storage.claim(key.slice(0, slash), key.slice(slash + 1));
  if (claim === undefined) return;
  const volume = storage.volume(claim.spec?.volumeName ?? '');
  if (volume !== undefined) {
    addBound(volumes, volume);
    return;
  }
  // The claim's volume will be provisioned once the Pod has a node, so count it already.
  const provisioner = storage.storageClass(storageClassNameOf(claim))?.provisioner;
  if (provisioner !== undefined) volumes.set(`claim ${key}`, provisioner);
}

function addBound(volumes: Volumes, { spec }: PersistentVolume): void {
  if (spec?.csi !== undefined) volumes.set(`${spec.csi.driver}/${spec.csi.volumeHandle}`, spec.csi.driver);
}

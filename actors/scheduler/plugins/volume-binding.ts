/** Restricts a Pod to the nodes on which the volumes of its claims are, or could be made. */
import { isSelected } from '../devices/pools.ts';
import { SCORE_MAX, type Plugin, type Refusal, type NodeFilter } from '../framework.ts';
import { BETA_REGION_LABEL, BETA_ZONE_LABEL, REGION_LABEL, ZONE_LABEL } from '#src/api/well-known.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { classOf } from '#src/api/volume-binding.ts';
import type { NodeInfo } from '../node-info.ts';
import type { PodInfo } from '../pod-info.ts';
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import type { NodeSelector } from '#src/api/objects/placement.ts';
import { allocate } from '../devices/allocate.ts';
import { PODS_OF_CLAIM_MAX, type Devices } from '../devices/devices.ts';
import { type Storage, volumeNeeds } from '../volume-needs.ts';

export const volumeBinding: Plugin = {
  name: 'VolumeBinding',
  filter(pod, { storage }) {
    if (pod.claims.length === 0) return undefined;
    const needs = volumeNeeds(pod.pod, storage);
    if (needs.obstacle !== undefined) return { obstacle: needs.obstacle };
    const refusals = new Map<string, Refusal>();
    return {
      refuse({ node }) {
        const reason = needs.refuse(node);
        if (reason === undefined) return undefined;
        const refusal = refusals.get(reason) ?? { reasons: [reason], unresolvable: true };
        refusals.set(reason, refusal);
        return refusal;
      },
    };
  },
  mayHelp: ({ claims }, change) =>
    change.type === 'node' ||
    (change.type === 'storage' && (change.claim === undefined || claims.includes(change.claim))),
  remedy: (_pod, reason) =>
    reason.includes('node affinity')
      ? 'the node on which the volume is; or a new claim'
      : 'a free PersistentVolume that suits the claim, or a StorageClass that makes one',
};

const ELSEWHERE = { reasons: ['node(s) had no available volume zone'], unresolvable: true };
const KEYS = [ZONE_LABEL, REGION_LABEL, BETA_ZONE_LABEL, BETA_REGION_LABEL];
/** The separator between the zones of a volume that several zones reach. */
const SEPARATOR = '__';

/** Volumes that carry labels of a zone or region are reached from there only. */
export const volumeZone: Plugin = {
  name: 'VolumeZone',
  filter({ claims }, { storage }) {
    const wanted: [string, string[]][] = [];
    for (const claim of claims) {
      const slash = claim.indexOf('/');
      const name = storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec?.volumeName ?? '';
      const labels = name === '' ? undefined : storage.volume(name)?.metadata.labels;
      for (const key of KEYS) if (labels?.[key] !== undefined) wanted.push([key, labels[key].split(SEPARATOR)]);
    }
    if (wanted.length === 0) return undefined;
    return {
      refuse: ({ labels }) =>
        // A node of a cluster without zones is in all of them.
        KEYS.some((key) => labels[key] !== undefined) &&
        !wanted.every(([key, values]) => values.includes(labels[key] ?? ''))
          ? ELSEWHERE
          : undefined,
    };
  },
  mayHelp: (_pod, change) => change.type === 'node' || change.type === 'storage',
  remedy: () => 'a node in the zone of the volume',
};

const TAKEN = {
  reasons: [
    'node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod',
  ],
  unresolvable: false,
};

/** A claim with ReadWriteOncePod is for one Pod at a time, in the whole cluster. */
export const volumeRestrictions: Plugin = {
  name: 'VolumeRestrictions',
  filter({ claims }, snapshot) {
    const exclusive = claims.filter((claim) => {
      const slash = claim.indexOf('/');
      const modes = snapshot.storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec?.accessModes;
      return modes?.includes('ReadWriteOncePod') === true;
    });
    if (exclusive.length === 0) return undefined;
    return { refuse: () => (exclusive.some((claim) => snapshot.usersOfClaim(claim) > 0) ? TAKEN : undefined) };
  },
  mayHelp: ({ claims }, change) =>
    change.type === 'podGone' && change.pod.claims.some((claim) => claims.includes(claim)),
  remedy: () => 'the end of the Pod that uses the claim, or the access mode ReadWriteOnce',
};

/** Prefers nodes that have a whole copy of the Pod's replicated volumes: they read from their own disk. */
export const volumeCopies: Plugin = {
  name: 'VolumeCopies',
  score({ claims }, { storage }) {
    if (claims.length === 0 || storage.wholeCopies === undefined) return undefined;
    const copies = claims.flatMap((claim) => {
      const slash = claim.indexOf('/');
      const name = storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec?.volumeName ?? '';
      const volume = name === '' ? undefined : storage.volume(name);
      const nodes = volume && storage.wholeCopies?.(volume);
      return nodes === undefined ? [] : [nodes];
    });
    if (copies.length === 0) return undefined;
    return {
      score: ({ name }) =>
        Math.floor((SCORE_MAX * copies.filter((nodes) => nodes.includes(name)).length) / copies.length),
    };
  },
};

const FULL = { reasons: ['node(s) exceed max volume count'], unresolvable: false };
/**
 * The refusal of nodes without the volume's driver, as by kube-scheduler for drivers with `preventPodSchedulingIfMissing`. Here
 * it applies to all drivers that some node has: no autoscaler simulates future nodes, and the Pod would only wait for its
 * volume there.
 */
const NO_DRIVER = { reasons: ['node(s) did not have the CSI driver of a volume'], unresolvable: true };

/** Volumes by a name of their own, with the driver that each is of. */
type Volumes = Map<string, string>;

/**
 * Limits the volumes of each CSI driver on a node to the number in its CSINode.
 * Source: Kubernetes 1.36 nodevolumelimits/csi.go.
 */
export const nodeVolumeLimits: Plugin = {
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
          // A volume that is already attached for another Pod takes no more room.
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
      ? 'the end of a Pod with a volume of that driver, or another node that has the driver'
      : 'the driver of the volume on that node, too; `kubectl get csinodes` shows who has which, and `kontiki volume` what nodes lack for replicated ones',
};

const hasClaims = ({ claims }: PodInfo): boolean => claims.length > 0;

function countOf(volumes: Volumes, driver: string): number {
  let count = 0;
  for (const one of volumes.values()) if (one === driver) count += 1;
  return count;
}

/** The volumes of the Pods that are on the node or on their way, and attached volumes that no Pod uses any more. */
function volumesOn({ name, pods }: NodeInfo, storage: Storage): Volumes {
  const volumes: Volumes = new Map();
  for (const { claims } of pods) for (const claim of claims) addVolume(volumes, claim, storage);
  for (const { spec } of storage.attachments?.(name) ?? []) {
    const volume = storage.volume(spec.source.persistentVolumeName ?? '');
    if (volume !== undefined) addBound(volumes, volume);
  }
  return volumes;
}

function addVolume(volumes: Volumes, key: string, storage: Storage): void {
  const slash = key.indexOf('/');
  const claim = storage.claim(key.slice(0, slash), key.slice(slash + 1));
  if (claim === undefined) return;
  const volume = storage.volume(claim.spec?.volumeName ?? '');
  if (volume !== undefined) {
    addBound(volumes, volume);
    return;
  }
  // The volume is made once the Pod has a node.
  const provisioner = storage.storageClass(classOf(claim))?.provisioner;
  if (provisioner !== undefined) volumes.set(`claim ${key}`, provisioner);
}

function addBound(volumes: Volumes, { spec }: PersistentVolume): void {
  if (spec?.csi !== undefined) volumes.set(`${spec.csi.driver}/${spec.csi.volumeHandle}`, spec.csi.driver);
}

/** Nodes with too many combinations that are tried for one Pod: each holds the event loop for a few milliseconds. */
const GIVEN_UP_MAX = 3;
const TOO_MANY: Refusal = { reasons: ['too many combinations of devices to try'], unresolvable: true };

/** The reason for a claim whose devices are on another node. */
export const CLAIM_ELSEWHERE = 'resourceclaim not available on the node';
const DEVICES_ELSEWHERE: Refusal = { reasons: [CLAIM_ELSEWHERE], unresolvable: true };

/** Devices that a Pod's ResourceClaims ask for. Names and reasons are kube-scheduler's (Kubernetes 1.36 dynamicresources). */
export const dynamicResources: Plugin = {
  name: 'DynamicResources',
  filter(pod, { devices }) {
    if (pod.devices.length === 0 || devices === undefined) return undefined;
    const open: ResourceClaim[] = [];
    const places: NodeSelector[] = [];
    for (const { name, claim: key } of pod.devices) {
      const claim = key === undefined ? undefined : devices.claim(key);
      const obstacle = obstacleOf(pod, { name, key, claim }, devices);
      if (obstacle !== undefined) return { obstacle };
      const allocation = devices.allocationOf(key ?? '');
      if (allocation?.nodeSelector !== undefined) places.push(allocation.nodeSelector);
      if (allocation === undefined && claim !== undefined) open.push(claim);
    }
    const refusals = new Map<string, Refusal>();
    let givenUp = 0;
    return {
      refuse({ node }) {
        if (!places.every((place) => isSelected(place, node))) return DEVICES_ELSEWHERE;
        if (givenUp >= GIVEN_UP_MAX) return TOO_MANY;
        const allocated = open.length === 0 ? undefined : allocate(open, node, devices);
        if (allocated === undefined || 'results' in allocated) return undefined;
        if (allocated.isGivenUp) givenUp += 1;
        const refusal = refusals.get(allocated.why) ?? { reasons: [allocated.why], unresolvable: true };
        refusals.set(allocated.why, refusal);
        return refusal;
      },
    };
  },
  mayHelp: (_pod, { type }) => type === 'devices' || type === 'node',
  remedy: (pod, reason, { devices }) =>
    reason === CLAIM_ELSEWHERE ? 'the node that has the devices of its claim' : devices && missing(pod, devices),
};

function obstacleOf(
  { uid }: PodInfo,
  { name, key, claim }: { name: string; key: string | undefined; claim: ResourceClaim | undefined },
  devices: Devices,
): string | undefined {
  if (key === undefined) return `waiting for the ResourceClaim of pod claim "${name}" to be created`;
  const shown = `resourceclaim "${key.slice(key.indexOf('/') + 1)}"`;
  if (claim === undefined) return `${shown} not found`;
  if (claim.metadata.deletionTimestamp !== undefined) return `${shown} is being deleted`;
  const { reservedFor = [] } = claim.status ?? {};
  if (reservedFor.length >= PODS_OF_CLAIM_MAX && !reservedFor.some((one) => one.uid === uid))
    return `${shown} is in use by ${PODS_OF_CLAIM_MAX} pods`;
  for (const { name: request, exactly, firstAvailable = [] } of claim.spec.devices?.requests ?? [])
    for (const { deviceClassName } of exactly === undefined ? firstAvailable : [exactly])
      if (devices.deviceClass(deviceClassName) === undefined)
        return `request ${request}: device class ${deviceClassName} does not exist`;
  return undefined;
}

/** Tells how many devices there are and how many are free, so that people know whether to wait or to correct the claim. */
function missing(pod: PodInfo, devices: Devices): string {
  const all = devices.pools.all();
  const free = all.filter(({ id }) => !devices.isTaken(id)).length;
  const wanted = pod.devices.flatMap(({ claim }) =>
    (devices.claim(claim ?? '')?.spec.devices?.requests ?? []).flatMap(({ exactly, firstAvailable = [] }) =>
      (exactly === undefined ? firstAvailable.slice(0, 1) : [exactly]).map(
        ({ allocationMode, count = 1, deviceClassName }) =>
          `${allocationMode === 'All' ? 'all' : count} of class ${deviceClassName}`,
      ),
    ),
  );
  const there = all.length === 0 ? 'no driver has published a device' : `${free} of ${all.length} devices are free`;
  return `devices on one node that suit its claims (${wanted.join(', ')}): ${there}; \`kubectl get resourceslices\` lists them`;
}

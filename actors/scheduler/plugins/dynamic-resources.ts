/**
 * The plugin that checks whether a node has the devices that a Pod's ResourceClaims request. Names and reasons are
 * kube-scheduler's (Kubernetes 1.36 dynamicresources).
 */
import type { ResourceClaim } from '#src/api/objects/devices.ts';
import type { NodeSelector } from '#src/api/objects/placement.ts';
import { allocateDevices } from '../devices/allocate.ts';
import { CLAIM_CONSUMERS_MAX, type DeviceTracker } from '../devices/devices.ts';
import { nodeMatchesSelector } from '../devices/pools.ts';
import type { NodeFilterFailure, SchedulerPlugin } from '../framework.ts';
import type { PodInfo } from '../pod-info.ts';

export const VOLUME_ZONE_MISMATCH = { reasons: ['node(s) had no available volume zone'], unresolvable: true };

/**
 * The maximum number of nodes per Pod on which the device search may hit its limit. Each blocks the event loop for a
 * few milliseconds.
 */
const GIVEN_UP_MAX = 3;
const TOO_MANY: NodeFilterFailure = { reasons: ['too many combinations of devices to try'], unresolvable: true };

/** The reason for a claim whose devices are on another node. */
export const CLAIM_NOT_ON_NODE_REASON = 'resourceclaim not available on the node';
const DEVICES_ELSEWHERE: NodeFilterFailure = { reasons: [CLAIM_NOT_ON_NODE_REASON], unresolvable: true };

export const dynamicResourcesPlugin: SchedulerPlugin = {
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
    const refusals = new Map<string, NodeFilterFailure>();
    let givenUp = 0;
    return {
      refuse({ node }) {
        if (!places.every((place) => nodeMatchesSelector(place, node))) return DEVICES_ELSEWHERE;
        if (givenUp >= GIVEN_UP_MAX) return TOO_MANY;
        const allocated = open.length === 0 ? undefined : allocateDevices(open, node, devices);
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
    reason === CLAIM_NOT_ON_NODE_REASON
      ? 'make the node with the devices of its claim available to the Pod'
      : devices && missing(pod, devices),
};

function obstacleOf(
  { uid }: PodInfo,
  { name, key, claim }: { name: string; key: string | undefined; claim: ResourceClaim | undefined },
  devices: DeviceTracker,
): string | undefined {
  if (key === undefined) return `waiting for the ResourceClaim of pod claim "${name}" to be created`;
  const shown = `resourceclaim "${key.slice(key.indexOf('/') + 1)}"`;
  if (claim === undefined) return `${shown} not found`;
  if (claim.metadata.deletionTimestamp !== undefined) return `${shown} is being deleted`;
  const { reservedFor = [] } = claim.status ?? {};
  if (reservedFor.length >= CLAIM_CONSUMERS_MAX && !reservedFor.some((one) => one.uid === uid))
    return `${shown} is in use by ${CLAIM_CONSUMERS_MAX} pods`;
  for (const { name: request, exactly, firstAvailable = [] } of claim.spec.devices?.requests ?? [])
    for (const { deviceClassName } of exactly === undefined ? firstAvailable : [exactly])
      if (devices.deviceClass(deviceClassName) === undefined)
        return `request ${request}: device class ${deviceClassName} does not exist`;
  return undefined;
}

/** Reports how many devices exist and how many are free, so that users know whether to wait or to correct the claim. */
function missing(pod: PodInfo, devices: DeviceTracker): string {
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

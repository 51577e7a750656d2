/**
 * The scheduler profiles: the plugins that place a Pod, chosen by its spec.schedulerName. Order, names and weights are
 * kube-scheduler's.
 */
import type { Plugin, Profile } from './framework.ts';
import { dynamicResources } from './plugins/dynamic-resources.ts';
import { imageLocality } from './plugins/image-locality.ts';
import { nodePorts } from './plugins/node-ports.ts';
import { nodeResourcesBalancedAllocation } from './plugins/node-resources-balanced-allocation.ts';
import { nodeUnschedulable } from './plugins/node-unschedulable.ts';
import { nodeVolumeLimits } from './plugins/node-volume-limits.ts';
import { podTopologySpread } from './plugins/pod-topology-spread.ts';
import { taintToleration } from './plugins/taint-toleration.ts';
import { volumeBinding } from './plugins/volume-binding.ts';
import { mostAllocated, nodeResourcesFit, type ResourceWeights } from './plugins/node-resources-fit.ts';
import { interPodAffinity } from './plugins/inter-pod-affinity.ts';
import { nodeAffinity, nodeName } from './plugins/node-affinity.ts';
import { isolation } from './plugins/isolation.ts';
import { volumeCopies } from './plugins/volume-copies.ts';
import { volumeRestrictions } from './plugins/volume-restrictions.ts';
import { volumeZone } from './plugins/volume-zone.ts';

export const DEFAULT_PROFILE = 'default-scheduler';
export const BIN_PACKING_PROFILE = 'bin-packing-scheduler';

/** The filter plugins, in order. The first that rejects a node gives the reason. */
const FILTERS: readonly Plugin[] = [
  nodeUnschedulable,
  nodeName,
  taintToleration,
  nodeAffinity,
  nodePorts,
  nodeResourcesFit,
  volumeRestrictions,
  nodeVolumeLimits,
  volumeBinding,
  volumeZone,
  podTopologySpread,
  interPodAffinity,
  dynamicResources,
  isolation,
];

const COMMON_SCORES: Profile['scores'] = [
  { plugin: taintToleration, weight: 3 },
  { plugin: nodeAffinity, weight: 2 },
  { plugin: podTopologySpread, weight: 2 },
  { plugin: interPodAffinity, weight: 2 },
  { plugin: imageLocality, weight: 1 },
  { plugin: volumeCopies, weight: 3 },
];

/** Builds the profiles. `binPackingWeights` sets the weight of each resource for `bin-packing-scheduler`. */
export const profilesWith = (binPackingWeights?: ResourceWeights): readonly Profile[] => [
  {
    name: DEFAULT_PROFILE,
    filters: FILTERS,
    scores: [
      ...COMMON_SCORES,
      { plugin: nodeResourcesFit, weight: 1 },
      { plugin: nodeResourcesBalancedAllocation, weight: 1 },
    ],
  },
  {
    // This profile fills one node after another, so that other nodes stay empty and can be removed.
    name: BIN_PACKING_PROFILE,
    filters: FILTERS,
    scores: [
      ...COMMON_SCORES.filter(({ plugin }) => plugin !== podTopologySpread),
      { plugin: mostAllocated(binPackingWeights), weight: 5 },
    ],
  },
];

export const PROFILES = profilesWith();

export function profileOf(name: string | undefined, profiles: readonly Profile[] = PROFILES): Profile | undefined {
  return profiles.find((profile) => profile.name === (name ?? DEFAULT_PROFILE));
}

/**
 * The filters that no policy can override. Without them a kubelet would reject the Pod, or the Pod would wait for its
 * volumes forever.
 */
export const SAFETY: Profile = {
  name: 'safety',
  filters: [
    nodeName,
    nodeAffinity,
    nodePorts,
    nodeResourcesFit,
    volumeRestrictions,
    nodeVolumeLimits,
    volumeBinding,
    dynamicResources,
    isolation,
  ],
  scores: [],
};

/**
 * The scheduler profiles: the plugins that place a Pod, chosen by its spec.schedulerName. Order, names and weights are
 * kube-scheduler's.
 */
import type { SchedulerPlugin, SchedulerProfile } from './framework.ts';
import { dynamicResourcesPlugin } from './plugins/dynamic-resources.ts';
import { imageLocalityPlugin } from './plugins/image-locality.ts';
import { nodePortsPlugin } from './plugins/node-ports.ts';
import { balancedAllocationPlugin } from './plugins/node-resources-balanced-allocation.ts';
import { nodeUnschedulablePlugin } from './plugins/node-unschedulable.ts';
import { nodeVolumeLimitsPlugin } from './plugins/node-volume-limits.ts';
import { podTopologySpreadPlugin } from './plugins/pod-topology-spread.ts';
import { taintTolerationPlugin } from './plugins/taint-toleration.ts';
import { volumeBindingPlugin } from './plugins/volume-binding.ts';
import {
  createMostAllocatedPlugin,
  nodeResourcesFitPlugin,
  type ResourceWeights,
} from './plugins/node-resources-fit.ts';
import { interPodAffinityPlugin } from './plugins/inter-pod-affinity.ts';
import { nodeAffinityPlugin, nodeNamePlugin } from './plugins/node-affinity.ts';
import { podIsolationPlugin } from './plugins/isolation.ts';
import { volumeCopyLocalityPlugin } from './plugins/volume-copies.ts';
import { volumeRestrictionsPlugin } from './plugins/volume-restrictions.ts';
import { volumeZonePlugin } from './plugins/volume-zone.ts';

export const DEFAULT_PROFILE = 'default-scheduler';
export const BIN_PACKING_PROFILE = 'bin-packing-scheduler';

/** The filter plugins, in order. The first that rejects a node gives the reason. */
const FILTERS: readonly SchedulerPlugin[] = [
  nodeUnschedulablePlugin,
  nodeNamePlugin,
  taintTolerationPlugin,
  nodeAffinityPlugin,
  nodePortsPlugin,
  nodeResourcesFitPlugin,
  volumeRestrictionsPlugin,
  nodeVolumeLimitsPlugin,
  volumeBindingPlugin,
  volumeZonePlugin,
  podTopologySpreadPlugin,
  interPodAffinityPlugin,
  dynamicResourcesPlugin,
  podIsolationPlugin,
];

const COMMON_SCORES: SchedulerProfile['scores'] = [
  { plugin: taintTolerationPlugin, weight: 3 },
  { plugin: nodeAffinityPlugin, weight: 2 },
  { plugin: podTopologySpreadPlugin, weight: 2 },
  { plugin: interPodAffinityPlugin, weight: 2 },
  { plugin: imageLocalityPlugin, weight: 1 },
  { plugin: volumeCopyLocalityPlugin, weight: 3 },
];

/** Builds the profiles. `binPackingWeights` sets the weight of each resource for `bin-packing-scheduler`. */
export const profilesWith = (binPackingWeights?: ResourceWeights): readonly SchedulerProfile[] => [
  {
    name: DEFAULT_PROFILE,
    filters: FILTERS,
    scores: [
      ...COMMON_SCORES,
      { plugin: nodeResourcesFitPlugin, weight: 1 },
      { plugin: balancedAllocationPlugin, weight: 1 },
    ],
  },
  {
    // This profile fills one node after another, so that other nodes stay empty and can be removed.
    name: BIN_PACKING_PROFILE,
    filters: FILTERS,
    scores: [
      ...COMMON_SCORES.filter(({ plugin }) => plugin !== podTopologySpreadPlugin),
      { plugin: createMostAllocatedPlugin(binPackingWeights), weight: 5 },
    ],
  },
];

export const PROFILES = profilesWith();

export function profileOf(
  name: string | undefined,
  profiles: readonly SchedulerProfile[] = PROFILES,
): SchedulerProfile | undefined {
  return profiles.find((profile) => profile.name === (name ?? DEFAULT_PROFILE));
}

/**
 * The filters that no policy can override. Without them a kubelet would reject the Pod, or the Pod would wait for its
 * volumes forever.
 */
export const SAFETY: SchedulerProfile = {
  name: 'safety',
  filters: [
    nodeNamePlugin,
    nodeAffinityPlugin,
    nodePortsPlugin,
    nodeResourcesFitPlugin,
    volumeRestrictionsPlugin,
    nodeVolumeLimitsPlugin,
    volumeBindingPlugin,
    dynamicResourcesPlugin,
    podIsolationPlugin,
  ],
  scores: [],
};

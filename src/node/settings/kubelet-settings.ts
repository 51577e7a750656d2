/** The settings that the kubelet gets from its node: its name, its share of the host, how often it reports. */
import type { Service } from '#src/api/objects/service.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import type { KubeletConfig } from '#src/kubelet/kubelet.ts';
import { wellKnownServices } from '#src/server/registry/first-objects.ts';
import { capacityDivisorOf, nodeCapacityOf } from './capacity-settings.ts';
import type { NodeAddresses } from '../network/network-address.ts';
import type { NodeOptions } from '../options.ts';
import { versionInfo } from '../version.ts';
import { computerAddressOf } from '../network/local-access.ts';

export function kubeletSettings(
  { config, host }: NodeOptions,
  identity: StoredNodeIdentity,
  addresses: NodeAddresses,
): Omit<KubeletConfig, 'limits' | 'answersNames' | 'nameServer' | 'annotations' | 'secondPods'> {
  return {
    clusterId: identity.clusterId,
    nodeName: config.name,
    podCidr: identity.podCidr,
    isAgent: identity.role === 'agent',
    presumedServices: wellKnownServices({
      serviceCidr: identity.ranges.services,
      apiServerPort: addresses.api.port,
    }) as Service[],
    hostIp: addresses.node,
    externalIp: computerAddressOf({ config, host }),
    labels: config.labels,
    hasCloudProvider: config.cloudProvider !== undefined,
    ...nodeCapacityOf(config, host),
    reserved: config.reserved,
    diskBytes: Math.floor((host.diskBytes ?? 0) / capacityDivisorOf(config)),
    podsMax: config.maxPods,
    containers: config.containers,
    leaseRenewMs: config.times.leaseRenewMs,
    isOneOfMany: config.hostShare.count > 1,
    leaseDurationSeconds: Math.max(1, Math.round(config.times.nodeGraceMs / 1000)),
    version: versionInfo(host.commit).gitVersion,
    system: host.system ?? {
      os: 'linux',
      architecture: 'amd64',
      kernel: '',
      image: '',
      machineId: '',
      bootId: '',
    },
    measureFreeResources: host.measureFreeResources,
    podsCgroup: host.podsCgroup,
    staticPods: host.staticPods,
    lookUpCredentials: host.lookUpCredentials,
    ownUsage: host.usage?.bind(undefined, { isAlone: config.hostShare.count === 1 }),
  };
}

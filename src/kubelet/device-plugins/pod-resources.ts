/** Reports to device monitors (DCGM exporter, Multus, …) which container of which Pod has which device. */
import type { Pod } from '#src/api/objects/pod.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { DeviceAllocation } from './allocations.ts';
import type { DevicePluginResource } from './registry.ts';

type Answers = Record<string, (request: object) => Promise<object>>;

export function createPodResourcesService(from: {
  pods: () => Pod[];
  allocations: () => DeviceAllocation[];
  resources: () => DevicePluginResource[];
}): Answers {
  const topologyOf = (resource: string, ids: readonly string[]): { topology?: object } => {
    const devices = from.resources().find(({ name }) => name === resource)?.devices;
    const nodes = [...new Set(ids.flatMap((id) => devices?.get(id)?.numaNodes ?? []))];
    return nodes.length === 0 ? {} : { topology: { nodes: nodes.map((id) => ({ id })) } };
  };
  const resourcesOf = ({ metadata, spec }: Pod): object => {
    const own = from.allocations().filter(({ podUid }) => podUid === metadata.uid);
    const containers = [
      ...(spec?.initContainers ?? []).filter((one) => one.restartPolicy === 'Always'),
      ...(spec?.containers ?? []),
    ];
    return {
      name: metadata.name,
      namespace: metadata.namespace,
      containers: containers.map(({ name }) => ({
        name,
        devices: own
          .filter(({ container }) => container === name)
          .map(({ resource, deviceIds }) => ({
            resourceName: resource,
            deviceIds,
            ...topologyOf(resource, deviceIds),
          })),
      })),
    };
  };
  return {
    List: () => Promise.resolve({ podResources: from.pods().map(resourcesOf) }),
    GetAllocatableResources: () =>
      Promise.resolve({
        devices: from
          .resources()
          .flatMap(({ name, devices }) =>
            [...devices.values()]
              .filter(({ isHealthy }) => isHealthy)
              .map(({ id }) => ({ resourceName: name, deviceIds: [id], ...topologyOf(name, [id]) })),
          ),
      }),
    async Get(request) {
      const { podName, podNamespace } = request as Record<'podName' | 'podNamespace', string>;
      const pod = from.pods().find(({ metadata }) => metadata.name === podName && metadata.namespace === podNamespace);
      if (pod === undefined)
        throw new KontikiError('KUBELET_PLUGIN', `pod ${podName} in namespace ${podNamespace} not found`, 'never');
      return await Promise.resolve({ podResources: resourcesOf(pod) });
    },
  };
}

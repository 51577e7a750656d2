/**
 * Plans the legacy Endpoints object of a Service, which `kubectl get endpoints` and older clients read. It holds all
 * addresses in one object, so it is truncated at 1,000. Pure. After kubernetes/pkg/controller/endpoint, 1.36.
 */
import { controllerOf, deepEqual } from '#src/api/object.ts';
import type { EndpointAddress, Endpoints, EndpointSlice, EndpointSubset, Service } from '#src/api/objects/service.ts';
import { HEADLESS_LABEL } from '#src/api/well-known.ts';

export const ENDPOINTS_ADDRESSES_MAX = 1_000;
export const OVER_CAPACITY_ANNOTATION = 'endpoints.kubernetes.io/over-capacity';
const MANAGED_BY = 'endpoints.kubernetes.io/managed-by';

/**
 * Returns the Endpoints to write; undefined if the stored object is the same. `slices` are the desired EndpointSlices.
 * A terminating Pod is listed neither as ready nor as not ready.
 */
export function planEndpoints(
  service: Service,
  slices: readonly EndpointSlice[],
  stored: Endpoints | undefined,
): Endpoints | undefined {
  const subsets: EndpointSubset[] = [];
  let room = ENDPOINTS_ADDRESSES_MAX;
  let cut = false;
  const hasPorts = (service.spec?.ports ?? []).length > 0;
  for (const slice of slices) {
    // Pods that have none of the Service's ports appear only in EndpointSlices.
    if (hasPorts && (slice.ports ?? []).length === 0) continue;
    const ready: EndpointAddress[] = [];
    const notReady: EndpointAddress[] = [];
    for (const endpoint of slice.endpoints ?? []) {
      if (endpoint.conditions?.terminating === true && endpoint.conditions.ready !== true) continue;
      if (room === 0) cut = true;
      if (room === 0) break;
      room -= 1;
      const { addresses, hostname, nodeName, targetRef } = endpoint;
      const address: EndpointAddress = {
        ip: addresses[0] ?? '',
        ...(hostname === undefined ? {} : { hostname }),
        ...(nodeName === undefined ? {} : { nodeName }),
        ...(targetRef === undefined ? {} : { targetRef }),
      };
      (endpoint.conditions?.ready === true ? ready : notReady).push(address);
    }
    if (ready.length + notReady.length === 0) continue;
    subsets.push({
      ...(ready.length > 0 ? { addresses: ready.toSorted(byIp) } : {}),
      ...(notReady.length > 0 ? { notReadyAddresses: notReady.toSorted(byIp) } : {}),
      ports: (slice.ports ?? []).map(({ name = '', port = 0, protocol = 'TCP', appProtocol }) => ({
        ...(name === '' ? {} : { name }),
        port,
        protocol,
        ...(appProtocol === undefined ? {} : { appProtocol }),
      })),
    });
  }
  const { [OVER_CAPACITY_ANNOTATION]: _, ...annotations } = stored?.metadata.annotations ?? {};
  const { name = '', namespace = '', uid = '', labels } = service.metadata;
  const wanted: Endpoints = {
    ...stored,
    apiVersion: 'v1',
    kind: 'Endpoints',
    metadata: {
      ...stored?.metadata,
      name,
      namespace,
      // Kubernetes sets no ownerReference on Endpoints, because its controller deletes them itself. Kontiki sets one
      // and leaves the deletion to the garbage collector.
      ownerReferences: [{ apiVersion: 'v1', kind: 'Service', name, uid, controller: true, blockOwnerDeletion: true }],
      labels: {
        ...labels,
        [MANAGED_BY]: 'endpoint-controller',
        ...(service.spec?.clusterIP === 'None' ? { [HEADLESS_LABEL]: '' } : {}),
      },
      ...(cut || Object.keys(annotations).length > 0
        ? { annotations: { ...annotations, ...(cut ? { [OVER_CAPACITY_ANNOTATION]: 'truncated' } : {}) } }
        : {}),
    },
    subsets: merged(subsets),
  };
  if (stored === undefined) return wanted;
  const same =
    deepEqual(stored.subsets ?? [], wanted.subsets) &&
    deepEqual(stored.metadata.labels ?? {}, wanted.metadata.labels) &&
    // The garbage collector deletes an object whose owner is an earlier Service of this name.
    (controllerOf(stored)?.uid ?? uid) === uid;
  return same ? undefined : wanted;
}

/** Merges the subsets that have the same ports. */
function merged(subsets: readonly EndpointSubset[]): EndpointSubset[] {
  const byPorts = new Map<string, EndpointSubset>();
  for (const subset of subsets) {
    const key = JSON.stringify(subset.ports);
    const before = byPorts.get(key);
    const addresses = [...(before?.addresses ?? []), ...(subset.addresses ?? [])].toSorted(byIp);
    const notReadyAddresses = [...(before?.notReadyAddresses ?? []), ...(subset.notReadyAddresses ?? [])].toSorted(
      byIp,
    );
    byPorts.set(key, {
      ...(addresses.length > 0 ? { addresses } : {}),
      ...(notReadyAddresses.length > 0 ? { notReadyAddresses } : {}),
      ports: subset.ports ?? [],
    });
  }
  return [...byPorts.values()];
}

function byIp(a: EndpointAddress, b: EndpointAddress): number {
  return a.ip < b.ip ? -1 : a.ip > b.ip ? 1 : 0;
}

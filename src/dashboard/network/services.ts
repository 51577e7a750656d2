/** Services with their endpoints, and the reason if none is ready. Pure. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service, ServicePort } from '#src/api/objects/service.ts';
import { isPodReady } from '#src/api/pod-state.ts';
import { formatLabels, labelMapMatcher } from '#src/api/selectors.ts';
import { isDnsServedByNodes, SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { ServiceSummary } from './answer.ts';

/** The maximum number of endpoints that the page lists for one Service. */
const ENDPOINTS_MAX = 20;

export function summarizeServices(of: {
  services: readonly Service[];
  slices: readonly EndpointSlice[];
  /** The Pods that the Services could select; undefined if the user may not see all of them. */
  pods: readonly Pod[] | undefined;
}): ServiceSummary[] {
  const slicesOf = Map.groupBy(
    of.slices,
    ({ metadata }) => `${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL]}`,
  );
  const podsOf = of.pods && Map.groupBy(of.pods, ({ metadata }) => metadata.namespace);
  return of.services.map((service) => {
    const { namespace = '', name = '' } = service.metadata;
    const slices = slicesOf.get(`${namespace}/${name}`) ?? [];
    const endpoints = endpointsOf(service, slices);
    const ready = endpoints.filter((one) => one.isReady).length;
    const isAtNodes = isDnsServedByNodes(service, slices);
    const trouble =
      ready > 0 || isAtNodes
        ? undefined
        : troubleOf(service, endpoints.length, podsOf && (podsOf.get(namespace) ?? []));
    return {
      namespace,
      name,
      type: service.spec?.type ?? 'ClusterIP',
      address: addressOf(service),
      ports: (service.spec?.ports ?? []).map(portOf),
      outside: outsideOf(service),
      endpoints: endpoints.toSorted((a, b) => Number(a.isReady) - Number(b.isReady)).slice(0, ENDPOINTS_MAX),
      count: { ready, all: endpoints.length },
      ...(isAtNodes ? { isAtNodes } : {}),
      ...(trouble === undefined ? {} : { trouble }),
    };
  });
}

function addressOf({ spec }: Service): string {
  if (spec?.type === 'ExternalName') return spec.externalName ?? '';
  return spec?.clusterIP === 'None' ? 'headless' : (spec?.clusterIP ?? '');
}

function portOf({ port, name, protocol = 'TCP', targetPort, nodePort }: ServicePort): ServiceSummary['ports'][number] {
  return {
    port,
    protocol,
    target: String(targetPort ?? port),
    ...(name === undefined || name === '' ? {} : { name }),
    ...(nodePort === undefined || nodePort === 0 ? {} : { nodePort }),
  };
}

function outsideOf({ spec, status }: Service): string[] {
  const balanced = (status?.loadBalancer?.ingress ?? []).map(({ ip, hostname }) => hostname ?? ip ?? '');
  return [...balanced, ...(spec?.externalIPs ?? [])].filter((address) => address !== '');
}

/**
 * The endpoints of a Service. Each Pod of a dual-stack Service appears in the slices of both IP families, but is
 * counted once.
 */
function endpointsOf({ spec }: Service, slices: readonly EndpointSlice[]): ServiceSummary['endpoints'] {
  const family = spec?.ipFamilies?.[0] ?? slices[0]?.addressType;
  const found = new Map<string, ServiceSummary['endpoints'][number]>();
  for (const { addressType, endpoints = [] } of slices) {
    if (addressType !== family) continue;
    for (const { addresses, conditions, nodeName, targetRef } of endpoints)
      for (const address of addresses)
        found.set(address, {
          address,
          isReady: conditions?.ready !== false,
          ...(targetRef?.kind === 'Pod' && targetRef.name !== undefined ? { pod: targetRef.name } : {}),
          ...(nodeName === undefined ? {} : { node: nodeName }),
        });
  }
  return [...found.values()];
}

function troubleOf({ spec }: Service, known: number, pods: readonly Pod[] | undefined): string | undefined {
  if (spec?.type === 'ExternalName') return undefined;
  const { selector = {} } = spec ?? {};
  if (Object.keys(selector).length === 0)
    return known === 0 ? 'It has no selector and no EndpointSlices.' : 'None of its endpoints is ready.';
  if (pods === undefined) return known === 0 ? 'It has no endpoints.' : 'None of its endpoints is ready.';
  const matcher = labelMapMatcher(selector);
  const selected = pods.filter(({ metadata }) => matcher.matches(metadata.labels));
  if (selected.length === 0) return `No Pod matches its selector: ${formatLabels(selector)}.`;
  const isAnyReady = selected.some(isPodReady);
  return isAnyReady ? 'Its Pods have no port with the name in targetPort.' : 'None of its Pods is ready.';
}

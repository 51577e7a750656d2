/**
 * The `__meta_kubernetes_…` labels of a target, which relabelings may read, as in Prometheus' service discovery.
 * Source: Prometheus 3, documentation of kubernetes_sd_config.
 */
import type { ObjectMeta } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Endpoint, EndpointPort, EndpointSlice, Service, ServicePort } from '#src/api/objects/service.ts';

type Labels = Record<string, string>;

export const sanitizeMetaLabelName = (text: string): string => text.replaceAll(/\W/g, '_');

function mapped(prefix: string, values: Record<string, string> = {}): Labels {
  return Object.fromEntries(
    Object.entries(values).flatMap(([name, value]) => [
      [`${prefix}_${sanitizeMetaLabelName(name)}`, value],
      [`${prefix}present_${sanitizeMetaLabelName(name)}`, 'true'],
    ]),
  );
}

/** The name, the labels and the annotations of an object. */
const objectMeta = (prefix: string, { name = '', labels, annotations }: ObjectMeta): Labels => ({
  [`${prefix}_name`]: name,
  ...mapped(`${prefix}_label`, labels),
  ...mapped(`${prefix}_annotation`, annotations),
});

export function podMetaLabels({ metadata, spec, status }: Pod): Labels {
  const owner = metadata.ownerReferences?.find(({ controller }) => controller);
  const prefix = '__meta_kubernetes_pod';
  return {
    __meta_kubernetes_namespace: metadata.namespace ?? '',
    [`${prefix}_ip`]: status?.podIP ?? '',
    [`${prefix}_uid`]: metadata.uid ?? '',
    [`${prefix}_phase`]: status?.phase ?? '',
    [`${prefix}_ready`]: status?.conditions?.find(({ type }) => type === 'Ready')?.status.toLowerCase() ?? 'unknown',
    [`${prefix}_node_name`]: spec?.nodeName ?? '',
    [`${prefix}_host_ip`]: status?.hostIP ?? '',
    [`${prefix}_controller_kind`]: owner?.kind ?? '',
    [`${prefix}_controller_name`]: owner?.name ?? '',
    ...objectMeta(prefix, metadata),
  };
}

type ContainerPort = NonNullable<Container['ports']>[number];

/** A container of a Pod with one of its ports. `port` is undefined for a container that declares none. */
export interface PodContainerPort {
  container: Container;
  isInit: boolean;
  /** The container engine's id, such as `docker://…`. Empty until the container is created. */
  id: string;
  port: ContainerPort | undefined;
}

/** The ports of all containers of a Pod, in the order of Prometheus. Sidecars are among the init containers. */
export function listContainerPorts({ spec, status }: Pod): PodContainerPort[] {
  return (['containers', 'initContainers'] as const).flatMap((list) => {
    const isInit = list === 'initContainers';
    const statuses = (isInit ? status?.initContainerStatuses : status?.containerStatuses) ?? [];
    return (spec?.[list] ?? []).flatMap((container) => {
      const id = statuses.find(({ name }) => name === container.name)?.containerID ?? '';
      const ports = container.ports?.length ? container.ports : [undefined];
      return ports.map((port) => ({ container, isInit, id, port }));
    });
  });
}

export function containerMetaLabels({ container, isInit, id, port }: PodContainerPort): Labels {
  const prefix = '__meta_kubernetes_pod_container';
  return {
    [`${prefix}_name`]: container.name,
    [`${prefix}_id`]: id,
    [`${prefix}_image`]: container.image ?? '',
    [`${prefix}_init`]: String(isInit),
    ...(port && {
      [`${prefix}_port_name`]: port.name ?? '',
      [`${prefix}_port_number`]: String(port.containerPort),
      [`${prefix}_port_protocol`]: port.protocol ?? 'TCP',
    }),
  };
}

export const serviceMetaLabels = ({ metadata }: Service): Labels => ({
  __meta_kubernetes_namespace: metadata.namespace ?? '',
  ...objectMeta('__meta_kubernetes_service', metadata),
});

/** Returns the meta labels for a port of a Service. */
export function servicePortMetaLabels({ spec }: Service, port: ServicePort): Labels {
  const prefix = '__meta_kubernetes_service';
  return {
    [`${prefix}_type`]: spec?.type ?? 'ClusterIP',
    ...(spec?.type === 'ExternalName'
      ? { [`${prefix}_external_name`]: spec.externalName ?? '' }
      : { [`${prefix}_cluster_ip`]: spec?.clusterIP ?? '' }),
    [`${prefix}_port_name`]: port.name ?? '',
    [`${prefix}_port_number`]: String(port.port),
    [`${prefix}_port_protocol`]: port.protocol ?? 'TCP',
  };
}

/** Returns the meta labels for an endpoint of a Service, with both the Endpoints and the EndpointSlice label names. */
export function endpointMetaLabels(
  slice: EndpointSlice,
  endpoint: Endpoint,
  port: EndpointPort,
  service: string,
): Labels {
  const { conditions, hostname = '', nodeName = '', targetRef, zone = '' } = endpoint;
  const { ready = true, serving = ready, terminating = false } = conditions ?? {};
  const target = { kind: targetRef?.kind ?? '', name: targetRef?.name ?? '' };
  const old = '__meta_kubernetes_endpoint';
  const now = '__meta_kubernetes_endpointslice';
  return {
    __meta_kubernetes_endpoints_name: service,
    ...mapped('__meta_kubernetes_endpoints_label', slice.metadata.labels),
    [`${old}_port_name`]: port.name ?? '',
    [`${old}_port_protocol`]: port.protocol ?? 'TCP',
    [`${old}_ready`]: String(ready),
    [`${old}_hostname`]: hostname,
    [`${old}_node_name`]: nodeName,
    [`${old}_address_target_kind`]: target.kind,
    [`${old}_address_target_name`]: target.name,
    ...objectMeta(now, slice.metadata),
    [`${now}_address_type`]: slice.addressType,
    [`${now}_port`]: String(port.port ?? ''),
    [`${now}_port_name`]: port.name ?? '',
    [`${now}_port_protocol`]: port.protocol ?? 'TCP',
    [`${now}_port_app_protocol`]: port.appProtocol ?? '',
    [`${now}_endpoint_hostname`]: hostname,
    [`${now}_address_target_kind`]: target.kind,
    [`${now}_address_target_name`]: target.name,
    [`${now}_endpoint_node_name`]: nodeName,
    [`${now}_endpoint_zone`]: zone,
    [`${now}_endpoint_conditions_ready`]: String(ready),
    [`${now}_endpoint_conditions_serving`]: String(serving),
    [`${now}_endpoint_conditions_terminating`]: String(terminating),
  };
}

export function nodeMetaLabels({ metadata, spec, status }: Node): Labels {
  const prefix = '__meta_kubernetes_node';
  // If a Node has several addresses of one type, the first is used.
  const addresses = (status?.addresses ?? [])
    .toReversed()
    .map(({ type, address }) => [`${prefix}_address_${type}`, address]);
  return {
    ...objectMeta(prefix, metadata),
    [`${prefix}_provider_id`]: spec?.providerID ?? '',
    ...(Object.fromEntries(addresses) as Labels),
  };
}

export const ingressMetaLabels = ({ metadata, spec }: Ingress): Labels => ({
  __meta_kubernetes_namespace: metadata.namespace ?? '',
  __meta_kubernetes_ingress_class_name: spec?.ingressClassName ?? '',
  ...objectMeta('__meta_kubernetes_ingress', metadata),
});

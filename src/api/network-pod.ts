/**
 * The part of a Pod that every node may see, wherever the Pod runs: enough for packet rules and DNS names. An agent
 * node receives its own Pods in full and all other Pods in this reduced form.
 */
import type { ObjectMeta } from './object.ts';
import type { Container } from './objects/container.ts';
import type { Pod, PodSpec, PodStatus } from './objects/pod.ts';
import { MIRROR_POD_ANNOTATION } from './well-known.ts';

type Ports = Pick<Container, 'name' | 'ports'>;

export interface PodNetworkView {
  apiVersion?: string;
  kind?: string;
  metadata: ObjectMeta;
  spec?: Pick<PodSpec, 'nodeName' | 'hostNetwork' | 'dnsPolicy' | 'dnsConfig'> & {
    containers: Ports[];
    initContainers?: Ports[];
  };
  status?: Pick<PodStatus, 'phase' | 'podIP' | 'podIPs'>;
}

const portsOf = ({ name, ports }: Ports): Ports => ({ name, ...(ports === undefined ? {} : { ports }) });

/** Reduces a Pod to the part that every node may see. */
export function toPodNetworkView({ apiVersion, kind, metadata, spec, status }: Pod): PodNetworkView {
  const { name, namespace, uid, resourceVersion, creationTimestamp, deletionTimestamp, labels, annotations } = metadata;
  const mirror = annotations?.[MIRROR_POD_ANNOTATION];
  const { nodeName, hostNetwork, dnsPolicy, dnsConfig, containers = [], initContainers } = spec ?? {};
  const { phase, podIP, podIPs } = status ?? {};
  const kept: PodNetworkView = {
    apiVersion: apiVersion ?? 'v1',
    kind: kind ?? 'Pod',
    metadata: {
      name,
      namespace,
      uid,
      resourceVersion,
      creationTimestamp,
      deletionTimestamp,
      labels,
      ...(mirror === undefined ? {} : { annotations: { [MIRROR_POD_ANNOTATION]: mirror } }),
    } as ObjectMeta,
    spec: {
      nodeName,
      hostNetwork,
      dnsPolicy,
      dnsConfig,
      containers: containers.map(portsOf),
      ...(initContainers === undefined ? {} : { initContainers: initContainers.map(portsOf) }),
    } as PodNetworkView['spec'] & object,
    status: { phase, podIP, podIPs } as PodNetworkView['status'] & object,
  };
  return kept;
}

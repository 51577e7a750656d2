/** Kubernetes' well-known names of labels, annotations and taints that more than one part of the program reads or writes. */
import type { KubeObject } from './object.ts';
import type { EndpointSlice, Service } from './objects/service.ts';

export const SERVICE_NAME_LABEL = 'kubernetes.io/service-name';
export const ZONE_LABEL = 'topology.kubernetes.io/zone';
export const REGION_LABEL = 'topology.kubernetes.io/region';
export const BETA_ZONE_LABEL = 'failure-domain.beta.kubernetes.io/zone';
export const BETA_REGION_LABEL = 'failure-domain.beta.kubernetes.io/region';
export const HOSTNAME_LABEL = 'kubernetes.io/hostname';
/** On the nodes that are servers. */
export const SERVER_LABEL = 'node-role.kubernetes.io/control-plane';
/** On the Node of a server: where Pods find its API. */
export const API_ADDRESS_ANNOTATION = 'kontiki/api-address';
/** On a Node: the seconds for which its kubelet may use a cached Secret or ConfigMap. */
export const CACHE_TTL_ANNOTATION = 'node.alpha.kubernetes.io/ttl';
export const NAMESPACE_NAME_LABEL = 'kubernetes.io/metadata.name';
/** On Endpoints and EndpointSlices of a Service without an address. */
export const HEADLESS_LABEL = 'service.kubernetes.io/headless';
/** On Endpoints that already have EndpointSlices. */
export const SKIP_MIRROR_LABEL = 'endpointslice.kubernetes.io/skip-mirror';
export const JOB_UID_LABEL = 'batch.kubernetes.io/controller-uid';
export const JOB_NAME_LABEL = 'batch.kubernetes.io/job-name';
/** On a Pod of a StatefulSet or DaemonSet: the ControllerRevision that it was made from. */
export const REVISION_HASH_LABEL = 'controller-revision-hash';

/** On the copy of a Pod that a kubelet runs by itself: to delete the copy deletes nothing. */
export const MIRROR_ANNOTATION = 'kubernetes.io/config.mirror';
export const INGRESS_CLASS_ANNOTATION = 'kubernetes.io/ingress.class';
export const ACCOUNT_NAME_ANNOTATION = 'kubernetes.io/service-account.name';
export const LAST_APPLIED_ANNOTATION = 'kubectl.kubernetes.io/last-applied-configuration';
/** On a ReplicaSet: which template of its Deployment it has, counted from 1. */
export const REVISION_ANNOTATION = 'deployment.kubernetes.io/revision';
export const PROVISIONED_BY_ANNOTATION = 'pv.kubernetes.io/provisioned-by';
/** The class of a claim, before spec.storageClassName was there. */
export const BETA_CLASS_ANNOTATION = 'volume.beta.kubernetes.io/storage-class';
/** On an object that runs in several clusters, where it was written: how it differs in this cluster, as a merge patch in JSON. */
export const HERE_ANNOTATION = 'kontiki/here';
/** On such an object: the status of what runs in this cluster, in JSON. `status` is that of all clusters. */
export const STATUS_HERE_ANNOTATION = 'kontiki/status-here';
/**
 * A condition of a binding, only while it is False: the federation has no majority, and what other clusters have reported about
 * the object is old.
 */
export const BINDING_CURRENT = 'Current';
/** On a copy of such an object: the cluster in which it was written. */
export const HOME_LABEL = 'kontiki/home';
/** On such a copy: what users have changed in it, until all clusters know (`src/api/claims.ts`). */
export const CHANGES_ANNOTATION = 'kontiki/changes';
/** On an object at home: the last change of each cluster's copy that it has taken (`src/federation/workloads/edit-log.ts`). */
export const TAKEN_ANNOTATION = 'kontiki/taken';
/** The field manager of what a federation writes. */
export const FEDERATION_MANAGER = 'kontiki-federation';
export const DEFAULT_CLASS_ANNOTATION = 'storageclass.kubernetes.io/is-default-class';
export const BETA_DEFAULT_CLASS_ANNOTATION = 'storageclass.beta.kubernetes.io/is-default-class';

export const NOT_READY_TAINT = 'node.kubernetes.io/not-ready';
export const UNREACHABLE_TAINT = 'node.kubernetes.io/unreachable';
export const UNSCHEDULABLE_TAINT = 'node.kubernetes.io/unschedulable';
/** Set by an operator on a node that is off for certain. */
export const OUT_OF_SERVICE_TAINT = 'node.kubernetes.io/out-of-service';

/** The type of a Secret that holds the token of a ServiceAccount. */
export const ACCOUNT_TOKEN_TYPE = 'kubernetes.io/service-account-token';

export const CLUSTER_DOMAIN = 'cluster.local';

/**
 * The Service at whose address Pods find the name server.
 * Every DNS add-on gives its Service this name.
 */
export function isClusterDns({ metadata }: KubeObject): boolean {
  return metadata?.namespace === 'kube-system' && metadata.name === 'kube-dns';
}

/** Each node answers at this address itself, unless the Service has servers of its own. */
export function isAnsweredByNodes(service: Service, slices: readonly EndpointSlice[]): boolean {
  const { selector, type, clusterIP } = service.spec ?? {};
  const isPlain = Object.keys(selector ?? {}).length === 0 && type !== 'ExternalName' && clusterIP !== 'None';
  return isClusterDns(service) && isPlain && slices.every(({ endpoints }) => (endpoints ?? []).length === 0);
}

export const SERVICE_LABEL = 'multicluster.kubernetes.io/service-name';

const RESERVED_LABEL = /^(?:[^/]+\.)?(?:kubernetes|k8s)\.io\//;
const KUBELET_LABEL = /^(?:[^/]+\.)?(?:kubelet|node)\.kubernetes\.io\//;
const KUBELET_LABELS = [
  ...['hostname', 'os', 'arch'].map((name) => `kubernetes.io/${name}`),
  ...['os', 'arch', 'instance-type'].map((name) => `beta.kubernetes.io/${name}`),
  ...['zone', 'region'].flatMap((name) => [
    `topology.kubernetes.io/${name}`,
    `failure-domain.beta.kubernetes.io/${name}`,
  ]),
];

/** Whether a node may give itself this label. The others under kubernetes.io and k8s.io, such as roles, are for administrators. */
export const isNodesOwnLabel = (label: string): boolean =>
  !RESERVED_LABEL.test(label) || KUBELET_LABEL.test(label) || KUBELET_LABELS.includes(label);

/** The ConfigMap with the images that were loaded into the cluster. Every node reads it. */
export const LOADED_IMAGES = { namespace: 'kube-system', name: 'kontiki-loaded-images' } as const;

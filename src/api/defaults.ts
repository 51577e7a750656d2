/**
 * Fills in the defaults of Kubernetes before validation, for the served kinds. Clients rely on many of them without a check:
 * kubectl debug crashes without spec.securityContext.
 * Source: Kubernetes 1.36 pkg/apis/<group>/<version>/defaults.go. Pods have their own file, pod-defaults.ts;
 * most kinds have theirs in defaults/.
 */
import { addAlwaysSerializedFields } from './always-written.ts';
import * as devices from './defaults/devices.ts';
import * as policy from './defaults/policy.ts';
import * as workloads from './defaults/workloads.ts';
import type { ApiKind } from './kind.ts';
import type { KubeObject } from './object.ts';
import type { Namespace, Secret } from './objects/namespace.ts';
import type { Node } from './objects/node.ts';
import type { Pod } from './objects/pod.ts';
import type { Endpoints, EndpointSlice, Service, ServicePort } from './objects/service.ts';
import type { Deployment, ReplicaSet } from './objects/workloads.ts';
import { applyPodSpecDefaults } from './pod-defaults.ts';
import { NAMESPACE_NAME_LABEL } from './well-known.ts';

type Writer<T> = (object: T) => void;

/** The defaulting functions, keyed by apiVersion and kind, since other groups may have kinds of the same name. */
const DEFAULTS: Record<string, Writer<never>> = {
  'v1 Pod': ((pod: Pod) => {
    if (pod.spec !== undefined) applyPodSpecDefaults(pod.spec, 'pod');
  }) satisfies Writer<Pod>,
  'apps/v1 Deployment': defaultDeployment satisfies Writer<Deployment>,
  'apps/v1 ReplicaSet': defaultReplicaSet satisfies Writer<ReplicaSet>,
  'v1 Service': defaultService satisfies Writer<Service>,
  'v1 Namespace': defaultNamespace satisfies Writer<Namespace>,
  'v1 Node': defaultNode satisfies Writer<Node>,
  'v1 Secret': defaultSecret satisfies Writer<Secret>,
  'v1 Endpoints': defaultEndpoints satisfies Writer<Endpoints>,
  'discovery.k8s.io/v1 EndpointSlice': defaultEndpointSlice satisfies Writer<EndpointSlice>,
  'v1 PodTemplate': workloads.applyPodTemplateDefaults,
  'v1 ReplicationController': workloads.applyReplicationControllerDefaults,
  'v1 PersistentVolumeClaim': workloads.applyVolumeClaimDefaults,
  'v1 PersistentVolume': policy.applyPersistentVolumeDefaults,
  'v1 LimitRange': policy.applyLimitRangeDefaults,
  'apps/v1 StatefulSet': workloads.applyStatefulSetDefaults,
  'apps/v1 DaemonSet': workloads.applyDaemonSetDefaults,
  'batch/v1 Job': workloads.applyJobDefaults,
  'batch/v1 CronJob': workloads.applyCronJobDefaults,
  'autoscaling/v1 HorizontalPodAutoscaler': workloads.applyAutoscalerV1Defaults,
  'autoscaling/v2 HorizontalPodAutoscaler': workloads.applyAutoscalerV2Defaults,
  'networking.k8s.io/v1 NetworkPolicy': policy.applyNetworkPolicyDefaults,
  'networking.k8s.io/v1 IngressClass': policy.applyIngressClassDefaults,
  'rbac.authorization.k8s.io/v1 RoleBinding': policy.applyRoleBindingDefaults,
  'rbac.authorization.k8s.io/v1 ClusterRoleBinding': policy.applyRoleBindingDefaults,
  'storage.k8s.io/v1 StorageClass': policy.applyStorageClassDefaults,
  'storage.k8s.io/v1 CSIDriver': policy.applyCsiDriverDefaults,
  'scheduling.k8s.io/v1 PriorityClass': policy.applyPriorityClassDefaults,
  'flowcontrol.apiserver.k8s.io/v1 FlowSchema': policy.applyFlowSchemaDefaults,
  'flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration': policy.applyPriorityLevelDefaults,
  'admissionregistration.k8s.io/v1 MutatingWebhookConfiguration': policy.applyMutatingWebhookDefaults,
  'admissionregistration.k8s.io/v1 ValidatingWebhookConfiguration': policy.applyWebhookDefaults,
  'admissionregistration.k8s.io/v1 MutatingAdmissionPolicy': policy.applyAdmissionPolicyDefaults,
  'admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy': policy.applyAdmissionPolicyDefaults,
  'admissionregistration.k8s.io/v1 MutatingAdmissionPolicyBinding': policy.applyPolicyBindingDefaults,
  'admissionregistration.k8s.io/v1 ValidatingAdmissionPolicyBinding': policy.applyPolicyBindingDefaults,
  'resource.k8s.io/v1 ResourceClaim': devices.applyResourceClaimDefaults,
  'resource.k8s.io/v1 ResourceClaimTemplate': devices.applyClaimTemplateDefaults,
};

/** Applies a kind's defaults to `object` in place. It never fails; validation reports what is wrong. */
export function applyDefaults(kind: ApiKind, object: KubeObject): void {
  if (kind.custom !== undefined) {
    kind.custom.applyDefaults(object);
    return;
  }
  addAlwaysSerializedFields(kind.typeName, object, 'structs');
  const write = DEFAULTS[`${kind.apiVersion} ${kind.kind}`] as Writer<KubeObject> | undefined;
  write?.(object);
  addAlwaysSerializedFields(kind.typeName, object);
}

function defaultDeployment(deployment: Deployment): void {
  const spec = deployment.spec;
  if (spec === undefined) return;
  spec.replicas ??= 1;
  spec.strategy ??= {};
  spec.strategy.type ??= 'RollingUpdate';
  if (spec.strategy.type === 'RollingUpdate') {
    spec.strategy.rollingUpdate ??= {};
    spec.strategy.rollingUpdate.maxUnavailable ??= '25%';
    spec.strategy.rollingUpdate.maxSurge ??= '25%';
  }
  spec.revisionHistoryLimit ??= 10;
  spec.progressDeadlineSeconds ??= 600;
  if (spec.template?.spec !== undefined) applyPodSpecDefaults(spec.template.spec, 'template');
}

function defaultReplicaSet(replicaSet: ReplicaSet): void {
  const spec = replicaSet.spec;
  if (spec === undefined) return;
  spec.replicas ??= 1;
  if (spec.template?.spec !== undefined) applyPodSpecDefaults(spec.template.spec, 'template');
}

function defaultService(service: Service): void {
  const spec = (service.spec ??= {});
  spec.type ??= 'ClusterIP';
  spec.sessionAffinity ??= 'None';
  if (spec.sessionAffinity === 'None') delete spec.sessionAffinityConfig;
  else {
    spec.sessionAffinityConfig ??= {};
    spec.sessionAffinityConfig.clientIP ??= {};
    spec.sessionAffinityConfig.clientIP.timeoutSeconds ??= 10_800;
  }
  for (const port of spec.ports ?? []) defaultServicePort(port);
  const external = spec.type === 'NodePort' || spec.type === 'LoadBalancer';
  if (external) spec.externalTrafficPolicy ??= 'Cluster';
  if (external || spec.type === 'ClusterIP') spec.internalTrafficPolicy ??= 'Cluster';
  if (spec.type === 'LoadBalancer') spec.allocateLoadBalancerNodePorts ??= true;
  // The registry sets IP families and addresses together (src/server/registry/services/cluster-ips.ts).
  if (spec.type !== 'ExternalName' && !spec.clusterIP && spec.clusterIPs?.[0] !== undefined)
    spec.clusterIP = spec.clusterIPs[0];
}

function defaultServicePort(port: ServicePort): void {
  port.protocol ??= 'TCP';
  if (port.targetPort === undefined || port.targetPort === 0 || port.targetPort === '') port.targetPort = port.port;
}

function defaultNamespace(namespace: Namespace): void {
  const name = namespace.metadata?.name;
  namespace.metadata ??= {};
  // Always overwrite the Namespace's name label, since namespace selectors rely on its value (KEP-2161).
  if (name !== undefined && name !== '') {
    namespace.metadata.labels = { ...namespace.metadata.labels, [NAMESPACE_NAME_LABEL]: name };
  }
  namespace.spec ??= {};
  namespace.status ??= {};
  namespace.status.phase ??= 'Active';
}

function defaultNode(node: Node): void {
  const spec = (node.spec ??= {});
  // podCIDR must be the first of podCIDRs. If they disagree, podCIDR wins, since it was set by a client that knows only
  // that field.
  if (spec.podCIDR && spec.podCIDRs?.[0] !== spec.podCIDR) spec.podCIDRs = [spec.podCIDR];
  else if (spec.podCIDRs?.[0]) spec.podCIDR = spec.podCIDRs[0];
  node.status ??= {};
  if (node.status.capacity !== undefined) node.status.allocatable ??= { ...node.status.capacity };
}

function defaultSecret(secret: Secret): void {
  secret.type ??= 'Opaque';
  if (secret.stringData === undefined) return;
  const encoder = new TextEncoder();
  // The object has no prototype, since a key may be `__proto__`.
  secret.data ??= Object.create(null) as Record<string, string>;
  for (const [key, text] of Object.entries(secret.stringData)) secret.data[key] = encoder.encode(text).toBase64();
  delete secret.stringData;
}

function defaultEndpoints(endpoints: Endpoints): void {
  for (const subset of endpoints.subsets ?? []) for (const port of subset.ports ?? []) port.protocol ??= 'TCP';
}

function defaultEndpointSlice(slice: EndpointSlice): void {
  for (const port of slice.ports ?? []) {
    port.name ??= '';
    port.protocol ??= 'TCP';
  }
}

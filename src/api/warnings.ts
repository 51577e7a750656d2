/**
 * Warnings about valid but discouraged fields, for `Warning` headers, which kubectl prints.
 * Source: Kubernetes 1.36 pkg/api/pod/warnings.go and WarningsOnCreate of pkg/registry/<group>/<kind>/strategy.go.
 */
import type { ApiKind } from './kind.ts';
import { dns1123LabelErrors } from './names.ts';
import type { KubeObject } from './object.ts';
import type { Container } from './objects/container.ts';
import type { DeviceClass, DeviceTaintRule, ResourceSlice } from './objects/devices.ts';
import type { PodSpec, PodTemplateSpec } from './objects/pod.ts';
import type { Service } from './objects/service.ts';
import { parseQuantity } from './quantity.ts';
import type { Ingress } from './objects/networking.ts';
import type { CronJob, Job } from './objects/jobs.ts';
import type { StatefulSet } from './objects/workloads.ts';
import { INGRESS_CLASS_ANNOTATION } from './well-known.ts';

/** The maximum number of warnings in one response. */
const WARNINGS_MAX = 20;
const INDEXED_COMPLETIONS = 100_000;
const INDEXED_PARALLELISM = 10_000;

type Warn = (text: string) => void;
type WarningCheck = (object: never, warn: Warn) => void;

interface Templated extends KubeObject {
  spec?: { template?: PodTemplateSpec };
}

/** The warning for workloads whose name is used in their Pods' names and host names. */
const POD_NAMES =
  'metadata.name: this is used in Pod names and hostnames, which can result in surprising behavior; a DNS label is recommended';
const HOSTNAME =
  "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS label is recommended";

function aboutName(object: KubeObject, text: string, warn: Warn): void {
  const problems = dns1123LabelErrors(object.metadata?.name ?? '');
  if (problems.length > 0) warn(`${text}: [${problems.join(' ')}]`);
}

function workload(object: Templated, warn: Warn): void {
  aboutName(object, POD_NAMES, warn);
  aboutPodSpec('spec.template.spec', object.spec?.template?.spec, warn);
}

const IGNORED_CSI_DRIVER_FIELDS: Readonly<Record<string, string>> = {
  tokenRequests: "the driver does not get the Pod's tokens",
  requiresRepublish: 'a volume is published once for each Pod',
  storageCapacity: 'the scheduler does not read CSIStorageCapacity objects',
  nodeAllocatableUpdatePeriodSeconds: "a node's limit of volumes is read only when the driver registers",
};

const API_SERVER_SIGNER = 'kubernetes.io/kube-apiserver-serving';

const WARNING_CHECKS: Record<string, WarningCheck> = {
  'v1 Pod': (object: KubeObject & { spec?: PodSpec }, warn) => {
    aboutName(object, HOSTNAME, warn);
    aboutPodSpec('spec', object.spec, warn);
  },
  'v1 PodTemplate': (object: { template?: PodTemplateSpec }, warn) =>
    aboutPodSpec('template.spec', object.template?.spec, warn),
  'v1 ReplicationController': workload,
  'v1 Service': ({ spec }: Service, warn) => {
    const at = spec?.ports?.findIndex(({ protocol }) => protocol === 'SCTP') ?? -1;
    if (at >= 0 && spec?.clusterIP !== 'None')
      warn(
        `spec.ports[${at}].protocol: SCTP is forwarded by nftables only, not by the userspace proxy of a node without root`,
      );
  },
  'apps/v1 Deployment': workload,
  'apps/v1 ReplicaSet': workload,
  'apps/v1 DaemonSet': (object: Templated, warn) =>
    aboutPodSpec('spec.template.spec', object.spec?.template?.spec, warn),
  'apps/v1 StatefulSet': (object: StatefulSet, warn) => {
    workload(object, warn);
    if ((object.spec?.revisionHistoryLimit ?? 0) < 0) {
      warn('spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended');
    }
  },
  'batch/v1 Job': (object: Job, warn) => {
    workload(object, warn);
    const { completionMode, completions = 0, parallelism = 0 } = object.spec ?? {};
    if (completionMode === 'Indexed' && completions > INDEXED_COMPLETIONS && parallelism > INDEXED_PARALLELISM) {
      warn(
        'In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail',
      );
    }
  },
  'batch/v1 CronJob': (object: CronJob, warn) => {
    aboutName(object, POD_NAMES, warn);
    aboutPodSpec('spec.jobTemplate.spec.template.spec', object.spec?.jobTemplate?.spec?.template?.spec, warn);
  },
  'resource.k8s.io/v1 DeviceClass': ({ spec }: DeviceClass, warn) => {
    if (spec?.extendedResourceName !== undefined)
      warn('spec.extendedResourceName: has no effect in this cluster; Pods get these devices only through claims');
  },
  'resource.k8s.io/v1 DeviceTaintRule': ({ spec }: DeviceTaintRule, warn) => {
    if (spec?.deviceSelector !== undefined && Object.keys(spec.deviceSelector).length === 0)
      warn('spec.deviceSelector: an empty selector taints all devices of all drivers; if that is meant, set all: true');
  },
  'resource.k8s.io/v1 ResourceSlice': ({ spec }: ResourceSlice, warn) => {
    for (const [index, device] of (spec?.devices ?? []).entries()) {
      const { allowMultipleAllocations, bindingConditions = [], attributes = {} } = device;
      const field = `spec.devices[${index}]`;
      if (allowMultipleAllocations === true)
        warn(
          `${field}.allowMultipleAllocations: has no effect in this cluster; the device goes to one claim at a time`,
        );
      if (bindingConditions.length > 0)
        warn(`${field}.bindingConditions: this cluster does not allocate such a device`);
      for (const [name, { ints, bools, strings, versions }] of Object.entries(attributes))
        if ((ints ?? bools ?? strings ?? versions) !== undefined)
          warn(
            `${field}.attributes[${name}]: in this cluster, constraints compare a list as a whole, not by its items`,
          );
    }
  },
  'storage.k8s.io/v1 CSIDriver': ({ spec = {} }: { spec?: Record<string, unknown> }, warn) => {
    for (const [field, effect] of Object.entries(IGNORED_CSI_DRIVER_FIELDS)) {
      const value = spec[field];
      if (Array.isArray(value) ? value.length > 0 : Boolean(value))
        warn(`spec.${field}: has no effect in this cluster; ${effect}`);
    }
  },
  'networking.k8s.io/v1 Ingress': (object: Ingress, warn) => {
    if (object.metadata?.annotations?.[INGRESS_CLASS_ANNOTATION] === undefined) return;
    warn(`annotation "kubernetes.io/ingress.class" is deprecated, please use 'spec.ingressClassName' instead`);
  },
};

const DEPRECATED: Readonly<Record<string, string>> = {
  'v1 ComponentStatus': 'v1 ComponentStatus is deprecated in v1.19+',
  'v1 Endpoints': 'v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice',
};

/** Returns the warning that is sent with every response about a deprecated kind. */
export function kindDeprecationWarning({ apiVersion, kind }: ApiKind): string | undefined {
  return DEPRECATED[`${apiVersion} ${kind}`];
}

/** Returns the warnings for a new object, or one whose spec has changed. */
export function objectWarnings(kind: ApiKind, object: KubeObject): string[] {
  const look = WARNING_CHECKS[`${kind.apiVersion} ${kind.kind}`] as
    | ((object: KubeObject, warn: Warn) => void)
    | undefined;
  const warnings: string[] = [];
  look?.(object, (text) => {
    if (warnings.length < WARNINGS_MAX) warnings.push(text);
  });
  return warnings;
}

const OLD_NODE_LABELS: Record<string, string> = {
  'beta.kubernetes.io/arch': 'deprecated since v1.14; use "kubernetes.io/arch" instead',
  'beta.kubernetes.io/os': 'deprecated since v1.14; use "kubernetes.io/os" instead',
  'failure-domain.beta.kubernetes.io/region': 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
  'failure-domain.beta.kubernetes.io/zone': 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
  'beta.kubernetes.io/instance-type': 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
};

function aboutPodSpec(field: string, spec: PodSpec | undefined, warn: Warn): void {
  for (const key of Object.keys(spec?.nodeSelector ?? {})) {
    if (Object.hasOwn(OLD_NODE_LABELS, key)) warn(`${field}.nodeSelector[${key}]: ${OLD_NODE_LABELS[key]}`);
  }
  for (const [index, volume] of (spec?.volumes ?? []).entries()) {
    if (
      volume.projected?.sources?.some(({ clusterTrustBundle }) => clusterTrustBundle?.signerName === API_SERVER_SIGNER)
    )
      warn(
        `${field}.volumes[${index}].projected: this cluster has no ClusterTrustBundle of ${API_SERVER_SIGNER}; use the ConfigMap kube-root-ca.crt`,
      );
    if (volume.gitRepo !== undefined) warn(`${field}.volumes[${index}].gitRepo: deprecated in v1.11`);
  }
  for (const group of ['initContainers', 'containers'] as const) {
    for (const [index, container] of (spec?.[group] ?? []).entries()) {
      aboutContainer(`${field}.${group}[${index}]`, container, warn);
    }
  }
}

/** Resources for which milli-units make no sense. A user who writes `100m` usually means `100Mi`. */
const WHOLE = ['memory', 'ephemeral-storage'];

function aboutContainer(field: string, container: Container, warn: Warn): void {
  for (const side of ['limits', 'requests'] as const) {
    for (const name of WHOLE) {
      const text = container.resources?.[side]?.[name];
      if (text === undefined || parseQuantity(text).nano % 1_000_000_000n === 0n) continue;
      const at = `${field}.resources.${side}[${name}]`;
      warn(`${at}: fractional byte value ${JSON.stringify(text)} is invalid, must be an integer`);
    }
  }
  const variables = new Set<string>();
  for (const [index, { name }] of (container.env ?? []).entries()) {
    if (variables.has(name)) {
      warn(
        `${field}.env[${index}]: hides previous definition of ${JSON.stringify(name)}, which may be dropped when using apply`,
      );
    }
    variables.add(name);
  }
  const ports = new Map<string, number>();
  for (const [index, { containerPort, protocol, hostPort = 0, hostIP = '' }] of (container.ports ?? []).entries()) {
    const port = `${containerPort}/${protocol ?? 'TCP'}/${hostPort}/${hostIP}`;
    const before = ports.get(port);
    if (before === undefined) ports.set(port, index);
    else warn(`${field}.ports[${index}]: duplicate port definition with ${field}.ports[${before}]`);
  }
}

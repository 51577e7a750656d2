/** Shorthands for the objects and targets of scenarios. The last argument is merged into the spec. */
import { API_VERSIONS, type Seen } from './cluster.ts';
import { isObservedPodFinished } from './nodes.ts';

export const HOLD = 'stories.example/hold';
export const ZONE = 'topology.kubernetes.io/zone';
export const HOST = 'kubernetes.io/hostname';

export type Fields = Record<string, unknown>;
export interface Manifest extends Fields {
  apiVersion?: string;
  kind: string;
  metadata: { name: string; namespace?: string };
  spec?: unknown;
}
/**
 * Fields for a Pod: `image`, `cpu`, `ports` and `container` apply to the container, `labels` to the metadata, and the
 * rest to the spec.
 */
export interface PodFields extends Fields {
  container?: Fields;
  labels?: Fields;
  nodeSelector?: Fields;
}
export interface WorkloadFields extends Fields {
  pod?: PodFields;
}
export type Test = (one: Seen) => unknown;
/** 'Kind/name', 'Kind' for all of a kind, or the first `count` objects that pass a test. */
export type Target = string | { kind: string; where: Test; count?: number | undefined };

export const object = (
  kind: string,
  name: string,
  rest: Fields & { metadata?: Fields | undefined } = {},
): Manifest => ({
  kind,
  ...rest,
  metadata: { name, ...rest.metadata },
});
export const withMeta = (one: Manifest, metadata: Fields): Manifest => ({
  ...one,
  metadata: { ...one.metadata, ...metadata },
});
export const app = (name: string) => ({ matchLabels: { app: name } });

export function template(name: string, { image = 'app:1', cpu, ports, container, labels, ...spec }: PodFields = {}) {
  const main = { name: 'main', image, ports, resources: cpu && { requests: { cpu } }, ...container };
  return {
    metadata: { labels: { app: name, ...labels } },
    spec: { containers: [main], ...spec, nodeSelector: { story: '~', ...spec.nodeSelector } },
  };
}

export const pod = (name: string, spec?: PodFields) => object('Pod', name, template(name, spec));

const workload =
  (kind: string, defaults?: Fields) =>
  (name: string, { pod: ofPod, ...spec }: WorkloadFields = {}) =>
    object(kind, name, { spec: { selector: app(name), template: template(name, ofPod), ...defaults, ...spec } });
export const deployment = workload('Deployment');
export const replicaSet = workload('ReplicaSet');
export const statefulSet = workload('StatefulSet', { serviceName: 'peers' });
export const daemonSet = workload('DaemonSet');

export const job = (name: string, { pod: ofPod, ...spec }: WorkloadFields = {}) =>
  object('Job', name, { spec: { template: template(name, { restartPolicy: 'Never', ...ofPod }), ...spec } });
export const cronJob = (name: string, { job: ofJob, ...spec }: Fields & { job?: WorkloadFields } = {}) =>
  object('CronJob', name, { spec: { schedule: '* * * * *', jobTemplate: { spec: job(name, ofJob).spec }, ...spec } });
export const service = (name: string, spec?: Fields) =>
  object('Service', name, { spec: { selector: { app: name }, ports: [{ port: 80 }], ...spec } });
export const budget = (name: string, spec: Fields) =>
  object('PodDisruptionBudget', name, { spec: { selector: app(name), ...spec } });
export const quota = (name: string, hard: Fields, spec?: Fields) =>
  object('ResourceQuota', name, { spec: { hard, ...spec } });
export const configMap = (name: string, metadata?: Fields) => object('ConfigMap', name, { metadata });
export const priority = (name: string, value: number, rest?: Fields) =>
  object('PriorityClass', name, { value, ...rest });

const STORAGE = { accessModes: ['ReadWriteOnce'], storageClassName: '~disk' };
export const storageClass = (name: string, rest?: Fields) =>
  object('StorageClass', name, { provisioner: 'kubernetes.io/no-provisioner', ...rest });
export const claim = (name: string, storage = '1Gi', spec?: Fields) =>
  object('PersistentVolumeClaim', name, { spec: { ...STORAGE, resources: { requests: { storage } }, ...spec } });
export const volume = (name: string, storage = '1Gi', spec?: Fields) =>
  object('PersistentVolume', name, {
    spec: { ...STORAGE, capacity: { storage }, nfs: { server: 'files.invalid', path: '/' }, ...spec },
  });
export const mounts = (claimName: string) => ({ volumes: [{ name: 'data', persistentVolumeClaim: { claimName } }] });

export function owner(target: string, rest?: Fields): Fields {
  const [kind = '', name] = target.split('/');
  return { apiVersion: API_VERSIONS[kind], kind, name, uid: `uid of ${target}`, ...rest };
}
export const rolling = (maxSurge: number | string, maxUnavailable: number | string) => ({
  type: 'RollingUpdate',
  rollingUpdate: { maxSurge, maxUnavailable },
});
export const taint = (key: string, effect: string, value?: string) => ({ key, effect, value });
export const nodesWith = (key: string, ...values: string[]) => ({
  nodeSelectorTerms: [{ matchExpressions: [{ key, operator: 'In', values }] }],
});
export const spread = (name: string, topologyKey: string, rest?: Fields) => ({
  topologySpreadConstraints: [
    { maxSkew: 1, topologyKey, whenUnsatisfiable: 'DoNotSchedule', labelSelector: app(name), ...rest },
  ],
});

export const exists: Test = () => true;
/** Selects the Pods that have not finished and are not being deleted, oldest first. */
export const pods = (where = exists, count?: number): Target => ({
  kind: 'Pod',
  where: (one) => !isObservedPodFinished(one) && !one.metadata.deletionTimestamp && where(one),
  count,
});
export const onePod = (where?: Test) => pods(where, 1);
export const on =
  (letter: string): Test =>
  (one) =>
    one.spec?.nodeName?.endsWith(`-${letter}`);
export const indexOf = (one: Seen) => Number(one.metadata.annotations?.['batch.kubernetes.io/job-completion-index']);
export const atIndex = (...indexes: number[]) => pods((one) => indexes.includes(indexOf(one)));

export function definition(kind: string, group: string, version?: Fields): Manifest {
  const plural = `${kind.toLowerCase()}s`;
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  const versions = [{ name: 'v1', served: true, storage: true, schema, ...version }];
  const spec = { group, scope: 'Namespaced', names: { kind, plural }, versions };
  return object('CustomResourceDefinition', `${plural}.${group}`, { apiVersion: 'apiextensions.k8s.io/v1', spec });
}

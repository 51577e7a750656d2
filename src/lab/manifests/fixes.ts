/**
 * The catalogue of manifest changes, such as a second replica, that help a service survive the default faults, and the
 * advice where none does. Pure.
 * Read next: src/lab/application/service/fix-search.ts (tries them).
 */
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ClusterFaultKind } from '#src/base/fault-request.ts';
import type { ApplicationWorkload } from './workloads.ts';

const DRAIN_SECONDS = 5;
/** Those of PostgreSQL, MySQL, Redis, MongoDB, memcached, Elasticsearch, AMQP, MQTT, NATS, Kafka, etcd, Cassandra, SQL Server and CouchDB. */
const STORE_PORTS = [5432, 3306, 6379, 27_017, 11_211, 9200, 5672, 1883, 4222, 9092, 2379, 9042, 1433, 5984];
const STOPS: ClusterFaultKind[] = ['delete', 'rollout', 'drain'];
const LOSSES: ClusterFaultKind[] = ['delete', 'kill', 'pause', 'power', 'drain', 'lose'];

type Workload = ApplicationWorkload & { object: NonNullable<ApplicationWorkload['object']> };

export interface ServiceFix {
  /** The kinds of faults against which it may help. */
  against: readonly ClusterFaultKind[];
  /** Returns parts of objects; nothing if the workload has the fix already, or cannot take it. */
  patchOf(workload: Workload): KubeObject[];
  sentence: string;
}

const podSpecOf = ({ object, pods }: ApplicationWorkload): Pod['spec'] =>
  object?.spec?.template?.spec ?? pods?.[0]?.spec;

const partOf = (
  { apiVersion, kind }: KubeObject,
  { name, namespace }: Pick<Workload, 'name' | 'namespace'>,
  spec: object,
) => ({ apiVersion, kind, metadata: { name, namespace }, spec }) as KubeObject;

/** A ReplicaSet or ReplicationController does not roll out a new template. */
const templatePart = (workload: Workload, spec: object): KubeObject[] =>
  workload.kind.startsWith('replica') ? [] : [partOf(workload.object, workload, { template: { spec } })];

const containersPart = (workload: Workload, containers: readonly object[]): KubeObject[] =>
  containers.length === 0 ? [] : templatePart(workload, { containers });

/** Returns the port at which a Service reaches a container. One that no container declares is taken to be the first one's. */
function servedPortOf(workload: Workload, container: Container): number | string | undefined {
  const all = podSpecOf(workload)?.containers ?? [];
  const declares = (one: Container, port: number | string): boolean =>
    one.ports?.some(({ name, containerPort }) => port === name || port === containerPort) === true;
  return workload.servedPorts?.find((port) => (all.find((one) => declares(one, port)) ?? all[0]) === container);
}

/** Two replicas of such a program would pass every fault, and have different data. */
export function keepsOwnData(workload: ApplicationWorkload): boolean {
  const { volumes = [], containers = [] } = podSpecOf(workload) ?? {};
  const ports = [
    ...containers.flatMap((one) => one.ports?.map(({ containerPort }) => containerPort) ?? []),
    ...(workload.servedPorts ?? []),
  ];
  return (
    workload.kind === 'statefulset' ||
    volumes.some((one) => one.persistentVolumeClaim ?? one.ephemeral ?? one.hostPath) ||
    ports.some((port) => STORE_PORTS.includes(Number(port)))
  );
}

export const SECOND_REPLICA: ServiceFix = {
  against: LOSSES,
  sentence:
    'a second replica, which serves while the first is away; right only if a Pod keeps no data or sessions of its own',
  patchOf(workload) {
    const { kind, replicas, autoscaler, namespace } = workload;
    if (replicas !== 1 || kind === 'daemonset' || keepsOwnData(workload)) return [];
    const scaler = { apiVersion: 'autoscaling/v2', kind: 'HorizontalPodAutoscaler' } as KubeObject;
    return autoscaler === undefined
      ? [partOf(workload.object, workload, { replicas: 2 })]
      : [partOf(scaler, { name: autoscaler, namespace }, { minReplicas: 2 })];
  },
};

/** In the order in which they are tried. A later one may need an earlier one. */
export const SERVICE_FIXES: readonly ServiceFix[] = [
  SECOND_REPLICA,
  {
    against: ['drain', 'lose', 'power'],
    sentence: 'a spread constraint, so that the replicas are not all on one node',
    patchOf(workload) {
      const { topologySpreadConstraints, affinity } = podSpecOf(workload) ?? {};
      if (
        workload.replicas < 2 ||
        workload.kind !== 'deployment' ||
        (topologySpreadConstraints ?? affinity?.podAntiAffinity)
      )
        return [];
      const constraint = {
        topologyKey: 'kubernetes.io/hostname',
        maxSkew: 1,
        whenUnsatisfiable: 'DoNotSchedule',
        // Otherwise a node that is drained would count as an empty one, and the old Pods of a rollout as new ones.
        nodeTaintsPolicy: 'Honor',
        matchLabelKeys: ['pod-template-hash'],
        labelSelector: workload.object.spec?.selector,
      };
      return templatePart(workload, { topologySpreadConstraints: [constraint] });
    },
  },
  {
    against: ['drain'],
    sentence: 'a disruption budget, so that a drain takes one Pod at a time',
    patchOf(workload) {
      const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget' } as KubeObject;
      const selector = workload.object.spec?.selector;
      if (workload.replicas < 2 || workload.hasBudget || !['deployment', 'statefulset'].includes(workload.kind))
        return [];
      return [partOf(budget, workload, { maxUnavailable: 1, selector })];
    },
  },
  {
    against: STOPS,
    sentence: `a preStop sleep of ${DRAIN_SECONDS} s, so that a Pod serves until it has left its Service`,
    patchOf: (workload) =>
      containersPart(
        workload,
        (podSpecOf(workload)?.containers ?? [])
          .filter((one) => one.lifecycle?.preStop === undefined && servedPortOf(workload, one) !== undefined)
          .map(({ name }) => ({ name, lifecycle: { preStop: { sleep: { seconds: DRAIN_SECONDS } } } })),
      ),
  },
  {
    against: [...STOPS, 'kill', 'power'],
    sentence: 'a readiness probe, so that a Pod gets requests only when it listens',
    patchOf: (workload) =>
      containersPart(
        workload,
        (podSpecOf(workload)?.containers ?? []).flatMap((one) => {
          const port = one.readinessProbe === undefined ? servedPortOf(workload, one) : undefined;
          return port === undefined
            ? []
            : { name: one.name, readinessProbe: { tcpSocket: { port }, periodSeconds: 2 } };
        }),
      ),
  },
];

/** An operator would undo a patch of what it owns. */
export const takesFixes = (workload: ApplicationWorkload): workload is Workload =>
  workload.object !== undefined && controllerOf(workload.object) === undefined;

/** Says what is needed against faults that no fix has mended. */
export function adviseOn(workload: ApplicationWorkload, kinds: readonly ClusterFaultKind[]): string {
  if (!kinds.some((kind) => kind === 'rollout' || LOSSES.includes(kind)))
    return 'no manifest helps: the programs that call it need a short timeout, and a retry or a fallback';
  if (keepsOwnData(workload))
    return workload.replicas > 1
      ? "it keeps its own data: its failover must be quicker, or its clients must retry at another member; if such an outage is fine, set 'expect'"
      : "it keeps its own data, so a second replica is no fix: it needs replication with a failover, or its clients a fallback; if such an outage is fine, set 'accept'";
  if (workload.kind === 'pod') return 'nothing replaces a bare Pod: put it into a Deployment with two replicas';
  if (!takesFixes(workload))
    return 'an operator owns it: give it two replicas and a readiness probe in the custom resource';
  if (workload.object.spec?.strategy?.type === 'Recreate' && kinds.includes('rollout'))
    return 'the strategy Recreate stops all Pods first: use RollingUpdate, if two versions may run side by side';
  if (workload.kind === 'daemonset') return 'it has one Pod on each node: raise application.nodes to 2';
  if (kinds.every((kind) => kind === 'pause' || kind === 'slow-link'))
    return 'those that call it stay with a frozen Pod, as over one gRPC connection: they need a timeout, and a retry at another Pod, which a headless Service offers';
  return 'the program must finish its open requests after SIGTERM, and those that call it must connect again after an error';
}

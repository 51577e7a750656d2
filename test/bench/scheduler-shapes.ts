/**
 * The workloads of Kubernetes' scheduler_perf, under the same names. Each has nodes, pre-existing Pods, measured Pods
 * and the published minimum in Pods per second.
 */
import type { Node } from '#src/api/objects/node.ts';
import type { PodAffinityTerm } from '#src/api/objects/placement.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';

export interface SchedulerShape {
  name: string;
  /** The Pods per second that kube-scheduler must reach in its own tests, or undefined if none is published. */
  floor: number | undefined;
  nodes: number;
  before: { count: number; make: (index: number) => Pod };
  measured: { count: number; make: (index: number) => Pod };
  /** Adds one unschedulable Pod for every this many measured Pods. */
  unfitEvery?: number;
  /** Adds and removes one node for every this many measured Pods. */
  nodeEvery?: number;
}

const ZONES = 3;
const HOSTNAME = 'kubernetes.io/hostname';
const ZONE = 'topology.kubernetes.io/zone';

export function benchNode(index: number): Node {
  const name = `node-${index}`;
  const resources = { cpu: '4', memory: '32Gi', pods: '110' };
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name, labels: { [HOSTNAME]: name, [ZONE]: `zone-${index % ZONES}` } },
    status: { capacity: resources, allocatable: resources },
  };
}

interface Wish {
  labels?: Record<string, string>;
  namespace?: string;
  requests?: Record<string, string>;
  spec?: Partial<PodSpec>;
}

let made = 0;

export function benchPod({ labels = {}, namespace = 'default', requests, spec = {} }: Wish = {}): Pod {
  made += 1;
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: `pod-${made}`, namespace, uid: `uid-${made}`, labels },
    spec: {
      containers: [
        { name: 'pause', image: 'pause', resources: { requests: requests ?? { cpu: '100m', memory: '500Mi' } } },
      ],
      ...spec,
    },
  };
}

const plain = () => benchPod();
const near = (color: string, topologyKey: string): PodAffinityTerm => ({
  labelSelector: { matchLabels: { color } },
  topologyKey,
  namespaces: ['sched-1', 'sched-0'],
});
const colored =
  (color: string, spec: Partial<PodSpec>, namespace = 'sched-1') =>
  () =>
    benchPod({ labels: { color }, namespace, spec });
const required = 'requiredDuringSchedulingIgnoredDuringExecution';
const preferred = 'preferredDuringSchedulingIgnoredDuringExecution';

const apart = colored('green', { affinity: { podAntiAffinity: { [required]: [near('green', HOSTNAME)] } } });
const together = colored('blue', { affinity: { podAffinity: { [required]: [near('blue', ZONE)] } } });
const wish = [{ weight: 1, podAffinityTerm: near('red', HOSTNAME) }];
const rather = colored('red', { affinity: { podAffinity: { [preferred]: wish } } });
const ratherNot = colored('red', { affinity: { podAntiAffinity: { [preferred]: wish } } });
const everywhere = {
  labelSelector: { matchLabels: { color: 'green' } },
  topologyKey: HOSTNAME,
  namespaceSelector: { matchLabels: { team: 'devops' } },
};
const apartInTeam = (index: number) =>
  colored('green', { affinity: { podAntiAffinity: { [required]: [everywhere] } } }, `team-${index % 100}`)();
const inZones = () =>
  benchPod({
    spec: {
      affinity: {
        nodeAffinity: {
          [required]: {
            nodeSelectorTerms: [{ matchExpressions: [{ key: ZONE, operator: 'In', values: ['zone-0', 'zone-1'] }] }],
          },
        },
      },
    },
  });
const onNode = (index: number) =>
  benchPod({
    spec: {
      affinity: {
        nodeAffinity: {
          [required]: {
            nodeSelectorTerms: [
              { matchFields: [{ key: 'metadata.name', operator: 'In', values: [`node-${index % 15_000}`] }] },
            ],
          },
        },
      },
    },
  });
const spreading = colored(
  'blue',
  {
    topologySpreadConstraints: [
      {
        maxSkew: 5,
        topologyKey: ZONE,
        whenUnsatisfiable: 'DoNotSchedule',
        labelSelector: { matchLabels: { color: 'blue' } },
      },
    ],
  },
  'default',
);
const low = () => benchPod({ requests: { cpu: '900m', memory: '500Mi' }, spec: { priority: 0 } });
const high = () => benchPod({ requests: { cpu: '3000m', memory: '500Mi' }, spec: { priority: 10 } });

const shape = (
  name: string,
  floor: number | undefined,
  [nodes, before, measured]: [number, number, number],
  make: (index: number) => Pod,
  more: Partial<SchedulerShape> & { there?: (index: number) => Pod } = {},
): SchedulerShape => {
  const { there = make, ...rest } = more;
  const shaped = { name, floor, nodes, before: { count: before, make: there }, measured: { count: measured, make } };
  return { ...shaped, ...rest };
};

export const SCHEDULER_SHAPES: readonly SchedulerShape[] = [
  shape('SchedulingBasic, 10,000 Pods', 680, [5_000, 1_000, 10_000], plain),
  shape('SchedulingBasic, 50,000 Pods', 810, [5_000, 1_000, 50_000], plain),
  shape('SchedulingDaemonset', 1_100, [15_000, 0, 30_000], onNode),
  shape('PreemptionAsync', 570, [5_000, 20_000, 5_000], high, { there: low }),
  shape('Unschedulable', 590, [5_000, 200, 10_000], plain, { unfitEvery: 50 }),
  shape('SchedulingWithMixedChurn', 710, [5_000, 0, 10_000], plain, { unfitEvery: 700, nodeEvery: 700 }),
  shape('SchedulingNodeAffinity', 220, [5_000, 5_000, 10_000], inZones),
  shape('SchedulingPreferredPodAffinity', 90, [5_000, 5_000, 5_000], rather),
  shape('SchedulingPreferredPodAntiAffinity', 90, [5_000, 5_000, 5_000], ratherNot),
  shape('SchedulingPodAntiAffinity', 60, [5_000, 1_000, 1_000], apart),
  shape('SchedulingPodAffinity', 35, [5_000, 5_000, 5_000], together),
  shape('SchedulingRequiredPodAntiAffinityWithNSSelector', 24, [5_000, 4_000, 1_000], apartInTeam),
  shape('TopologySpreading', undefined, [5_000, 5_000, 5_000], spreading),
];

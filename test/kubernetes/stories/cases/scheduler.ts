/** Scenarios for scheduling, preemption, and the scheduler's messages about Pods that do not fit. */
import {
  app,
  budget,
  daemonSet,
  deployment,
  HOST,
  nodesWith,
  object,
  pod,
  priority,
  rolling,
  spread,
  statefulSet,
  taint,
  template,
  ZONE,
  type Fields,
  type PodFields,
} from '../make.ts';
import type { Steps, Stories } from '../steps.ts';

const ZONES = { a: { zone: 'north' }, b: { zone: 'south' }, c: { zone: 'west' } };
const REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution';
const PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution';
const near = (name: string, topologyKey: string, rest?: PodFields) => ({
  podAffinity: { [REQUIRED]: [{ labelSelector: app(name), topologyKey, ...rest }] },
});
const apart = (name: string, topologyKey: string, rest?: PodFields) => ({
  podAntiAffinity: { [REQUIRED]: [{ labelSelector: app(name), topologyKey, ...rest }] },
});
const classes = (s: Steps) => s.create(priority('~low', 1), priority('~middle', 5), priority('~high', 10));
const ranked = (name: string, rank: string, cpu: string, rest?: PodFields) =>
  pod(name, { priorityClassName: `~${rank}`, cpu, ...rest });

export const scheduler: Stories = {
  'scheduler-reasons-of-resources': {
    alone: true,
    nodes: {
      a: { capacity: { cpu: '1' } },
      b: { capacity: { memory: '1Gi' } },
      c: { taints: [taint('gpu', 'NoSchedule', 'yes')] },
      d: { capacity: { pods: '0' } },
    },
    async play(s) {
      const asks = (name: string, limits: Fields) => pod(name, { container: { resources: { limits } } });
      await s.create(
        asks('big', { cpu: '2', memory: '2Gi' }),
        asks('gpu', { 'stories.example/gpu': '1' }),
        asks('disk', { 'ephemeral-storage': '1Ti' }),
      );
      await s.create(pod('picky', { nodeSelector: { disk: 'none' } }));
      await s.look('nothing fits');
    },
  },
  'scheduler-reasons-of-a-daemon': {
    alone: true,
    nodes: { a: { capacity: { cpu: '1' } }, b: { capacity: { cpu: '3' } } },
    async play(s) {
      await s.create(pod('filler', { nodeName: '~b', cpu: '2' }), daemonSet('agent', { pod: { cpu: '2' } }));
      await s.look('too small, and too full');
    },
  },
  'scheduler-reasons-of-preemption': {
    alone: true,
    async play(s) {
      await classes(s);
      await s.create(
        priority('~polite', 20, { preemptionPolicy: 'Never' }),
        ranked('big', 'middle', '3'),
        ranked('small', 'low', '1'),
      );
      await s.settle();
      await s.create(ranked('polite', 'polite', '2'), ranked('equal', 'middle', '2'), ranked('huge', 'high', '9'));
      await s.look('nobody is preempted');
    },
  },
  'scheduler-gates': {
    nodes: { a: {}, b: {} },
    async play(s) {
      await s.create(
        pod('gated', { schedulingGates: [{ name: 'stories.example/one' }, { name: 'stories.example/two' }] }),
        pod('foreign', { schedulerName: 'other' }),
      );
      await s.look('gated');
      await s.patch('Pod/gated', {
        spec: { schedulingGates: [{ name: 'stories.example/two' }], nodeSelector: { [HOST]: '~b' } },
      });
      await s.look('one gate left');
      await s.patch('Pod/gated', { spec: { schedulingGates: null } });
      await s.look('placed');
    },
  },
  'scheduler-tries-again': {
    async play(s) {
      await s.create(pod('filler', { cpu: '4', restartPolicy: 'Never' }));
      await s.settle();
      await s.create(
        pod('room', { cpu: '1' }),
        pod('label', { nodeSelector: { disk: 'ssd' } }),
        pod('friend', { affinity: near('later', HOST) }),
      );
      await s.create(pod('device', { container: { resources: { limits: { 'stories.example/gpu': '1' } } } }));
      await s.look('four wait');
      s.setPods('Pod/filler', 'exit:0');
      await s.look('room');
      await s.patch('Node/~a', { metadata: { labels: { disk: 'ssd' } } });
      await s.look('a label');
      await s.create(pod('later'));
      await s.look('a friend');
      await s.patch(
        'Node/~a',
        { status: { capacity: { 'stories.example/gpu': '1' }, allocatable: { 'stories.example/gpu': '1' } } },
        'status',
      );
      await s.look('a device');
    },
  },
  'scheduler-node-affinity': {
    nodes: {
      a: { labels: { cores: '2' } },
      b: { labels: { cores: '8', spot: 'yes' } },
      c: { labels: { cores: '16' }, taints: [taint('dear', 'PreferNoSchedule')] },
    },
    async play(s) {
      const needs = (name: string, ...matchExpressions: Fields[]) =>
        pod(name, { affinity: { nodeAffinity: { [REQUIRED]: { nodeSelectorTerms: [{ matchExpressions }] } } } });
      const many = { key: 'cores', operator: 'Gt', values: ['4'] };
      await s.create(
        needs('many', many),
        needs('steady', many, { key: 'spot', operator: 'DoesNotExist' }),
        needs('few', { key: 'cores', operator: 'Lt', values: ['4'] }),
      );
      await s.create(
        pod('wishes', {
          affinity: {
            nodeAffinity: { [PREFERRED]: [{ weight: 9, preference: nodesWith('spot', 'yes').nodeSelectorTerms[0] }] },
          },
        }),
      );
      await s.look('placed');
    },
  },
  'scheduler-anti-affinity-rollout': {
    nodes: { a: {}, b: {} },
    anyNode: HOST,
    async play(s) {
      await s.create(deployment('web', { replicas: 2, pod: { affinity: apart('web', HOST) } }));
      await s.look('one on each');
      await s.setImage('Deployment/web', 'app:2');
      await s.look('no room for the surge');
      await s.patch('Deployment/web', { spec: { strategy: rolling(0, 1) } });
      await s.wait(8);
      await s.look('without a surge');
    },
  },
  'scheduler-affinity-across-namespaces': {
    nodes: ZONES,
    async play(s) {
      await s.create(object('Namespace', '~other', { metadata: { labels: { team: '~' } } }));
      await s.settle();
      await s.create(
        object('Pod', 'cache', {
          spec: template('cache', { nodeName: '~c' }).spec,
          metadata: { namespace: '~other', labels: { app: 'cache' } },
        }),
      );
      await s.create(
        pod('here', { affinity: near('cache', ZONE) }),
        pod('there', { affinity: near('cache', ZONE, { namespaceSelector: { matchLabels: { team: '~' } } }) }),
      );
      await s.look('only one finds it');
    },
  },
  'scheduler-spread-min-domains': {
    nodes: { a: { zone: 'north' }, b: { zone: 'south' } },
    anyNode: ZONE,
    async play(s) {
      await s.create(deployment('web', { replicas: 5, pod: spread('web', ZONE, { minDomains: 3 }) }));
      await s.look('two zones');
      await s.addNode('c', { zone: 'west' });
      await s.wait(8);
      await s.look('three');
    },
  },
  'scheduler-spread-match-label-keys': {
    from: 'kubernetes/kubernetes#98215',
    nodes: ZONES,
    anyNode: ZONE,
    async play(s) {
      await s.create(
        deployment('web', { replicas: 6, pod: spread('web', ZONE, { matchLabelKeys: ['pod-template-hash'] }) }),
      );
      await s.look('even');
      await s.setImage('Deployment/web', 'app:2');
      await s.look('even after a rollout');
    },
  },
  'scheduler-spreads-by-default': {
    nodes: ZONES,
    anyNode: HOST,
    async play(s) {
      await s.create(statefulSet('db', { replicas: 6, pod: { cpu: '100m' } }));
      await s.look('two on each');
    },
  },
  'scheduler-prefers-empty-node': {
    nodes: { a: {}, b: {}, c: { capacity: { cpu: '16', memory: '32Gi' } } },
    async play(s) {
      const sized = (name: string, cpu: string, memory: string, rest?: PodFields) =>
        pod(name, { container: { resources: { requests: { cpu, memory } } }, ...rest });
      await s.create(
        sized('on-a', '1', '1Gi', { nodeName: '~a' }),
        sized('on-b', '2', '5Gi', { nodeName: '~b' }),
        sized('on-c', '13', '26Gi', { nodeName: '~c' }),
      );
      await s.settle();
      await s.create(sized('new', '500m', '1Gi'));
      await s.look('placed');
    },
  },
  'scheduler-init-containers-and-sidecars': {
    async play(s) {
      const extra = (name: string, cpu: string, restartPolicy?: string) => ({
        name,
        image: 'app:1',
        resources: { requests: { cpu } },
        restartPolicy,
      });
      await s.create(
        pod('too-large', { cpu: '1', initContainers: [extra('side', '2', 'Always'), extra('init', '3')] }),
      );
      await s.create(pod('fits', { cpu: '1', initContainers: [extra('init', '3'), extra('side', '2', 'Always')] }));
      await s.settle();
      await s.create(pod('whole', { resources: { requests: { cpu: '1500m' } } }), pod('rest', { cpu: '1' }));
      await s.look('two of four');
    },
  },
  'scheduler-priority-order': {
    nodes: { a: { unschedulable: true } },
    async play(s) {
      await classes(s);
      await s.create(ranked('low', 'low', '3'), ranked('high', 'high', '3'), ranked('middle', 'middle', '3'));
      await s.wait(12);
      await s.patch('Node/~a', { spec: { unschedulable: false } });
      await s.look('the most important');
    },
  },
  'preemption-fewest-victims': {
    async play(s) {
      await classes(s);
      await s.create(ranked('small', 'low', '1'), ranked('large', 'low', '2'), ranked('dear', 'middle', '1'));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.create(ranked('urgent', 'high', '2'));
      await s.look('nominated');
      await s.create(ranked('sneak', 'low', '2'));
      s.tellNodes({ holdsDeletions: false });
      await s.wait(5);
      await s.look('placed');
    },
  },
  'preemption-respects-budget': {
    nodes: { a: {}, b: {} },
    async play(s) {
      await classes(s);
      await s.create(
        ranked('guarded', 'low', '4', { nodeName: '~a' }),
        ranked('free', 'middle', '4', { nodeName: '~b' }),
        budget('guarded', { minAvailable: 1 }),
      );
      await s.settle();
      await s.create(ranked('first', 'high', '4'));
      await s.look('the dearer Pod goes');
      await s.create(ranked('second', 'high', '4'));
      await s.look('then the budget is broken');
    },
  },
  'preemption-for-port-and-anti-affinity': {
    async play(s) {
      const ports = [{ containerPort: 80, hostPort: 80 }];
      await classes(s);
      await s.create(
        ranked('port', 'low', '1', { ports }),
        ranked('rival', 'low', '1'),
        ranked('bystander', 'low', '1'),
      );
      await s.settle();
      await s.create(ranked('urgent', 'high', '1', { ports, affinity: apart('rival', HOST) }));
      await s.look('two victims');
    },
  },
  'preemption-nomination-is-lost': {
    async play(s) {
      await classes(s);
      await s.create(ranked('victim', 'low', '4'));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.create(ranked('first', 'middle', '4'));
      await s.look('nominated');
      await s.create(ranked('second', 'high', '4'));
      await s.look('a more important one');
      s.tellNodes({ holdsDeletions: false });
      await s.wait(5);
      await s.look('placed');
    },
  },
  'scheduler-toleration-is-added': {
    nodes: { a: { taints: [taint('gpu', 'NoSchedule')] } },
    async play(s) {
      const tolerations = ['not-ready', 'unreachable'].map((key) => ({
        key: `node.kubernetes.io/${key}`,
        operator: 'Exists',
      }));
      await s.create(pod('guest', { tolerations }));
      await s.look('waits');
      await s.patch('Pod/guest', { spec: { tolerations: [...tolerations, { key: 'gpu', operator: 'Exists' }] } });
      await s.look('placed');
    },
  },
  'scheduler-host-ports': {
    async play(s) {
      const holds = (name: string, rest?: PodFields) =>
        pod(name, { ports: [{ containerPort: 53, hostPort: 53, ...rest }] });
      await s.create(holds('first', { hostIP: '192.0.2.1' }));
      await s.settle();
      await s.create(
        holds('other-address', { hostIP: '192.0.2.2' }),
        holds('udp', { protocol: 'UDP' }),
        holds('all-addresses'),
      );
      await s.create(pod('host', { hostNetwork: true, ports: [{ containerPort: 53 }] }));
      await s.look('three of five');
    },
  },
  'scheduler-soft-rules': {
    nodes: { a: { zone: 'north' }, b: { zone: 'north' }, c: { zone: 'south' } },
    anyNode: ZONE,
    async play(s) {
      await s.create(
        statefulSet('db', { replicas: 4, pod: spread('db', ZONE, { whenUnsatisfiable: 'ScheduleAnyway' }) }),
      );
      await s.look('spread if possible');
      const affinity = {
        podAntiAffinity: {
          [PREFERRED]: [{ weight: 100, podAffinityTerm: { labelSelector: app('cache'), topologyKey: ZONE } }],
        },
      };
      await s.create(statefulSet('cache', { replicas: 2, pod: { affinity } }));
      await s.look('apart if possible');
    },
  },
  'preemption-while-others-end': {
    async play(s) {
      await classes(s);
      await s.create(ranked('leaving', 'middle', '2'), ranked('staying', 'low', '2'));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.delete('Pod/leaving');
      await s.create(ranked('urgent', 'high', '2'));
      await s.look('a Pod is ending anyway');
    },
  },
};

/** Scenarios for EndpointSlices, Endpoints and PodDisruptionBudgets. */
import {
  app,
  budget,
  daemonSet,
  deployment,
  HOLD,
  job,
  object,
  onePod,
  owner,
  pod,
  pods,
  service,
  statefulSet,
  withMeta,
  type PodFields,
} from '../make.ts';
import type { Stories } from '../steps.ts';

const WEB = 'Service/web';
const member = (name: string, spec?: PodFields) => pod(name, { labels: { app: 'web' }, ...spec });
const ZONES = { a: { zone: 'north' }, b: { zone: 'south' } };
const byHand = (ip: string) =>
  object('Endpoints', 'web', { subsets: [{ addresses: [{ ip }], ports: [{ port: 80 }] }] });

export const services: Stories = {
  'endpoints-of-sctp-and-a-held-service': {
    async play(s) {
      const ports = ['SCTP', 'TCP'].map((protocol) => ({ name: protocol.toLowerCase(), port: 3868, protocol }));
      await s.create(withMeta(service('web', { ports }), { finalizers: [HOLD] }), member('one'), member('two'));
      await s.look('both protocols');
      await s.delete(WEB);
      await s.patch(WEB, { spec: { ports: ports.slice(0, 1) } });
      s.setPods('Pod/one', 'unready');
      await s.look('changed while it is held');
      await s.patch(WEB, { metadata: { finalizers: null } });
      await s.look('released');
    },
  },
  'endpoints-states-of-pods': {
    async play(s) {
      await s.create(service('web'));
      await s.look('no Pods');
      await s.create(member('ready'), member('unready', { image: 'unready' }), member('pulling', { image: 'nopull' }));
      await s.create(member('done', { image: 'exit:0', restartPolicy: 'Never' }));
      await s.look('four Pods');
      await s.patch(WEB, { spec: { publishNotReadyAddresses: true } });
      await s.look('all published');
    },
  },
  'endpoints-terminating': {
    from: 'kubernetes/kubernetes#89056, #116991',
    async play(s) {
      await s.create(
        service('web'),
        service('all', { selector: { app: 'web' }, publishNotReadyAddresses: true }),
        member('one'),
        member('two'),
      );
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.delete('Pod/one');
      await s.look('terminating and serving');
      s.setPods('Pod/one', 'unready');
      await s.look('no longer serving');
    },
  },
  'endpoints-named-ports': {
    async play(s) {
      const ports = [
        { name: 'http', port: 80, targetPort: 'http', appProtocol: 'http' },
        { name: 'dns', port: 53, protocol: 'UDP', targetPort: 'dns' },
      ];
      await s.create(
        service('web', { ports }),
        member('old', { ports: [{ name: 'http', containerPort: 8080 }] }),
        member('none'),
      );
      await s.create(
        member('new', {
          ports: [
            { name: 'http', containerPort: 9090 },
            { name: 'dns', containerPort: 53, protocol: 'UDP' },
          ],
        }),
      );
      await s.look('three sets of ports');
      await s.patch(WEB, { spec: { ports: [{ name: 'http', port: 80, targetPort: 81 }] } });
      await s.look('one');
    },
  },
  'endpoints-traffic-distribution': {
    nodes: ZONES,
    async play(s) {
      await s.create(service('web', { trafficDistribution: 'PreferClose' }));
      await s.create(
        member('one', { nodeName: '~a' }),
        member('two', { nodeName: '~b' }),
        member('unready', { nodeName: '~b', image: 'unready' }),
      );
      await s.look('by zone');
      for (const trafficDistribution of ['PreferSameNode', null]) {
        await s.patch(WEB, { spec: { trafficDistribution } });
        await s.look(String(trafficDistribution));
      }
    },
  },
  'endpoints-selector-removed': {
    from: 'kubernetes/kubernetes#91072, #105987',
    async play(s) {
      await s.create(service('web'), member('one'));
      await s.settle();
      await s.patch(WEB, { spec: { selector: null } });
      await s.look('no selector');
      await s.patch(WEB, { spec: { selector: { app: 'web' } } });
      await s.look('selector again');
    },
  },
  'endpoints-mirrored': {
    async play(s) {
      await s.create(
        service('web', { selector: undefined }),
        withMeta(byHand('192.0.2.1'), { labels: { team: 'red' }, annotations: { note: 'x' } }),
      );
      await s.look('mirrored');
      await s.patch('Endpoints/web', {
        subsets: [
          { addresses: [{ ip: '192.0.2.2' }], notReadyAddresses: [{ ip: '192.0.2.3' }], ports: [{ port: 81 }] },
        ],
      });
      await s.look('changed');
      await s.delete(WEB);
      await s.look('the Service is deleted');
    },
  },
  'endpoints-external-name': {
    async play(s) {
      await s.create(service('web'), member('one'));
      await s.settle();
      await s.patch(WEB, {
        spec: { type: 'ExternalName', externalName: 'web.invalid', clusterIP: null, clusterIPs: null },
      });
      await s.look('a name now');
    },
  },
  'endpoints-service-held-by-finalizer': {
    async play(s) {
      await s.create(withMeta(service('web'), { finalizers: [HOLD] }), member('one'));
      await s.settle();
      await s.delete(WEB);
      await s.delete('Pod/one');
      await s.create(member('two'));
      await s.look('another Pod meanwhile');
    },
  },
  'budget-drain': {
    from: 'kubernetes/kubernetes#82149',
    async play(s) {
      await s.create(deployment('web', { replicas: 3 }), budget('web', { minAvailable: 1 }));
      await s.look('two may go');
      await s.patch('Node/~a', { spec: { unschedulable: true } });
      await s.settle();
      await s.evict(pods());
      await s.look('the third is refused', 'fewestReady');
    },
  },
  'budget-percentages': {
    async play(s) {
      await s.create(
        deployment('web', { replicas: 7 }),
        budget('web', { maxUnavailable: '30%' }),
        deployment('api', { replicas: 7 }),
        budget('api', { minAvailable: '50%' }),
      );
      await s.look('seven');
      for (const replicas of [1, 0]) {
        await s.scale('Deployment/web', replicas);
        await s.scale('Deployment/api', replicas);
        await s.look(`scaled to ${replicas}`);
      }
    },
  },
  'budget-two-for-one-pod': {
    async play(s) {
      // The Pod becomes ready before the budgets are created, because when a Pod changes, Kubernetes updates only one
      // of its budgets, chosen at random.
      await s.create(deployment('web', { replicas: 1 }));
      await s.settle();
      await s.create(
        budget('web', { minAvailable: '50%' }),
        budget('twin', { selector: app('web'), minAvailable: '50%' }),
      );
      await s.look('both count the Pod');
      await s.evict(onePod());
      await s.scale('Deployment/web', 0);
      await s.look('none');
    },
  },
  'budget-unhealthy-pods': {
    from: 'nais/naiserator#549',
    async play(s) {
      await s.create(
        statefulSet('db', { replicas: 2, podManagementPolicy: 'Parallel', pod: { image: 'restarts:4' } }),
        budget('db', { minAvailable: 1 }),
      );
      await s.settle();
      await s.evict('Pod/db-0');
      await s.look('refused');
      await s.patch('PodDisruptionBudget/db', { spec: { unhealthyPodEvictionPolicy: 'AlwaysAllow' } });
      await s.settle();
      await s.evict('Pod/db-0');
      await s.look('allowed', 'order');
    },
  },
  'budget-with-finished-job': {
    async play(s) {
      await s.create(
        deployment('web', { replicas: 2 }),
        job('migrate', { pod: { image: 'exit:0', labels: { app: 'web' } } }),
      );
      await s.settle();
      await s.create(budget('web', { minAvailable: 1 }), budget('share', { selector: app('web'), maxUnavailable: 1 }));
      await s.look('the Job has the same labels');
    },
  },
  'budget-daemonset': {
    from: 'kubernetes/kubernetes#98127',
    async play(s) {
      await s.create(daemonSet('agent'));
      await s.settle();
      await s.create(budget('agent', { maxUnavailable: 1 }));
      await s.settle();
      await s.evict(pods());
      await s.look('it has no scale');
    },
  },
  'budget-custom-owner': {
    async play(s) {
      await s.create(object('Widget', 'web', { spec: { replicas: 3 } }));
      const ownerReferences = [owner('Widget/web', { controller: true })];
      await s.create(...['one', 'two', 'three'].map((name) => withMeta(member(name), { ownerReferences })));
      await s.create(budget('web', { maxUnavailable: 1 }));
      await s.look('three of three');
      await s.evict('Pod/one');
      await s.evict('Pod/two');
      await s.look('one has gone');
    },
  },
  'endpoints-topology-mode-auto': {
    alone: true,
    nodes: ZONES,
    async play(s) {
      await s.create(withMeta(service('web'), { annotations: { 'service.kubernetes.io/topology-mode': 'Auto' } }));
      for (const name of ['a1', 'a2', 'a3', 'b1', 'b2', 'b3'])
        await s.create(member(name, { nodeName: `~${name[0]}` }));
      await s.look('hints by zone');
    },
  },
  'endpoints-node-is-deleted': {
    nodes: ZONES,
    async play(s) {
      await s.create(service('web'), member('one', { nodeName: '~a' }), member('two', { nodeName: '~b' }));
      await s.settle();
      s.silenceNode('a');
      await s.deleteNode('a');
      await s.create(member('three', { nodeName: '~b' }));
      await s.look('its Pod is still there');
    },
  },
  'endpoints-edited-by-hand': {
    async play(s) {
      await s.create(withMeta(service('web'), { labels: { team: 'red' } }), member('one'));
      await s.settle();
      await s.patch('EndpointSlice', { endpoints: [{ addresses: ['192.0.2.9'] }] });
      await s.patch(WEB, { metadata: { labels: { team: null } } });
      await s.look('put right');
      await s.patch('Pod/one', { metadata: { labels: { app: 'debug' } } });
      await s.look('taken out');
    },
  },
  'endpoints-kept-by-hand-after-selector': {
    from: 'kubernetes/kubernetes#111929',
    hides: ['EndpointSlice'],
    async play(s) {
      await s.create(service('web'), member('one'));
      await s.settle();
      await s.patch(WEB, { spec: { selector: null } });
      await s.settle();
      await s.patch('Endpoints/web', { subsets: byHand('192.0.2.1')['subsets'] });
      await s.look('points outside');
    },
  },
  'budget-pod-ends-slowly': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3 }));
      await s.settle();
      await s.create(budget('db', { maxUnavailable: 1 }));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.evict('Pod/db-0');
      await s.evict('Pod/db-0');
      await s.evict('Pod/db-1');
      await s.look('one is ending');
      s.tellNodes({ holdsDeletions: false });
      await s.look('whole again');
    },
  },
};

/** Scenarios for garbage collection, namespaces, quotas and the small controllers. */
import {
  claim,
  configMap,
  definition,
  deployment,
  HOLD,
  job,
  object,
  owner,
  pod,
  quota,
  service,
  withMeta,
  type Fields,
  type PodFields,
} from '../make.ts';
import type { Stories } from '../steps.ts';

const child = (name: string, ...ownerReferences: Fields[]) => configMap(name, { ownerReferences });
const BLOCKS = { blockOwnerDeletion: true };
const FOREGROUND = { propagationPolicy: 'Foreground' };
const FREE = { metadata: { finalizers: null } };

export const owners: Stories = {
  'garbage-foreground-chain': {
    from: 'kubernetes/kubernetes#86509',
    async play(s) {
      await s.create(configMap('top'), child('middle', owner('ConfigMap/top', BLOCKS)));
      await s.create(withMeta(child('leaf', owner('ConfigMap/middle', BLOCKS)), { finalizers: [HOLD] }));
      await s.settle();
      await s.delete('ConfigMap/top', FOREGROUND);
      await s.look('blocked');
      await s.patch('ConfigMap/leaf', FREE);
      await s.look('gone');
    },
  },
  'garbage-foreground-not-blocking': {
    from: 'kubernetes/kubernetes#121113',
    async play(s) {
      await s.create(configMap('top', { finalizers: [HOLD] }), child('loose', owner('ConfigMap/top')));
      await s.create(withMeta(child('held', owner('ConfigMap/top')), { finalizers: [HOLD] }));
      await s.settle();
      await s.delete('ConfigMap/top', FOREGROUND);
      await s.look('deleted');
    },
  },
  'garbage-circle': {
    async play(s) {
      await s.create(configMap('one'), child('two', owner('ConfigMap/one', BLOCKS)));
      await s.patch('ConfigMap/one', { metadata: { ownerReferences: [owner('ConfigMap/two', BLOCKS)] } });
      await s.look('each owns the other');
      await s.delete('ConfigMap/one', FOREGROUND);
      await s.look('gone');
    },
  },
  'garbage-owner-in-other-namespace': {
    from: 'crossplane/crossplane#895',
    async play(s) {
      await s.create(object('Namespace', '~other'), configMap('top'), child('near', owner('ConfigMap/top')));
      await s.settle();
      await s.create(withMeta(child('far', owner('ConfigMap/top')), { namespace: '~other' }));
      await s.create(object('ClusterRole', '~role', { metadata: { ownerReferences: [owner('ConfigMap/top')] } }));
      await s.look('wrong references');
      await s.delete('ConfigMap/top');
      await s.look('the owner is gone');
    },
  },
  'garbage-restored-from-backup': {
    async play(s) {
      const STALE = { uid: '11111111-2222-3333-4444-555555555555' };
      await s.create(configMap('top'), child('stale', owner('ConfigMap/top', STALE)));
      await s.create(child('unknown-kind', { apiVersion: 'absent.example/v1', kind: 'Absent', name: 'x', ...STALE }));
      await s.create(child('old-version', owner('Deployment/none', { apiVersion: 'extensions/v1beta1', ...STALE })));
      await s.look('owners that never were');
    },
  },
  'garbage-custom-owner': {
    async play(s) {
      await s.create(object('Widget', 'one'), object('Widget', 'two'), child('kept', owner('Widget/two')));
      await s.create(
        withMeta(deployment('web'), { ownerReferences: [owner('Widget/one', { controller: true, ...BLOCKS })] }),
      );
      await s.wait(30);
      await s.delete('Widget/one', FOREGROUND);
      await s.delete('Widget/two', { propagationPolicy: 'Orphan' });
      await s.look('deleted');
    },
  },
  'namespace-held-by-finalizers': {
    async play(s) {
      await s.create(
        configMap('held', { finalizers: [HOLD] }),
        withMeta(object('Widget', 'held'), { finalizers: [HOLD] }),
        deployment('web'),
        service('web'),
      );
      await s.settle();
      await s.delete('Namespace/~');
      await s.create(configMap('late'));
      await s.wait(25);
      await s.look('terminating');
      await s.patch('ConfigMap/held', FREE);
      await s.patch('Widget/held', FREE);
      await s.until('Namespace/~', undefined, 60);
      await s.look('gone');
    },
  },
  'namespace-pods-go-first': {
    async play(s) {
      await s.create(pod('slow'), configMap('settings'), service('slow'));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.delete('Namespace/~');
      await s.wait(8);
      await s.look('the Pod is ending');
      s.tellNodes({ holdsDeletions: false });
      await s.until('Namespace/~', undefined, 60);
      await s.look('gone');
    },
  },
  'namespace-usual-objects': {
    shows: ['ServiceAccount/default', 'ConfigMap/kube-root-ca.crt'],
    hides: ['Secret'],
    async play(s) {
      await s.settle();
      await s.delete('ServiceAccount/default');
      await s.delete('ConfigMap/kube-root-ca.crt');
      await s.wait(3);
      await s.patch('ConfigMap/kube-root-ca.crt', { data: { extra: 'x' } });
      await s.until('ConfigMap/kube-root-ca.crt', (one) => one.data?.['extra'] === undefined, 5);
      await s.look('made again');
    },
  },
  'cluster-role-aggregation': {
    async play(s) {
      const part = (name: string, resource: string) =>
        object('ClusterRole', name, {
          metadata: { labels: { part: '~' } },
          rules: [{ apiGroups: [''], resources: [resource], verbs: ['get'] }],
        });
      await s.create(
        object('ClusterRole', '~all', {
          aggregationRule: { clusterRoleSelectors: [{ matchLabels: { part: '~' } }] },
        }),
      );
      await s.create(part('~two', 'services'), part('~one', 'pods'), part('~same', 'pods'));
      await s.look('three parts');
      await s.delete('ClusterRole/~two');
      await s.look('two');
    },
  },
  'quota-usage-of-pods': {
    async play(s) {
      const limited = (name: string, rest?: PodFields) =>
        pod(name, {
          container: {
            resources: { requests: { cpu: '250m', memory: '100Mi' }, limits: { cpu: '1', memory: '1G' } },
          },
          ...rest,
        });
      await s.create(
        limited('before'),
        quota('all', {
          pods: '3',
          'count/pods': '9',
          cpu: '2',
          'requests.memory': '1Gi',
          'limits.cpu': '3',
          'limits.memory': '4Gi',
        }),
      );
      await s.look('counted');
      await s.create(limited('two', { restartPolicy: 'Never' }), limited('three'), limited('four'), pod('unlimited'));
      await s.look('full');
      s.setPods('Pod/two', 'exit:0');
      await s.delete('Pod/three');
      await s.look('room again');
    },
  },
  'quota-counts-of-objects': {
    async play(s) {
      const names = [
        'configmaps',
        'services',
        'services.nodeports',
        'persistentvolumeclaims',
        'count/deployments.apps',
        'count/replicasets.apps',
        'count/jobs.batch',
        'count/widgets.stories.example',
      ];
      const hard = { ...Object.fromEntries(names.map((name) => [name, '5'])), 'requests.storage': '10Gi' };
      await s.wait(30);
      await s.create(quota('all', hard));
      await s.settle();
      await s.create(
        deployment('web'),
        job('work'),
        service('web'),
        claim('data', '1500Mi', { storageClassName: '' }),
        object('Widget', 'one'),
      );
      await s.look('counted');
      for (const target of ['Deployment/web', 'Job/work', 'Service/web', 'PersistentVolumeClaim/data', 'Widget/one'])
        await s.delete(target);
      await s.look('released');
    },
  },
  'garbage-definition-is-deleted': {
    alone: true,
    async play(s) {
      const gadget = { apiVersion: '~.example/v1', kind: 'Gadget' };
      await s.create(definition('Gadget', '~.example'));
      await s.wait(35);
      await s.create({ ...gadget, metadata: { name: 'one' } }, child('part', owner('Gadget/one', gadget)));
      await s.settle();
      await s.delete('CustomResourceDefinition/gadgets.~.example');
      await s.look('its dependents go');
    },
  },
  'service-account-token-secret': {
    async play(s) {
      const token = (name: string, account: string) =>
        object('Secret', name, {
          type: 'kubernetes.io/service-account-token',
          metadata: { annotations: { 'kubernetes.io/service-account.name': account } },
        });
      await s.create(object('ServiceAccount', 'robot'), token('key', 'robot'), token('stray', 'absent'));
      await s.look('filled');
      await s.delete('ServiceAccount/robot');
      await s.look('deleted with its account');
    },
  },
};

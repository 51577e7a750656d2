/** Scenarios for StatefulSets and DaemonSets. */
import {
  claim,
  configMap,
  daemonSet,
  HOLD,
  on,
  onePod,
  owner,
  pod,
  quota,
  rolling,
  statefulSet,
  storageClass,
  taint,
  volume,
  withMeta,
  type WorkloadFields,
} from '../make.ts';
import type { Steps, Stories } from '../steps.ts';

const DB = 'StatefulSet/db';
const AGENT = 'DaemonSet/agent';
const THREE = { a: {}, b: {}, c: {} };
const withClaims = async (s: Steps, spec?: WorkloadFields) => {
  await s.create(storageClass('~disk'), ...[1, 2, 3, 4].map((size) => volume(`~v${size}`, `${size}Gi`)));
  await s.settle();
  await s.create(statefulSet('db', { volumeClaimTemplates: [claim('data')], ...spec }));
  await s.until(DB, (one) => one.status?.readyReplicas === one.spec?.replicas, 60);
};

export const statefulSets: Stories = {
  'statefulset-order': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3 }));
      await s.look('created', 'order');
      await s.setImage(DB, 'app:2');
      await s.look('updated', 'order', 'fewestReady');
      await s.scale(DB, 1);
      await s.look('scaled down', 'order');
    },
  },
  'statefulset-stuck-rollout-is-scaled': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3, updateStrategy: { type: 'RollingUpdate' } }));
      await s.settle();
      await s.setImage(DB, 'unready');
      await s.look('stuck');
      await s.scale(DB, 4);
      await s.delete('Pod/db-1');
      await s.look('a healthy member is lost');
      await s.scale(DB, 2);
      await s.look('the broken member is scaled away');
    },
  },
  'statefulset-partition': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 4, updateStrategy: { rollingUpdate: { partition: 2 } } }));
      await s.settle();
      await s.setImage(DB, 'app:2');
      await s.look('upper half');
      await s.delete('Pod/db-0');
      await s.look('a lower Pod comes back old');
      await s.patch(DB, { spec: { updateStrategy: { rollingUpdate: { partition: 0 } } } });
      await s.look('all', 'order');
    },
  },
  'statefulset-on-delete': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 2, updateStrategy: { type: 'OnDelete' } }));
      await s.settle();
      await s.setImage(DB, 'app:2');
      await s.look('nothing moves');
      await s.delete('Pod/db-0');
      await s.look('one replaced');
      await s.delete('Pod/db-1');
      await s.look('both replaced');
    },
  },
  'statefulset-stuck-rollout': {
    from: 'kubernetes/kubernetes#67250',
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3 }));
      await s.settle();
      await s.setImage(DB, 'nopull');
      await s.look('stuck');
      await s.setImage(DB, 'app:1');
      await s.look('undone, still stuck');
      await s.delete('Pod/db-2');
      await s.look('freed');
    },
  },
  'statefulset-pod-lost-in-bad-rollout': {
    from: 'kubernetes/kubernetes#70442, kubernetes/website#37203',
    async play(s) {
      // Set only the type of the update strategy, as most charts do.
      await s.create(statefulSet('db', { replicas: 3, updateStrategy: { type: 'RollingUpdate' } }));
      await s.settle();
      await s.setImage(DB, 'restarts:5');
      await s.look('stuck at the highest');
      await s.delete('Pod/db-0');
      await s.look('the lowest was lost');
    },
  },
  'statefulset-parallel-bad-rollout': {
    from: 'prometheus-operator/prometheus-operator#8205',
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3, podManagementPolicy: 'Parallel' }));
      await s.settle();
      await s.setImage(DB, 'restarts:5');
      await s.look('stuck');
      await s.setImage(DB, 'app:2');
      await s.look('corrected', 'fewestReady', 'order');
    },
  },
  'statefulset-ordinals-start': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3, ordinals: { start: 5 } }));
      await s.look('from five', 'order');
      await s.patch(DB, { spec: { ordinals: { start: 6 } } });
      await s.look('from six', 'order');
    },
  },
  'statefulset-min-ready-seconds': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 2, minReadySeconds: 300 }));
      await s.look('the first is not available');
      await s.patch(DB, { spec: { minReadySeconds: 1 } });
      await s.wait(3);
      await s.look('shorter');
    },
  },
  'statefulset-claims-retained': {
    async play(s) {
      await withClaims(s, { replicas: 2 });
      await s.look('created');
      await s.scale(DB, 1);
      await s.look('scaled down');
      await s.delete(DB);
      await s.look('deleted');
    },
  },
  'statefulset-claims-deleted': {
    async play(s) {
      await withClaims(s, {
        replicas: 3,
        persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete', whenDeleted: 'Delete' },
      });
      await s.look('created');
      await s.delete('Pod/db-0');
      await s.look('a lost Pod keeps its claim');
      await s.scale(DB, 2);
      await s.look('scaled down');
      await s.delete(DB);
      await s.look('deleted');
    },
  },
  'statefulset-scaled-down-and-up-at-once': {
    async play(s) {
      await withClaims(s, { replicas: 2, persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' } });
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.scale(DB, 1);
      await s.look('the Pod ends slowly');
      await s.scale(DB, 2);
      await s.look('the mistake is taken back');
      s.tellNodes({ holdsDeletions: false });
      await s.wait(8);
      await s.look('the Pod is back');
    },
  },
  'statefulset-orphan-to-resize': {
    async play(s) {
      await withClaims(s, { replicas: 2 });
      await s.look('created');
      await s.delete(DB, { propagationPolicy: 'Orphan' });
      await s.look('orphaned');
      await s.create(statefulSet('db', { replicas: 2, volumeClaimTemplates: [claim('data', '2Gi')] }));
      await s.look('adopted', 'order');
    },
  },
  'statefulset-claim-and-pod-deleted': {
    async play(s) {
      await withClaims(s, { replicas: 1 });
      await s.settle();
      await s.delete('PersistentVolumeClaim/data-db-0');
      await s.look('the claim waits');
      await s.delete('Pod/db-0');
      await s.wait(8);
      await s.look('both are new');
    },
  },
  'statefulset-failed-pod': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3 }));
      await s.look('created');
      s.setPods('Pod/db-1', 'exit:137');
      await s.look('replaced', 'order');
      s.setPods('Pod/db-0', 'unready');
      await s.settle();
      s.setPods('Pod/db-2', 'exit:0');
      await s.look('behind one that is not ready');
      await s.scale(DB, 1);
      await s.look('scaling down waits');
    },
  },
  'statefulset-name-taken': {
    async play(s) {
      await s.create(pod('db-1'), statefulSet('db', { replicas: 3 }));
      await s.look('another Pod has the name');
      await s.delete('Pod/db-1');
      await s.until('Pod/db-2', (one) => one.status?.phase === 'Running');
      await s.look('free');
    },
  },
  'statefulset-refused-by-quota': {
    async play(s) {
      await s.create(quota('few', { pods: '1' }));
      await s.settle();
      await s.create(statefulSet('db', { replicas: 3 }));
      await s.look('one of three');
    },
  },
  'daemonset-follows-nodes': {
    nodes: { a: { labels: { disk: 'ssd' } }, b: {} },
    async play(s) {
      await s.create(daemonSet('agent', { pod: { nodeSelector: { disk: 'ssd' }, hostNetwork: true } }));
      await s.look('one node');
      await s.addNode('c', { labels: { disk: 'ssd' }, unschedulable: true });
      await s.patch('Node/~b', { metadata: { labels: { disk: 'ssd' } } });
      await s.patch('Node/~a', { metadata: { labels: { disk: null } } });
      await s.look('the two others');
    },
  },
  'daemonset-taints': {
    from: 'kubernetes/kubernetes#42398, #132477',
    nodes: { a: {}, b: { taints: [taint('role', 'NoSchedule')] } },
    async play(s) {
      await s.create(daemonSet('agent'));
      await s.look('one node');
      await s.patch('Node/~b', { spec: { taints: null } });
      await s.patch('Node/~a', { spec: { taints: [taint('role', 'NoSchedule')] } });
      await s.look('misscheduled');
      await s.patch('Node/~a', { spec: { taints: null } });
      await s.look('right again');
    },
  },
  'daemonset-rolling-update': {
    nodes: THREE,
    async play(s) {
      await s.create(daemonSet('agent'));
      await s.look('created');
      await s.setImage(AGENT, 'app:2');
      await s.look('updated', 'mostWithTerminating', 'fewestReady');
      await s.setImage(AGENT, 'app:1');
      await s.look('undone', 'mostWithTerminating', 'fewestReady');
    },
  },
  'daemonset-surge': {
    nodes: THREE,
    async play(s) {
      await s.create(daemonSet('agent', { updateStrategy: rolling(1, 0) }));
      await s.look('created');
      await s.setImage(AGENT, 'app:2');
      await s.look('updated', 'mostPods', 'fewestReady');
    },
  },
  'daemonset-surge-loses-toleration': {
    from: 'kubernetes/kubernetes#118823',
    nodes: { a: {}, b: { taints: [taint('role', 'NoSchedule')] } },
    async play(s) {
      await s.create(
        daemonSet('agent', {
          updateStrategy: rolling(1, 0),
          pod: { tolerations: [{ key: 'role', operator: 'Exists' }] },
        }),
      );
      await s.look('created');
      await s.patch(AGENT, { spec: { template: { spec: { tolerations: null } } } });
      await s.look('no longer tolerated');
    },
  },
  'daemonset-three-bad-updates': {
    from: 'kubernetes/kubernetes#123232',
    nodes: THREE,
    hides: ['Pod'],
    async play(s) {
      await s.create(daemonSet('agent'));
      await s.look('created');
      for (const version of [1, 2, 3]) {
        await s.setImage(AGENT, `unready:${version}`);
        await s.look(`bad update ${version}`, 'fewestReady');
      }
    },
  },
  'daemonset-on-delete-and-failure': {
    nodes: { a: {}, b: {} },
    async play(s) {
      await s.create(daemonSet('agent', { updateStrategy: { type: 'OnDelete' } }));
      await s.settle();
      await s.setImage(AGENT, 'app:2');
      await s.look('nothing moves');
      s.setPods(onePod(on('a')), 'exit:1');
      await s.look('a failed Pod is replaced');
    },
  },
  'daemonset-no-room': {
    nodes: { a: { capacity: { cpu: '1' } }, b: {} },
    async play(s) {
      await s.create(daemonSet('agent', { pod: { cpu: '2' } }));
      await s.look('one is pending');
      await s.deleteNode('a');
      await s.look('its node is gone');
    },
  },
  'statefulset-parallel-none-ready': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 3, podManagementPolicy: 'Parallel', pod: { image: 'unready:1' } }));
      await s.look('all run, none is ready');
      await s.setImage(DB, 'unready:2');
      await s.look('updated', 'order');
    },
  },
  'statefulset-updated-at-zero': {
    async play(s) {
      await s.create(statefulSet('db', { replicas: 0, updateStrategy: { rollingUpdate: { partition: 5 } } }));
      await s.settle();
      await s.setImage(DB, 'app:2');
      await s.look('no Pods');
      await s.scale(DB, 2);
      await s.look('two');
    },
  },
  'statefulset-claim-metadata': {
    async play(s) {
      const metadata = { labels: { tier: 'gold' }, annotations: { backup: 'daily' }, finalizers: [HOLD] };
      await withClaims(s, {
        serviceName: undefined,
        pod: { subdomain: 'own' },
        volumeClaimTemplates: [withMeta(claim('data'), metadata)],
      });
      await s.look('created');
    },
  },
  'statefulset-claim-of-an-operator': {
    async play(s) {
      await s.create(
        configMap('operator'),
        withMeta(claim('data-db-1'), { ownerReferences: [owner('ConfigMap/operator', { controller: true })] }),
      );
      await withClaims(s, {
        replicas: 2,
        persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete', whenDeleted: 'Delete' },
      });
      await s.scale(DB, 0);
      await s.look('only its own claim goes');
    },
    hides: ['PersistentVolume'],
  },
  'daemonset-update-with-node-down': {
    from: 'kubernetes/kubernetes#73011',
    nodes: THREE,
    async play(s) {
      await s.create(daemonSet('agent'));
      await s.settle();
      s.silenceNode('c');
      await s.until('Node/~c', (one) => one.spec?.taints?.length === 2, 80);
      await s.resync(AGENT);
      await s.look('one node is silent');
      await s.setImage(AGENT, 'app:2');
      await s.look('updated', 'fewestReady');
    },
  },
  'daemonset-min-ready-and-percent': {
    nodes: THREE,
    hides: ['Pod'],
    async play(s) {
      await s.create(daemonSet('agent', { updateStrategy: rolling(0, '50%') }));
      await s.look('created');
      await s.setImage(AGENT, 'unready');
      await s.look('two of three', 'fewestReady');
      await s.patch(AGENT, { spec: { minReadySeconds: 600 } });
      await s.look('none is available');
    },
  },
  'daemonset-refused-by-quota': {
    async play(s) {
      await s.create(quota('none', { pods: '0' }));
      await s.settle();
      await s.create(withMeta(daemonSet('agent'), { finalizers: [HOLD] }));
      await s.look('refused');
      await s.delete('ResourceQuota/none');
      await s.until(AGENT, (one) => one.status?.numberReady === 1, 60);
      await s.delete(AGENT, { propagationPolicy: 'Foreground' });
      await s.look('being deleted');
    },
  },
};

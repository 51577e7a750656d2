/** Scenarios for Deployments, ReplicaSets and ReplicationControllers. */
import type { Seen } from '../cluster.ts';
import {
  app,
  deployment,
  object,
  on,
  onePod,
  pod,
  pods,
  quota,
  replicaSet,
  rolling,
  template,
  withMeta,
  type PodFields,
} from '../make.ts';
import { firstContainerImage } from '../nodes.ts';
import type { Steps, Stories } from '../steps.ts';

const WEB = 'Deployment/web';
const hasReason = (reason: string) => (one: Seen) =>
  one.status?.conditions?.some((condition) => condition.reason === reason);
const stalls = (s: Steps) => s.until(WEB, hasReason('ProgressDeadlineExceeded'), 25);

export const deployments: Stories = {
  'deployment-rolling-update': {
    async play(s) {
      await s.create(deployment('web', { replicas: 6, strategy: rolling(2, 1) }));
      await s.look('created');
      await s.setImage(WEB, 'app:2');
      await s.look('updated', 'mostPods', 'fewestReady');
    },
  },
  'deployment-default-percentages': {
    async play(s) {
      await s.create(deployment('web', { replicas: 10 }));
      await s.look('created');
      await s.setImage(WEB, 'nopull');
      await s.look('stuck', 'mostPods', 'fewestReady');
      await s.setImage(WEB, 'app:3');
      await s.look('rolled over', 'fewestReady');
    },
  },
  'deployment-proportional-scaling': {
    from: 'kubernetes/kubernetes#28145',
    async play(s) {
      await s.create(deployment('web', { replicas: 10, strategy: rolling(3, 2) }));
      await s.settle();
      await s.setImage(WEB, 'nopull');
      await s.look('stuck');
      for (const replicas of [15, 7, 1, 0, 4]) {
        await s.scale(WEB, replicas);
        await s.look(`scaled to ${replicas}`);
      }
    },
  },
  'deployment-pause-edit-resume': {
    from: 'kubernetes/kubernetes#20273',
    async play(s) {
      await s.create(deployment('web', { replicas: 2 }));
      await s.settle();
      await s.patch(WEB, { spec: { paused: true } });
      await s.setImage(WEB, 'app:2');
      await s.scale(WEB, 3);
      await s.look('edited while paused');
      await s.patch(WEB, { spec: { paused: false } });
      await s.look('resumed');
    },
  },
  'deployment-deadline-and-undo': {
    async play(s) {
      await s.create(deployment('web', { replicas: 3, progressDeadlineSeconds: 8 }));
      await s.settle();
      await s.setImage(WEB, 'nopull');
      await stalls(s);
      await s.look('past the deadline');
      await s.setImage(WEB, 'app:1');
      await s.look('undone');
    },
  },
  'deployment-deadline-then-fix-under-quota': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, progressDeadlineSeconds: 8 }));
      await s.settle();
      await s.create(quota('few', { pods: '2' }));
      await s.settle();
      await s.setImage(WEB, 'app:2');
      await stalls(s);
      await s.look('no room for the surge');
      await s.patch(WEB, { spec: { strategy: rolling(0, 1) } });
      await s.wait(25);
      await s.look('without a surge');
    },
  },
  'deployment-pods-lost-after-rollout': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, progressDeadlineSeconds: 5 }));
      await s.settle();
      s.tellNodes({ rule: () => 'restarts:3' });
      await s.wait(7);
      await s.look('crashing');
      await s.scale(WEB, 3);
      await s.wait(7);
      await s.look('scaled while crashing');
    },
  },
  'deployment-undo-to-broken-revision': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, progressDeadlineSeconds: 8, strategy: { type: 'Recreate' } }));
      await s.settle();
      await s.setImage(WEB, 'app:2');
      await s.look('second revision');
      s.tellNodes({ rule: (one) => (firstContainerImage(one) === 'app:1' ? 'nopull' : undefined) });
      await s.setImage(WEB, 'app:1');
      await stalls(s);
      await s.look('the old image is gone');
    },
  },
  'deployment-history-limit': {
    async play(s) {
      await s.create(deployment('web', { revisionHistoryLimit: 2 }));
      for (const version of [2, 3, 2, 4, 5, 4]) {
        await s.settle();
        await s.patch(WEB, { metadata: { annotations: { 'kubernetes.io/change-cause': `to ${version}` } } });
        await s.setImage(WEB, `app:${version}`);
      }
      await s.look('after six changes');
      await s.patch(WEB, { spec: { revisionHistoryLimit: 0 } });
      await s.look('no history');
    },
  },
  'deployment-recreate-waits': {
    async play(s) {
      await s.create(deployment('web', { replicas: 3, strategy: { type: 'Recreate' } }));
      await s.look('created');
      s.tellNodes({ holdsDeletions: true });
      await s.setImage(WEB, 'app:2');
      await s.look('old Pods end slowly');
      s.tellNodes({ holdsDeletions: false });
      await s.look('replaced', 'mostWithTerminating');
    },
  },
  'deployment-stuck-then-recreate': {
    async play(s) {
      await s.create(deployment('web', { replicas: 4 }));
      await s.settle();
      await s.setImage(WEB, 'unready');
      await s.settle();
      await s.patch(WEB, { spec: { replicas: 5, strategy: { type: 'Recreate', rollingUpdate: null } } });
      await s.look('another strategy and size');
    },
  },
  'deployment-zero-replicas': {
    async play(s) {
      await s.create(deployment('web', { replicas: 0 }));
      await s.look('created');
      await s.setImage(WEB, 'app:2');
      await s.look('updated at zero');
      await s.scale(WEB, 2);
      await s.look('woken');
      await s.scale(WEB, 0);
      await s.look('asleep');
    },
  },
  'deployment-min-ready-seconds': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, minReadySeconds: 300 }));
      await s.look('ready, not available');
      await s.patch(WEB, { spec: { minReadySeconds: 2 } });
      await s.look('shorter');
    },
  },
  'deployment-orphan-and-adopt': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2 }));
      await s.settle();
      await s.setImage(WEB, 'app:2');
      await s.settle();
      await s.delete(WEB, { propagationPolicy: 'Orphan' });
      await s.look('orphaned');
      await s.create(deployment('web', { replicas: 2, pod: { image: 'app:2' } }));
      await s.look('adopted', 'fewestReady', 'mostPods');
    },
  },
  'deployment-overlapping-selectors': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2 }));
      await s.settle();
      const canary = template('web', { image: 'app:2', labels: { track: 'canary' } });
      await s.create(deployment('canary', { selector: app('web'), template: canary }));
      await s.look('both');
      await s.delete('Deployment/canary', { propagationPolicy: 'Orphan' });
      await s.look('the canary is left to the other');
    },
  },
  'deployment-replicaset-deleted-or-scaled': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2 }));
      await s.settle();
      await s.scale('ReplicaSet', 5);
      await s.look('scaled by hand');
      await s.delete('ReplicaSet');
      await s.look('deleted by hand');
    },
  },
  'deployment-longest-name': {
    async play(s) {
      await s.create(withMeta(deployment('web'), { name: 'w'.repeat(245) }));
      await s.look('created');
    },
    hides: ['Pod'],
  },
  'deployment-missing-service-account': {
    async play(s) {
      await s.create(deployment('web', { pod: { serviceAccountName: 'robot' } }));
      await s.look('refused');
      await s.create(object('ServiceAccount', 'robot'));
      await s.until(WEB, (one) => one.status?.availableReplicas === 1);
      await s.look('allowed');
    },
  },
  'deployment-foreground-deletion': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2 }));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.delete(WEB, { propagationPolicy: 'Foreground' });
      await s.look('waits for its Pods');
      s.tellNodes({ holdsDeletions: false });
      await s.look('gone');
    },
  },
  'replicaset-scale-down-order': {
    nodes: { a: {}, b: {} },
    async play(s) {
      const member = (name: string, node: string, cost: number, image?: string) =>
        withMeta(pod(name, { nodeName: node, image, labels: { app: 'web' } }), {
          annotations: { 'controller.kubernetes.io/pod-deletion-cost': String(cost) },
        });
      await s.create(member('dear', '~a', 9), member('cheap', '~b', -9), member('plain', '~b', 0));
      await s.create(member('unready', '~a', 99, 'unready'), member('pending', '~a', 99, 'nopull'));
      await s.create(replicaSet('web', { replicas: 5 }));
      await s.look('adopted');
      for (const replicas of [4, 3, 2, 1]) {
        await s.scale('ReplicaSet/web', replicas);
        await s.settle();
      }
      await s.look('scaled down', 'order');
    },
  },
  'replicationcontroller-life': {
    async play(s) {
      await s.create(object('ReplicationController', 'web', { spec: { replicas: 2, template: template('web') } }));
      await s.look('created');
      await s.delete('ReplicationController/web', {});
      await s.look('deleted without a policy');
      await s.delete(pods(on('a')));
      await s.look('nobody replaces them');
    },
  },
  'autoscaler-without-metrics': {
    async play(s) {
      const scaler = (name: string, rest?: PodFields) =>
        object('HorizontalPodAutoscaler', name, {
          spec: {
            scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name },
            minReplicas: 2,
            maxReplicas: 3,
            ...rest,
          },
        });
      await s.create(deployment('off', { replicas: 0 }), scaler('off'), scaler('missing'));
      await s.wait(17);
      await s.look('a target at zero, and none');
    },
  },
  'deployment-old-pods-unhealthy': {
    async play(s) {
      await s.create(deployment('web', { replicas: 5, strategy: rolling(1, 1) }));
      await s.settle();
      s.setPods(pods(undefined, 3), 'restarts:2');
      await s.look('three of five crash');
      await s.setImage(WEB, 'unready');
      await s.look('a bad fix', 'fewestReady');
      await s.setImage(WEB, 'app:3');
      await s.look('a good fix', 'fewestReady');
    },
  },
  'deployment-pause-stops-the-deadline': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, progressDeadlineSeconds: 20, pod: { image: 'unready' } }));
      await s.settle();
      await s.patch(WEB, { spec: { paused: true } });
      await s.wait(22);
      await s.patch(WEB, { spec: { paused: false } });
      await s.look('resumed');
      await s.until(WEB, hasReason('ProgressDeadlineExceeded'), 40);
      await s.scale(WEB, 1);
      await s.look('scaled past the deadline');
      s.tellNodes({ rule: () => 'ready' });
      await s.look('ready after all');
    },
  },
  'deployment-paused-rollout-finishes': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, strategy: rolling(2, 0) }));
      await s.settle();
      await s.setImage(WEB, 'unready');
      await s.settle();
      await s.patch(WEB, { spec: { paused: true } });
      await s.settle();
      s.tellNodes({ rule: () => 'ready' });
      await s.look('the new Pods become ready');
    },
  },
  'deployment-recreate-past-failed-pod': {
    async play(s) {
      await s.create(deployment('web', { replicas: 2, strategy: { type: 'Recreate' } }));
      await s.settle();
      s.setPods(onePod(), 'exit:137');
      await s.settle();
      await s.patch(WEB, {
        spec: { template: { metadata: { annotations: { 'kubectl.kubernetes.io/restartedAt': 'noon' } } } },
      });
      await s.look('restarted');
    },
  },
  'autoscaler-keeps-bounds': {
    hides: ['HorizontalPodAutoscaler'],
    async play(s) {
      const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
      await s.create(
        deployment('web'),
        object('HorizontalPodAutoscaler', 'web', { spec: { scaleTargetRef, minReplicas: 2, maxReplicas: 3 } }),
      );
      await s.until(WEB, (one) => one.spec?.replicas === 2);
      await s.scale(WEB, 5);
      await s.until(WEB, (one) => one.spec?.replicas === 3);
      await s.wait(18);
      await s.look('within its bounds');
    },
  },
};

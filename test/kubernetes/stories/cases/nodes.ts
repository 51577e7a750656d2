/** Scenarios for node failures and taints. */
import type { Seen } from '../cluster.ts';
import { daemonSet, deployment, HOST, job, nodesWith, on, pod, pods, service, statefulSet, taint } from '../make.ts';
import { hasTrueCondition } from '../nodes.ts';
import type { Stories } from '../steps.ts';

const THREE = { a: {}, b: {}, c: {} };
const stays = (tolerationSeconds: number | undefined, ...keys: string[]) =>
  keys.map((key) => ({ key, operator: 'Exists', effect: 'NoExecute', tolerationSeconds }));
const impatient = (seconds: number) => stays(seconds, 'node.kubernetes.io/unreachable', 'node.kubernetes.io/not-ready');
const likes = (node: string, weight: number) => ({ weight, preference: nodesWith(HOST, node).nodeSelectorTerms[0] });
const A_THEN_B = {
  nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [likes('~a', 100), likes('~b', 50)] },
};
const isExpelling = (node: Seen) => node.spec?.taints?.some(({ effect }) => effect === 'NoExecute');

export const nodes: Stories = {
  'node-falls-silent': {
    nodes: THREE,
    async play(s) {
      const spec = { pod: { affinity: A_THEN_B, tolerations: impatient(25) } };
      // One after the other, since hashes are numbered in the order in which they appear.
      for (const object of [deployment('web', spec), service('web'), statefulSet('db', spec), daemonSet('agent')]) {
        await s.create(object);
        await s.settle();
      }
      await s.look('all is well');
      s.silenceNode('a');
      await s.until('Node/~a', isExpelling, 80);
      await s.resync('DaemonSet/agent');
      await s.look('unreachable');
      await s.wait(28);
      await s.look('evicted');
      await s.reportNode('a');
      await s.wait(8);
      await s.look('back');
    },
  },
  'node-out-of-service': {
    nodes: THREE,
    async play(s) {
      await s.create(statefulSet('db', { pod: { affinity: A_THEN_B } }));
      await s.settle();
      s.silenceNode('a');
      await s.until('Node/~a', isExpelling, 80);
      await s.patch('Node/~a', {
        spec: { taints: [taint('node.kubernetes.io/out-of-service', 'NoExecute', 'nodeshutdown')] },
      });
      await s.until(pods(on('b')), (one) => hasTrueCondition(one, 'Ready'), 45);
      await s.look('moved');
    },
  },
  'node-reports-not-ready': {
    nodes: THREE,
    async play(s) {
      await s.create(
        pod('web', { nodeName: '~a' }),
        service('web'),
        pod('brief', { nodeName: '~a', tolerations: impatient(1) }),
      );
      await s.settle();
      await s.reportNode('a', { Ready: 'False' });
      await s.until('Node/~a', isExpelling);
      await s.wait(6);
      await s.look('not ready');
    },
  },
  'node-deleted': {
    nodes: THREE,
    async play(s) {
      const spec = { pod: { affinity: A_THEN_B } };
      await s.create(statefulSet('db', spec), job('work', spec), service('db'));
      await s.settle();
      s.silenceNode('a');
      await s.deleteNode('a');
      await s.until(pods(on('a')), undefined, 100);
      await s.wait(22);
      await s.look('its Pods are collected');
    },
  },
  'node-pressure-and-cordon': {
    async play(s) {
      await s.reportNode('a', { MemoryPressure: 'True' });
      await s.settle();
      await s.create(pod('best-effort'), pod('burstable', { cpu: '1' }));
      await s.look('short of memory');
      await s.reportNode('a', { DiskPressure: 'True', PIDPressure: 'True', NetworkUnavailable: 'True' });
      await s.patch('Node/~a', { spec: { unschedulable: true } });
      await s.look('short of all else');
      await s.patch('Node/~a', { spec: { unschedulable: false } });
      await s.reportNode('a', { NetworkUnavailable: 'False' });
      await s.look('well');
    },
  },
  'node-taint-evicts': {
    async play(s) {
      await s.create(
        pod('none'),
        pod('short', { tolerations: stays(15, 'repair') }),
        pod('ever', { tolerations: stays(undefined, 'repair') }),
      );
      await s.create(pod('done', { image: 'exit:0', restartPolicy: 'Never' }));
      await s.settle();
      s.tellNodes({ holdsDeletions: true });
      await s.patch('Node/~a', { spec: { taints: [taint('repair', 'NoExecute')] } });
      await s.look('at once');
      await s.wait(15);
      await s.look('later');
    },
  },
  'node-taint-taken-back': {
    async play(s) {
      await s.create(pod('short', { tolerations: stays(10, 'repair') }));
      await s.settle();
      await s.patch('Node/~a', { spec: { taints: [taint('repair', 'NoExecute')] } });
      await s.wait(3);
      await s.patch('Node/~a', { spec: { taints: null } });
      await s.wait(10);
      await s.look('spared');
    },
  },
  'node-whole-zone-silent': {
    nodes: { a: { zone: 'north' }, b: { zone: 'north' }, c: { zone: 'south' } },
    async play(s) {
      await s.create(
        pod('one', { nodeName: '~a', tolerations: impatient(1) }),
        pod('two', { nodeName: '~b', tolerations: impatient(1) }),
      );
      await s.settle();
      s.silenceNode('a');
      s.silenceNode('b');
      await s.until(pods(), undefined, 100);
      await s.look('evicted');
    },
  },
  'node-not-ready-gets-a-pod': {
    nodes: THREE,
    async play(s) {
      await s.reportNode('a', { Ready: 'False' });
      await s.until('Node/~a', isExpelling);
      await s.create(daemonSet('agent', { pod: { tolerations: [{ operator: 'Exists' }] } }), daemonSet('plain'));
      await s.look('only the tolerant one');
      await s.reportNode('a');
      await s.wait(8);
      await s.look('ready');
    },
  },
};

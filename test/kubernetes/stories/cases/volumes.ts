/** Scenarios for PersistentVolumeClaims and PersistentVolumes: binding, protection, and their effect on scheduling. */
import type { Seen } from '../cluster.ts';
import { claim, HOST, mounts, nodesWith, object, pod, storageClass, volume, withMeta, ZONE } from '../make.ts';
import type { Stories } from '../steps.ts';

const DATA = 'PersistentVolumeClaim/data';
const LATE = { volumeBindingMode: 'WaitForFirstConsumer' };
const local = (name: string, node: string, size?: string) =>
  volume(name, size, { nfs: undefined, local: { path: '/none' }, nodeAffinity: { required: nodesWith(HOST, node) } });
const isIn = (phase: string) => (one: Seen) => one.status?.phase === phase;

export const volumes: Stories = {
  'volume-lost-beside-a-free-one': {
    async play(s) {
      await s.create(volume('~one'), claim('data'));
      await s.until(DATA, isIn('Bound'));
      await s.create(volume('~spare'));
      await s.delete('PersistentVolume/~one');
      await s.settle();
      await s.patch('PersistentVolume/~one', { metadata: { finalizers: null } });
      await s.until(DATA, isIn('Lost'));
      await s.create(pod('user', mounts('data')), claim('other'));
      await s.look('the spare volume goes to a new claim');
    },
  },
  'volume-best-fit': {
    async play(s) {
      await s.create(
        volume('~small', '1Gi'),
        volume('~large', '9Gi'),
        volume('~fits', '3Gi'),
        volume('~block', '2Gi', { volumeMode: 'Block' }),
      );
      await s.create(
        volume('~shared', '2Gi', { accessModes: ['ReadWriteOnce', 'ReadWriteMany'] }),
        withMeta(volume('~gold', '20Gi'), { labels: { tier: 'gold' } }),
      );
      await s.settle();
      await s.create(
        claim('data', '2Gi'),
        claim('gold', '1Gi', { selector: { matchLabels: { tier: 'gold' } } }),
        claim('huge', '1Ti'),
      );
      await s.look('bound');
    },
  },
  'volume-released-and-reused': {
    async play(s) {
      await s.create(volume('~one'), claim('data'));
      await s.until(DATA, isIn('Bound'));
      await s.delete(DATA);
      await s.look('released');
      await s.create(claim('data'));
      await s.look('a new claim of the same name');
      await s.patch('PersistentVolume/~one', { spec: { claimRef: null } });
      await s.until(DATA, isIn('Bound'));
      await s.look('freed by hand');
    },
  },
  'volume-protection': {
    async play(s) {
      await s.create(volume('~one'), claim('data'));
      await s.until(DATA, isIn('Bound'));
      await s.create(pod('user', { ...mounts('data'), restartPolicy: 'Never' }));
      await s.settle();
      await s.delete('PersistentVolume/~one');
      await s.delete(DATA);
      await s.create(pod('late', mounts('data')));
      await s.look('both wait');
      s.setPods('Pod/user', 'exit:0');
      await s.look('the Pod has ended');
      await s.delete('Pod/user');
      await s.until('PersistentVolume/~one');
      await s.look('gone');
    },
  },
  'volume-grown-by-hand': {
    async play(s) {
      await s.create(storageClass('~disk', { allowVolumeExpansion: true }), volume('~one'), claim('data'));
      await s.until(DATA, isIn('Bound'));
      await s.patch(DATA, { spec: { resources: { requests: { storage: '2Gi' } } } });
      await s.patch('PersistentVolume/~one', {
        spec: { capacity: { storage: '2Gi' }, accessModes: ['ReadWriteOnce', 'ReadOnlyMany'] },
      });
      await s.wait(16);
      await s.look('larger');
    },
  },
  'volume-waits-for-pod': {
    nodes: { a: {}, b: {} },
    async play(s) {
      await s.create(
        storageClass('~disk', LATE),
        local('~small', '~a', '1Gi'),
        local('~large', '~b', '5Gi'),
        claim('data', '2Gi'),
      );
      await s.look('no Pod');
      await s.create(pod('user', mounts('data')));
      await s.until('Pod/user', isIn('Running'));
      await s.look('placed by its volume');
    },
  },
  'volume-external-provisioner': {
    nodes: { a: { zone: 'north' }, b: { zone: 'south' } },
    async play(s) {
      const allowedTopologies = [{ matchLabelExpressions: [{ key: ZONE, values: ['south'] }] }];
      await s.create(
        storageClass('~disk', { provisioner: 'stories.example/disk', allowedTopologies, ...LATE }),
        claim('data'),
        pod('user', mounts('data')),
      );
      await s.until(DATA, (one) => one.metadata.annotations?.['volume.kubernetes.io/storage-provisioner']);
      await s.look('asked');
      const claimRef = { kind: 'PersistentVolumeClaim', namespace: '~', name: 'data', uid: `uid of ${DATA}` };
      const annotations = { 'pv.kubernetes.io/provisioned-by': 'stories.example/disk' };
      await s.create(
        withMeta(volume('~made', '1Gi', { claimRef, persistentVolumeReclaimPolicy: 'Delete' }), { annotations }),
      );
      await s.until('Pod/user', isIn('Running'));
      await s.look('provided');
      await s.delete('Pod/user');
      await s.delete(DATA);
      await s.look('left to the provisioner');
    },
  },
  'volume-ephemeral': {
    async play(s) {
      const volumeClaimTemplate = { metadata: { labels: { kind: 'scratch' } }, spec: claim('').spec };
      const volumes = [{ name: 'data', ephemeral: { volumeClaimTemplate } }];
      await s.create(
        volume('~one'),
        claim('second-data', '9Gi'),
        pod('first', { volumes }),
        pod('second', { volumes }),
      );
      await s.until('Pod/first', isIn('Running'));
      await s.look('one has its claim, the name of the other is taken');
      await s.delete('Pod/first');
      await s.look('it goes with the Pod');
    },
  },
  'volume-attached-and-moved': {
    nodes: { a: {}, b: {} },
    async play(s) {
      const driver = '~driver.example';
      await s.create(object('CSIDriver', driver, { spec: { attachRequired: true } }));
      for (const node of ['~a', '~b'])
        await s.create(object('CSINode', node, { spec: { drivers: [{ name: driver, nodeID: node }] } }));
      await s.create(volume('~one', '1Gi', { nfs: undefined, csi: { driver, volumeHandle: 'one' } }), claim('data'));
      await s.until(DATA, isIn('Bound'));
      await s.create(pod('first', { nodeName: '~a', ...mounts('data') }));
      await s.settle();
      await s.patch('VolumeAttachment', { status: { attached: true } }, 'status');
      await s.look('attached');
      await s.create(pod('second', { nodeName: '~b', ...mounts('data') }));
      await s.look('the second node has to wait');
      await s.delete('Pod/first');
      await s.wait(5);
      await s.look('moved');
    },
  },
  'volume-default-class-comes-later': {
    alone: true,
    async play(s) {
      await s.create(claim('data', '1Gi', { storageClassName: undefined }), volume('~one'));
      await s.look('no class');
      await s.create(
        withMeta(storageClass('~disk'), { annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } }),
      );
      await s.until(DATA, isIn('Bound'), 35);
      await s.look('the class is filled in');
    },
  },
  'volume-reasons-of-the-scheduler': {
    alone: true,
    nodes: { a: {}, b: { unschedulable: true } },
    async play(s) {
      const once = { accessModes: ['ReadWriteOncePod'], storageClassName: '~once' };
      await s.create(storageClass('~late', LATE), local('~far', '~b'), volume('~single', '1Gi', once));
      await s.settle();
      await s.create(
        claim('far'),
        claim('unbound', '9Gi'),
        claim('nothing', '1Gi', { storageClassName: '~late' }),
        claim('single', '1Gi', once),
      );
      await s.settle();
      await s.create(pod('holder', mounts('single')));
      await s.settle();
      for (const name of ['missing', 'far', 'unbound', 'nothing', 'single']) await s.create(pod(name, mounts(name)));
      await s.look('five reasons');
    },
  },
  'volume-restored-from-backup': {
    async play(s) {
      const annotations = { 'pv.kubernetes.io/bind-completed': 'yes', 'pv.kubernetes.io/bound-by-controller': 'yes' };
      await s.create(
        withMeta(claim('data', '1Gi', { volumeName: '~one' }), { annotations }),
        withMeta(claim('copy', '2Gi'), { annotations }),
      );
      await s.look('the claims come first');
      await s.create(volume('~one', '1Gi', { claimRef: { namespace: '~', name: 'data' } }), volume('~free', '2Gi'));
      await s.wait(16);
      await s.look('then the volumes');
    },
  },
  'volume-provisioner-gives-up-on-node': {
    nodes: { a: {}, b: { unschedulable: true } },
    async play(s) {
      const SELECTED = 'volume.kubernetes.io/selected-node';
      await s.create(
        storageClass('~disk', { provisioner: 'stories.example/disk', ...LATE }),
        claim('data'),
        pod('user', mounts('data')),
      );
      await s.until(DATA, (one) => one.metadata.annotations?.[SELECTED]);
      await s.patch('Node/~a', { spec: { unschedulable: true } });
      await s.patch('Node/~b', { spec: { unschedulable: false } });
      await s.settle();
      await s.patch(DATA, { metadata: { annotations: { [SELECTED]: null } } });
      await s.until(DATA, (one) => one.metadata.annotations?.[SELECTED]?.endsWith('-b'));
      await s.look('another node is chosen');
    },
  },
  'volume-limit-of-node': {
    hides: ['VolumeAttachment'],
    async play(s) {
      const driver = '~driver.example';
      await s.create(
        object('CSINode', '~a', { spec: { drivers: [{ name: driver, nodeID: 'a', allocatable: { count: 1 } }] } }),
      );
      for (const name of ['one', 'two']) {
        await s.create(
          volume(`~${name}`, '1Gi', { nfs: undefined, csi: { driver, volumeHandle: name } }),
          claim(name, '1Gi', { volumeName: `~${name}` }),
        );
        await s.until(`PersistentVolumeClaim/${name}`, isIn('Bound'));
        await s.create(pod(name, mounts(name)));
        await s.settle();
      }
      await s.look('room for one');
    },
  },
};

/** Cases for owner references, finalizers and the garbage collector. */
import { apply, get, merge, post, put, remove, type Case, type Fields } from '../case.ts';
import { configMap, inside, pod } from '../objects.ts';

const maps = inside('configmaps');
const pods = inside('pods');
const claims = inside('persistentvolumeclaims');
const owner = (step: number, more?: Fields) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  name: `{{${step}.metadata.name}}`,
  uid: `{{${step}.metadata.uid}}`,
  ...more,
});
const state = {
  only: [
    'metadata.finalizers',
    'metadata.ownerReferences',
    'metadata.deletionTimestamp',
    'metadata.deletionGracePeriodSeconds',
    'metadata.generation',
  ],
};
const await_ = (name: string, until: string) => get(`${maps}/${name}`, { until, ...state });
const WAIT = { finalizers: ['example.com/wait'] };

const cases: Case[] = [
  {
    name: 'owners: foreground waits for a dependent',
    steps: [
      post(maps, configMap('a')),
      post(maps, configMap('b', { ...WAIT, ownerReferences: [owner(1, { blockOwnerDeletion: true })] })),
      remove(`${maps}/a`, { propagationPolicy: 'Foreground' }, { wait: 500 }),
      await_('b', 'deletionTimestamp'),
      get(`${maps}/a`, state),
      merge(`${maps}/b`, { metadata: { finalizers: null } }, state),
      await_('a', '^404'),
    ],
  },
  {
    name: 'owners: orphans',
    steps: [
      post(maps, configMap('a')),
      post(maps, configMap('b', { ownerReferences: [owner(1)] })),
      remove(`${maps}/a?orphanDependents=true`, undefined, { wait: 500 }),
      await_('a', '^404'),
      get(`${maps}/b`, state),
    ],
  },
  {
    name: 'owners: one of two is gone',
    steps: [
      post(maps, configMap('a')),
      post(maps, configMap('b')),
      post(maps, configMap('c', { ownerReferences: [owner(1), owner(2)] })),
      remove(`${maps}/a`),
      await_('c', '^(?!.*"name":"a")'),
      remove(`${maps}/b`),
      await_('c', '^404'),
    ],
  },
  {
    name: 'owners: one that never was, and one of an unknown kind',
    steps: [
      post(maps, configMap('a')),
      post(maps, configMap('b', { ownerReferences: [owner(1, { uid: 'other' })] })),
      post(
        maps,
        configMap('c', {
          ownerReferences: [owner(1, { uid: 'unknown', apiVersion: 'nothing.example.com/v1', kind: 'Nothing' })],
        }),
      ),
      await_('b', '^404'),
      get(`${maps}/c`, { wait: 1000, ...state }),
    ],
  },
  {
    name: 'finalizers: writes to an object that is being deleted',
    steps: [
      post(maps, configMap('a', WAIT)),
      remove(`${maps}/a`),
      post(maps, configMap('a')),
      merge(`${maps}/a`, { metadata: { deletionTimestamp: null } }, state),
      apply(`${maps}/a?fieldManager=one`, configMap('a', {}, { a: '1' }), state),
      remove(`${maps}/a`, { propagationPolicy: 'Foreground', dryRun: ['All'] }, state),
      put(`${maps}/a`, configMap('a'), state),
      get(`${maps}/a`),
    ],
  },
  {
    name: 'grace: shorter, never longer',
    steps: [
      post(pods, pod('a', { nodeName: 'nowhere' }), state),
      ...[60, 90, 20, -1, 0].map((seconds) => remove(`${pods}/a`, { gracePeriodSeconds: seconds }, state)),
      get(`${pods}/a`),
    ],
  },
  {
    name: 'a claim is protected from its first moment',
    steps: [
      post(
        claims,
        {
          metadata: { name: 'a' },
          spec: {
            storageClassName: 'none',
            accessModes: ['ReadWriteOnce'],
            resources: { requests: { storage: '1Gi' } },
          },
        },
        state,
      ),
      remove(`${claims}/a`, undefined, state),
      get(`${claims}/a`, { until: '^404' }),
    ],
  },
  {
    name: 'a namespace that is stuck is let go',
    steps: [
      post(maps, configMap('a', WAIT)),
      remove('/api/v1/namespaces/$ns', undefined, state),
      await_('a', 'deletionTimestamp'),
      put(
        '/api/v1/namespaces/$ns/finalize',
        { metadata: { name: '$ns' }, spec: { finalizers: [] } },
        { only: ['spec'] },
      ),
      get('/api/v1/namespaces/$ns', { wait: 1000, only: ['kind'] }),
      merge(`${maps}/a`, { metadata: { finalizers: null } }, { ignore: ['status', 'body'] }),
    ],
  },
  {
    name: 'apply with the uid or version of an object that is gone',
    steps: [
      post(maps, configMap('a')),
      remove(`${maps}/a`),
      apply(`${maps}/a?fieldManager=one&dryRun=All`, configMap('a', { uid: '{{1.metadata.uid}}' })),
      apply(
        `${maps}/a?fieldManager=one&dryRun=All`,
        configMap('a', { resourceVersion: '{{1.metadata.resourceVersion}}' }),
      ),
    ],
  },
];

export default cases;

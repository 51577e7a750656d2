/**
 * Cases for validation rules that a single wrong field cannot trigger: rules that relate two fields, and rules of
 * nested structures that objects.ts lacks.
 */
import { merge, post, tries, type Case, type Fields } from '../case.ts';
import { DEFINITIONS, definition, inside, pod, version, workload } from '../objects.ts';

const container = (more: Fields, spec?: Fields) =>
  pod('a', { containers: [{ name: 'web', image: 'nginx', ...more }], ...spec });
const thing = (spec: Fields) => ({ metadata: { name: 'a' }, spec });
const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
const disk = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' } };
const old = { kind: 'PersistentVolumeClaim', name: 'old' };
const GPU = 'example.com/gpu';
const VOLUMES = '/api/v1/persistentvolumes';
const inZone = (key: string) => ({
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key, operator: 'In', values: ['a'] }] }] } },
});

const SOURCES: Fields[] = [
  { hostPath: { path: '/data' } },
  ...'awsElasticBlockStore azureDisk azureFile cephfs cinder fc flexVolume flocker gcePersistentDisk glusterfs photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume'
    .split(' ')
    .map((name) => ({ [name]: {} })),
  { awsElasticBlockStore: { volumeID: 'a' } },
  { awsElasticBlockStore: { volumeID: 'a', partition: 256 } },
  { azureDisk: { diskName: 'a', diskURI: 'https://disks.invalid/a' } },
  { azureDisk: { diskName: 'a', diskURI: '/subscriptions/a', kind: 'Managed' } },
  { azureDisk: { diskName: 'a', diskURI: 'https://disks.invalid/a', kind: 'Managed', cachingMode: 'x' } },
  { cephfs: { monitors: ['a'] } },
  { fc: { wwids: ['a'] } },
  { fc: { targetWWNs: ['a'] } },
  { fc: { targetWWNs: ['a'], wwids: ['a'], lun: 256 } },
  { flocker: { datasetName: 'a', datasetUUID: 'a' } },
  { gcePersistentDisk: { pdName: 'a', partition: -1 } },
  { rbd: { monitors: ['a'], image: 'a' } },
  { storageos: { volumeName: 'A b' } },
  { nfs: {}, csi: {}, cephfs: {} },
];

const cases: Case[] = [
  tries('a volume of a Pod', inside('pods'), (source: Fields) => pod('a', { volumes: [{ name: 'v', ...source }] }), [
    ...SOURCES,
    { gitRepo: {} },
    { gitRepo: { repository: 'a', directory: '../a' } },
  ]),
  tries('a PersistentVolume', VOLUMES, (source: Fields) => thing({ ...disk, ...source }), SOURCES),
  tries('resources', inside('pods'), (resources: Fields) => container({ resources }), [
    {},
    { requests: { [GPU]: 1 } },
    { requests: { [GPU]: 1 }, limits: { [GPU]: 2 } },
    { requests: { [GPU]: 1 }, limits: { [GPU]: 1 } },
    { requests: { 'kubernetes.io/a': 1 } },
    { requests: { cpu: 1, 'hugepages-2Mi': '2Mi' } },
  ]),
  tries(
    'a mount',
    inside('pods'),
    (mount: Fields) =>
      container({ volumeMounts: [{ name: 'v', mountPath: '/a', ...mount }] }, { volumes: [{ name: 'v' }] }),
    [
      {},
      { subPath: '../a' },
      { subPathExpr: '/a' },
      { subPath: 'a', subPathExpr: 'a' },
      { mountPropagation: 'Bidirectional' },
      { recursiveReadOnly: 'Enabled' },
    ],
  ),
  tries('a Pod', inside('pods'), (spec: Fields) => pod('a', spec), [
    {},
    { nodeName: 'a', schedulingGates: [{ name: 'a' }] },
    { resources: { limits: { cpu: '-1' } } },
    { resources: { limits: { [GPU]: 1 } } },
    { resources: { limits: { cpu: 1 }, requests: { cpu: 2 } } },
  ]),
  tries('a Deployment', inside('deployments', 'apps/v1'), (spec: Fields) => workload('Deployment', 'a', spec), [
    {},
    { strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 'x' } } },
    { strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: '5' } } },
  ]),
  tries(
    'a Job',
    inside('jobs', 'batch/v1'),
    (managedBy: string) => thing({ managedBy, template: { spec: pod('a', { restartPolicy: 'Never' }).spec } }),
    ['example.com/a', 'example.com/a/b', 'example.com/a b', `example.com/${'a'.repeat(60)}`],
  ),
  tries('a claim', inside('persistentvolumeclaims'), (spec: Fields) => thing({ ...claim, ...spec }), [
    {},
    { dataSource: old, dataSourceRef: old },
    { dataSource: old, dataSourceRef: { ...old, name: 'other' } },
  ]),
  tries(
    'a VolumeAttributesClass',
    '/apis/storage.k8s.io/v1/volumeattributesclasses',
    (driverName: string) => ({ metadata: { name: 'a' }, driverName, parameters: { a: 'b' } }),
    ['example.com', 'example.com/disks'],
  ),
  tries('a schema', `${DEFINITIONS}?fieldValidation=Strict`, (spec: Fields) => definition([version(spec)]), [
    { type: 'object' },
    { type: 'array', items: { type: 'string', colour: 'red' } },
    { type: 'object', additionalProperties: { type: 'string', colour: 'red' } },
    { type: 'object', additionalProperties: { type: 'string', maxLength: 'x' } },
  ]),
  tries(
    'versions',
    DEFINITIONS,
    (spec: Fields) => definition([version({ type: 'object' }), version(spec, { name: 'v2', storage: false })]),
    [{ type: 'object' }, { type: 'nothing' }],
  ),
  {
    name: 'rules of a PersistentVolume: the successor of a label',
    steps: [
      post(
        VOLUMES,
        {
          metadata: { name: 'zoned' },
          spec: { ...disk, ...SOURCES[0], ...inZone('failure-domain.beta.kubernetes.io/zone') },
        },
        { only: ['kind'] },
      ),
      ...['topology.kubernetes.io/zone', 'topology.kubernetes.io/region'].map((key) =>
        merge(`${VOLUMES}/zoned?dryRun=All`, { spec: inZone(key) }, { only: ['spec'] }),
      ),
    ],
  },
];

export default cases;

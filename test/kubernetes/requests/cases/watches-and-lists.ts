/** Cases for the behaviour that informers depend on: list resourceVersions, pagination, selectors and watch events. */
import { get, merge, post, remove, type Case, type Fields, type Json } from '../case.ts';
import { configMap, inside, pod } from '../objects.ts';

const maps = inside('configmaps');
const pods = inside('pods');
const three = ['a', 'b', 'c'].map((name) => post(maps, configMap(name, { labels: { set: 'yes', name } })));
const names = { only: ['items.*.metadata.name', 'metadata'] };
const list = (query: string) => get(`${maps}?labelSelector=set&${query}`, names);
const events = {
  only: [
    '*.type',
    '*.object.metadata.name',
    '*.object.metadata.labels',
    '*.object.metadata.annotations',
    '*.object.code',
    '*.object.reason',
  ],
};
const watch = (query: string, more?: Fields) =>
  get(`${maps}?watch=1&timeoutSeconds=1&${query}`, { ...events, ...more });
const since = (step: number) => `resourceVersion={{${step}.metadata.resourceVersion}}`;
const INITIAL = 'sendInitialEvents=true&resourceVersionMatch=NotOlderThan';
const accept = (as: Json) => ({ headers: { accept: `application/json;as=${as};g=meta.k8s.io;v=v1` } });

const cases: Case[] = [
  {
    name: 'watch: from a version, from none, from 0',
    steps: [
      ...three,
      merge(`${maps}/a`, { data: { a: '1' } }),
      remove(`${maps}/b`),
      watch(since(1)),
      watch('labelSelector=name%3Da'),
      watch('labelSelector=name%3Dc&resourceVersion=0'),
      watch(`${since(1)}&fieldSelector=metadata.name%3Db`),
      get(`/api/v1/watch/namespaces/$ns/configmaps/a?timeoutSeconds=1&${since(1)}`, events),
    ],
  },
  {
    name: 'watch: an object enters and leaves a selector',
    steps: [
      ...three,
      merge(`${maps}/a`, { metadata: { labels: { set: null } } }),
      merge(`${maps}/a`, { data: { a: '1' } }),
      merge(`${maps}/a`, { metadata: { labels: { set: 'again' } } }),
      watch(`${since(3)}&labelSelector=set`),
      watch(`${since(3)}&labelSelector=!set`),
    ],
  },
  {
    name: 'watch: a write without a change, and the last finalizer',
    steps: [
      post(maps, configMap('a', { finalizers: ['example.com/wait'] })),
      merge(`${maps}/a`, {}),
      remove(`${maps}/a`),
      merge(`${maps}/a`, { metadata: { finalizers: null } }),
      watch(since(1), { only: ['*.type', '*.object.metadata.finalizers', '*.object.metadata.deletionTimestamp'] }),
    ],
  },
  {
    name: 'watch: wrong options',
    steps: [
      'resourceVersion=x',
      'resourceVersion=-1',
      'resourceVersion=1&resourceVersionMatch=Exact',
      'sendInitialEvents=true',
      'resourceVersionMatch=NotOlderThan&resourceVersion=0',
      'fieldSelector=data.a%3D1',
      'labelSelector=a%3D%3D%3D',
      'continue=x&labelSelector=none',
    ].map((query) => watch(query)),
  },
  {
    name: 'watch: the list as first events',
    steps: [
      ...three,
      watch(`labelSelector=name%3Da&${INITIAL}&allowWatchBookmarks=true`, { only: ['0', '1'] }),
      watch(`labelSelector=name%3Db&${INITIAL}&${since(1)}`),
      watch(`labelSelector=none&${INITIAL}&allowWatchBookmarks=true`, { only: ['0.type'] }),
      watch('labelSelector=set&sendInitialEvents=false&resourceVersionMatch=NotOlderThan'),
      list(INITIAL),
    ],
  },
  {
    name: 'watch: a bookmark before the end',
    steps: [
      ...three,
      get(`${maps}?watch=1&timeoutSeconds=4&allowWatchBookmarks=true&${since(2)}`, { only: ['0.type', '1'] }),
    ],
  },
  {
    name: 'watch: only metadata, and tables',
    steps: [
      ...three,
      watch(since(2), { ...accept('PartialObjectMetadata'), only: undefined }),
      watch(since(1), {
        ...accept('Table'),
        only: ['*.object.kind', '*.object.rows.*.cells', '*.object.columnDefinitions.*.name'],
      }),
    ],
  },
  {
    name: 'list: pages',
    steps: [
      ...three,
      list('limit=2'),
      remove(`${maps}/c`),
      post(maps, configMap('d', { labels: { set: 'yes' } })),
      list('limit=2&continue={{4.metadata.continue}}'),
      list('continue={{4.metadata.continue}}&resourceVersion=5'),
      list('continue={{4.metadata.continue}}&resourceVersion=0'),
      list('continue=nonsense'),
      list('limit=0'),
      list('limit=-1'),
      list('limit=x'),
      get(`${maps}?limit=1`, names),
      get(`${maps}?limit=4`, names),
    ],
  },
  {
    name: 'list: versions',
    steps: [
      ...three,
      remove(`${maps}/a`),
      list(`${since(2)}&resourceVersionMatch=Exact`),
      list(`${since(2)}&limit=5`),
      list('resourceVersionMatch=Exact'),
      list('resourceVersion=0&resourceVersionMatch=Exact'),
      list('resourceVersion=1&resourceVersionMatch=Near'),
      list('resourceVersion=x'),
      get(`${maps}/b?${since(1)}`),
      get(`${maps}/b?resourceVersion=x`),
    ],
  },
  {
    name: 'list: a version of the future',
    steps: [list('resourceVersion=999999999'), list('resourceVersion=999999999&resourceVersionMatch=Exact')],
  },
  { name: 'get: a version of the future', steps: [get(`${maps}/kube-root-ca.crt?resourceVersion=999999999`)] },
  {
    name: 'list: label selectors',
    steps: [
      ...three,
      post(maps, configMap('n', { labels: { set: '', size: '5' } })),
      ...[
        'name in (a,b)',
        'name notin (a),set',
        'name!=a,set',
        'name==a',
        'set=',
        'size>4',
        'size<4',
        'size>x',
        ' name = a ',
        'name in ()',
        'set in (,yes)',
        'name=a,',
        'name in (a',
        'a b',
        'name=a=b',
        '!name=a',
        `name=${'x'.repeat(64)}`,
      ].map((text) => get(`${maps}?labelSelector=${encodeURIComponent(text!)}`, names)),
    ],
  },
  {
    name: 'list: field selectors',
    steps: [
      post(pods, pod('a')),
      ...[
        'spec.nodeName=',
        'spec.nodeName!=',
        'status.phase=Pending',
        'status.phase!=Failed,status.phase!=Succeeded',
        'spec.schedulerName==nobody',
        'spec.restartPolicy=Always',
        'spec.serviceAccountName=default',
        'spec.hostNetwork=false',
        'status.podIP=',
        'status.podIPs=',
        'status.nominatedNodeName=',
        'spec.host=',
        'spec.priority=0',
        'metadata.name',
        'metadata.name=a,',
        'metadata.name=a\\,b',
      ].map((text) => get(`${pods}?fieldSelector=${encodeURIComponent(text!)}`, names)),
    ],
  },
  {
    name: 'list: fields of other kinds',
    steps: [
      [inside('secrets'), 'type=x'],
      [inside('services'), 'spec.type=x'],
      [inside('services'), 'spec.clusterIP=x'],
      [inside('events'), 'involvedObject.uid=x,reason=x,source=x,type=x,reportingComponent=x'],
      [inside('events', 'events.k8s.io/v1'), 'regarding.name=x,reportingController=x'],
      [inside('jobs', 'batch/v1'), 'status.successful=1'],
      [inside('replicasets', 'apps/v1'), 'status.replicas=9'],
      [inside('replicationcontrollers'), 'status.replicas=9'],
      ['/api/v1/namespaces', 'status.phase=x'],
      ['/api/v1/nodes', 'spec.unschedulable=x'],
      ['/api/v1/nodes', 'metadata.namespace=x'],
      ['/apis/certificates.k8s.io/v1/certificatesigningrequests', 'spec.signerName=x'],
      ['/apis/resource.k8s.io/v1/resourceslices', 'spec.nodeName=x,spec.driver=x'],
    ].map(([path, text]) => get(`${path}?fieldSelector=${encodeURIComponent(text!)}`, names)),
  },
  {
    name: 'list: only metadata',
    steps: [
      ...three,
      get(`${maps}?labelSelector=name%3Da`, accept('PartialObjectMetadataList')),
      get(`${maps}/a`, accept('PartialObjectMetadata')),
      get(`${maps}/a`, accept('PartialObjectMetadataList')),
      get(`${maps}/a`, accept('Nonsense')),
      merge(`${maps}/a`, { metadata: { labels: { a: 'b' } } }, accept('PartialObjectMetadata')),
    ],
  },
];

export default cases;

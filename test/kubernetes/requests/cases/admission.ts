/**
 * Cases for admission policies, Pod Security, LimitRanges and quotas. Each policy is bound to the namespace of its
 * case.
 */
import { get, merge, post, remove, type Case, type Fields } from '../case.ts';
import { configMap, inside, pod, workload } from '../objects.ts';

const ROOT = '/apis/admissionregistration.k8s.io/v1';
const maps = inside('configmaps');
const pods = inside('pods');
const quiet = { only: ['kind'] };
const policy = (spec?: Fields, operations: string[] = ['CREATE', 'UPDATE']) => ({
  metadata: { name: '$ns' },
  spec: {
    matchConstraints: {
      objectSelector: { matchLabels: { judged: 'yes' } },
      resourceRules: [{ apiGroups: [''], apiVersions: ['v1'], operations, resources: ['configmaps'] }],
    },
    ...spec,
  },
});
const enforce = (spec?: Fields, binding?: Fields, operations?: string[]) => [
  post(`${ROOT}/validatingadmissionpolicies`, policy(spec, operations), quiet),
  post(
    `${ROOT}/validatingadmissionpolicybindings`,
    {
      metadata: { name: '$ns' },
      spec: {
        policyName: '$ns',
        validationActions: ['Deny'],
        matchResources: { namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': '$ns' } } },
        ...binding,
      },
    },
    quiet,
  ),
];
const judged = (data?: Fields) => configMap('a', { labels: { judged: 'yes' } }, data);
const tryOut = (data?: Fields, more?: Fields) => post(`${maps}?dryRun=All`, judged(data), { ...quiet, ...more });
const REFUSED = { until: '^4' };
const tryPod = (spec?: Fields, only: string[] = ['kind']) => post(`${pods}?dryRun=All`, pod('a', spec), { only });
const sized = (resources: Fields) => ({ containers: [{ name: 'web', image: 'nginx', resources }] });
const EXPRESSIONS = [
  'object.',
  '1',
  'nothing == 1',
  'variables.none',
  'params.a == 1',
  'request.colour == 1',
  "request.userInfo.username.startsWith('a')",
  "authorizer.group('').resource('pods').check('get').allowed()",
  "namespaceObject.metadata.name == 'a'",
  "object.data.all(k, v, v != '')",
  'object.?data.orValue({}).transformMap(k, v, k).size() > 0',
  "[1, 'a'].size() == 2",
  "'a'.matches('(')",
  "duration('x') > duration('1s')",
];

const cases: Case[] = [
  {
    name: 'policy: expressions',
    steps: EXPRESSIONS.map((expression) =>
      post(`${ROOT}/validatingadmissionpolicies?dryRun=All`, policy({ validations: [{ expression }] }), {
        name: expression,
        ...quiet,
      }),
    ),
  },
  {
    name: 'policy: messages, reasons and variables',
    steps: [
      ...enforce({
        variables: [{ name: 'n', expression: 'int(object.data.n)' }],
        matchConditions: [{ name: 'a', expression: "!('skip' in object.data)" }],
        validations: [
          { expression: 'variables.n != 1' },
          { expression: 'variables.n != 2', message: 'not two', reason: 'Forbidden' },
          {
            expression: 'variables.n != 3',
            messageExpression: "'not ' + string(object.data.n)",
            reason: 'RequestEntityTooLarge',
          },
          { expression: 'variables.n != 4', messageExpression: 'string(object.data.none)', message: 'instead' },
        ],
      }),
      tryOut({ n: '1' }, REFUSED),
      ...[{ n: '2' }, { n: '3' }, { n: '4' }, { n: '5' }, { n: 'x' }, { n: '1', skip: '' }, undefined].map((data) =>
        tryOut(data),
      ),
    ],
  },
  {
    name: 'policy: warnings',
    steps: [
      ...enforce(
        { validations: [{ expression: 'false', message: 'take care' }] },
        { validationActions: ['Warn', 'Audit'] },
      ),
      tryOut({}, { wait: 2500 }),
    ],
  },
  {
    name: 'policy: parameters',
    steps: [
      ...enforce(
        {
          paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
          validations: [{ expression: 'object.data.n == params.data.n' }],
        },
        { paramRef: { name: 'settings', parameterNotFoundAction: 'Deny' } },
      ),
      tryOut({ n: '1' }, { wait: 1500, ...REFUSED }),
      post(maps, configMap('settings', {}, { n: '1' })),
      tryOut({ n: '1' }, { until: '^201' }),
      tryOut({ n: '2' }),
    ],
  },
  {
    name: 'policy: updates and deletions',
    steps: [
      post(maps, judged({ n: '1' })),
      ...enforce(
        {
          validations: [
            { expression: "request.operation != 'DELETE' || (object == null && oldObject.data.n == '2')" },
            { expression: 'object == null || int(object.data.n) >= int(oldObject.data.n)' },
          ],
        },
        {},
        ['UPDATE', 'DELETE'],
      ),
      remove(`${maps}/a?dryRun=All`, undefined, REFUSED),
      merge(`${maps}/a`, { data: { n: '0' } }),
      merge(`${maps}/a`, { metadata: { labels: null }, data: { n: '0' } }),
      remove(`${maps}?labelSelector=judged`),
      merge(`${maps}/a`, { data: { n: '2' } }),
      remove(`${maps}/a`),
    ],
  },
  {
    name: 'Pod security',
    steps: [
      merge('/api/v1/namespaces/$ns', { metadata: { labels: { 'pod-security.kubernetes.io/enforce': 'strict' } } }),
      merge(
        '/api/v1/namespaces/$ns',
        {
          metadata: {
            labels: {
              'pod-security.kubernetes.io/enforce': 'baseline',
              'pod-security.kubernetes.io/warn': 'restricted',
            },
          },
        },
        quiet,
      ),
      { ...tryPod({ hostPID: true }), ...REFUSED },
      tryPod({}),
      tryPod({ volumes: [{ name: 'a', hostPath: { path: '/none' } }] }),
      tryPod({
        containers: [
          {
            name: 'web',
            image: 'nginx',
            securityContext: { capabilities: { add: ['NET_ADMIN'] } },
            livenessProbe: { tcpSocket: { host: '192.0.2.1', port: 80 } },
          },
        ],
      }),
      post(`${inside('deployments', 'apps/v1')}?dryRun=All`, workload('Deployment', 'a'), quiet),
    ],
  },
  {
    name: 'limit ranges',
    steps: [
      post(inside('limitranges'), {
        metadata: { name: 'a' },
        spec: {
          limits: [
            {
              type: 'Container',
              max: { cpu: '2' },
              min: { cpu: '100m' },
              defaultRequest: { memory: '64Mi' },
              maxLimitRequestRatio: { cpu: '4' },
            },
            { type: 'Pod', max: { cpu: '3' } },
          ],
        },
      }),
      { ...tryPod(sized({ limits: { cpu: '5' } })), ...REFUSED },
      ...[{}, { requests: { cpu: '10m' } }, { requests: { cpu: '200m' } }, { limits: { memory: '32Mi' } }].map(
        (resources) => tryPod(sized(resources), ['spec.containers.0.resources', 'metadata.annotations']),
      ),
    ],
  },
  {
    name: 'quotas',
    steps: [
      post(inside('resourcequotas'), {
        metadata: { name: 'a' },
        spec: { hard: { pods: '2', 'requests.cpu': '1', 'count/configmaps': '1', 'services.nodeports': '0' } },
      }),
      get(`${inside('resourcequotas')}/a`, { until: '"used"', only: ['status'] }),
      { ...tryPod(sized({ requests: { cpu: '2' } })), until: 'exceeded' },
      tryPod({}),
      post(pods, pod('a', sized({ requests: { cpu: '600m' } })), quiet),
      post(pods, pod('b', sized({ requests: { cpu: '600m' } })), quiet),
      post(maps, configMap('a')),
      post(inside('services'), { metadata: { name: 'a' }, spec: { type: 'NodePort', ports: [{ port: 80 }] } }),
      get(`${inside('resourcequotas')}/a`, { until: '600m', only: ['status'] }),
    ],
  },
  {
    name: 'classes and accounts of a Pod',
    steps: [
      { priorityClassName: 'none' },
      { priorityClassName: 'system-node-critical' },
      { priority: 5 },
      { runtimeClassName: 'none' },
      { serviceAccountName: 'none' },
      { serviceAccount: 'default' },
    ].map((spec) => tryPod(spec, ['spec.priority', 'spec.serviceAccountName'])),
  },
];

export default cases;

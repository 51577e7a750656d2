/** Cases for unusual forms that occur in real manifests and charts and that Kubernetes accepts. */
import { post, type Case, type Fields } from '../case.ts';
import { configMap, inside, pod, workload } from '../objects.ts';

const container = (more?: Fields, spec?: Fields) =>
  pod('a', { containers: [{ name: 'web', image: 'nginx', ...more }], ...spec });
const service = (spec?: Fields, name = 'a') => ({ metadata: { name }, spec: { ports: [{ port: 80 }], ...spec } });
const cron = (schedule: string, more?: Fields) => ({
  metadata: { name: 'a' },
  spec: { schedule, ...more, jobTemplate: { spec: { template: { spec: pod('a', { restartPolicy: 'Never' }).spec } } } },
});
const ingress = (path: string, pathType: string, host?: string) => ({
  metadata: { name: 'a' },
  spec: {
    rules: [
      { host, http: { paths: [{ path, pathType, backend: { service: { name: 'web', port: { number: 80 } } } }] } },
    ],
  },
});
const all = (name: string, path: string, plain: Fields, odd: Fields) => ({
  name: `manifest of ${name}:`,
  variations: true,
  steps: [['', plain] as const, ...Object.entries(odd)].map(([what, body]) =>
    post(`${path}?dryRun=All`, body, { name: what, type: typeof body === 'string' ? 'yaml' : undefined }),
  ),
});
const each = <T>(values: T[], make: (value: T) => unknown) =>
  Object.fromEntries(values.map((value) => [JSON.stringify(value), make(value)]));

const cases: Case[] = [
  all('a Pod', inside('pods'), pod('a'), {
    ...each(
      [
        '0.5',
        '.5',
        '5.',
        '+1',
        '1e-3',
        '1E3',
        '0.1m',
        '1.5Gi',
        '1000Mi',
        '1024Mi',
        '100n',
        ' 1',
        'Mi',
        '1e',
        '9Ei',
        '1e30',
      ],
      (memory) => container({ resources: { limits: { memory } } }),
    ),
    'limits of the whole Pod': pod('a', {
      resources: { limits: { cpu: 4 } },
      containers: ['web', 'log'].map((name) => ({
        name,
        image: 'nginx',
        resources: { requests: { cpu: '750m', memory: '512Mi' } },
      })),
    }),
    'a variable twice': container({
      env: [
        { name: 'A', value: '1' },
        { name: 'A', value: '2' },
      ],
    }),
    'variables with odd names': container({
      env: [{ name: '1st' }, { name: 'a.b-c' }, { name: 'Logging:Level' }, { name: 'a b' }],
    }),
    'an empty value beside valueFrom': container({
      env: [{ name: 'A', value: '', valueFrom: { fieldRef: { fieldPath: "metadata.labels['a.b/c']" } } }],
    }),
    'a port twice': container({ ports: [{ containerPort: 80 }, { containerPort: 80 }] }),
    'a port for SCTP': container({ ports: [{ containerPort: 80, protocol: 'SCTP' }] }),
    'empty parts': container(
      { resources: {}, securityContext: {}, lifecycle: {}, env: [], args: null },
      { affinity: { nodeAffinity: {} }, nodeSelector: {}, dnsConfig: {} },
    ),
    'a volume without a source': container(
      { volumeMounts: [{ name: 'a', mountPath: 'relative' }] },
      { volumes: [{ name: 'a', emptyDir: null }] },
    ),
    'a mount at a path with a colon': container(
      { volumeMounts: [{ name: 'a', mountPath: 'C:\\data', subPath: 'a..b' }] },
      { volumes: [{ name: 'a' }] },
    ),
    'a sleep of no time': container({ lifecycle: { preStop: { sleep: { seconds: 0 } } } }),
    'a probe without a slash': container({
      readinessProbe: { httpGet: { path: 'ready?full=1', port: 80 }, timeoutSeconds: 0 },
    }),
    'a toleration of everything': container(
      {},
      { tolerations: [{ operator: 'Exists' }, { key: 'a', value: '', effect: '' }] },
    ),
    'a search domain with a dot or an underscore': container(
      {},
      { dnsConfig: { searches: ['example.com.', '_a.example.com', '.'] } },
    ),
    'a sysctl with slashes': container(
      {},
      { securityContext: { sysctls: [{ name: 'net/ipv4/ip_local_port_range', value: '1024 65000' }] } },
    ),
    'an empty pull secret': container({}, { imagePullSecrets: [{ name: '' }, {}] }),
    'a negative grace period': container({}, { terminationGracePeriodSeconds: -1 }),
    'old labels of nodes': container({}, { nodeSelector: { 'beta.kubernetes.io/os': 'linux' } }),
    'AppArmor as an annotation': pod(
      'a',
      {},
      { annotations: { 'container.apparmor.security.beta.kubernetes.io/web': 'unconfined' } },
    ),
    'keys that choose among the labels': pod('a', {
      topologySpreadConstraints: [
        {
          maxSkew: 1,
          topologyKey: 'zone',
          whenUnsatisfiable: 'ScheduleAnyway',
          labelSelector: {},
          matchLabelKeys: ['app'],
        },
      ],
      affinity: {
        podAntiAffinity: {
          requiredDuringSchedulingIgnoredDuringExecution: [
            { topologyKey: 'zone', labelSelector: {}, matchLabelKeys: ['app'] },
          ],
        },
      },
    }),
    'times that are null, and a status': { ...pod('a', {}, { creationTimestamp: null }), status: { phase: 'Running' } },
  }),
  all('a Service', inside('services'), service({}), {
    'a name with a digit first': service({}, '1st'),
    'empty and zero fields': service({
      clusterIP: '',
      type: '',
      externalName: '',
      ports: [{ port: 80, nodePort: 0, targetPort: '' }],
    }),
    SCTP: service({ ports: [{ port: 80, protocol: 'SCTP' }] }),
    'a target port as digits': service({ ports: [{ port: 80, targetPort: '8080' }] }),
    'both families if possible': service({ ipFamilyPolicy: 'PreferDualStack' }),
    'headless without a selector': service({ clusterIP: 'None', ports: [] }),
    'an external name with a dot': service({ type: 'ExternalName', externalName: 'db.example.com.' }),
    'an address for an external name': service({ type: 'ExternalName', externalName: '192.0.2.1' }),
    'source ranges with spaces': service({ type: 'LoadBalancer', loadBalancerSourceRanges: [' 192.0.2.0/24 '] }),
    'a configuration without affinity': service({
      sessionAffinity: 'None',
      sessionAffinityConfig: { clientIP: { timeoutSeconds: 10 } },
    }),
  }),
  all('a CronJob', inside('cronjobs', 'batch/v1'), cron('0 * * * *'), {
    ...each(
      [
        '@daily',
        '@every 90m',
        '@reboot',
        '0 0 ? * MON-fri',
        '0 0 * * 7',
        '5/15 * * * *',
        '*/90 * * * *',
        '0 0 30 2 *',
        ' 0  0 * * * ',
        '0 0 * * * *',
        '0 0 L * *',
        '5-1 * * * *',
        'CRON_TZ=UTC 0 * * * *',
      ],
      cron,
    ),
    ...each(['Etc/UTC', 'US/Eastern', 'Asia/Calcutta', 'CET', 'europe/berlin', '+01:00', 'Local', 'PST'], (timeZone) =>
      cron('0 * * * *', { timeZone }),
    ),
  }),
  all(
    'an Ingress',
    inside('ingresses', 'networking.k8s.io/v1'),
    ingress('/', 'Prefix'),
    each(
      [
        ['/a(/|$)(.*)', 'ImplementationSpecific'],
        ['/a(/|$)(.*)', 'Prefix'],
        ['', 'ImplementationSpecific'],
        ['/a//b', 'Prefix'],
        ['/*', 'Exact'],
        ['/', 'Prefix', '*.example.com'],
        ['/', 'Prefix', '*'],
        ['/', 'Prefix', 'example.com:80'],
      ],
      ([path, type, host]) => ingress(path!, type!, host),
    ),
  ),
  all('a StatefulSet', inside('statefulsets', 'apps/v1'), workload('StatefulSet', 'a'), {
    'a name with a dot': workload('StatefulSet', 'a.b'),
    'a claim with a kind and a status': workload('StatefulSet', 'a', {
      volumeClaimTemplates: [
        {
          apiVersion: 'v1',
          kind: 'PersistentVolumeClaim',
          metadata: { name: 'data', creationTimestamp: null },
          spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: 1_073_741_824 } } },
          status: {},
        },
      ],
    }),
    'a strategy without its part': workload('StatefulSet', 'a', { updateStrategy: { type: 'RollingUpdate' } }),
    'OnDelete with a partition': workload('StatefulSet', 'a', {
      updateStrategy: { type: 'OnDelete', rollingUpdate: { partition: 0 } },
    }),
  }),
  all('a ConfigMap', inside('configmaps'), configMap('a'), {
    'null as a value': configMap('a', { labels: { a: null } }, { a: null }),
    'keys with dots': configMap('a', {}, { '.env': '', 'a..b': '', _: '' }),
    'keys that JavaScript knows':
      '{"metadata":{"name":"a","labels":{"constructor":"a"}},"data":{"__proto__":"a","toString":"b","10":"c","9":"d"}}',
    'an annotation in capitals': configMap('a', { annotations: { 'Example.COM/Key': '' } }),
    'YAML with anchors': 'metadata: {name: a, labels: &l {a: b}}\ndata: {<<: *l, c: d}',
    'YAML with a date and a number as key': 'metadata: {name: a}\ndata: {9000: a, day: 2026-01-02, time: 12:30:45}',
    'YAML with yes': 'metadata: {name: a}\ndata: {a: yes}',
  }),
];

export default cases;

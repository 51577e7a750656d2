/** Cases for Pod fields that are valid alone but may be invalid together, and for updates of an existing Pod. */
import { post, strategic, tries, type Case, type Fields } from '../case.ts';
import { inside, pod, workload } from '../objects.ts';

const PODS = inside('pods');
const web = (more?: Fields) => ({ name: 'web', image: 'nginx', ...more });
const withContainer = (more: Fields, spec?: Fields) => pod('a', { containers: [web(more)], ...spec });
const exec = { exec: { command: ['true'] } };
const field = (fieldPath: string) => ({ env: [{ name: 'A', valueFrom: { fieldRef: { fieldPath } } }] });
const share = (resource: string, divisor?: string) => ({
  env: [{ name: 'A', valueFrom: { resourceFieldRef: { resource, divisor } } }],
});
const linux = { os: { name: 'linux' } };
const windows = { os: { name: 'windows' } };
const secure = (securityContext: Fields) => ({ containers: [web({ securityContext })] });
const hostProcess = { windowsOptions: { hostProcess: true } };
const sysctls = (...names: string[]) => ({ securityContext: { sysctls: names.map((name) => ({ name, value: '1' })) } });
const init = (more: Fields) => ({ initContainers: [web({ name: 'init', ...more })] });
const volume = (source: Fields) => ({ volumes: [{ name: 'v', ...source }] });
const projected = (...sources: Fields[]) => volume({ projected: { sources } });
const item = (path: string) => ({ name: 'a', items: [{ key: 'a', path }] });
const node = (term: Fields) => ({
  affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [term] } } },
});
const near = (term: Fields) => ({
  affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: 'zone', ...term }] } },
});
const spread = (more: Fields) => ({
  topologySpreadConstraints: [{ maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule', ...more }],
});
const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
const restart = (exitCodes?: Fields) => [{ action: 'Restart', exitCodes }];

const CONTAINERS: Fields[] = [
  {},
  { livenessProbe: { ...exec, successThreshold: 2 } },
  { startupProbe: { ...exec, successThreshold: 2 } },
  { readinessProbe: { ...exec, terminationGracePeriodSeconds: 5 } },
  { livenessProbe: { ...exec, tcpSocket: { port: 80 } } },
  { livenessProbe: { httpGet: { port: 'a--b' } } },
  { livenessProbe: { httpGet: { port: '8080' } } },
  { lifecycle: { preStop: { sleep: { seconds: 31 } } } },
  { lifecycle: { postStart: { ...exec, sleep: { seconds: 1 } } } },
  {
    ports: [
      { name: 'a', containerPort: 1 },
      { name: 'a', containerPort: 2 },
    ],
  },
  {
    ports: [
      { containerPort: 1, hostPort: 9 },
      { containerPort: 2, hostPort: 9 },
    ],
  },
  {
    ports: [
      { containerPort: 1, hostPort: 9 },
      { containerPort: 2, hostPort: 9, protocol: 'UDP' },
    ],
  },
  ...[
    'metadata.labels',
    "metadata.annotations['A.b/C']",
    "metadata.labels['a b']",
    "spec.nodeName['a']",
    'status.hostIPs',
    'spec.host',
    'status.phase',
  ].map(field),
  share('limits.cpu', '1Mi'),
  share('limits.memory', '1m'),
  share('limits.memory', '1024Ki'),
  share('requests.hugepages-2Mi', '1Mi'),
  share('limits.example.com/gpu'),
  { env: [{ name: 'A', value: 'a', valueFrom: { secretKeyRef: { name: 'a', key: 'a' } } }] },
  { env: [{ name: 'A', valueFrom: { fileKeyRef: { volumeName: 'none', path: 'a', key: 'A' } } }] },
  { envFrom: [{ configMapRef: { name: 'a' }, secretRef: { name: 'a' } }] },
  { envFrom: [{ prefix: 'a=', configMapRef: { name: 'a' } }] },
  { resources: { limits: { 'hugepages-2Mi': '2Mi' } } },
  { resources: { limits: { cpu: 1, 'hugepages-2Mi': '3Mi' } } },
  { resources: { limits: { 'example.com/gpu': '500m' } } },
  { resources: { limits: { 'requests.example.com/gpu': 1 } } },
  { resources: { limits: { storage: 1 } } },
  { resources: { claims: [{ name: 'none' }] } },
  {
    resizePolicy: ['NotRequired', 'RestartContainer'].map((restartPolicy) => ({ resourceName: 'cpu', restartPolicy })),
  },
  { restartPolicyRules: restart({ operator: 'In', values: [1] }) },
  { restartPolicy: 'Never', restartPolicyRules: restart() },
  { restartPolicy: 'Never', restartPolicyRules: restart({ operator: 'In', values: [1] }) },
  { image: ' nginx' },
  { lifecycle: { preStop: { tcpSocket: { port: 1 } } } },
  { ports: [{ containerPort: 1, hostPort: 9, hostIP: 'a' }] },
  { ports: [{ name: '123', containerPort: 1 }] },
  { resources: { limits: { cpu: 1, 'hugepages-a': '2Mi' } } },
  { resources: { limits: { memory: '1Gi', 'hugepages-2Mi': 0, 'hugepages-1Gi': '2Gi' } } },
  { resources: { limits: { 'kubernetes.io/a': '500m' } } },
  { resources: { limits: { pods: 1 } } },
  {
    restartPolicy: 'Never',
    restartPolicyRules: restart({ operator: 'In', values: Array.from({ length: 256 }, (_, at) => at) }),
  },
  { env: [{ name: 'A', valueFrom: { fieldRef: { apiVersion: 'v2', fieldPath: 'metadata.name' } } }] },
];

const SPECS: Fields[] = [
  {},
  secure({ privileged: true, allowPrivilegeEscalation: false }),
  secure({ capabilities: { add: ['CAP_SYS_ADMIN'] }, allowPrivilegeEscalation: false }),
  secure({ capabilities: { add: ['SYS_ADMIN'] }, allowPrivilegeEscalation: false }),
  secure({ procMount: 'Unmasked' }),
  secure({ seccompProfile: { type: 'Localhost' } }),
  secure({ seccompProfile: { type: 'Localhost', localhostProfile: '../a' } }),
  secure({ seccompProfile: { type: 'RuntimeDefault', localhostProfile: 'a' } }),
  secure({ appArmorProfile: { type: 'Localhost', localhostProfile: ' a' } }),
  secure({ windowsOptions: { runAsUserName: 'a\\b\\c' } }),
  secure(hostProcess),
  { hostNetwork: true, containers: [web({ securityContext: hostProcess }), web({ name: 'b' })] },
  { ...linux, ...secure({ windowsOptions: {} }) },
  { ...windows, ...secure({ runAsUser: 1, readOnlyRootFilesystem: true }) },
  { ...windows, hostPID: true, securityContext: { fsGroup: 1 } },
  { ...windows, resources: { limits: { cpu: 1 } } },
  { hostPID: true, shareProcessNamespace: true },
  { hostUsers: false, hostNetwork: true },
  { hostUsers: false, hostIPC: true },
  { hostUsers: false, hostPID: true },
  {
    ...windows,
    hostIPC: true,
    hostUsers: true,
    shareProcessNamespace: false,
    securityContext: { supplementalGroupsPolicy: 'Merge', seLinuxChangePolicy: 'Recursive' },
  },
  { ...windows, hostPID: false },
  { hostNetwork: true, securityContext: { windowsOptions: { hostProcess: false } }, ...secure(hostProcess) },
  secure({ windowsOptions: { runAsUserName: 'NT AUTHORITY\\SYSTEM' } }),
  secure({ windowsOptions: { gmsaCredentialSpecName: 'A b' } }),
  { dnsConfig: { nameservers: ['::ffff:192.0.2.1'] } },
  { dnsConfig: { searches: Array.from({ length: 20 }, (_, at) => `${'a'.repeat(60)}.${'b'.repeat(60)}${at}`) } },
  { hostNetwork: true, ...init({ ports: [{ containerPort: 1, hostPort: 2 }] }) },
  init({ ports: [1, 2].map((containerPort) => ({ containerPort, hostPort: 9 })) }),
  init({ resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }] }),
  init({ restartPolicy: 'Never', lifecycle: {} }),
  {
    resources: { requests: { cpu: 2 } },
    ...init({ resources: { requests: { cpu: 2 } } }),
    containers: [web({ resources: { requests: { cpu: 1 } } })],
  },
  { resources: { limits: { cpu: 1 } }, containers: [web({ resources: { requests: { cpu: 2 } } })] },
  { resources: { limits: { 'hugepages-2Mi': '2Mi' } } },
  { tolerations: [{ key: 'a', operator: 'Gt', value: '1' }] },
  spread({ labelSelector: { matchLabels: { app: 'a' } }, matchLabelKeys: ['app'] }),
  near({ labelSelector: { matchLabels: { app: 'a' } }, mismatchLabelKeys: ['app'] }),
  volume({ iscsi: { targetPortal: 'a', iqn: 'iqn.2001-04.com.example:storage.disk1', lun: 0 } }),
  volume({ iscsi: { targetPortal: 'a', iqn: 'iqn.2001-04.com.example', lun: 0 } }),
  volume({ iscsi: { targetPortal: 'a', iqn: 'eui.0123456789abcdef', lun: 0 } }),
  volume({ iscsi: { targetPortal: 'a', iqn: 'naa.0123456789abcdef', lun: 0 } }),
  volume({ flexVolume: { driver: 'a', options: { 'kubernetes.io/a': 'b' } } }),
  {
    ...volume({ image: { reference: 'a' } }),
    containers: [web({ volumeMounts: [{ name: 'v', mountPath: '/a', subPath: 'a' }] })],
  },
  { hostNetwork: true, containers: [web({ ports: [{ containerPort: 1, hostPort: 2 }] })] },
  { hostNetwork: true, ...sysctls('net.core.somaxconn') },
  { hostIPC: true, ...sysctls('kernel.shmmax') },
  sysctls('kernel.sem', 'kernel.sem'),
  { hostnameOverride: 'a', hostNetwork: true },
  { hostnameOverride: 'a', setHostnameAsFQDN: true },
  { dnsPolicy: 'None' },
  { dnsPolicy: 'None', dnsConfig: { searches: ['a'] } },
  { dnsConfig: { nameservers: [1, 2, 3, 4].map((last) => `192.0.2.${last}`) } },
  { dnsConfig: { searches: Array.from({ length: 33 }, (_, at) => `a${at}`) } },
  { hostAliases: [{ ip: '192.0.2.01', hostnames: ['a'] }] },
  { hostAliases: [{ ip: '::ffff:192.0.2.1', hostnames: ['a'] }] },
  { tolerations: [{ operator: 'Equal' }] },
  { tolerations: [{ key: 'a', operator: 'Exists', value: 'b' }] },
  { tolerations: [{ key: 'a', effect: 'NoSchedule', tolerationSeconds: 1 }] },
  { schedulingGates: [{ name: 'a' }, { name: 'a' }] },
  { serviceAccount: 'other', serviceAccountName: 'default' },
  { priority: 5 },
  { preemptionPolicy: 'Never' },
  { overhead: { cpu: 1 } },
  { ephemeralContainers: [web({ name: 'debug' })] },
  init({ name: 'web' }),
  init({ readinessProbe: exec }),
  init({ lifecycle: { preStop: exec } }),
  init({ restartPolicy: 'Always', readinessProbe: exec, lifecycle: { preStop: exec } }),
  {
    restartPolicy: 'Never',
    containers: [web({ resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }] })],
  },
  { resources: { requests: { cpu: 1 } }, containers: [web({ resources: { requests: { cpu: 2 } } })] },
  { resources: { limits: { cpu: 1 } }, containers: [web({ resources: { requests: { cpu: 1 }, limits: { cpu: 2 } } })] },
  { resourceClaims: [{ name: 'a' }] },
  { resourceClaims: [{ name: 'a', resourceClaimName: 'a', resourceClaimTemplateName: 'a' }] },
  node({ matchExpressions: [{ key: 'a', operator: 'Gt', values: ['1', '2'] }] }),
  node({ matchExpressions: [{ key: 'a', operator: 'Gt', values: ['x'] }] }),
  node({ matchExpressions: [{ key: 'a', operator: 'In', values: ['a b'] }] }),
  node({ matchExpressions: [{ key: 'a', operator: 'Exists', values: ['a'] }] }),
  node({ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['a', 'b'] }] }),
  node({ matchFields: [{ key: 'spec.unschedulable', operator: 'In', values: ['a'] }] }),
  near({ matchLabelKeys: ['a'] }),
  near({ labelSelector: {}, matchLabelKeys: ['a'], mismatchLabelKeys: ['a'] }),
  near({ labelSelector: { matchLabels: { app: 'a' } }, matchLabelKeys: ['app'] }),
  spread({ matchLabelKeys: ['a'] }),
  spread({ minDomains: 2, whenUnsatisfiable: 'ScheduleAnyway' }),
  volume({ secret: { secretName: 'a', defaultMode: 512 } }),
  volume({ configMap: item('..a') }),
  volume({ configMap: item('a/..b') }),
  volume({ hostPath: { path: '/a/../b' } }),
  volume({ nfs: { server: 'a', path: 'a' } }),
  volume({ downwardAPI: { items: [{ path: 'a', fieldRef: { fieldPath: 'spec.nodeName' } }] } }),
  volume({ downwardAPI: { items: [{ path: 'a', resourceFieldRef: { resource: 'limits.cpu' } }] } }),
  volume({ iscsi: { targetPortal: 'a', iqn: 'iqn.a', lun: 0, chapAuthSession: true } }),
  projected({ configMap: item('a') }, { secret: item('a') }),
  projected({ configMap: item('a'), secret: item('b') }),
  projected({ serviceAccountToken: { path: 'a', expirationSeconds: 599 } }),
  {
    volumes: [
      { name: 'v', ephemeral: { volumeClaimTemplate: { spec: claimSpec } } },
      { name: 'w', persistentVolumeClaim: { claimName: 'a-v' } },
    ],
  },
  volume({ ephemeral: { volumeClaimTemplate: { metadata: { name: 'a' }, spec: claimSpec } } }),
  { ...volume({}), containers: [web({ volumeDevices: [{ name: 'v', devicePath: '/dev/a' }] })] },
  {
    ...volume({ persistentVolumeClaim: { claimName: 'a' } }),
    containers: [
      web({ volumeDevices: [{ name: 'v', devicePath: '/a' }], volumeMounts: [{ name: 'v', mountPath: '/a' }] }),
    ],
  },
  {
    ...volume({}),
    containers: [web({ volumeMounts: ['a', 'b'].map((subPath) => ({ name: 'v', mountPath: '/a', subPath })) })],
  },
];

const ANNOTATIONS: Fields[] = [
  {},
  { 'controller.kubernetes.io/pod-deletion-cost': '+1' },
  { 'controller.kubernetes.io/pod-deletion-cost': '-5' },
  { 'controller.kubernetes.io/pod-deletion-cost': '2147483648' },
  { 'kubernetes.io/config.mirror': 'a' },
  { 'container.apparmor.security.beta.kubernetes.io/none': 'unconfined' },
  { 'container.apparmor.security.beta.kubernetes.io/web': 'strict' },
  { 'seccomp.security.alpha.kubernetes.io/pod': 'strict' },
  { 'scheduler.alpha.kubernetes.io/tolerations': 'a' },
];

const stored = (name: string, spec: Fields, changes: [spec: Fields, subresource?: string][]): Case => ({
  name: `rules of a change of ${name}:`,
  steps: [
    post(PODS, pod('a', { automountServiceAccountToken: false, ...spec }), { only: ['kind'] }),
    ...changes.map(([change, subresource = '']) =>
      strategic(
        `${PODS}/a${subresource}?dryRun=All`,
        { spec: change },
        { name: JSON.stringify([change, subresource]), only: ['metadata.generation'] },
      ),
    ),
  ],
});
const sized = (resources: Fields) => ({ containers: [{ name: 'web', resources }] });
const debug = (more?: Fields) => ({ ephemeralContainers: [web({ name: 'debug', ...more })] });
const zone = { key: 'zone', operator: 'In', values: ['a'] };

const cases: Case[] = [
  tries('fields of a container', PODS, withContainer, CONTAINERS),
  tries('fields of a Pod', PODS, (spec: Fields) => pod('a', spec), SPECS),
  tries('annotations of a Pod', PODS, (annotations: Fields) => pod('a', {}, { annotations }), ANNOTATIONS),
  tries(
    'annotations of a template',
    inside('deployments', 'apps/v1'),
    (annotations: Fields) =>
      workload('Deployment', 'a', {
        template: { metadata: { labels: pod('a').metadata.labels, annotations }, spec: pod('a').spec },
      }),
    ANNOTATIONS,
  ),
  tries(
    'profiles as a field and an annotation',
    PODS,
    ([key, value, securityContext]: [string, string, Fields]) =>
      pod('a', secure(securityContext), { annotations: { [`container.${key}.kubernetes.io/web`]: value } }),
    [
      ['apparmor.security.beta', 'unconfined', { appArmorProfile: { type: 'Unconfined' } }],
      ['apparmor.security.beta', 'unconfined', { appArmorProfile: { type: 'RuntimeDefault' } }],
      ['seccomp.security.alpha', 'unconfined', { seccompProfile: { type: 'RuntimeDefault' } }],
      ['seccomp.security.alpha', 'docker/default', { seccompProfile: { type: 'RuntimeDefault' } }],
    ],
  ),
  tries(
    'a template',
    inside('deployments', 'apps/v1'),
    (spec: Fields) =>
      workload('Deployment', 'a', {
        template: { metadata: { labels: pod('a').metadata.labels }, spec: pod('a', spec).spec },
      }),
    [
      {},
      { activeDeadlineSeconds: 5 },
      { ephemeralContainers: [web({ name: 'debug' })] },
      { containers: [web({ image: ' nginx' })] },
      { hostNetwork: true, containers: [web({ ports: [{ containerPort: 1 }] })] },
      { hostNetwork: true, containers: [web({ ports: [{ containerPort: 1, hostPort: 2 }] })] },
      { nodeName: 'a', schedulingGates: [{ name: 'a' }] },
      projected({ serviceAccountToken: { path: 'a' } }),
      volume({ image: {} }),
      near({ labelSelector: { matchLabels: { app: 'a' } }, matchLabelKeys: ['app'] }),
    ],
  ),
  stored(
    'a gated Pod',
    { schedulingGates: [{ name: 'a' }], nodeSelector: { a: 'b' }, ...node({ matchExpressions: [zone] }) },
    [
      [{ nodeSelector: { c: 'd' } }],
      [{ nodeSelector: { a: 'c' } }],
      [{ nodeSelector: { c: 'd' }, schedulingGates: null }],
      [{ schedulingGates: [{ name: 'b' }] }],
      [node({ matchExpressions: [zone, { key: 'b', operator: 'Exists' }] })],
      [node({ matchExpressions: [{ key: 'b', operator: 'Exists' }, zone] })],
      [{ affinity: null }],
      [near({})],
    ],
  ),
  stored(
    'a Pod',
    { activeDeadlineSeconds: 900, containers: [web({ resources: { requests: { cpu: 1 }, limits: { cpu: 2 } } })] },
    [
      [{ activeDeadlineSeconds: 800 }],
      [{ activeDeadlineSeconds: 901 }],
      [{ activeDeadlineSeconds: null }],
      [{ tolerations: [{ operator: 'Exists' }] }],
      [{ terminationGracePeriodSeconds: 1 }],
      [{ containers: [web({ image: 'nginx ' })] }],
      [sized({ requests: { cpu: 2 } })],
      [sized({ requests: { cpu: 2 } }), '/resize'],
      [sized({ requests: { cpu: 3 } }), '/resize'],
      [sized({ limits: null }), '/resize'],
      [sized({ limits: { memory: '1Gi' }, requests: { cpu: 2, memory: '1Gi' } }), '/resize'],
      [sized({ requests: { 'ephemeral-storage': '1Gi' } }), '/resize'],
      [debug()],
      [debug(), '/ephemeralcontainers'],
      [debug({ name: 'web' }), '/ephemeralcontainers'],
      [debug({ targetContainerName: 'none' }), '/ephemeralcontainers'],
      [debug({ ports: [{ containerPort: 1 }], resources: { limits: { cpu: 1 } } }), '/ephemeralcontainers'],
    ],
  ),
];

export default cases;

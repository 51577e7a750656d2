/** Tests that the kubelet honours each Pod field as Kubernetes does, on the simulated engine in virtual time. */
import type { RegistryCredentials, ContainerSpec } from '#src/base/ports/runtime.ts';
import { KontikiError } from '#src/base/errors.ts';
import test from 'ava';
import type { Event } from '#src/api/objects/event.ts';
import type { Service } from '#src/api/objects/service.ts';
import { EVENTS } from '#src/api/resources.ts';
import { wellKnownServices } from '#src/server/registry/first-objects.ts';
import type { SecurityContext } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { app, bench, first, PODS, type Bench } from './bench.ts';

const base64 = (text: string): string => Buffer.from(text).toString('base64');

const specOf = ({ host }: Bench, name = 'c'): ContainerSpec | undefined =>
  [...host.containers.values()].findLast(({ state }) => state.name === name)?.spec;

test("a container's security settings win over its Pod's, and both reach the runtime", async (t) => {
  const b = await bench(t);
  await b.create({
    securityContext: { runAsUser: 1000, runAsGroup: 2000, fsGroup: 3000, supplementalGroups: [4000] },
    containers: [
      app({
        securityContext: {
          runAsUser: 1001,
          allowPrivilegeEscalation: false,
          readOnlyRootFilesystem: true,
          capabilities: { drop: ['ALL'], add: ['NET_BIND_SERVICE'] },
          seccompProfile: { type: 'RuntimeDefault' },
          procMount: 'Default',
        },
      }),
    ],
  });
  await b.pass(2000);
  t.like(specOf(b), {
    user: { uid: 1001, gid: 2000 },
    supplementalGroups: [4000, 3000],
    noNewPrivileges: true,
    readOnlyRootFilesystem: true,
    capabilities: { drop: ['ALL'], add: ['NET_BIND_SERVICE'] },
    seccomp: { type: 'RuntimeDefault' },
  });
});

for (const [user, context, why] of [
  ['', {}, /^container has runAsNonRoot and image will run as root \(pod: "p_default\(/],
  ['0:5', {}, /image will run as root/],
  ['redis', {}, /^container has runAsNonRoot and image has non-numeric user \(redis\), cannot verify/],
  ['1000', { runAsUser: 0 }, /^container's runAsUser breaks non-root policy/],
  ['1000:1000', {}, undefined],
  ['redis', { runAsUser: 999 }, undefined],
] as [string, SecurityContext, RegExp | undefined][]) {
  test(`a container with runAsNonRoot, image user '${user}' and securityContext ${JSON.stringify(context)}: ${why ? 'refused' : 'runs'}`, async (t) => {
    const b = await bench(t, (host) => host.programs.set('app', { user }));
    await b.create({ securityContext: { runAsNonRoot: true }, containers: [app({ securityContext: context })] });
    await b.pass(2000);
    const { waiting } = first(await b.pod())?.state ?? {};
    if (!why) return t.is(b.running().length, 1);
    t.is(waiting?.reason, 'CreateContainerConfigError');
    t.regex(waiting?.message ?? '', why);
    t.true((await b.told()).some((line) => line.startsWith('Failed: Error: container')));
    t.is(b.running().length, 0);
  });
}

test("runAsGroup without runAsUser is combined with the image's user", async (t) => {
  const b = await bench(t, (host) => host.programs.set('app', { user: 'redis:redis' }));
  await b.create({ containers: [app({ securityContext: { runAsGroup: 7 } })] });
  await b.pass(2000);
  t.deepEqual(specOf(b)?.user, { name: 'redis', gid: 7 });
});

test('a Pod that uses an unsupported field does not start, and an Event names the field', async (t) => {
  const b = await bench(t);
  await b.create({ containers: [app({ lifecycle: { postStart: { tcpSocket: { port: 80 } } } })] });
  await b.pass(3000);
  t.is(b.host.containers.size, 0);
  t.is((await b.pod()).status?.phase, 'Pending');
  const told = (await b.told()).find((line) => line.startsWith('FailedCreatePodSandBox'));
  t.regex(told ?? '', /spec\.containers\[0\]\.lifecycle\.postStart\.tcpSocket: /);
});

test("the node's process limit applies to all containers, and its default seccomp profile to those that name none", async (t) => {
  const b = await bench(t);
  b.crash();
  b.settings = { containers: { processesMax: 500, seccompDefault: 'Unconfined' } };
  b.boot();
  await b.create({ containers: [app()] });
  await b.create({ securityContext: { seccompProfile: { type: 'RuntimeDefault' } }, containers: [app()] }, 'strict');
  await b.pass(2000);
  const specs = [...b.host.containers.values()].map(({ spec }) => `${spec.processesMax} ${spec.seccomp?.type}`);
  t.deepEqual(specs.toSorted(), ['500 RuntimeDefault', '500 Unconfined']);
});

for (const singleProcessOOMKill of [false, true])
  test(`with singleProcessOOMKill ${singleProcessOOMKill}, the OOM killer ends ${singleProcessOOMKill ? 'one process' : 'the whole container'}`, async (t) => {
    const b = await bench(t);
    b.crash();
    b.settings = { containers: { processesMax: 500, seccompDefault: 'Unconfined', singleProcessOOMKill } };
    b.boot();
    await b.create({ containers: [app()] });
    await b.pass(2000);
    t.is([...b.host.containers.values()][0]?.spec.isOomGroup, !singleProcessOOMKill);
  });

test('hostUsers: false requests a user namespace from the engine', async (t) => {
  const b = await bench(t);
  await b.create({ hostUsers: false, containers: [app()] });
  await b.pass(2000);
  t.true(b.host.sandboxSpecs[0]?.userNamespace);
});

test('a Pod with an unsafe sysctl is rejected with SysctlForbidden', async (t) => {
  const b = await bench(t);
  await b.create({
    securityContext: { sysctls: [{ name: 'vm.swappiness', value: '1' }] },
    containers: [app()],
  });
  await b.pass(3000);
  const message = 'Pod was rejected: forbidden sysctl: "vm.swappiness" not allowlisted';
  const { status } = await b.pod();
  t.like(status, { phase: 'Failed', reason: 'SysctlForbidden', message });
  t.is(status?.containerStatuses, undefined);
  t.is(b.host.containers.size, 0);
});

test("Pods rejected by the kubelet do not use up the node's IP addresses", async (t) => {
  const b = await bench(t, undefined, '10.244.1.0/29');
  const securityContext = { sysctls: [{ name: 'vm.swappiness', value: '1' }] };
  for (let i = 0; i < 8; i += 1) await b.create({ securityContext, containers: [app()] }, `rejected-${i}`);
  await b.pass(3000);
  await b.create({ containers: [app()] }, 'good');
  await b.pass(3000);
  t.is((await b.pod('good')).status?.phase, 'Running');
});

test('a Pod with default-valued fields, a safe sysctl and SELinux options is admitted and runs', async (t) => {
  const b = await bench(t);
  await b.create({
    hostUsers: true,
    securityContext: {
      supplementalGroupsPolicy: 'Merge',
      sysctls: [{ name: 'net.ipv4.tcp_syncookies', value: '1' }],
      seLinuxOptions: { level: 's0:c0,c1' },
      seLinuxChangePolicy: 'Recursive',
      windowsOptions: { runAsUserName: 'x' },
    },
    containers: [app({ securityContext: { privileged: false, procMount: 'Default', seLinuxOptions: { type: 't' } } })],
  });
  await b.pass(2000);
  t.is(b.running().length, 1);
  // The SELinux options are passed to the engine, which either applies them or has no SELinux.
  t.deepEqual([b.host.sandboxSpecs[0]?.seLinux, specOf(b)?.seLinux], [{ level: 's0:c0,c1' }, { type: 't' }]);
  t.deepEqual(b.host.sandboxSpecs[0]?.sysctls, { 'net.ipv4.tcp_syncookies': '1' });
});

test("a RuntimeClass's handler is passed to the engine, and a Pod with a missing RuntimeClass is rejected", async (t) => {
  const b = await bench(t);
  const classes = { group: 'node.k8s.io', version: 'v1', resource: 'runtimeclasses' };
  const gvisor = { apiVersion: 'node.k8s.io/v1', kind: 'RuntimeClass', metadata: { name: 'gvisor' }, handler: 'runsc' };
  await t.throwsAsync(b.create({ runtimeClassName: 'gvisor', containers: [app()] }), {
    message: /pod rejected: RuntimeClass "gvisor" not found/,
  });
  await b.run(b.admin.create(classes, gvisor));
  await b.create({ runtimeClassName: 'gvisor', containers: [app()] });
  await b.pass(2000);
  t.is(b.host.sandboxSpecs[0]?.runtimeHandler, 'runsc');
});

test('the OOM score is highest for BestEffort Pods, then for smaller memory requests, and lowest for Guaranteed Pods', async (t) => {
  const b = await bench(t);
  const sized = (name: string, requests: Record<string, string>, limits = {}): ReturnType<typeof app> =>
    app({ name, resources: { requests, limits } });
  await b.create({ containers: [app({ name: 'best' })] }, 'best');
  await b.create({ containers: [sized('half', { memory: '512Mi' })] }, 'half');
  await b.create({ containers: [sized('cpu', { cpu: '1' })] }, 'cpu');
  const all = { cpu: '100m', memory: '10Mi' };
  await b.create({ containers: [sized('guaranteed', all, all)] }, 'guaranteed');
  await b.pass(3000);
  t.deepEqual(
    ['best', 'cpu', 'half', 'guaranteed'].map((name) => specOf(b, name)?.oomScoreAdj),
    [1000, 999, 500, -997],
  );
});

test('a container without its own resource limit inherits the Pod-level limit', async (t) => {
  const b = await bench(t);
  const resources = { limits: { cpu: '1', memory: '64Mi' } };
  await b.create({ resources, containers: [app({ resources: { limits: { cpu: '250m' } } })] });
  await b.pass(2000);
  t.like(specOf(b)?.resources, { cpuMillis: 250, memoryBytes: 64 * 2 ** 20 });
});

test('hostname, subdomain, setHostnameAsFQDN and dnsConfig are passed to the sandbox', async (t) => {
  const b = await bench(t);
  await b.create({ hostname: 'mq-0', subdomain: 'mq', containers: [app()] }, 'a');
  await b.create({ hostname: 'mq-0', subdomain: 'mq', setHostnameAsFQDN: true, containers: [app()] }, 'b');
  const dnsConfig = { nameservers: ['1.2.3.4'], searches: ['example.com'], options: [{ name: 'ndots', value: '2' }] };
  await b.create({ dnsPolicy: 'None', dnsConfig, containers: [app()] }, 'c');
  await b.pass(2000);
  const spec = (name: string) => b.host.sandboxSpecs.find(({ podName }) => podName === name);
  const fqdn = 'mq-0.mq.default.svc.cluster.local';
  t.like(spec('a'), { hostname: 'mq-0', fqdn, dns: undefined });
  t.like(spec('b'), { hostname: fqdn, fqdn });
  const more = { nameservers: ['1.2.3.4'], searches: ['example.com'], options: ['ndots:2'] };
  t.deepEqual(spec('c')?.dns, { nameservers: [], searches: [], options: [], more });
});

test("Pods use the cluster's kube-dns Service, unless they have dnsPolicy Default or use the host network", async (t) => {
  const b = await bench(t);
  const services = { group: '', version: 'v1', resource: 'services' };
  const service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'kube-dns', namespace: 'kube-system' },
    spec: { clusterIP: '10.96.0.10', ports: [{ port: 53, protocol: 'UDP' }] },
  };
  await b.run(b.admin.create(services, service, { namespace: 'kube-system' }));
  await b.pass(1000);
  await b.create({ containers: [app()] }, 'first');
  await b.create({ dnsPolicy: 'Default', containers: [app()] }, 'default');
  await b.create({ hostNetwork: true, containers: [app()] }, 'host');
  await b.pass(2000);
  const dns = (name: string) => b.host.sandboxSpecs.find(({ podName }) => podName === name)?.dns;
  t.deepEqual(dns('first'), {
    nameservers: ['10.96.0.10'],
    searches: ['default.svc.cluster.local', 'svc.cluster.local', 'cluster.local'],
    options: ['ndots:5'],
    fromHost: 'searches',
  });
  t.deepEqual([dns('default'), dns('host')], [undefined, undefined]);
});

test("a Pod gets the cluster's resolver while the Service kube-dns is missing, and the machine's only with an Event", async (t) => {
  const b = await bench(t);
  let answersNames = true;
  const presumedServices = wellKnownServices({ serviceCidr: '10.96.0.0/16', apiServerPort: 6443 }) as Service[];
  b.settings = { presumedServices, answersNames: () => answersNames };
  b.crash();
  b.boot();
  await b.create({ containers: [app()] }, 'early');
  await b.pass(2000);
  answersNames = false;
  await b.create({ containers: [app()] }, 'apart');
  await b.create({ dnsPolicy: 'Default', containers: [app()] }, 'default');
  await b.pass(5000);
  t.deepEqual(
    b.host.sandboxSpecs.map(({ dns }) => dns?.nameservers),
    [['10.96.0.10'], undefined, undefined],
  );
  const { items } = await b.run(b.admin.list<Event>(EVENTS, { fieldSelector: 'reason=MissingClusterDNS' }));
  t.deepEqual(
    items.map(({ involvedObject }) => involvedObject.name),
    ['apart'],
  );
});

test('the sandbox of a Pod with several containers gets the limits of the Pod', async (t) => {
  const b = await bench(t);
  const resources = { limits: { cpu: '500m', memory: '64Mi' } };
  await b.create({ resources, containers: [app(), app({ name: 'other' })] });
  await b.pass(2000);
  t.deepEqual(b.host.sandboxSpecs[0]?.limits, { cpuMillis: 500, memoryBytes: 2 ** 26 });
});

test('hostPID, hostIPC and hostPorts are passed to the sandbox, but a hostNetwork Pod gets no port mappings', async (t) => {
  const b = await bench(t);
  const ports = [{ containerPort: 80, hostPort: 8080 }, { containerPort: 81 }];
  await b.create({ hostPID: true, hostIPC: true, containers: [app({ ports })] }, 'a');
  await b.create({ hostNetwork: true, containers: [app({ ports: [{ containerPort: 80, hostPort: 80 }] })] }, 'b');
  await b.pass(2000);
  const [a, second] = ['a', 'b'].map((name) => b.host.sandboxSpecs.find(({ podName }) => podName === name));
  const hostPorts = [{ hostIp: '', hostPort: 8080, containerPort: 80, protocol: 'TCP' }];
  t.like(a, { hostPid: true, hostIpc: true, hostPorts });
  t.is(second?.hostPorts, undefined);
});

test("an image is pulled with those of the Pod's imagePullSecrets that match its registry", async (t) => {
  const asked: unknown[] = [];
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    ensureImage: (image, policy, credentials) => {
      if (policy === 'Never') return Promise.reject(new Error('it is not here'));
      asked.push(credentials);
      return runtime.ensureImage(image, policy, credentials);
    },
  }));
  const login = {
    auths: { 'registry.example.com': { auth: base64('me:se:cret') }, 'other.example.com': { auth: 'eDp5' } },
  };
  const secret = {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: 'pull', namespace: 'default' },
    type: 'kubernetes.io/dockerconfigjson',
    data: { '.dockerconfigjson': base64(JSON.stringify(login)) },
  };
  await b.run(b.admin.create({ group: '', version: 'v1', resource: 'secrets' }, secret, { namespace: 'default' }));
  const imagePullSecrets = [{ name: 'pull' }, { name: 'gone' }];
  await b.create({ imagePullSecrets, containers: [app({ image: 'registry.example.com/team/app:1' })] });
  await b.pass(2000);
  const [[sent] = []] = asked as RegistryCredentials[][];
  t.like(sent, { registry: 'registry.example.com', username: 'me', password: 'se:cret' });
  t.like(sent?.holder, { kind: 'Secret', namespace: 'default', name: 'pull' });
  t.is(asked.length, 1);
  t.regex(
    (await b.told()).join('\n'),
    /^FailedToRetrieveImagePullSecret: Unable to retrieve some image pull secrets \(gone\);/m,
  );
});

test('a container with a private image restarts without a quorum if its pull Secret has already pulled that image', async (t) => {
  const refused = new KontikiError('RUNTIME_IMAGE_PRIVATE', 'it has a login', 'never');
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    ensureImage: (image, policy, credentials = []) =>
      credentials.some(({ holder }) => holder?.name === 'pull')
        ? runtime.ensureImage(image, policy, credentials)
        : Promise.reject(refused),
  }));
  const login = { auths: { 'registry.example.com': { username: 'me', password: 'secret' } } };
  const secret = {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name: 'pull', namespace: 'default' },
    type: 'kubernetes.io/dockerconfigjson',
    data: { '.dockerconfigjson': base64(JSON.stringify(login)) },
  };
  await b.run(b.admin.create({ group: '', version: 'v1', resource: 'secrets' }, secret, { namespace: 'default' }));
  const node = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  b.crash();
  b.boot({
    ...node,
    get: ((resource, name, options) =>
      resource.resource === 'secrets' && options?.resourceVersion !== '0'
        ? Promise.reject(new Error('no quorum'))
        : node.get(resource, name, options)) as typeof node.get,
  });
  const image = 'registry.example.com/app:1';
  await b.create({ imagePullSecrets: [{ name: 'pull' }], containers: [app({ image })] });
  await b.pass(3000);
  t.is((await b.pod()).status?.phase, 'Running');
});

test('unreadable pull Secrets do not block a container whose image is already on the node', async (t) => {
  const b = await bench(t);
  const node = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  const isSecret = ({ resource }: { resource: string }): boolean => resource === 'secrets';
  b.crash();
  b.boot({
    ...node,
    get: ((resource, ...rest) =>
      isSecret(resource) ? Promise.reject(new Error('no quorum')) : node.get(resource, ...rest)) as typeof node.get,
  });
  await b.create({ imagePullSecrets: [{ name: 'pull' }], containers: [app({ image: 'app:1' })] });
  await b.pass(3000);
  t.is((await b.pod()).status?.phase, 'Running');
});

test("volumes from API objects are read-only, a subPathExpr is expanded, and limits.cpu defaults to the node's CPU if there is no limit", async (t) => {
  const b = await bench(t);
  const limit = { resourceFieldRef: { resource: 'limits.cpu' } };
  await b.create({
    volumes: [
      { name: 'api', downwardAPI: { items: [{ path: 'name', fieldRef: { fieldPath: 'metadata.name' } }] } },
      { name: 'data', emptyDir: {} },
    ],
    containers: [
      app({
        env: [
          { name: 'CPUS', valueFrom: limit },
          { name: 'NAME', valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } },
          { name: 'DIR', value: '/data' },
        ],
        command: ['sh', '-c', 'cd "$(basename $(DIR))" $(DIR) $$(DIR)'],
        volumeMounts: [
          { name: 'api', mountPath: '/api' },
          { name: 'data', mountPath: '/data', subPathExpr: 'logs/$(NAME)' },
        ],
      }),
    ],
  });
  await b.pass(2000);
  const spec = specOf(b);
  t.deepEqual(
    spec?.mounts.map(({ readOnly, subPath }) => [readOnly, subPath]),
    [
      [true, undefined],
      [false, 'logs/p'],
    ],
  );
  t.is(spec?.env.find(({ name }) => name === 'CPUS')?.value, '2');
  t.is(spec?.command?.[2], 'cd "$(basename $(DIR))" /data $(DIR)', 'the inner part of a reference is its name');
});

test('a ConfigMap volume whose source is deleted keeps its content, other volumes still update, and an Event names it', async (t) => {
  const b = await bench(t);
  const maps = { group: '', version: 'v1', resource: 'configmaps' };
  const map = (name: string, a: string) => ({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name, namespace: 'default' },
    data: { a },
  });
  const inDefault = { namespace: 'default' };
  for (const name of ['one', 'two']) await b.run(b.admin.create(maps, map(name, 'old'), inDefault));
  const pod = await b.create({
    volumes: ['one', 'two'].map((name) => ({ name, configMap: { name } })),
    containers: [app({ volumeMounts: [{ name: 'one', mountPath: '/one' }] })],
  });
  await b.pass(2000);
  await b.run(b.admin.delete(maps, 'one', inDefault));
  await b.run(b.admin.update(maps, map('two', 'new')));
  await b.pass(45_000);
  const text = (name: string): string =>
    Buffer.from(b.host.volumes.get(`${pod.metadata.uid}/${name}`)?.['a']?.content ?? []).toString();
  t.deepEqual([text('one'), text('two')], ['old', 'new']);
  t.true(
    (await b.told()).includes('FailedMount: MountVolume.SetUp failed for volume "one" : configmap "one" not found'),
  );
  t.is(b.running().length, 1);
});

test('a Pod is evicted when a container exceeds its ephemeral-storage limit', async (t) => {
  let written = 0;
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    diskBytes: () => Promise.resolve(written),
  }));
  const limited = app({ resources: { limits: { 'ephemeral-storage': '1Mi' } } });
  await b.create({ containers: [limited] });
  const volumes = [{ name: 'data', emptyDir: {} }];
  await b.create({ volumes, containers: [limited] }, 'volume');
  const prepares = { ...app({ resources: { limits: { 'ephemeral-storage': '4Mi' } } }), name: 'prepares' };
  b.host.programs.set('prepares', { runMs: 100 });
  const initContainers = [{ ...prepares, image: 'prepares' }];
  const prepared = await b.create({ volumes, initContainers, containers: [limited] }, 'prepared');
  b.host.emptyDirs.set(`${prepared.metadata.uid}/data`, 2 ** 21);
  await b.pass(12_000);
  t.is((await b.pod()).status?.phase, 'Running');
  b.host.emptyDirs.set(`${(await b.pod('volume')).metadata.uid}/data`, 2 ** 20 + 1);
  await b.pass(12_000);
  t.like((await b.pod('volume')).status, {
    reason: 'Evicted',
    message: 'Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. ',
  });
  t.is((await b.pod('prepared')).status?.phase, 'Running', 'what an init container may leave is not too much');
  written = 2 ** 20 + 1;
  await b.pass(12_000);
  t.like((await b.pod()).status, {
    phase: 'Failed',
    reason: 'Evicted',
    message: 'Container c exceeded its local ephemeral storage limit "1Mi". ',
  });
});

test('a Pod is evicted when an emptyDir exceeds its sizeLimit', async (t) => {
  const b = await bench(t, (host) => host.programs.set('app', { termMs: 'never' }));
  const pod = await b.create({ volumes: [{ name: 'data', emptyDir: { sizeLimit: '1Mi' } }], containers: [app()] });
  await b.pass(15_000);
  t.is((await b.pod()).status?.phase, 'Running');
  b.host.emptyDirs.set(`${pod.metadata.uid}/data`, 2 ** 20 + 1);
  await b.pass(12_000);
  t.like((await b.pod()).status, {
    phase: 'Failed',
    reason: 'Evicted',
    message: 'Usage of EmptyDir volume "data" exceeds the limit "1Mi". ',
  });
});

test("changing a container's image recreates the container, whatever the restart policy, even if the node was down", async (t) => {
  const b = await bench(t);
  await b.create({ restartPolicy: 'Never', containers: [app()] });
  await b.pass(2000);
  const setImage = (image: string): Promise<Pod> => {
    const body = { spec: { containers: [{ name: 'c', image }] } };
    return b.run(b.admin.patch<Pod>(PODS, 'p', { type: 'strategic', body }, { namespace: 'default' }));
  };
  await setImage('app:2');
  await b.pass(2000);
  t.like(first(await b.pod()), { image: 'app:2', restartCount: 1, ready: true });
  t.true((await b.told()).includes('Killing: Container c definition changed, will be restarted'));
  b.crash();
  await setImage('app:3');
  b.boot();
  await b.pass(3000);
  t.like(first(await b.pod()), { image: 'app:3', restartCount: 2, ready: true });
});

test('a corrected image is pulled at once, without waiting for the back-off of the failing image', async (t) => {
  const b = await bench(t, (host) => host.programs.set('bad', { pull: 'fails' }));
  await b.create({ containers: [app({ image: 'bad' })] });
  await b.pass(60_000);
  const body = { spec: { containers: [{ name: 'c', image: 'good' }] } };
  await b.run(b.admin.patch(PODS, 'p', { type: 'strategic', body }, { namespace: 'default' }));
  await b.pass(1000);
  t.like(first(await b.pod()), { image: 'good', restartCount: 0, ready: true });
});

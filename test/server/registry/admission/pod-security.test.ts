import test from 'ava';
import { apiFixture, type ApiFixture, ADMIN } from '#test/support/api-fixture.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import { core, DEPLOYMENTS, NAMESPACES, object, pod, PODS, refusal, type Loose } from './support.ts';

const GOOD = {
  allowPrivilegeEscalation: false,
  runAsNonRoot: true,
  capabilities: { drop: ['ALL'] },
  seccompProfile: { type: 'RuntimeDefault' },
};

async function label(f: ApiFixture, labels: Record<string, string>): Promise<void> {
  const named = Object.entries(labels).map(([key, value]) => [`pod-security.kubernetes.io/${key}`, value]);
  const body = { metadata: { labels: Object.fromEntries(named) as Record<string, string> } };
  await f.run(f.admin.patch(NAMESPACES, 'default', { type: 'merge', body }));
}

const NAIVE =
  'allowPrivilegeEscalation != false (container "main" must set securityContext.allowPrivilegeEscalation=false), ' +
  'unrestricted capabilities (container "main" must set securityContext.capabilities.drop=["ALL"]), ' +
  'runAsNonRoot != true (pod or container "main" must set securityContext.runAsNonRoot=true), ' +
  'seccompProfile (pod or container "main" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")';

for (const [level, spec, container, reasons] of [
  ['restricted', {}, {}, NAIVE],
  ['restricted', {}, { securityContext: GOOD }, undefined],
  ['baseline', {}, {}, undefined],
  ['privileged', { hostNetwork: true }, { securityContext: { privileged: true } }, undefined],
  ['baseline', { hostPID: true, hostIPC: true }, {}, 'host namespaces (hostPID=true, hostIPC=true)'],
  [
    'baseline',
    { volumes: [{ name: 'v', hostPath: { path: '/' } }] },
    { ports: [{ containerPort: 80, hostPort: 8080 }] },
    'hostPath volumes (volume "v"), hostPort (container "main" uses hostPort 8080)',
  ],
  [
    'restricted',
    { volumes: [{ name: 'v', hostPath: { path: '/' } }] },
    { securityContext: GOOD },
    'restricted volume types (volume "v" uses restricted volume type "hostPath")',
  ],
  [
    'baseline',
    {},
    { securityContext: { privileged: true, capabilities: { add: ['NET_ADMIN', 'CHOWN'] } } },
    'non-default capabilities (container "main" must not include "NET_ADMIN" in securityContext.capabilities.add), privileged (container "main" must not set securityContext.privileged=true)',
  ],
  [
    'restricted',
    { securityContext: { runAsUser: 0 } },
    { securityContext: { ...GOOD, runAsNonRoot: false, capabilities: { drop: ['ALL'], add: ['CHOWN'] } } },
    'unrestricted capabilities (container "main" must not include "CHOWN" in securityContext.capabilities.add), runAsNonRoot != true (container "main" must not set securityContext.runAsNonRoot=false), runAsUser=0 (pod must not set runAsUser=0)',
  ],
  [
    'baseline',
    {
      securityContext: { seLinuxOptions: { type: 'foo', user: 'u' }, sysctls: [{ name: 'kernel.msgmax', value: '1' }] },
    },
    { securityContext: { seccompProfile: { type: 'Unconfined' }, appArmorProfile: { type: 'Unconfined' } } },
    'forbidden AppArmor profile (container "main" must not set AppArmor profile type to "Unconfined"), seLinuxOptions (pod set forbidden securityContext.seLinuxOptions: type "foo"; user may not be set), seccompProfile (container "main" must not set securityContext.seccompProfile.type to "Unconfined"), forbidden sysctls (kernel.msgmax)',
  ],
  [
    'baseline',
    {},
    {
      livenessProbe: { httpGet: { port: 80, host: '10.0.0.1' } },
      readinessProbe: { tcpSocket: { port: 80, host: '127.0.0.1' } },
    },
    'probe or lifecycle host (container "main" uses probe or lifecycle hosts "10.0.0.1", "127.0.0.1")',
  ],
  [
    'baseline',
    {},
    { lifecycle: { postStart: { httpGet: { port: 80, host: '::1' } } } },
    'probe or lifecycle host (container "main" uses probe or lifecycle host "::1")',
  ],
  ['baseline', { hostUsers: false }, { securityContext: { procMount: 'Unmasked' } }, undefined],
  [
    'restricted',
    { hostUsers: false },
    { securityContext: { ...GOOD, procMount: 'Unmasked' } },
    'procMount (container "main" must not set securityContext.procMount to "Unmasked")',
  ],
] as [string, Record<string, unknown>, Record<string, unknown>, string | undefined][]) {
  test(`Pod Security level ${level} ${reasons === undefined ? 'admits' : 'rejects'} a Pod with ${JSON.stringify({ spec, container })}`, async (t) => {
    const f = await apiFixture();
    await label(f, { enforce: level });
    const create = f.admin.create(PODS, pod('p', spec, container));
    if (reasons === undefined) t.is((await f.run(create)).metadata?.name, 'p');
    else {
      const message = `pods "p" is forbidden: violates PodSecurity "${level}:latest": ${reasons}`;
      t.deepEqual(await refusal(f, create), { code: 403, message });
    }
  });
}

test('a pinned Pod Security version applies only the checks of that version', async (t) => {
  const f = await apiFixture();
  await label(f, { enforce: 'baseline', 'enforce-version': 'v1.33' });
  const probe = { livenessProbe: { httpGet: { port: 80, host: '10.0.0.1' } } };
  await f.run(f.admin.create(PODS, pod('p', {}, probe)));
  t.regex(
    (await refusal(f, f.admin.create(PODS, pod('q', { hostNetwork: true })))).message,
    /violates PodSecurity "baseline:v1\.33": host namespaces/,
  );
});

test('a Deployment whose template violates Pod Security is accepted with a warning', async (t) => {
  const f = await apiFixture();
  // Without its own label, the `warn` level follows `enforce`.
  await label(f, { enforce: 'restricted' });
  const kind = findKindByResource(DEPLOYMENTS);
  if (kind === undefined) throw new Error('Deployments are not served');
  const deployment = object('apps/v1', 'Deployment', 'd', {
    spec: {
      selector: { matchLabels: { a: 'b' } },
      template: { metadata: { labels: { a: 'b' } }, spec: { containers: [{ name: 'main', image: 'i' }] } },
    },
  });
  const answer = await f.run(f.registry.verbsFor(ADMIN).write({ verb: 'create', resource: kind, object: deployment }));
  t.deepEqual(answer.warnings, [`would violate PodSecurity "restricted:latest": ${NAIVE}`]);
});

test('the labels of an existing Pod can be changed after Pod Security is tightened', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create<Loose>(PODS, pod('p')));
  await label(f, { enforce: 'restricted' });
  const body = { metadata: { labels: { a: 'b' } } };
  t.is(
    (await f.run(f.admin.patch(PODS, 'p', { type: 'merge', body }, { namespace: 'default' }))).metadata?.labels?.['a'],
    'b',
  );
});

test('after Pod Security is tightened, an existing Pod can lose its scheduling gates but cannot change its containers', async (t) => {
  const f = await apiFixture();
  const gated = pod('p', { hostNetwork: true, schedulingGates: [{ name: 'example.com/quota' }] });
  await f.run(f.admin.create(PODS, gated));
  await label(f, { enforce: 'baseline' });
  const change = (spec: object) =>
    f.admin.patch(PODS, 'p', { type: 'strategic', body: { spec } }, { namespace: 'default' });
  const open = (await f.run(change({ schedulingGates: null }))) as Loose & { spec: { schedulingGates?: unknown[] } };
  t.deepEqual(open.spec.schedulingGates ?? [], []);
  t.is((await refusal(f, change({ containers: [{ name: 'main', image: 'other' }] }))).code, 403);
});

test('a Namespace with an invalid Pod Security label is rejected', async (t) => {
  const f = await apiFixture();
  const named = (labels: Record<string, string>): Loose => ({
    apiVersion: 'v1',
    kind: 'Namespace',
    metadata: { name: 'n', labels },
  });
  const wrong = named({
    'pod-security.kubernetes.io/enforce': 'strict',
    'pod-security.kubernetes.io/warn-version': '1.30',
  });
  t.deepEqual(await refusal(f, f.admin.create(NAMESPACES, wrong)), {
    code: 422,
    message:
      'Namespace "n" is invalid: [metadata.labels[pod-security.kubernetes.io/enforce]: Invalid value: "strict": must be one of privileged, baseline, restricted, ' +
      'metadata.labels[pod-security.kubernetes.io/warn-version]: Invalid value: "1.30": must be "latest" or "v1.x"]',
  });
  t.is((await refusal(f, label(f, { enforce: 'Baseline' }))).code, 422);
});

test("tightening a Namespace's Pod Security level warns about the existing Pods that violate it", async (t) => {
  const f = await apiFixture();
  for (const name of ['a', 'b', 'c']) await f.run(f.admin.create(PODS, pod(name, { hostNetwork: name !== 'c' })));
  const enforce = async (level: string): Promise<string[]> => {
    const body = { metadata: { labels: { 'pod-security.kubernetes.io/enforce': level } } };
    const patch = { type: 'merge' as const, body };
    const write = { verb: 'patch' as const, resource: NAMESPACES, name: 'default', patch };
    return (await f.run(f.registry.verbsFor(ADMIN).write(write))).warnings;
  };
  t.deepEqual(await enforce('baseline'), [
    'existing pods in namespace "default" violate the new PodSecurity enforce level "baseline:latest"',
    'a (and 1 other pod): host namespaces',
  ]);
  t.is((await enforce('restricted')).length, 3);
  t.deepEqual(await enforce('baseline'), [], 'it was stricter before');
});

test('the Pod Security settings give defaults for all namespaces, and exempt users and namespaces', async (t) => {
  const policy = { level: 'baseline', version: 'latest' } as const;
  const defaults = { enforce: policy, audit: policy, warn: policy };
  const exemptions = { usernames: ['robot'], runtimeClasses: [], namespaces: ['kube-system'] };
  const f = await apiFixture({}, { podSecurity: { defaults, exemptions } });
  const host = pod('p', { hostNetwork: true });
  t.is((await refusal(f, f.admin.create(PODS, host))).code, 403);
  const robot = f.registry.clientFor({ user: 'robot', groups: ['system:masters'] });
  t.is((await f.run(robot.create(PODS, host))).metadata?.name, 'p');
  const away = { ...host, metadata: { name: 'p', namespace: 'kube-system' } };
  t.is((await f.run(f.admin.create(PODS, away))).metadata?.name, 'p');
  await label(f, { enforce: 'privileged' });
  t.is((await f.run(f.admin.create(PODS, pod('q', { hostNetwork: true })))).metadata?.name, 'q');
});

test('Pod Security versions before v1.19 check seccomp by its annotations', async (t) => {
  const f = await apiFixture();
  await label(f, { enforce: 'baseline', 'enforce-version': 'v1.18' });
  const annotations = { 'container.seccomp.security.alpha.kubernetes.io/main': 'unconfined' };
  const sent = { ...pod('p'), metadata: { name: 'p', namespace: 'default', annotations } };
  t.regex((await refusal(f, f.admin.create(PODS, sent))).message, /seccompProfile \(forbidden annotation container\./);
});

test('a Pod with an enforced Pod Security level is rejected on nodes with the process runtime, and otherwise gets a permanent annotation with that level', async (t) => {
  const f = await apiFixture();
  const node = (name: string, containerRuntimeVersion: string): Promise<unknown> =>
    f.run(
      f.admin.create<Loose>(core('nodes'), { metadata: { name }, status: { nodeInfo: { containerRuntimeVersion } } }),
    );
  await node('a', 'kontiki-process://26.0.0');
  t.is((await f.run(f.admin.create(PODS, pod('free')))).metadata?.annotations, undefined);
  await label(f, { enforce: 'baseline' });
  const why = /the process runtime cannot enforce PodSecurity "baseline"/;
  t.regex((await refusal(f, f.admin.create(PODS, pod('p')))).message, why);
  await node('b', 'docker://27.0.0');
  t.regex((await refusal(f, f.admin.create(PODS, pod('p', { nodeName: 'a' })))).message, why);
  const marked = { 'kontiki/pod-security': 'baseline' };
  t.deepEqual((await f.run(f.admin.create(PODS, pod('p')))).metadata?.annotations, marked);
  const unmark = { type: 'merge', body: { metadata: { annotations: null } } } as const;
  for (const more of [{}, { subresource: 'status' } as const])
    t.deepEqual(
      (await f.run(f.admin.patch(PODS, 'p', unmark, { namespace: 'default', ...more }))).metadata?.annotations,
      marked,
    );
});

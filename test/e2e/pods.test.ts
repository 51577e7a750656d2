/**
 * Runs the checks of Kubernetes' node and storage conformance tests on real containers. All Pods run at once in one
 * cluster, and each test inspects its own.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type { ContainerStatus, Pod } from '#src/api/objects/pod.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import {
  canMakeFullLab,
  createLab,
  eventually,
  FULL_LAB,
  kubectlPath,
  type Lab,
  type Output,
} from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { CASES, OBJECTS, podOfCase } from './pod-cases.ts';
import { LATER_PODS, PODS } from './pod-lives.ts';
import { podsOf } from './reads.ts';

const DEADLINE_MS = 60_000;
const canRun = canMakeFullLab() && hasEngine();
const each = needs(`${FULL_LAB}, ${ENGINE}`, canRun);

let lab: Lab;
let newest: Promise<Map<string, Pod>> | undefined;

/** Lists the Pods with one request that all waiting tests share. */
async function pods(): Promise<Map<string, Pod>> {
  newest ??= podsOf(lab)
    .then((found) => new Map(found.map((pod) => [pod.metadata.name ?? '', pod])))
    .finally(() => (newest = undefined));
  return await newest;
}

async function until(name: string, what: string, check: (pod: Pod) => unknown): Promise<Pod> {
  let last: Pod | undefined;
  try {
    return await eventually(`${name}: ${what}`, DEADLINE_MS, async () => {
      last = (await pods()).get(name);
      return last && check(last) ? last : undefined;
    });
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${JSON.stringify(last?.status, null, 2)}`, { cause: error });
  }
}

const apply = async (...items: object[]): Promise<Output> =>
  await lab.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
const statusOf = ({ status }: Pod, name: string): ContainerStatus | undefined =>
  [
    ...(status?.initContainerStatuses ?? []),
    ...(status?.containerStatuses ?? []),
    ...(status?.ephemeralContainerStatuses ?? []),
  ].find((one) => one.name === name);
const conditionOf = ({ status }: Pod, type: string): string | undefined =>
  status?.conditions?.find((one) => one.type === type)?.status;
const isOver = ({ status }: Pod): boolean => status?.phase === 'Succeeded' || status?.phase === 'Failed';
const lastWords = (pod: Pod, name: string): string => (statusOf(pod, name)?.state?.terminated?.message ?? '').trimEnd();

if (canRun)
  test.before(async (t) => {
    t.timeout(600_000);
    lab = await createLab({ runtime: 'docker', nodes: 1 });
    const up = await lab.up();
    t.is(up.code, 0, up.stdout + up.stderr);
    t.is((await apply(...OBJECTS)).code, 0);
    // The Pods are not created with `kubectl apply`, which would add an annotation that one of them prints.
    const items = Object.entries(CASES).map(([name, one]) => podOfCase(name, one));
    const list = JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
    const made = await lab.execWith(list, kubectlPath ?? '', 'create', '-f', '-');
    t.is(made.code, 0, made.stderr);
    const lives = await lab.apply(PODS);
    t.is(lives.code, 0, lives.stderr);
  });
test.after.always(async () => await lab?.close());

for (const [name, { checks }] of Object.entries(CASES))
  each(`a container sees what Kubernetes specifies: ${name}`, async (t) => {
    t.timeout(600_000);
    const pod = await until(name, 'is over', isOver);
    for (const [check, { says, exits = 0 }] of Object.entries(checks)) {
      const { terminated } = statusOf(pod, check)?.state ?? {};
      t.is(terminated?.exitCode, exits, `${check}: ${terminated?.message}`);
      if (says !== undefined) t.is(lastWords(pod, check), says.trimEnd(), check);
      if (check === 'out-of-memory') t.is(terminated?.reason, 'OOMKilled');
    }
    if (name === 'endings') t.is((await lab.kubectl('delete', 'pod', name)).code, 0);
    t.is(pod.status?.phase, Object.values(checks).some(({ exits }) => exits) ? 'Failed' : 'Succeeded');
  });

/** Returns a claim backed by a block device of this machine, and a Pod that reads it. */
function blockObjects(path: string): object[] {
  const common = { accessModes: ['ReadWriteOnce'], volumeMode: 'Block', storageClassName: '' };
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'Exists' }];
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions }] } };
  const volume = { ...common, capacity: { storage: '1Mi' }, local: { path }, nodeAffinity };
  const claim = { ...common, volumeName: 'raw', resources: { requests: { storage: '1Mi' } } };
  const container = {
    name: 'c',
    image: 'kontiki/demo',
    volumeDevices: [{ name: 'raw', devicePath: '/dev/data' }],
    command: ['sh', '-c', 'printf new | dd of=/dev/data bs=1 seek=4 && head -c 7 /dev/data > /dev/termination-log'],
  };
  const volumes = [{ name: 'raw', persistentVolumeClaim: { claimName: 'raw' } }];
  return [
    { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: 'raw' }, spec: volume },
    { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'raw' }, spec: claim },
    {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'raw' },
      spec: { restartPolicy: 'Never', containers: [container], volumes },
    },
  ];
}

if (existsSync('/dev/loop-control'))
  each('a Block-mode volume appears as a device in its container', async (t) => {
    t.timeout(600_000);
    const file = join(lab.data, 'raw-device');
    writeFileSync(file, Buffer.alloc(2 ** 20, 'old '));
    const device = execFileSync('losetup', ['--find', '--show', file], { encoding: 'utf8' }).trim();
    t.teardown(() => execFileSync('losetup', ['--detach', device]));
    t.is((await apply(...blockObjects(device))).code, 0);
    const pod = await until('raw', 'is over', isOver);
    t.is(lastWords(pod, 'c'), 'old new');
  });

each('restartPolicy Always restarts a completed container, and OnFailure restarts only a failed one', async (t) => {
  t.timeout(600_000);
  const always = await until('always', 'runs again', (pod) => {
    const { restartCount = 0, ready } = statusOf(pod, 'c') ?? {};
    return restartCount > 0 && ready;
  });
  t.like(statusOf(always, 'c'), { restartCount: 1, lastState: { terminated: { exitCode: 0, reason: 'Completed' } } });
  const onFailure = await until('on-failure', 'is over', isOver);
  t.is(onFailure.status?.phase, 'Succeeded');
  t.like(statusOf(onFailure, 'c'), { restartCount: 1, lastState: { terminated: { exitCode: 1, reason: 'Error' } } });
});

each('init containers run in order alongside a sidecar container, which stops last', async (t) => {
  t.timeout(600_000);
  const pod = await until('init', 'is over', isOver);
  t.is(pod.status?.phase, 'Succeeded');
  t.is(lastWords(pod, 'c'), 'first side second main');
  t.is(lastWords(pod, 'side'), 'first side second main over');
});

each(
  'a failing init container fails its Pod or is retried, depending on restartPolicy, and later containers do not start',
  async (t) => {
    t.timeout(600_000);
    const never = await until('init-fails', 'is over', isOver);
    t.is(never.status?.phase, 'Failed');
    t.like(statusOf(never, 'c')?.state, { waiting: { reason: 'PodInitializing' } });
    const always = await until('init-retries', 'is tried again', (pod) => (statusOf(pod, 'i')?.restartCount ?? 0) > 0);
    t.is(always.status?.phase, 'Pending');
    t.is(conditionOf(always, 'Initialized'), 'False');
    t.like(statusOf(always, 'c')?.state, { waiting: { reason: 'PodInitializing' } });
  },
);

each(
  'a container with a failing probe is restarted or not ready, and one with passing probes is left alone',
  async (t) => {
    t.timeout(600_000);
    const restarted = ['file', 'closed-port', 'grpc', 'status'];
    const pod = await until('probed', 'failing ones are restarted', (seen) =>
      restarted.every((name) => (statusOf(seen, name)?.restartCount ?? 0) > 0),
    );
    const well = ['well', 'well-tcp', 'well-exec', 'started'];
    const later = await until('probed', 'the others are ready', (seen) =>
      well.every((name) => statusOf(seen, name)?.ready === true),
    );
    for (const name of well) t.is(statusOf(later, name)?.restartCount, 0, name);
    t.like(statusOf(pod, 'never-ready'), { restartCount: 0, ready: false, started: true });
    t.is(conditionOf(pod, 'Ready'), 'False');
  },
);

each('postStart and preStop hooks run by exec and HTTP, and their requests reach a Pod with a hostPort', async (t) => {
  t.timeout(600_000);
  await until('listener', 'is ready', (pod) => conditionOf(pod, 'Ready') === 'True');
  t.is((await lab.apply(LATER_PODS)).code, 0);
  await until('hooked', 'is ready', (pod) => conditionOf(pod, 'Ready') === 'True');
  t.is((await lab.kubectl('delete', 'pod', 'hooked')).code, 0);
  const heard = (await lab.kubectl('logs', 'listener')).stdout.match(/(?<=GET \/)(start|stop)-\w+/g) ?? [];
  t.deepEqual(heard.toSorted(), ['start-exec', 'start-http', 'stop-exec', 'stop-http']);
});

each("a Pod with a readiness gate becomes Ready only when the gate's condition is true", async (t) => {
  t.timeout(600_000);
  const closed = await until('gated', 'runs', (pod) => conditionOf(pod, 'ContainersReady') === 'True');
  t.is(conditionOf(closed, 'Ready'), 'False');
  const status = { conditions: [{ type: 'example.com/open', status: 'True' }] };
  const patch = JSON.stringify({ status });
  t.is((await lab.kubectl('patch', 'pod', 'gated', '--subresource=status', '-p', patch)).code, 0);
  await until('gated', 'is ready', (pod) => conditionOf(pod, 'Ready') === 'True');
});

each('setting activeDeadlineSeconds on a running Pod fails it with DeadlineExceeded', async (t) => {
  t.timeout(600_000);
  await until('late', 'runs', (pod) => conditionOf(pod, 'Ready') === 'True');
  t.is((await lab.kubectl('patch', 'pod', 'late', '-p', '{"spec":{"activeDeadlineSeconds":1}}')).code, 0);
  t.like((await until('late', 'is over', isOver)).status, { phase: 'Failed', reason: 'DeadlineExceeded' });
});

each(
  "a running Pod's volumes are updated when a ConfigMap is created or changed, a Secret is deleted or a label changes",
  async (t) => {
    t.timeout(600_000);
    const seen = async (): Promise<string> =>
      (await lab.kubectl('exec', 'live', '--', 'sh', '-c', 'cat /down/labels; echo; cat /all/* 2>/dev/null; ls /gone'))
        .stdout;
    await until('live', 'runs', (pod) => conditionOf(pod, 'Ready') === 'True');
    t.is(await seen(), 'state="old"\nold\nkey\n');
    const config = (name: string, value: string): object => ({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name },
      data: { [name]: value },
    });
    t.is((await apply(config('changing', 'new\n'), config('coming', 'here\n'))).code, 0);
    t.is((await lab.kubectl('delete', 'secret', 'going')).code, 0);
    t.is((await lab.kubectl('label', 'pod', 'live', 'state=new', '--overwrite')).code, 0);
    await eventually('all of them', DEADLINE_MS, async () => (await seen()) === 'state="new"\nnew\nhere\n');
  },
);

each(
  'a Pod starts once its missing configuration appears, and a Pod that cannot start reports the reason',
  async (t) => {
    t.timeout(600_000);
    const reasonOf = (pod: Pod): string | undefined => statusOf(pod, 'c')?.state?.waiting?.reason;
    await until('waits', 'says so', (pod) => reasonOf(pod) === 'CreateContainerConfigError');
    await until('waits-path', 'says so', (pod) => reasonOf(pod) === 'CreateContainerConfigError');
    t.is((await lab.kubectl('create', 'configmap', 'late', '--from-literal=key=value')).code, 0);
    t.is((await lab.kubectl('annotate', 'pod', 'waits-path', 'path=good', '--overwrite')).code, 0);
    await until('no-image', 'says so', (pod) => reasonOf(pod) === 'ErrImageNeverPull');
    await until('bad-image', 'says so', (pod) => reasonOf(pod) === 'InvalidImageName');
    const unsafe = await until('unsafe', 'is rejected', isOver);
    t.like(unsafe.status, { phase: 'Failed', reason: 'SysctlForbidden' });
    for (const name of ['waits', 'waits-path']) t.is((await until(name, 'is over', isOver)).status?.phase, 'Succeeded');
  },
);

each('an ephemeral container sees the processes of its target', async (t) => {
  t.timeout(600_000);
  await until('gated', 'runs', (pod) => conditionOf(pod, 'ContainersReady') === 'True');
  const command = ['sh', '-c', 'grep -l 31415 /proc/[0-9]*/cmdline > /dev/termination-log'];
  for (const name of ['one', 'two']) {
    const wanted = ['debug', 'gated', `--container=${name}`, '--image=kontiki/demo', '--target=c', '--profile=general'];
    const added = await lab.kubectl(...wanted, '--', ...command);
    t.is(added.code, 0, added.stderr);
  }
  const pod = await until('gated', 'both have run', (seen) =>
    ['one', 'two'].every((name) => statusOf(seen, name)?.state?.terminated),
  );
  for (const name of ['one', 'two']) t.regex(lastWords(pod, name), /^\/proc\/1\/cmdline/);
});

each("an image volume is mounted read-only with the image's files", async (t) => {
  t.timeout(600_000);
  const pod = await until('image-volume', 'is over', isOver);
  t.is(lastWords(pod, 'c'), 'there\nread-only');
});

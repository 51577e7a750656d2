/** What ordinary manifests need of a story: outages, Pods that wait, Secrets from Jobs, kustomizations, and a verdict in time. */
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { listKustomizationFiles } from '#src/lab/real/kustomization.ts';
import { workloadWith } from '#test/search/model-checker/support.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { briefLab, fileWith, folder, invariantsWith, lab, removeFolder } from './play.ts';

test.after.always(removeFolder);

const TARGETS = { search: ['--deviations', '1'], simulator: ['--target', 'simulator', '--seeds', '1'] };
const ROLLOUT = [{ image: 'Deployment/web', to: 'app:2' }];
const DRAIN = { setup: ['one-pod.yaml', 'service.yaml'], story: [{ drain: 'Node/node-1' }] };
const preference = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['node-1'] }] };
const FIRST_NODE = { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] } };
const expecting = (readyPods: number) => ({ expect: { 'Service/web': { readyPods } } });

const NEEDS_KEYS = workloadWith({
  pod: { volumes: [{ name: 'keys', secret: { secretName: 'keys', items: [{ key: 'cert', path: 'cert' }] } }] },
  container: { volumeMounts: [{ name: 'keys', mountPath: '/keys' }] },
});
const RBAC = { apiVersion: 'rbac.authorization.k8s.io/v1', metadata: { name: 'maker' } };
const jobThatMay = (verb: string): object[] => [
  { ...RBAC, kind: 'Role', rules: [{ apiGroups: [''], resources: ['secrets'], verbs: [verb] }] },
  {
    ...RBAC,
    kind: 'RoleBinding',
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'maker' },
    subjects: [{ kind: 'ServiceAccount', name: 'default' }],
  },
  {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: 'maker' },
    spec: { template: { spec: { restartPolicy: 'Never', containers: [{ name: 'a', image: 'a' }] } } },
  },
  { apiVersion: 'admissionregistration.k8s.io/v1', kind: 'ValidatingWebhookConfiguration', metadata: { name: 'web' } },
];

for (const [target, flags] of Object.entries(TARGETS)) {
  const play = async (story: object) => (await briefLab('run', fileWith(story), ...flags)).text;

  test.serial(`${target}: a short pass names the outage of a drain`, async (t) => {
    const text = await play({ ...DRAIN, setup: [workloadWith({ pod: { affinity: FIRST_NODE } }), 'service.yaml'] });
    t.regex(
      text,
      /^✔ .*\n {2}fewest ready Pods: Service\/web 0\n! outage after step 1 \(drain Node\/node-1\): Service\/web\n/,
    );
    t.true(text.trim().split('\n').length <= 5, text);
  });

  test.serial(`${target}: the first start of Pods is no outage`, async (t) => {
    const story = [{ apply: ['deployment.yaml', 'service.yaml'] }, ...ROLLOUT];
    t.regex(await play({ story, ...expecting(2) }), /^✔ .*\n {2}fewest ready Pods: Service\/web 2\n/);
  });

  test.serial(`${target}: a missing Secret is named, unless a Job may create it`, async (t) => {
    t.regex(await play({ setup: [NEEDS_KEYS, ...jobThatMay('get')] }), /^✘ .*converges: .* Pod\/web-\S+ waits: .*keys/);
    t.regex(
      await play({ setup: [NEEDS_KEYS, ...jobThatMay('create')] }),
      /^✔ .*\n! assumed: Job\/maker creates Secret\/keys/,
    );
  });
}

test.serial('an init container may create the Secret of a variable, but not that of a volume', async (t) => {
  const play = async (workload: object) =>
    (await briefLab('run', fileWith({ setup: [workload, ...jobThatMay('create').slice(0, 2)] }))).text;
  const pod = { initContainers: [{ name: 'init', image: 'a' }] };
  const container = { envFrom: [{ secretRef: { name: 'keys' } }] };
  t.regex(await play(workloadWith({ pod, container })), /^✔ .*\n! assumed: Deployment\/web creates Secret\/keys/);
  const volumes = [{ name: 'keys', secret: { secretName: 'keys' } }];
  const mounts = { volumeMounts: [{ name: 'keys', mountPath: '/keys' }] };
  t.regex(await play(workloadWith({ pod: { ...pod, volumes }, container: mounts })), /^✘ .*waits: .*keys/);
});

test.serial('a single Pod does not pass a drain by having been placed on another node', async (t) => {
  const story = { ...DRAIN, story: [{ drain: 'Node/node-2' }], ...expecting(1) };
  const found = await lab('run', fileWith(story), ...TARGETS.search);
  t.regex(found.text, /^✘ .*readyPods.*\n {2}deviations: the scheduler fills node-2 first/);
  t.like(await lab('replay', found.finding), { code: 1 });
  const pinned = workloadWith({ pod: { nodeSelector: { 'kubernetes.io/hostname': 'node-1' } } });
  t.like(await lab('run', fileWith({ ...story, setup: [pinned, 'service.yaml'] }), ...TARGETS.search), { code: 0 });
});

test.serial('with Recreate, only a new template waits for the Pod of a lost node', async (t) => {
  const setup = [workloadWith({ spec: { strategy: { type: 'Recreate' } } })];
  const play = (...more: object[]) =>
    lab(
      'run',
      fileWith({ setup, story: [{ lose: 'Node/node-1' }, ...more], require: ['converges'] }),
      ...TARGETS.search,
    );
  t.like(await play(), { code: 0 });
  t.regex((await play(...ROLLOUT)).text, /^✘ .*converges/);
});

test.serial('the JSON of a short pass has the Services, the checks, and the excuses apart from them', async (t) => {
  const path = join(folder, 'verdict.json');
  await briefLab('run', fileWith(DRAIN), ...TARGETS.search, '--json', path);
  t.like(JSON.parse(readFileSync(path, 'utf8')), {
    verdicts: [
      {
        services: [{ service: 'Service/web', ready: 0 }],
        excuses: [{ name: 'maxUnavailable of Deployment/web', why: 'a Pod was lost' }],
      },
    ],
  });
});

test.serial('a Pod on a lost node serves nobody, and the stored finding of that replays', async (t) => {
  const { text } = await lab('replay', join(import.meta.dirname, '../../fixtures/actors-case-with-expect.json'));
  t.regex(text, /^✘ .*readyPods: Service\/web has 0 ready Pods, and 'expect' demands 1/);
});

test.serial('a wrong expect is refused with the fix', async (t) => {
  for (const [expect, message] of [
    [['kill'], /it must be like '\{ Service\/web: \{ readyPods: 1 \} \}'/],
    [{ 'Service/wbe': { readyPods: 1 } }, /is no Service with a selector; the story has Service\/web/],
    [{ 'Service/web': {} }, /needs 'readyPods'/],
  ] as const)
    await t.throwsAsync(lab('run', fileWith({ ...DRAIN, expect })), { message });
});

test.serial('whoever asks for the full search gets no pass without it, and the advised flag is taken', async (t) => {
  const file = fileWith({ setup: 'one-pod.yaml', story: ROLLOUT, exhaustive: { maxPods: 1 } });
  const { code, text } = await lab('run', file);
  t.is(code, 3);
  t.regex(
    (await lab('run', file, .../--deviations \d/.exec(text)![0].split(' '))).text,
    /^✔ .* in all \d+ runs with up to/,
  );
  const large = fileWith({ setup: 'service.yaml', story: [{ apply: workloadWith({ spec: { replicas: 5 } }) }] });
  t.like(await lab('run', large, '--target', 'exhaustive', '--seconds', '3'), { code: 3 });
});

test.serial('an invariant that reads a node only after a fault gets every node, also in its replay', async (t) => {
  const invariants = invariantsWith(
    "first: ({ pods, faults }) => faults.lostPods === 0 || pods.every(({ spec }) => spec['node' + 'Name'] !== 'node-2')",
  );
  const found = await lab('run', fileWith({ setup: 'one-pod.yaml', faults: ['lost-pod'], invariants }));
  t.regex(found.text, /^✘ .*\n {2}deviations: Pod\/\S+ is lost \(step 1\); Pod\/\S+ gets another node/);
  t.like(await lab('replay', found.finding), { code: 1 });
});

test.serial(
  'the archive of a kustomization has the files of its bases and generators, and none by an absolute path',
  (t) => {
    const top = join(folder, 'overlay');
    mkdirSync(join(top, 'base'), { recursive: true });
    const files = {
      'kustomization.yaml': `resources: [base]\nconfigMapGenerator: [{ files: [key=app.conf], literals: [path=${fileWith('')}] }]`,
      'base/kustomization.yaml': 'resources: [web.yaml, ..]',
      'base/web.yaml': '',
      'app.conf': '',
    };
    for (const [name, text] of Object.entries({ ...files, 'unused.yaml': '' })) writeFileSync(join(top, name), text);
    t.deepEqual(
      listKustomizationFiles(top),
      Object.keys(files).map((name) => join(top, name)),
    );
  },
);

needs('kubectl', onPath('kubectl') !== undefined, { serial: true })(
  'a folder with a kustomization is built',
  async (t) => {
    const shop = join(folder, 'shop');
    mkdirSync(shop);
    for (const name of ['one-pod.yaml', 'service.yaml']) cpSync(join(folder, name), join(shop, name));
    const play = (kustomization: string) => {
      writeFileSync(join(shop, 'kustomization.yaml'), kustomization);
      return lab('run', fileWith({ setup: 'shop' }));
    };
    const { text } = await play(
      'resources: [one-pod.yaml, service.yaml]\nnamePrefix: shop-\nreplicas: [{ name: web, count: 3 }]',
    );
    t.regex(text, /^✔ .*\n {2}fewest ready Pods: Service\/shop-web 3/);
    await t.throwsAsync(play('resources: [absent.yaml]'), {
      message: /'kubectl kustomize' has failed: [^]*absent\.yaml/,
    });
  },
);

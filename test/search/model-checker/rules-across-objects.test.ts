/** Rules of the API and of the garbage collector that concern several objects, although the search's registry sees one. */
import test from 'ava';
import { StoryRun } from '#src/search/model-checker/run.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Service } from '#src/api/objects/service.ts';
import { storedObjectsOf } from '#src/search/model-checker/state.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import { patchStep, searchStory, workloadWith } from './support.ts';

const objectOf = (kind: string, metadata: object, spec?: object) =>
  ({ apiVersion: 'v1', kind, metadata, ...(spec && { spec }) }) as KubeObject;
const apply = (object: KubeObject): StoryStep => ({ do: 'apply', objects: [object] });
const containers = [{ name: 'main', image: 'app:1' }];

test.serial("a Namespace's level of Pod security refuses a Pod", async (t) => {
  const searchWith = (level: string) =>
    searchStory({
      setup: [objectOf('Namespace', { name: 'default', labels: { 'pod-security.kubernetes.io/enforce': level } })],
      steps: [apply(objectOf('Pod', { name: 'a' }, { containers }))],
    });
  await t.throwsAsync(searchWith('restricted'), { message: /violates PodSecurity/ });
  t.is((await searchWith('baseline')).result, 'holds');
});

test.serial('a run that repeats a refused request forever is told with the refusal', async (t) => {
  const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' };
  const { model } = await searchStory({
    setup: [objectOf('Namespace', { name: 'default', labels })],
    steps: [apply(workloadWith({ kind: 'ReplicaSet' }))],
  });
  const run = new StoryRun(model);
  for (const step of (await exploreStateGraph(model)).findings[0]!.steps) await run.take(step);
  t.regex(run.broken?.message ?? '', /^a request is refused again and again: .*violates PodSecurity/);
});

test.serial('two Services cannot ask for one node port, and may both leave the choice', async (t) => {
  const searchWith = (port: object) =>
    searchStory({
      setup: ['a', 'b'].map((name) =>
        objectOf('Service', { name }, { type: 'NodePort', ports: [{ port: 80, ...port }] }),
      ),
    });
  await t.throwsAsync(searchWith({ nodePort: 30_080 }), { message: /30080 is already allocated to Service\/a/ });
  t.is((await searchWith({})).result, 'holds');
});

test.serial('a ServiceAccount that comes after its workload is named, and refused after a wait', async (t) => {
  const setup = [workloadWith({ kind: 'ReplicaSet', pod: { serviceAccountName: 'own' } })];
  const account = apply(objectOf('ServiceAccount', { name: 'own' }));
  const { model } = await searchStory({ setup, steps: [account] });
  t.true(model.tally.unmodelled.has('the absence of ServiceAccount/own before step 1'));
  const steps: StoryStep[] = [
    { do: 'wait', target: 'ReplicaSet/web', until: '{"status":{"readyReplicas":1}}' },
    account,
  ];
  await t.throwsAsync(searchStory({ setup, steps }), { message: /ServiceAccount\/own is needed before step 2/ });
});

test.serial('an owner that is deleted without its dependents goes, and they stay', async (t) => {
  const steps: StoryStep[] = [{ do: 'delete', target: 'ReplicaSet/web', cascade: 'orphan' }];
  const { model } = await searchStory({ setup: [workloadWith({ kind: 'ReplicaSet' })], steps });
  const deletion = model.survey(model.first).steps.find(({ step }) => step.do === 'user')!;
  const { state } = await model.heal(await model.after(model.first, deletion));
  t.deepEqual(
    storedObjectsOf(state, 'ReplicaSet', 'Pod').map(({ kind }) => kind),
    ['Pod'],
  );
});

test.serial('an Indexed Job that has ended keeps the indexes of its Pods when it shrinks', async (t) => {
  const spec = {
    completionMode: 'Indexed',
    completions: 2,
    parallelism: 2,
    template: { spec: { restartPolicy: 'Never', containers } },
  };
  const setup = [{ ...objectOf('Job', { name: 'a' }, spec), apiVersion: 'batch/v1' }];
  t.is(
    (await searchStory({ setup, steps: [patchStep('Job/a', { spec: { completions: 1, parallelism: 1 } })] })).result,
    'holds',
  );
});

test.serial('each Service has a cluster IP of its own', async (t) => {
  const { model } = await searchStory({
    setup: ['a', 'b'].map((name) => objectOf('Service', { name }, { ports: [{ port: 80 }] })),
  });
  const [a, b] = storedObjectsOf<Service>(model.first, 'Service');
  t.not(a!.spec!.clusterIP, b!.spec!.clusterIP);
});

test.serial('a Deployment that is deleted in the foreground outlasts its Pods, and breaks no guarantee', async (t) => {
  const outlasts = ({ objects }: { objects: KubeObject[] }): boolean =>
    objects.some(({ kind }) => kind === 'Deployment') || objects.every(({ kind }) => kind !== 'Pod');
  const steps: StoryStep[] = [{ do: 'delete', target: 'Deployment/web', cascade: 'foreground' }];
  const loadModule = () => Promise.resolve({ default: { outlasts } });
  t.is((await searchStory({ setup: [workloadWith({})], steps, invariants: 'own' }, { loadModule })).result, 'holds');
});

test.serial("a variable can come from a token's Secret, and not from binaryData", async (t) => {
  const searchWith = async (source: object, reference: string) => {
    const env = [{ name: 'A', valueFrom: { [reference]: { name: 'a', key: 'token' } } }];
    return (await searchStory({ setup: [source, workloadWith({ kind: 'ReplicaSet', container: { env } })] })).result;
  };
  const metadata = { name: 'a', annotations: { 'kubernetes.io/service-account.name': 'default' } };
  t.is(
    await searchWith({ ...objectOf('Secret', metadata), type: 'kubernetes.io/service-account-token' }, 'secretKeyRef'),
    'holds',
  );
  t.regex(
    await searchWith({ ...objectOf('ConfigMap', metadata), binaryData: { token: 'AA==' } }, 'configMapKeyRef'),
    /has no key token/,
  );
});

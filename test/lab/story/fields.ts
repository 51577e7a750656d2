/** Plays each field, step and fault of stories on an engine. It must act there, or be refused. */
import test from 'ava';
import { errorMessageOf } from '#src/base/errors.ts';
import { namesOfAnyEngine, type StoryEngine, type StoryFieldName, whyEngineRefuses } from '#src/lab/story/engines.ts';
import { fileWith, invariantsWith, storyOfAllSteps } from './play.ts';

/** Further fields of the story, and what only they make it print. */
type Probe = [fields: object, printed: RegExp];
/** test/search/model-checker/reconciler/ plays the fields of the search of a reconciler, which needs a real program. */
type Engine = Exclude<StoryEngine, 'measurement' | 'reconciler'>;

const never = (found: string): string => invariantsWith(`seen: ({ objects, pods }) => !(${found})`);
const SEEN = /^✘ .*seen: /m;
const STORY = { story: [{ apply: 'one-pod.yaml' }] };
const WITH_CONTROLLER = {
  controller: { builtIn: 'deployment' },
  faults: ['kill'],
  references: 2,
  quiet: '1s',
  patience: '2s',
};
const LEAKY = {
  module: fileWith(
    `export default ({ client, informer }) => void informer({ group: 'apps', version: 'v1', resource: 'deployments' }, (type) => type === 'ADDED' &&
      client.create({ group: '', version: 'v1', resource: 'configmaps' }, { metadata: { generateName: 'a-' } }, { namespace: 'default' }));`,
    'mjs',
  ),
};
const IMPATIENT_POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'a' },
  spec: {
    containers: [{ name: 'a', image: 'a' }],
    nodeName: 'node-1',
    tolerations: [{ operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 0 }],
  },
};
const NODE_IS_DOWN = never("objects.some(({ spec }) => spec?.taints?.some(({ key }) => key.endsWith('unreachable')))");

/** A text names the test that shows the effect, which needs a race, a real program or a particular order of steps. */
const FIELDS: Record<StoryFieldName, Probe | ((engine: Engine) => Probe | string)> = {
  name: [{ name: 'mine' }, /✔ mine: /],
  question: [{ question: 'Why?' }, /^Why\?/],
  setup: [
    {
      setup: 'service.yaml',
      invariants: never("objects.some(({ kind, metadata }) => kind === 'Service' && metadata.name === 'web')"),
    },
    SEEN,
  ],
  story: () => 'the test of all steps',
  faults: () => 'the tests of each fault',
  invariants: [
    { invariants: invariantsWith("idle: () => ({ notApplicable: 'never' })") },
    /not judged: the check 'idle' never applied/,
  ],
  accept: [{ invariants: never('pods.length > 0'), accept: ['seen'] }, /^✔ .*\n +accepted: "seen"/m],
  nodes: (engine) => [
    {
      nodes: 3,
      invariants: never("objects.filter(({ kind }) => kind === 'Node').length === 3"),
      ...(engine === 'exhaustive' && { faults: ['lost-node'] }),
    },
    SEEN,
  ],
  require: [{ require: ['recreate'] }, /not judged: the check 'recreate' never applied/],
  waive: [{ waive: ['maxSurge'] }, /waived: maxSurge\n(?![^]*maxSurge)/],
  neverReady: [
    { story: [{ apply: 'statefulset.yaml' }], neverReady: ['db:1'] },
    /never applied:[^]*never said that it was done/,
  ],
  exhaustive: (engine) =>
    engine === 'exhaustive'
      ? [{ exhaustive: { lag: 1, maxPods: 2 } }, /a lag of up to 1, up to 2 Pods/]
      : 'its own target',
  lifecycle: [
    {
      lifecycle: fileWith(
        "export default { ReplicaSet: { actions: { createBatch: () => { throw new Error('mine'); } }, guards: { shouldStartSlowly: () => { throw new Error('mine'); } } } };",
        'mjs',
      ),
    },
    /mistake.*mine/,
  ],
  without: (engine) =>
    engine === 'exhaustive' ? [{ without: ['ownWrites'] }, /✘ .*maxSurge/] : 'test/lab/instruments/table.ts',
  pods: (engine) =>
    engine === 'local'
      ? [
          {
            pods: 'real',
            story: [{ apply: 'service.yaml' }],
            invariants: never("objects.some(({ metadata }) => metadata.name === 'n1')"),
          },
          SEEN,
        ]
      : 'test/lab/real-controller.e2e.test.ts',
  controller: [{ controller: LEAKY }, /✘ .*ConfigMap/],
  references: [{ references: 3 }, /3 runs without faults/],
  quiet: () => 'test/lab/controllers/verdict.test.ts',
  patience: () => 'test/lab/controllers/verdict.test.ts',
  unjudgedMax: () => 'test/lab/controllers/verdict.test.ts',
  runsMax: [{ runsMax: 1 }, /runsMax is 1/],
  ignore: [{ controller: LEAKY, ignore: [{ object: 'ConfigMap/*' }] }, /✔[^]*the experiment ignores/],
  expect: (engine) =>
    engine === 'controller'
      ? [{ expect: ['kill'] }, /expected a finding with kill/]
      : [
          { setup: 'service.yaml', expect: { 'Service/web': { readyPods: 2 } } },
          /✘ .*readyPods: Service\/web has 1 ready Pod/,
        ],
  variants: [{ variants: { a: {}, b: {} } }, /, b: no finding/],
};

const FAULTS: Record<string, Probe> = {
  'container-crash': [
    { invariants: never('pods.some(({ status }) => status?.containerStatuses?.[0].restartCount > 0)') },
    SEEN,
  ],
  'lost-pod': [{ story: [], setup: IMPATIENT_POD, invariants: never('pods.length === 0') }, SEEN],
  'lost-node': [
    {
      story: [],
      setup: [
        IMPATIENT_POD,
        { ...IMPATIENT_POD, metadata: { name: 'b' }, spec: { ...IMPATIENT_POD.spec, nodeName: 'node-2' } },
      ],
      invariants: NODE_IS_DOWN,
    },
    SEEN,
  ],
};

export function testFieldsOn(engine: Engine, lab: (...args: string[]) => Promise<{ text: string }>): void {
  const play = (fields: object): Promise<string> =>
    lab('run', fileWith({ ...STORY, ...(engine === 'controller' && WITH_CONTROLLER), ...fields })).then(
      ({ text }) => text,
      errorMessageOf,
    );
  let plain: string | undefined;
  const testProbe = (part: 'fields' | 'steps' | 'faults', name: string, [fields, printed]: Probe): void => {
    const refusal = whyEngineRefuses(engine, part, name);
    test.serial(`${engine}: '${name}' of the ${part} ${refusal === undefined ? 'acts' : 'is refused'}`, async (t) => {
      t.timeout(600_000);
      if (refusal !== undefined) return void t.regex(await play(fields), new RegExp(RegExp.escape(refusal)));
      t.regex(await play(fields), printed);
      plain ??= await play({ invariants: never('false') });
      if (part !== 'faults') t.notRegex(plain, printed);
    });
  };
  for (const [name, row] of Object.entries(FIELDS)) {
    const probe = typeof row === 'function' ? row(engine) : row;
    // The field `controller` chooses its engine.
    if (whyEngineRefuses(engine, 'fields', name) === undefined) {
      if (typeof probe !== 'string') testProbe('fields', name, probe);
    } else if (name !== 'controller') testProbe('fields', name, [{ [name]: 'real' }, /^/]);
  }
  for (const name of namesOfAnyEngine('faults')) {
    // A story passes only if each fault that it names has happened.
    const [fields, printed] = (engine === 'controller' ? undefined : FAULTS[name]) ?? [
      engine === 'controller'
        ? { story: [...STORY.story, { scale: 'deploy/web', replicas: 0 }] }
        : { exhaustive: { lag: 0 } },
      /^✔/m,
    ];
    testProbe('faults', name, [{ ...fields, faults: [name] }, printed]);
  }
  const lose = { setup: IMPATIENT_POD, story: [{ lose: 'Node/node-1' }], invariants: NODE_IS_DOWN };
  testProbe('steps', 'lose', [lose, SEEN]);
  const drain = { setup: IMPATIENT_POD, story: [{ drain: 'Node/node-1' }], invariants: never('pods.length === 0') };
  testProbe('steps', 'drain', [drain, SEEN]);
  const load = { setup: 'autoscaled.yaml', story: [{ load: 'deploy/web', cpu: '150m' }] };
  testProbe('steps', 'load', [{ ...load, invariants: never('pods.length === 2') }, SEEN]);
  if (engine === 'simulator')
    test.serial(`${engine}: a run goes on until the loss of a node without Pods is noticed`, async (t) => {
      const setup = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } };
      t.regex(await play({ ...lose, setup }), SEEN);
    });
  for (const name of namesOfAnyEngine('steps').filter(
    (one) => !['lose', 'drain', 'load'].includes(one) && whyEngineRefuses(engine, 'steps', one),
  ))
    testProbe('steps', name, [storyOfAllSteps('controller'), /^/]);
  test.serial(`${engine}: each step has the effect that it has on the other engines`, async (t) => {
    t.timeout(600_000);
    const { setup, story } = storyOfAllSteps(engine);
    const others = { setup, faults: [], invariants: never('false') };
    t.regex(await play({ ...others, story }), /^✔/);
    t.regex(await play({ ...others, story: story.slice(1) }), /StatefulSet\/db does not have/);
  });
}

/** A user's reconciler in the exhaustive search, as a real process. go.long.test.ts has controller-runtime. */
import { readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import test from 'ava';
import { fileWith, invariantsWith, lab, removeFolder } from '#test/lab/story/play.ts';
import { PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';

test.after.always(removeFolder);

const NOTE = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } };
const CREATE_AND_DELETE = [{ apply: NOTE }, { delete: 'ConfigMap/a' }];
const LOSE_SECRET = { setup: [NOTE], story: [{ delete: 'Secret/a' }] };

const fileOf = (habit: string, fields: object = {}): string =>
  fileWith({
    controller: { reconcile: [process.execPath, join(import.meta.dirname, 'notes.mjs')], env: { HABIT: habit } },
    story: CREATE_AND_DELETE,
    faults: [],
    ...fields,
  });

const ONLY_CREATE = { story: [{ apply: NOTE }] };
const TWO_NOTES = { ...LOSE_SECRET, setup: [NOTE, { ...NOTE, metadata: { name: 'b' } }], exhaustive: { lag: 0 } };
const EDITS = ['1', '2', '3'].map((b) => ({ patch: 'ConfigMap/a', with: { data: { b } } }));
const CREATE_AND_EDIT = { story: [{ apply: NOTE }, EDITS[0]] };
const POD = { metadata: { labels: { app: 'db' } }, spec: { containers: [{ name: 'a', image: 'a' }] } };
const WORKLOADS = [
  { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'lone' }, spec: POD.spec },
  {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'db' },
    spec: { selector: { matchLabels: POD.metadata.labels }, template: POD },
  },
];
const THINGS = [
  {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'things.example.com' },
    spec: {
      group: 'example.com',
      scope: 'Cluster',
      names: { kind: 'Thing', plural: 'things' },
      versions: ['v1', 'v1beta1'].map((name) => ({
        name,
        served: true,
        storage: name === 'v1',
        schema: { openAPIV3Schema: { type: 'object' } },
      })),
    },
  },
  { apiVersion: 'example.com/v1beta1', kind: 'Thing', metadata: { name: 'a' } },
];
const SOUND: [title: string, habit: string, fields?: object][] = [
  ['writes a log to its standard output', 'logs'],
  ['writes the present time in each reconcile', 'stamps'],
  ['keeps its first precise timestamp', 'stamps-once'],
  ['renews a precise timestamp in an object that it does not watch', 'stamps-unwatched'],
  ['sorts a list before it writes it', 'sorts-list', TWO_NOTES],
  ['tests the resourceVersion in a JSON patch', 'tests-version', ONLY_CREATE],
  ['asks to be called again forever', 'polls'],
  ['reads the address of a Node', 'reads-nodes', ONLY_CREATE],
  [
    'refuses a lower resourceVersion, also of an earlier object',
    'guards-version',
    { story: [{ apply: NOTE }, ...EDITS, ...CREATE_AND_DELETE.toReversed()], exhaustive: { lag: 0 } },
  ],
  ['relies on a default of its webhook', 'needs-default', ONLY_CREATE],
  [
    'relies on a default that the user removes',
    'needs-default',
    { story: [{ apply: NOTE }, { patch: 'ConfigMap/a', with: { data: null } }] },
  ],
  ['has a webhook that refuses an edit while it is at work', 'needs-limit', CREATE_AND_EDIT],
  ['reads managedFields', 'reads-managers', { story: [{ apply: { ...NOTE, data: { b: '1' } } }] }],
  [
    'writes in a handler',
    'writes-in-handler',
    { story: [{ apply: NOTE }, { wait: 'ConfigMap/a', until: { metadata: { annotations: { handled: 'yes' } } } }] },
  ],
  ['polls until a server without restarts runs', 'awaits-pod', ONLY_CREATE],
  ['filters an object out', 'filters', { ...ONLY_CREATE, setup: [{ ...NOTE, metadata: { name: 'filtered' } }] }],
  [
    'scales and evicts',
    'scales-and-evicts',
    {
      setup: WORKLOADS,
      exhaustive: { lag: 0 },
      story: [
        { apply: NOTE },
        { wait: 'Pod/lone', until: 'deleted' },
        { wait: 'StatefulSet/db', until: { status: { readyReplicas: 2 } } },
      ],
    },
  ],
  [
    'deletes a Namespace',
    'deletes-namespace',
    {
      setup: [{ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'tenant' } }],
      story: [{ apply: NOTE }, { wait: 'Namespace/tenant', until: 'deleted' }],
    },
  ],
  ['uses a version that is not the stored one', 'reads-old-version', { ...ONLY_CREATE, setup: THINGS }],
  ['records Events', 'events'],
  ['needs the namespace kube-system', 'reads-namespace'],
  ['draws a password from a seed', 'password'],
  ['maps changes to its objects itself', 'maps', LOSE_SECRET],
  [
    'acts when half an hour has passed',
    'expires',
    { story: [{ apply: NOTE }, { wait: 'ConfigMap/a', until: { metadata: { annotations: { old: 'yes' } } } }] },
  ],
];

for (const [title, habit, fields] of SOUND)
  test.serial(`a reconciler that ${title} passes`, async (t) => {
    const { code, text } = await lab('run', fileOf(habit, fields), '--seconds', '10');
    t.regex(text, /^✔ .* all [\d,]+ states/);
    t.is(code, 0);
  });

test.serial(
  'the node ports that the cluster draws are no difference, in whatever order the ports are sent',
  async (t) => {
    const { text } = await lab('run', fileOf('reorders-ports', { ...ONLY_CREATE, faults: ['kill'] }), '--seconds', '5');
    t.regex(text, /^✔/);
  },
);

test.serial('a sound reconciler passes under each fault, and the verdict says what it wrote', async (t) => {
  const faults = ['kill', 'lost-answer', 'stale-state', 'missed-state', 'leader-change', 'second-instance'];
  const { text } = await lab('run', fileOf('', { faults }));
  t.regex(text, /^✔ .*one of the faults kill, [^]*it wrote: Secret\n[^]*leaks \(\d+ states\)/);
});

for (const [title, habit, code, printed, fields] of [
  ['never stops writing', 'toggles', 1, /^✘ .*converges: /, ONLY_CREATE],
  ['fails forever', 'fails', 1, /^✘ .*converges: the reconcile of ConfigMap\/a fails forever: no licence/, ONLY_CREATE],
  ['gives up with an error', 'gives-up', 1, /^✘ .*converges: .* gives up: no licence/, ONLY_CREATE],
  ['writes the order of a list', 'lists', 1, /^✘ .*converges: .* lists in another order/, TWO_NOTES],
  ['renews a timestamp in a Pod template', 'stamps-template', 1, /^✘ .*timestamp in StatefulSet\/a/, ONLY_CREATE],
  ['names an owner in another namespace', 'owns-elsewhere', 1, /^✘ .*wakeUps: .* would change Secret\/a/, ONLY_CREATE],
  ['names its owner in a version that is not served', 'owner-version', 1, /^✘ .*leaks: Secret\/a has outlived/],
  ['misspells the kind of its owner', 'owner-kind', 1, /^✘ .*leaks: Secret\/a has outlived/],
  ['misspells the name of its owner', 'owner-name', 1, /^✘ .*wakeUps: .* would change Secret\/a/],
  ['never removes its finalizer', 'finalizer', 1, /^✘ .*finalizers: ConfigMap\/a is never removed/],
  ['leaves its Secret behind', 'leaks', 1, /^✘ .*leaks: Secret\/a has outlived the ConfigMap\/a/],
  ['gives its Secret an empty list of owners', 'no-owners', 1, /^✘ .*leaks: Secret\/a has outlived/],
  ['gives a ClusterRole an owner in a namespace', 'owns-role', 1, /^✘ .*leaks: ClusterRole\/a has outlived/],
  ['calls a server', 'dials', 3, /^\? .*calls something outside the API; give that a stand-in/],
  [
    'waits for a controller that the search lacks',
    'awaits-quota',
    3,
    /^\? .*may be waiting for ResourceQuota\/a/,
    ONLY_CREATE,
  ],
  ['renews a precise timestamp', 'stamps-precisely', 1, /^✘ .*converges: .*renews a timestamp in ConfigMap\/a/],
  [
    'does not watch its Secrets',
    'deaf',
    1,
    /^✘ .*wakeUps: a reconcile of ConfigMap\/a would change Secret\/a, but nothing wakes it: it would be created/,
    LOSE_SECRET,
  ],
  ['maps a change to no object', 'maps-nothing', 1, /^✘ .*wakeUps: /, LOSE_SECRET],
  [
    'generates names from an old cache',
    'generates-name',
    1,
    /^✘ .*sameEnd: there are 2 of Secret\/a-\*/,
    { story: [{ apply: NOTE }, { patch: 'ConfigMap/a', with: { data: { b: 'c' } } }] },
  ],
  [
    'skips what it remembers',
    'remembers-work',
    1,
    /^✘ .*waits: [^]*came back in 5 of 5/,
    { setup: [NOTE], story: [{ delete: 'Secret/a' }, { wait: 'Secret/a', until: { type: 'Opaque' } }] },
  ],
  [
    'draws random names',
    'random-name',
    1,
    /^✘ .*there are 2 of Secret\/a-\*[^]*came back in 5 of 5/,
    { ...ONLY_CREATE, faults: ['second-instance'] },
  ],
  ['keeps expectations', 'expects', 0, /^✔ .* runs with up to one deviation[^]*! no proof/, CREATE_AND_EDIT],
  [
    'keeps expectations, and is asked for a proof',
    'expects',
    3,
    /^\? .*the full search was asked for/,
    { ...CREATE_AND_EDIT, exhaustive: { lag: 1 } },
  ],
  ['reads the logs of Pods', 'reads-logs', 3, /^\? .*the search lacks the subresource log/],
  [
    'has a webhook that refuses a step of the story',
    'needs-limit',
    2,
    /^\? .*step 2 .* denied the request: not now/,
    { story: [{ apply: NOTE }, { patch: 'ConfigMap/a', with: { data: { b: 'refused' } } }] },
  ],
  ['exits', 'exits', 3, /^\? .*exited with code 7/],
  ['fails until the story deletes its object', 'writes-and-fails', 3, /^\? .*ConfigMap\/a never succeeds: no licence/],
  ['writes nothing', 'idle', 3, /^\? .*never wrote anything/],
] as const)
  test.serial(`a reconciler that ${title} gets the exit code ${code}`, async (t) => {
    const result = await lab('run', fileOf(habit, fields));
    t.regex(result.text, printed);
    t.is(result.code, code);
  });

test.serial(
  'a live process forgets when it is killed; that finding is replayed, and is gone with its mistake',
  async (t) => {
    const { text, finding } = await lab(
      'run',
      fileOf('remembers-children', { setup: [NOTE], story: [{ delete: 'ConfigMap/a' }], faults: ['kill'] }),
    );
    t.regex(text, /^✘ .*leaks: Secret\/a[^]*deviations: the reconciler is killed.*\n.*came back in 5 of 5 replays/);
    t.regex((await lab('replay', finding)).text, /^✘ .*leaks: Secret\/a/);
    const mended = fileWith(readFileSync(finding, 'utf8').replace('remembers-children', 'none'), 'json');
    t.regex((await lab('replay', mended)).text, /^✔ .*none of 5 replays/);
  },
);

test.serial('--seconds also ends the runs without faults', async (t) => {
  const story = Array.from({ length: 8 }, (_, at) => ({ apply: { ...NOTE, metadata: { name: `a${at}` } } }));
  const { code, text } = await lab('run', fileOf('counts', { story }), '--seconds', '1');
  t.regex(text, /^\? .*a run without faults was stopped/);
  t.is(code, 3);
});

test.serial('a program that is no reconciler is a mistake, with its output', async (t) => {
  const controller = { reconcile: [process.execPath, '-e', 'console.error("no such flag")'] };
  const { code, text } = await lab('run', fileOf('', { controller }));
  t.regex(text, /did not say what it watches[^]*no such flag/);
  t.is(code, 2);
});

test.serial("the file's ignore, accept, invariants, expect and bounds act in the search", async (t) => {
  const twice = { story: [{ apply: NOTE }], faults: ['second-instance'] };
  const textOf = async (habit: string, fields: object) => (await lab('run', fileOf(habit, fields))).text;
  t.regex(await textOf('generates-name', { ...twice, ignore: [{ object: 'Secret/*' }] }), /^✔(?![^]*'ignore' has)/);
  t.regex(await textOf('', { ignore: [{ object: 'Secrte/*' }] }), /! 'ignore' has 'Secrte/);
  t.regex(await textOf('generates-name', { ...twice, accept: ['sameEnd of count *'] }), /^✔ .*no other check/);
  t.regex(await textOf('', { ...twice, expect: ['second-instance'] }), /^✘ .*expected a finding with second-instance/);
  t.regex(await textOf('fails', { ...twice, expect: ['second-instance'] }), /^✘ [^]*it needs no second-instance/);
  t.regex(await textOf('', { runsMax: 1 }), /has no effect: runsMax is for --target local/);
  t.regex(await textOf('', { exhaustive: { lag: 0 }, faults: ['missed-state'] }), /^\? .*no missed-state could happen/);
  const invariants = invariantsWith("none: ({ objects }) => objects.every(({ kind }) => kind !== 'Secret')");
  t.regex(await textOf('', { invariants }), /^✘ .*none: /);
});

test.serial('a stored finding of a reconciler is replayed, and is gone with its mistake', async (t) => {
  const stored = readFileSync(join(PROJECT, 'test/fixtures/reconciler-case-1.json'), 'utf8');
  const replay = (habit: string) =>
    lab(
      'replay',
      fileWith(
        stored
          .replace('"leaks"', `"${habit}"`)
          .replace('FOLDER', import.meta.dirname)
          .replace('NODE', process.execPath),
        'json',
      ),
    );
  t.regex((await replay('leaks')).text, /^✘ .*leaks: Secret\/a/);
  t.notRegex((await replay('none')).text, /^✘/);
});

test.serial(
  "a stored finding leads to its experiment's file for a cluster, and an older one says that it cannot",
  async (t) => {
    const confirm = (fixture: string) => {
      const stored = readFileSync(join(PROJECT, 'test/fixtures', fixture), 'utf8');
      const onlySearched = fileOf('leaks');
      const finding = stored.replace('FOLDER', dirname(onlySearched)).replace('FILE', basename(onlySearched));
      return lab('replay', fileWith(finding, 'json'), '--target', 'local');
    };
    await t.throwsAsync(confirm('reconciler-case-with-origin.json'), { message: /has only 'reconcile'.*add 'run'/ });
    await t.throwsAsync(confirm('reconciler-case-1.json'), { message: /does not name its experiment; search again/ });
  },
);

test.serial('a stored finding of a live reconciler is replayed', async (t) => {
  const stored = readFileSync(join(PROJECT, 'test/fixtures/reconciler-live-case-1.json'), 'utf8');
  const file = fileWith(stored.replace('FOLDER', import.meta.dirname).replace('NODE', process.execPath), 'json');
  t.regex((await lab('replay', file)).text, /^✘ .*leaks: Secret\/a[^]*came back in 5 of 5/);
});

needs('python3', onPath('python3') !== undefined, { serial: true })(
  'the example in Python passes above the real controllers, and its mistake is found',
  async (t) => {
    t.timeout(600_000);
    const { code, text } = await lab(
      'run',
      join(PROJECT, 'cluster-config/experiments/reconcilers/python/experiment.yaml'),
    );
    t.regex(text, /^✔ python, correct: .* all [\d,]+ states[^]*^✔ python, status-first: a finding as expected/m);
    t.is(code, 0);
  },
);

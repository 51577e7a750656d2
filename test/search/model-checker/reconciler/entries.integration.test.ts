/** What one search of a reconciler reports: its controls, its entries, and the way from those to a green run. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { stringify } from 'yaml';
import { briefLab, fileWith, removeFolder } from '#test/lab/story/play.ts';
import { PROJECT } from '#test/support/lab.ts';

test.after.always(removeFolder);

const CREATE = { apply: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a' } } };
const EDIT = { patch: 'ConfigMap/a', with: { data: { b: '1' } } };
const DELETE = { delete: 'ConfigMap/a' };

const fileOf = (habit: string, story: object[], faults: string[] = [], env = {}): string => {
  const controller = {
    reconcile: [process.execPath, join(import.meta.dirname, 'notes.mjs')],
    env: { HABIT: habit, ...env },
  };
  return fileWith(`# mine\n${stringify({ controller, story, faults, exhaustive: { lag: 1 } })}`);
};
const causesIn = (text: string): string[] => [...text.matchAll(/cause: "(.*)"/g)].map(([, cause]) => cause!);

for (const [search, flags] of Object.entries({ 'whole runs': ['--deviations', '2'], 'the full search': [] })) {
  test.serial(`in ${search}, an end that depends on when the user acts is a note, also beside a fault`, async (t) => {
    const { code, text } = await briefLab('run', fileOf('keeps-first', [CREATE, EDIT], ['kill']), ...flags);
    t.regex(text, /^✔ .*\n! if the user acts early: ConfigMap\/a has \S+first 1, and in a calm run none/);
    t.is(code, 0);
  });

  test.serial(`in ${search}, an update that is lost without any fault is a finding`, async (t) => {
    const { text } = await briefLab('run', fileOf('loses-update', [CREATE, EDIT]), ...flags);
    t.regex(text, /^✘ .*sameEnd: ConfigMap\/a has \S+copy none, and in a calm run 1/);
    t.deepEqual(causesIn(text), ['ConfigMap/a without a fault']);
  });

  test.serial(`in ${search}, a fault is blamed for its own difference, and not for that of the timing`, async (t) => {
    const { text } = await briefLab('run', fileOf('skips-second', [CREATE, EDIT], ['kill']), ...flags);
    t.regex(text, /^✘ .*has \S+second \(absent\), and in a calm run yes\n +deviations: the reconciler is killed/);
    t.deepEqual(causesIn(text), ['ConfigMap/a after kill']);
  });
}

test.serial('an edit that only an early user gets is lost, unless another field follows it', async (t) => {
  const run = async (env: object) =>
    (await briefLab('run', fileOf('never-updates', [CREATE, EDIT], [], env), '--deviations', '1')).text;
  t.regex(await run({}), /^✘ .*ClusterRole\/a has \S+first 1, and in a calm run none, where step 2 has no effect/);
  t.regex(
    await run({ PREFIX: 'x' }),
    /^✘ .*first x1, and in a calm run xnone, where step 2/,
    'also one that is derived from the edit',
  );
  const withSwitch = fileOf('never-updates', [CREATE, { ...EDIT, with: { data: { b: 'true' } } }], [], { PREFIX: 'x' });
  t.regex((await briefLab('run', withSwitch, '--deviations', '1')).text, /^✔ /, 'not a switch');
  const withJob = fileOf('never-updates,starts-runner', [CREATE, EDIT], [], { PORT: '80' });
  t.regex((await briefLab('run', withJob, '--deviations', '1')).text, /^✔ /, 'not once its work has finished');
  t.regex(await run({ FOLLOWS: 'now' }), /^✔ [^]*! if the user acts early: ClusterRole\/a has \S+first 1/);
});

test.serial("the order of a patch's operations needs live processes only if it can matter", async (t) => {
  const create = { apply: { ...CREATE.apply, metadata: { name: 'a', labels: { own: 'x' } } } };
  const run = async (env: object) => (await briefLab('run', fileOf('shuffles-patch', [create], ['kill'], env))).text;
  t.regex(await run({}), /^✔ (?![^]*live process)/);
  t.regex(await run({ SAME_FIELD: 'same' }), /live process/);
});

test.serial("a Job's Pod that listens runs until the operator has seen it, and another may be missed", async (t) => {
  const run = async (PORT: string) =>
    (await briefLab('run', fileOf('starts-runner', [CREATE], [], { PORT }), '--deviations', '1')).text;
  t.regex(await run('80'), /^✔ /);
  t.regex(await run(''), /^✘ .*started \(absent\)/);
});

test.serial('to delete again what a late create has brought back is no finding', async (t) => {
  const { text } = await briefLab(
    'run',
    fileOf('suspends-role', [CREATE, EDIT], ['leader-change']),
    '--deviations',
    '2',
  );
  t.regex(text, /^✔ /);
});

test.serial('a create that fails on its own object is a finding, although the story deletes the owner', async (t) => {
  const { text } = await briefLab('run', fileOf('creates-blindly', [CREATE, DELETE]), '--deviations', '1');
  t.regex(text, /^✘ .*converges: the reconcile of ConfigMap\/a fails forever: .*"role-of-a" already exists/);
});

test.serial(
  "a webhook sees the operator's writes as those of its account, and a refusal of them says so",
  async (t) => {
    const run = async (ACCOUNT: string) =>
      (await briefLab('run', fileOf('writes-guarded', [CREATE], [], { ACCOUNT }))).text;
    t.regex(await run('notes'), /^✔ /);
    t.regex(await run('other'), /^\? .*refused by the operator's own webhook.*ServiceAccount/);
  },
);

test.serial('a shared object that stays is a note', async (t) => {
  const { text } = await briefLab('run', fileOf('shares-role', [CREATE, DELETE], ['kill']));
  t.regex(text, /^✔ [^]*! ClusterRole\/reader stays after ConfigMap\/a/);
});

test.serial('one run has all findings, worst first; each replays as itself, and fits one screen', async (t) => {
  const { text } = await briefLab('run', fileOf('leaks-two,skips-second', [CREATE, DELETE], ['kill']));
  t.deepEqual(causesIn(text), ['ConfigMap/a after kill', 'ClusterRole/a-* in the calm run']);
  t.notRegex(text, /cache sees|garbage collector/);
  const files = [...text.matchAll(/lab replay (\S+)/g)].map(([, path]) => path!);
  t.regex((JSON.parse(readFileSync(files[1]!, 'utf8')) as { trace: string[] }).trace.join('\n'), /cache sees/);
  t.regex((await briefLab('replay', files[0]!)).text, /^✘ .*sameEnd: ConfigMap\/a/);
  t.regex((await briefLab('replay', files[1]!)).text, /^✘ .*leaks: ClusterRole\/a-1/);
});

test.serial('--accept makes the next run green, until something new appears', async (t) => {
  const file = fileOf('leaks-two', [CREATE, DELETE], ['kill']);
  t.is((await briefLab('run', file, '--accept')).code, 0);
  const written = readFileSync(file, 'utf8');
  t.regex(written, /^# mine\n[^]*\naccept:\n +# leaks: .*\n +- ClusterRole\/a-\* in the calm run\n$/);
  const green = await briefLab('run', file);
  t.regex(green.text, /^✔ .*no other check is broken[^]*accepted: "ClusterRole\/a-\* in the calm run"/);
  t.notRegex(green.text, /'accept' has/);
  writeFileSync(file, written.replace('leaks-two', 'leaks-two,skips-second'));
  t.deepEqual(causesIn((await briefLab('run', file)).text), ['ConfigMap/a after kill']);
});

test.serial('a stored finding that names its one check passes the others on its way', async (t) => {
  const stored = readFileSync(join(PROJECT, 'test/fixtures/reconciler-case-with-only.json'), 'utf8');
  const file = fileWith(stored.replace('FOLDER', import.meta.dirname).replace('NODE', process.execPath), 'json');
  t.regex((await briefLab('replay', file)).text, /^✘ .*leaks: ClusterRole\/a-2/);
});

const WIDGETS = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'widgets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { kind: 'Widget', plural: 'widgets' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        subresources: { status: {} },
        schema: {
          openAPIV3Schema: {
            type: 'object',
            properties: {
              spec: { type: 'object', properties: { parts: { type: 'array', items: { type: 'string' } } } },
              status: { type: 'object', properties: { phase: { type: 'string' } } },
            },
          },
        },
      },
    ],
  },
};
const WIDGET = { apply: [WIDGETS, { apiVersion: 'example.com/v1', kind: 'Widget', metadata: { name: 'w' } }] };
const runOnce = async (habit: string, story: object[]): Promise<string> =>
  (await briefLab('run', fileOf(habit, story), '--deviations', '1')).text;

test.serial('a null in an update of a custom object is dropped, as by an API server', async (t) => {
  t.regex(await runOnce('sends-null', [WIDGET, CREATE]), /^✔ /);
});

test.serial('a step can write a status, and one that the API would ignore is a mistake', async (t) => {
  const status = { status: { phase: 'Done' } };
  const patch = { patch: 'Widget/w', with: status };
  t.regex(
    await runOnce('logs', [WIDGET, CREATE, { ...patch, subresource: 'status' }, { wait: 'Widget/w', until: status }]),
    /^✔ /,
  );
  t.regex(await runOnce('logs', [WIDGET, CREATE, patch]), /^\? .*mistake.*add 'subresource: status'/);
});

test.serial('a story may name a node as a real cluster does, and have one name in two namespaces', async (t) => {
  const twin = { apply: { ...CREATE.apply, metadata: { name: 'a', namespace: 'other' } } };
  const label = { patch: 'Node/pretended-1', with: { metadata: { labels: { a: 'b' } } } };
  t.regex(await runOnce('logs', [CREATE, twin, label]), /^✔ /);
});

test.serial('to fail for lack of an object that the user has deleted early is a note', async (t) => {
  const issuer = { apply: { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'issuer' } } };
  const remove = { delete: 'Secret/issuer' };
  t.regex(
    await runOnce('needs-issuer', [issuer, CREATE, remove]),
    /^✔ [^]*! if the user acts early: .*"issuer" not found/,
  );
  t.notRegex(await runOnce('needs-issuer', [issuer, remove, CREATE]), /^✔ /);
});

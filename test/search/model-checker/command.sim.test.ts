/** `kontiki sim --search --file`, as a researcher uses it: with files and modules in a folder of their own. */
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { labTraceCommand } from '#src/cli/lab/trace.ts';
import { shippedStoriesPath } from '#src/lab/real/simulation/actor-stories.ts';
import { simCommand } from '#src/cli/sim/sim.ts';
import { UsageError } from '#src/cli/usage.ts';

const folder = mkdtempSync(join(tmpdir(), 'kontiki-actors-'));
cpSync(shippedStoriesPath(''), folder, { recursive: true });
test.after.always(() => rmSync(folder, { recursive: true }));

let files = 0;
function fileWith(text: string, extension = 'yaml'): string {
  const path = join(folder, `file-${(files += 1)}.${extension}`);
  writeFileSync(path, text);
  return path;
}

async function printedBy(command: () => Promise<number>): Promise<{ code: number; text: string }> {
  const { log } = console;
  const lines: string[] = [];
  console.log = (line: string) => void lines.push(line);
  try {
    return { code: await command(), text: lines.join('\n') };
  } finally {
    console.log = log;
  }
}

const search = (file: string, ...more: string[]) =>
  printedBy(() => simCommand(['--search', '--exhaustive', '--file', file, ...more]));

const JOB = 'story: [{ apply: job.yaml }]\n';

test.serial(
  'a proof names its states, bounds, guarantees, models and the transitions that were never taken',
  async (t) => {
    const { code, text } = await search(
      fileWith(`name: mine\n${JOB}faults: { leaderChanges: 1 }\ninvariants: invariants.js`),
    );
    t.is(code, 0);
    t.regex(text, /^actors: all [\d,]+ states in .*: mine, with any lag and up to 1 leader change$/m);
    t.regex(text, /^ +checked: [^]*parallelism \([\d,]+ states\)[^]*^ +never applied: restartPolicy/m);
    t.regex(text, /^ +models, not the production code: .*the actors' host/m);
    t.regex(text, /Job: \d+ of \d+ taken; never: observing → idle \[isManagedElsewhere\]/);
    t.regex(text, /^✔ sim --search --exhaustive: no guarantee is broken in all [\d,]+ states$/m);
  },
);

test.serial('a search that is cut short does not say "all", and has the documented exit code 1', async (t) => {
  const story = 'setup: deployment.yaml\nstory: [{ scale: Deployment/web, replicas: 9 }]\nfaults: { lostPods: 3 }';
  const { code, text } = await search(fileWith(story), '--seconds', '1');
  t.is(code, 1);
  t.regex(text, /^actors: only [\d,]+ states/);
  t.regex(text, /^\? .*not judged: not all states were visited; give more --seconds$/m);
});

test.serial('a search that maxPods cuts off is no proof', async (t) => {
  const story = 'setup: deployment.yaml\nstory: [{ image: Deployment/web, to: "app:2" }]\nmaxPods: 2';
  const { code, text } = await search(fileWith(story));
  t.is(code, 1);
  t.regex(text, /^actors: only [^]*not judged: not all states were visited; maxPods has cut off \d+: raise it\n/);
});

test.serial("a user's invariant is judged once the setup is at rest, and not while it is created", async (t) => {
  const invariants = fileWith('export default { some: ({ pods }) => pods.length > 0 };', 'mjs');
  const story = (step: string) =>
    fileWith(`setup: deployment.yaml\nstory: [${step}]\nlag: 1\ninvariants: ${invariants}`);
  t.is((await search(story('{ scale: Deployment/web, replicas: 1 }'))).code, 0);
  t.regex((await search(story('{ scale: Deployment/web, replicas: 0 }'))).text, /^✘ .*: some: /m);
});

test.serial('the counterexample of a lifecycle module is told, saved, replayed and traced', async (t) => {
  const saved = join(folder, 'case.json');
  const verdict = /✘ (.*: )?maxSurge: Deployment\/web has 4 Pods, and replicas and maxSurge allow 3/;
  const { code, text } = await search(join(folder, 'eager.yaml'), '--json', saved);
  t.is(code, 1);
  t.regex(text, /^ +1\. the user sets the image of Deployment\/web to app:2/m);
  t.regex(text, /Deployment\/web observes, and is scaling: it sends: scale ReplicaSet\/web-\w+ to 2/);
  t.regex(text, verdict);
  const replayed = await printedBy(() => simCommand(['--replay', saved]));
  t.is(replayed.code, 1);
  for (const line of replayed.text.split('\n')) t.true(text.includes(line.replace('✘ ', '')), line);
  const traced = await printedBy(() => labTraceCommand([saved]));
  t.regex(traced.text, /3 Pods, 3 ready .* cache → actors +Deployment\/web observes/);
  t.regex(traced.text, verdict);
});

test.serial('a case in the first saved format replays to the same violation', async (t) => {
  const saved = join(import.meta.dirname, '../../fixtures/actors-case-1.json');
  const { code, text } = await printedBy(() => simCommand(['--replay', saved]));
  t.regex(text, /7\. a request of the former leader arrives.*\n✘ parallelism: Job\/report has 2 Pods/);
  t.is(code, 1);
});

test.serial("a user's invariant is broken with its own words, in the exhaustive search and in a sample", async (t) => {
  const module = fileWith("export default { few: ({ pods }) => pods.length < 2 || 'a second Pod exists' };", 'mjs');
  const story = fileWith(`${JOB}invariants: ${module}`);
  for (const { code, text } of [
    await search(story),
    await printedBy(() => simCommand(['--search', '--file', story])),
  ]) {
    t.is(code, 1);
    t.regex(text, /^✘ sim .*: few: a second Pod exists$/m);
  }
});

test.serial('--safeguards prints which guarantee needs which safeguard', async (t) => {
  const rows = join(folder, 'rows.json');
  const story = fileWith(`name: job\n${JOB}faults: { leaderChanges: 1 }\nlag: 1\nmaxPods: 2`);
  const { code, text } = await search(story, '--safeguards', '--seconds', '20', '--json', rows);
  t.is(code, 0);
  t.regex(text, /^story +guarantee +with all +no fence +no catchUp +no ownWrites +no createOnce$/m);
  t.regex(text, /^job +parallelism +✔ +✘ \d+ +✘ \d+ +✘ \d+ +✔$/m);
  t.regex(text, /^✔ .*: with all safeguards, no guarantee is broken\n[^]*the actors' host/m);
  t.like(JSON.parse(readFileSync(rows, 'utf8')), [
    { guarantee: 'parallelism', cells: { all: 'holds', createOnce: 'holds' } },
  ]);
});

test.serial('a wrong story is refused with its field and the fix', async (t) => {
  const web = 'setup: deployment.yaml\n';
  const withModule = (field: string, code: string): string => `${web}${field}: ${fileWith(code, 'mjs')}`;
  const manifest = readFileSync(join(folder, 'deployment.yaml'), 'utf8');
  const refusals: [string, RegExp][] = [
    ['', /setup: is missing/],
    ['setup: [', /yaml:1:\d+: /],
    ['faults: {}', /setup: is missing; it must be a list of manifests/],
    ['setup: none.yaml', /setup: is 'none.yaml'; there is no such file/],
    [`${web}faults: { leaderChange: 1 }`, /faults.leaderChange: is not known.*leader-change/],
    [`${web}without: [fense]`, /without\[0\]: is 'fense'.*; it must be one of fence, /],
    [`${web}waive: [surge]`, /'waive' has 'surge'; the guarantees are maxSurge, /],
    [`${web}story: [{ scale: web, replicas: 1 }]`, /story\[0\].scale: is 'web'; it must be Kind\/name/],
    [`${web}story: [{ delete: Deployment/api }]`, /step 1 \(deletes Deployment\/api\): there is no such object/],
    [`${web}story: [{ undo: Deployment/web }]`, /there is no earlier template/],
    [`${web}story: [{ patch: Deployment/web, with: { spec: { replicas: -1 } } }]`, /step 1 .*spec.replicas/],
    [
      `${web}story: [{ patch: Deployment/web, with: { spec: { replica: 3 } } }]`,
      /^.{0,400}unknown field "spec.replica"/,
    ],
    [`setup: ${fileWith(manifest.replace('replicas', 'replica'))}`, /unknown field "spec.replica"/],
    [
      'setup: { apiVersion: v1, kind: ResourceQuota, metadata: { name: web } }',
      /ResourceQuota\/web is of a kind that this world lacks/,
    ],
    [
      withModule('lifecycle', 'export default { Deployment: { guards: { isLate: () => true } } };'),
      /isLate does not exist/,
    ],
    [withModule('invariants', 'export default { some() {} };'), /'some' returned no verdict/],
    [withModule('invariants', 'export default { some: ({ pods }) => pods[9].spec };'), /'some' threw/],
    [withModule('invariants', 'export const some = () => true;'), /must have 'export default/],
  ];
  for (const [text, message] of refusals)
    await t.throwsAsync(search(fileWith(text)), { message, instanceOf: UsageError });
  await t.throwsAsync(search(fileWith(web), '--world', 'core'), { message: /--file belongs to the world actors/ });
  await t.throwsAsync(simCommand(['--search', '--safeguards']), { message: /add --exhaustive/ });
});

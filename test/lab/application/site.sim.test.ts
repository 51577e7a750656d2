/** The controls of a pass, the goals for accidents, and the search for fixes, against a model of a site. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { type ModelWorkload, playSite } from './site-model.ts';

const DRAINS = { lifecycle: { preStop: { sleep: { seconds: 5 } } } };
const WELL_MADE: ModelWorkload = { name: 'web', replicas: 2, container: { ...DRAINS, readinessProbe: {} } };

test('a well-made service passes the usual faults, although its accidents cost requests', async (t) => {
  const { text } = await playSite([WELL_MADE]);
  t.regex(text, /^✔ site: [1-9]\d* of \d+ requests failed/);
  t.regex(text, /✔ \d+ delete deployment\/web +99% +\d+ +0 [^]*✔ \d+ pause deployment\/web +accident +\d+ +[1-9]/);
});

test("a file's own share of successes holds in accidents too", async (t) => {
  t.regex((await playSite([WELL_MADE], { more: 'expect: { success: 99% }' })).text, /✘ \d+ pause deployment\/web +99%/);
});

test('an accident after which requests fail for long misses its goal', async (t) => {
  const slow = { ...WELL_MADE, container: DRAINS, startMs: 20_000 };
  const { text } = await playSite([slow], { more: 'faults: [{ kill: deployment/web, pods: one }]' });
  t.regex(text, /^✘ .* requests still failed after 2\d\.\d s; expected none after 1\d\.\d s[^]*\+ a readiness probe/);
});

test('a workload that the visitors do not need gets only its blackout, and is named', async (t) => {
  const { text, injected } = await playSite([WELL_MADE, { name: 'mailer', serving: 0 }]);
  t.deepEqual(
    injected.filter((one) => one.includes('mailer')),
    ['pause deployment/mailer'],
  );
  t.regex(text, /^✔ .*; 1 workload not tested[^]*not tested, since http:\/\/web\/ did as well .* deployment\/mailer/);
});

test('a URL that needs no workload is not judged', async (t) => {
  const { text, run } = await playSite([{ name: 'web', serving: 0 }]);
  t.regex(text, /^\? site: not judged: .* does not reach the application/);
  t.deepEqual(run.faults, []);
});

test("a file's fault on Pods that only talk among themselves is no pass", async (t) => {
  const queue = { name: 'queue', replicas: 3, serving: 0, chatter: 50 };
  const { text } = await playSite([WELL_MADE, queue], { more: 'faults: [{ pause: deployment/queue }]' });
  t.regex(text, /^\? site: not judged: pause of deployment\/queue met no request/);
});

test('a fault of one Pod hits the one that serves, and not a standby', async (t) => {
  const db = { name: 'db', kind: 'StatefulSet', replicas: 3, serving: 1, chatter: 50 };
  const { text, injected } = await playSite([WELL_MADE, db], {
    more: 'faults: [{ pause: statefulset/db, pods: one, for: 3s, times: 4 }]',
  });
  t.deepEqual([...new Set(injected)], ['pause pod/db-2']);
  t.regex(text, /^✘ .* no request succeeded for 3\.\d s[^]*statefulset\/db: it keeps its own data/);
});

test('the written patch alone makes a failing service pass, and has no fix that did not help', async (t) => {
  const site = [{ name: 'web' }];
  const red = await playSite(site);
  t.regex(
    red.text,
    /^✘[^]*what helps deployment\/web:\n +\+ a second replica.*\n +\+ a preStop sleep.*\n +✘ delete .*\n +✔ +with that/,
  );
  t.notRegex(red.patchText!, /readinessProbe/);
  const green = await playSite(site, { patch: readYamlDocuments(red.patchText!) as KubeObject[] });
  t.is(green.verdict.outcome, 'passed', green.text);
});

test('a slow starter gets a readiness probe too', async (t) => {
  const { fixes } = await playSite([{ name: 'web', startMs: 4000 }]);
  t.deepEqual(fixes?.[0]?.fixes.map((one) => one.split(',')[0]).sort(), [
    'a preStop sleep of 5 s',
    'a readiness probe',
    'a second replica',
  ]);
  t.is(fixes?.[0]?.advice, undefined);
});

test('a program with its own data gets no second replica, but advice', async (t) => {
  const cache = { name: 'cache', container: { ...DRAINS, ports: [{ containerPort: 6379 }] } };
  const { text, patchText } = await playSite([WELL_MADE, cache]);
  t.is(patchText, undefined);
  t.regex(text, /deployment\/cache: it keeps its own data, so a second replica is no fix/);
});

test('the only Pod of a store gets no patch that would roll it out', async (t) => {
  const { text, patchText } = await playSite([
    WELL_MADE,
    { name: 'db', container: { ports: [{ containerPort: 5432 }] } },
  ]);
  t.regex(text, /✘ +\d+ rollout deployment\/db[^]*deployment\/db: it keeps its own data/);
  t.is(patchText, undefined);
});

test('timeouts on a starved machine are not held against the service, and the fault is played again', async (t) => {
  const { text, verdict } = await playSite([{ ...WELL_MADE, isStarvedOnce: true }]);
  t.is(verdict.outcome, 'passed', text);
  t.regex(text, /checked: success \(5 faults\), recovery \(6 faults\)/);
});

test('a freeze that no request has waited for is played again', async (t) => {
  const { text, progress } = await playSite([{ ...WELL_MADE, isSparedOnce: true }]);
  t.regex(progress, /no request has waited for the frozen Pod, so this fault is played again/);
  t.regex(text, /^✘ .*pause deployment\/web/);
});

test('a slow stop is explained, and corrects the estimate', async (t) => {
  const { progress } = await playSite([{ ...WELL_MADE, stopMs: 31_000 }]);
  t.regex(
    progress,
    /about 1 minute\n[^]*took 31 s to stop, .* SIGTERM; if all do, up to 4 faults will take about 2 minutes/,
  );
});

test('a service that does not recover gets advice', async (t) => {
  const { text } = await playSite([{ name: 'web', startMs: 200_000 }]);
  t.regex(text, /did not recover[^]*to recover from the delete: those that call deployment\/web must connect again/);
});

test('a member that does not return gets advice of its own, since the visitors are served', async (t) => {
  const { text } = await playSite([{ ...WELL_MADE, cannotRejoin: true }]);
  t.regex(text, /did not recover[^]*to recover from the delete: requests succeed, .* on a claim/);
});

test('callers that stay with a frozen replica are told so', async (t) => {
  t.regex(
    (await playSite([{ ...WELL_MADE, isSparedOnce: true }])).text,
    /deployment\/web: those that call it stay with a frozen Pod/,
  );
});

test('a run that ends early after a finding says why', async (t) => {
  const { text } = await playSite([{ name: 'web' }], {
    more: 'faults: [{ kill: deployment/web, for: 3s }, { slow-disk: deployment/web }]',
  });
  t.regex(text, /^✘[^]*not tried: slow-disk.*\n +the run has ended early: .*it has no claim/);
});

test('an accepted finding gets no fix', async (t) => {
  const { fixes } = await playSite(
    [
      { ...WELL_MADE, replicas: 1 },
      { ...WELL_MADE, name: 'api', replicas: 1 },
    ],
    {
      more: "accept: ['failed requests after * deployment/web']",
    },
  );
  t.deepEqual(
    fixes?.map(({ workload }) => workload),
    ['deployment/api'],
  );
});

test('a service that cannot take the default rate gets a lower one, and its verdict and its fix', async (t) => {
  const { text, run } = await playSite([{ name: 'web', capacity: 14 }]);
  t.is(run.loweredRate, 5);
  t.regex(text, /^✘[^]*✘ \d+ kill deployment\/web[^]*It got 5 requests a second[^]*\+ a second replica/);
});

test('a rate of the file is never lowered', async (t) => {
  const { text } = await playSite([{ name: 'web', capacity: 14 }], { visitors: '{ url: http://web/, rate: 20 }' });
  t.regex(text, /^\? site: not judged: without any fault, the service did not reach its goal/);
});

test('at a low rate, a single Pod still fails its accidents, and two Pods pass', async (t) => {
  const visitors = '{ url: http://web/, rate: 2 }';
  t.regex((await playSite([{ ...WELL_MADE, replicas: 1 }], { visitors })).text, /✘ +\d+ pause deployment\/web/);
  t.is((await playSite([WELL_MADE], { visitors })).verdict.outcome, 'passed');
});

test('a program that crashes at each freeze of a part fails, and is not frozen into its back-off first', async (t) => {
  const parts = ['a', 'b', 'c', 'd', 'e'].map((name) => ({ ...WELL_MADE, name }));
  const { text, injected } = await playSite([{ name: 'web', crashesAtFreeze: true }, ...parts]);
  t.regex(text, /^✘/);
  t.is(
    injected.findIndex((one) => one.startsWith('delete')),
    1,
  );
});

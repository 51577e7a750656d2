/** The playground's runs and scenes, on whole simulated nodes and without a browser. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { parse } from 'yaml';
import { ClusterHistory } from '#src/dashboard/live/history.ts';
import type { ClusterObservation } from '#src/dashboard/live/live.ts';
import { chooseLogRows } from '#src/dashboard/live/log-rows.ts';
import { summarizeScene } from '#src/dashboard/live/summary.ts';
import { readManifests } from '#src/host/manifests.ts';
import type { PlayerCommand, PlayerFrame } from '#src/lab/playground/messages.ts';
import { PlaygroundPlayer } from '#src/lab/playground/player.ts';
import { PlaygroundRun } from '#src/lab/playground/playground.ts';
import { SCENARIOS } from '#src/lab/playground/scenarios.ts';
import { EMPTY_SCRIPT, PLAYGROUND_FAULTS, type PlaygroundScript } from '#src/lab/playground/script.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import { drained } from '#test/support/virtual.ts';

const HOST = { settle: drained, defaults: await readManifests() };
const SHOP = readFileSync(new URL('shop.yaml', import.meta.url), 'utf8');
const CUT_OFF = { type: 'fault', kind: 'isolate', node: 'n1', forMs: 100_000, withWrite: true } as const;
/** Twenty seconds of a viewer's time. */
const FRAMES_MAX = 200;
/** An election in slow motion takes about twenty seconds, and the vote may split again. */
const SLOW_FRAMES_MAX = 600;

async function replay(script: Partial<PlaygroundScript> = {}): Promise<PlaygroundRun> {
  const run = await PlaygroundRun.start({ ...EMPTY_SCRIPT, ...script }, HOST);
  await run.advanceTo(script.endMs ?? 0);
  return run;
}

async function obey(player: PlaygroundPlayer, command: PlayerCommand, framesMax = FRAMES_MAX): Promise<PlayerFrame> {
  await player.obey(command);
  for (let frames = 0; frames < framesMax && (await player.frame()).mode !== 'paused'; frames += 1)
    await player.pass(100);
  return await player.frame();
}

const TOLD: Record<string, RegExp> = {
  election: /n1 is powered off.*(n\d) stands for .* votes for \1 .*\1 wins the election.*n1 follows \1/,
  'split-vote': /n1 is cut off.*n2’s election timer run out.*n3’s election timer run out.*wins the election/,
  overwrite: /n1 is cut off.*n1 has not confirmed.*n1 overwrites its uncommitted entr/,
  rollout: /roll out hello.*is ready.*n1 is killed.*wins the election.*is deleted.*is ready/,
  'lost-node': /n3 is marked not ready.*is evicted from n3.*is ready on n[12].*n3 starts again/,
  bug: /deploy shop.*n3 is powered off/,
};

for (const [scenario, { steps, hasBug = false }] of Object.entries(SCENARIOS))
  for (const seed of [1, 2])
    test.serial(
      `the scenario ${scenario} reaches each step with seed ${seed}, and looking has not changed it`,
      async (t) => {
        const player = new PlaygroundPlayer(HOST);
        let frame = await obey(player, { type: 'load', scenario, script: { ...EMPTY_SCRIPT, seed, hasBug } });
        for (const [at, { button, speed }] of steps.entries()) {
          t.is(frame.violation, undefined);
          frame = await obey(player, { type: 'next' }, speed === 'slowMotion' ? SLOW_FRAMES_MAX : FRAMES_MAX);
          t.is(frame.guide?.stepsDone, at + 1, button);
        }
        t.regex(frame.scene.timeline.map(({ text }) => text).join(), TOLD[scenario]!);
        t.regex(frame.violation ?? 'none', hasBug ? /^Leader Completeness/ : /^none$/);
        const again = await replay(frame.script);
        t.deepEqual(again.script, frame.script);
        t.deepEqual((await again.scene()).timeline, frame.scene.timeline);
        if (hasBug) t.deepEqual((await replay({ ...frame.script, hasBug: false, endMs: 20_000 })).sim.violations, []);
      },
    );

test.serial(
  'a conflict stays on the screen while the log grows, and a viewer who comes late sees it too',
  async (t) => {
    const scale = { type: 'scale', node: 'n2', namespace: 'default', name: 'hello', replicas: 20 } as const;
    const run = await replay({
      actions: [
        { atMs: 0, action: CUT_OFF },
        { atMs: 5000, action: scale },
      ],
      endMs: 40_000,
    });
    const look = async (history: ClusterHistory, names: string[]) => {
      const reports = await Promise.all(
        names.map((name) => run.sim.node(name).process!.node.reporter()!.report(history.focusIndex)),
      );
      const silent = Object.fromEntries(
        ['n2', 'n3'].filter((name) => !names.includes(name)).map((name) => [name, 'silent']),
      );
      return history.observe({ nowMs: 0, reports, silent, faults: [], faultKinds: [] });
    };
    const late = new ClusterHistory();
    await look(late, ['n1', 'n2', 'n3']);
    const [shared, parting] = chooseLogRows(await look(late, ['n1', 'n2', 'n3']), { rowsMax: 10, withRoutine: false });
    t.deepEqual(
      shared?.cells.map(({ is }) => is),
      ['committed', 'committed', 'committed'],
    );
    t.deepEqual(
      parting?.cells.map(({ is }) => is),
      ['conflicting', 'committed', 'committed'],
    );
    t.regex(JSON.stringify(parting), /ConfigMap note-\w+ created.*New leader begins term/);
    // Behind a real partition, the lone node cannot know that the others have a quorum.
    t.is(summarizeScene(await look(late, ['n1'])).headline, 'No leader in reach');
    await run.act({ ...CUT_OFF, kind: 'kill', node: 'n2' });
    await run.advanceTo(45_000);
    t.is(summarizeScene(await run.scene()).headline, 'No quorum');
  },
);

test.serial('a node that refuses faults answers behind a partition, offers no fault and takes no write', async (t) => {
  const { sim } = await replay({ actions: [{ atMs: 0, action: CUT_OFF }], endMs: 3000 });
  const client = new SimApiClient(sim, 'viewer');
  client.stayWith('n1');
  const ask = (method: string, body?: object) =>
    sim.settled(method, client.send(method, '/cluster/v1/live', body, undefined, { isOfUser: true }), 5000);
  const seen = (await ask('GET')).body as ClusterObservation;
  t.like(seen, { reports: [{ name: 'n1' }], silent: { n2: 'it does not answer n1' } });
  t.deepEqual(seen.faultKinds, []);
  t.is((await ask('POST', { type: 'write', node: 'n1' })).outcome, 'refused');
});

test.serial('a pasted manifest runs, and no scene has any of its content', async (t) => {
  const run = await replay({ actions: [{ atMs: 0, action: { type: 'apply', node: 'n1', manifest: SHOP } }] });
  let seen = '';
  for (let atMs = 100; atMs < 30_000; atMs *= 2) {
    await run.advanceTo(atMs);
    seen += JSON.stringify(await run.scene());
  }
  t.is(run.refusal ?? run.ending, undefined);
  const { workloads } = (await run.scene()).objects;
  t.deepEqual(
    workloads.slice(2).map(({ name, ready, wanted }) => `${name} ${ready}/${wanted}`),
    ['db 2/2', 'agent 3/3', 'migrate 1/1'],
  );
  for (const words of [/Secret login created/, /Pod db-\d bound to n\d/]) t.true(words.test(seen), String(words));
  for (const content of ['confidential', btoa('confidential'), 'postgres']) t.false(seen.includes(content), content);
  await t.throwsAsync(run.act({ type: 'apply', node: 'n1', manifest: 'kind: Pod' }), {
    message: /apiVersion of object 1/,
  });
  await run.act({ type: 'apply', node: 'n1', manifest: SHOP.replace('replicas: 2', 'replicas: -2') });
  await run.advanceTo(30_000);
  t.regex(run.refusal ?? '', /StatefulSet db: .*spec\.replicas/);
});

test.serial('five nodes with the times of npm start survive each fault of the buttons', async (t) => {
  const run = await replay({ nodes: 5 });
  const local = parse(readFileSync('cluster-config/local.yaml', 'utf8')) as { times: object };
  t.like(run.sim.node('n1').config.times, local.times);
  for (const kind of PLAYGROUND_FAULTS) {
    const { name: node, term } = (await run.scene()).leader!;
    await run.act({ ...CUT_OFF, kind, node, partner: node === 'n5' ? 'n4' : 'n5', forMs: 4000 });
    await run.advanceTo(run.nowMs + 9000);
    const scene = await run.scene();
    t.regex(summarizeScene(scene).sentences.join(), /5 voters: survives the loss of 2/, kind);
    if (!/link|disk|cut/.test(kind)) t.true(scene.leader!.term > term, kind);
  }
  t.deepEqual(run.sim.violations, []);
});

test.serial('going back keeps the later actions, until another takes their place', async (t) => {
  const player = new PlaygroundPlayer(HOST);
  const script = {
    ...EMPTY_SCRIPT,
    actions: [{ atMs: 1000, action: CUT_OFF }],
    endMs: 6000,
    digest: 'other',
    version: '0.1.0',
  };
  const end = await obey(player, { type: 'load', script });
  t.regex(end.problem ?? '', /not the run of the link.*saved by Kontiki 0\.1\.0/);
  await obey(player, { type: 'back' });
  t.deepEqual((await obey(player, { type: 'back' })).scene.timeline, end.scene.timeline.slice(0, -1));
  t.is((await obey(player, { type: 'seek', toMs: 500 })).scene.leader?.name, 'n1');
  t.deepEqual((await obey(player, { type: 'seek', toMs: 6000 })).script, end.script);
  await obey(player, { type: 'seek', toMs: 500 });
  const other = await obey(player, { type: 'act', action: { type: 'heal' } });
  t.deepEqual(other.script.actions, [{ atMs: 500, action: { type: 'heal' } }]);
});

test.serial('a run ends before a million replicas fill the memory', async (t) => {
  const action = { type: 'scale', node: 'n1', namespace: 'default', name: 'hello', replicas: 1e6 } as const;
  const run = await replay({ actions: [{ atMs: 0, action }], endMs: 60_000 });
  t.regex(run.ending ?? '', /more than \d+ Pods/);
  t.true((await run.scene()).objects.omitted > 0);
});

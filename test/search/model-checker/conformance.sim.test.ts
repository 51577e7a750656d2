/**
 * Ties the models of the world `actors` to the real parts. A story is played on three whole simulated nodes, with their
 * Raft, informers, hosts, scheduler and kubelets. Every change of their store, in its order, must be a path of the graph.
 */
import test from 'ava';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import { createSimCluster } from '#src/sim/cluster.ts';
import type { StoryModel } from '#src/search/model-checker/model.ts';
import type { ActorsState, StepEvent } from '#src/search/model-checker/state.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { decodeStoredObject } from '#src/server/registry/bytes.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import { drained } from '#test/support/virtual.ts';
import { Stage } from '#test/sim/script.ts';
import { isLong } from '#test/sim/seeds.ts';
import { essenceOf, modelOf, storiesOf } from './support.ts';

const SEEDS = isLong ? 20 : 2;
const REST_MS = 12_000;

const changeOf = (from: KubeObject | undefined, to: KubeObject | undefined): string[] =>
  essenceOf(from) === essenceOf(to) ? [] : [`${essenceOf(from)} → ${essenceOf(to)}`];

function pathOf({ apiVersion = '', kind = '' }: KubeObject): string {
  return `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}/namespaces/default/${findKindByName(apiVersion, kind)!.resource}`;
}

/** Plays a story with the user's steps, and the leader's crash, at random moments. Returns the changes of the store. */
async function playOnNodes(story: ActorStory, seed: number): Promise<string[]> {
  const cluster = createSimCluster({ seed, nodes: 3, settle: drained });
  const stage = new Stage(cluster);
  await cluster.up();
  for (const { engine } of cluster.nodes) engine.programs.set('report:1', { runMs: 1500, exitCode: 0 });
  const [leader, witness] = stage.roles();
  const client = new SimApiClient(cluster, 'user');
  const take = async (step: StoryStep): Promise<void> => {
    if (step.do === 'apply')
      for (const object of step.objects) await stage.settle(client.send('POST', pathOf(object), object));
    if (step.do !== 'image') return;
    const patch = [{ op: 'replace', path: '/spec/template/spec/containers/0/image', value: step.to }];
    const object = story.setup[0]!;
    await stage.settle(
      client.send('PATCH', `${pathOf(object)}/${object.metadata?.name}`, patch, 'application/json-patch+json'),
    );
  };
  await take({ do: 'apply', objects: story.setup });
  await stage.pass(3000);
  const { store } = stage.replica(witness);
  const watch = store.watch({
    from: '/registry/',
    to: '/registry0',
    afterRevision: store.revision,
    queueBytesMax: 2 ** 26,
  });
  const changes: string[] = [];
  void (async () => {
    for (let events = await watch.next(); events !== undefined; events = await watch.next())
      for (const { type, key, value, previous } of events) {
        if (!key.includes('/default/') || key.endsWith('/kubernetes')) continue;
        const [from, to] = [previous, type === 'delete' ? undefined : value].map(
          (one) => one && (decodeStoredObject(one, true) as KubeObject),
        );
        changes.push(...changeOf(from, to));
      }
  })();
  for (const step of story.steps) {
    await take(step);
    await stage.pass(cluster.prng.below(200));
  }
  if (story.faults.leaderChanges > 0 && seed % 2 === 0) {
    cluster.crash(leader, 'process');
    await stage.pass(1500);
    cluster.start(leader);
  }
  await stage.pass(REST_MS);
  return changes;
}

/** Returns the length of the longest beginning of `changes` that a run of the graph makes; one more if it then rests. */
async function follow(model: StoryModel, changes: readonly string[]): Promise<number> {
  const open: ActorsState[][] = [[model.first]];
  const seen = new Set<string>();
  let furthest = 0;
  for (let at = 0; at >= 0; at = open.findLastIndex((states) => states?.length > 0)) {
    const state = open[at]!.shift()!;
    const { steps } = model.survey(state);
    furthest = Math.max(furthest, at);
    if (at === changes.length && steps.every(({ process }) => process === undefined)) return at + 1;
    for (const step of steps) {
      const events: StepEvent[] = [];
      const to = await model.after(state, step, events);
      const made = events.flatMap((event) =>
        event.type === 'stored' ? changeOf(event.from?.object, event.to?.object) : [],
      );
      const key = `${at + made.length} ${model.keyOf(to)}`;
      if (seen.has(key) || made.some((change, index) => change !== changes[at + index])) continue;
      seen.add(key);
      (open[at + made.length] ??= []).push(to);
    }
  }
  return furthest;
}

for (const story of storiesOf('on-nodes.yaml'))
  test.serial(`whole nodes take only steps that the world has in ${story.name}`, async (t) => {
    t.timeout(600_000);
    const model = await modelOf(story);
    for (let seed = 1; seed <= SEEDS; seed += 1) {
      const changes = await playOnNodes(story, seed);
      t.true(changes.length >= 3, 'the story was played');
      const length = await follow(model, changes);
      t.is(
        length,
        changes.length + 1,
        `seed ${seed}: the world cannot follow after\n${changes.slice(0, length + 1).join('\n')}`,
      );
    }
  });

test.serial('a run of whole nodes with one more Pod is no path of the world', async (t) => {
  const story = storiesOf('on-nodes.yaml').at(-1)!;
  const changes = await playOnNodes(story, 1);
  const created = changes.findIndex((change) => change.startsWith(' → Pod'));
  t.is(await follow(await modelOf(story), changes.toSpliced(created, 0, changes[created]!)), created + 1);
});

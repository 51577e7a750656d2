/** Each safeguard that is switched off, and each mistake in a machine, has a counterexample in one of the small stories. */
import test from 'ava';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { PLANTED_ACTOR_BUGS } from '#src/search/model-checker/planted-bugs.ts';
import { replaySimCase } from '#src/search/finding.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import { afterScaling, afterSteps, findByWholeRuns, withBystander } from './distractions.ts';
import { modelOf, SMALL_STORIES } from './support.ts';

/** The same stories hold without a planted bug: deployments.test.ts, other-kinds.test.ts. */
const EXPECTED: Record<string, [story: string, guarantee: string]> = {
  'no-fence': ['a rollout of two Pods', 'maxSurge'],
  'no-catch-up': ['a rollout of two Pods', 'maxSurge'],
  'no-own-writes': ['a rollout of two Pods', 'maxSurge'],
  'no-create-once': ['a new Deployment', 'maxSurge'],
  'rollout-does-not-wait': ['a rollout of two Pods', 'maxSurge'],
  'rollout-drops-old-pods': ['a rollout of two Pods', 'maxUnavailable'],
  'recreate-does-not-wait': ['Recreate', 'maxSurge'],
  'replicaset-keeps-surplus': ['a rollout of two Pods', 'converges'],
  'statefulset-reports-early': ["a StatefulSet's rollout", 'status'],
  'job-creates-one-more': ['a Job', 'parallelism'],
  'job-counts-twice': ['a Job', 'completions'],
  'service-never-updates': ['a Service', 'endpoints'],
  'service-never-rests': ['a Service', 'converges'],
  'service-misses-pods': ['a Service', 'wakeUps'],
  'container-never-restarts': ['a Service', 'restartPolicy'],
  'pod-skips-stopping': ["a StatefulSet's rollout", 'ordinal'],
  'node-evicts-at-once': ['a lost node', 'eviction'],
  'node-ignores-recreate': ['a lost node with Recreate', 'eviction'],
  'node-ignores-no-surge': ['a lost node without surge', 'eviction'],
  'node-ignores-host-path': ['a lost node with a hostPath', 'eviction'],
  'node-removes-running-pods': ['a lost node', 'ordinal'],
};

for (const [mutation, bug] of Object.entries(PLANTED_ACTOR_BUGS))
  test.serial(`the search finds ${mutation}, and its steps break nothing without it`, async (t) => {
    const [name, guarantee] = EXPECTED[mutation]!;
    const setup = SMALL_STORIES.find((story) => story.name === name)!;
    const [found] = (await exploreStateGraph(await modelOf(setup, { bug }))).findings;
    t.is(found?.broken.rule, guarantee);
    const saved = { setup, steps: found!.steps };
    t.like(await replaySimCase(loadActorsSimWorld({ mutation }, [setup]), saved), {
      broken: found!.broken,
      skipped: 0,
    });
    t.is((await replaySimCase(loadActorsSimWorld({}, [setup]), saved)).broken, undefined);
  });

for (const [mutation, bug] of Object.entries(PLANTED_ACTOR_BUGS))
  test.serial(`neither an unrelated Pod nor a finished step hides ${mutation}`, async (t) => {
    const story = SMALL_STORIES.find(({ name }) => name === EXPECTED[mutation]![0])!;
    t.not(await findByWholeRuns(withBystander(afterScaling(story, 0, 3)), bug), 'holds');
  });

test.serial('those additions break nothing without a planted bug', async (t) => {
  for (const story of SMALL_STORIES)
    t.is(await findByWholeRuns(withBystander(afterScaling(story, 0, 3)), undefined, 1), 'holds');
});

test.serial('the excuse for drained Pods ends when their Deployment has recovered', async (t) => {
  const drains = ['Node/node-1', 'Node/node-2'].map((target) => ({ do: 'drain' as const, target }));
  const story = afterSteps({ ...SMALL_STORIES[0]!, nodes: 3 }, ...drains);
  t.regex(
    await findByWholeRuns(story, PLANTED_ACTOR_BUGS['rollout-drops-old-pods'], 1),
    /^maxUnavailable: .* must leave 2$/,
  );
});

test.serial('with the limit on Pods waived, a Recreate that does not wait has two templates at once', async (t) => {
  const story = { ...SMALL_STORIES.find(({ name }) => name === 'Recreate')!, waive: ['maxSurge'] };
  const { findings } = await exploreStateGraph(
    await modelOf(story, { bug: PLANTED_ACTOR_BUGS['recreate-does-not-wait'] }),
  );
  t.is(findings[0]?.broken.rule, 'recreate');
});

test.serial('controllers that fight by ever new sizes are found, although their graph has no cycle', async (t) => {
  const fights = {
    guards: { canScaleUpNew: ({ event }: { event: { facts: { fresh?: object } } }) => event.facts.fresh !== undefined },
    actions: {
      scaleUpNew({
        event,
      }: {
        event: { facts: { fresh: { metadata: { name: string }; spec: { replicas: number } } } };
      }) {
        const { metadata, spec } = event.facts.fresh;
        return {
          kind: 'scaleReplicaSets',
          steps: [{ name: metadata.name, from: spec.replicas, to: 1 - spec.replicas }],
        };
      },
    },
  };
  const story = { ...SMALL_STORIES.find(({ name }) => name === 'a Service')!, waive: ['status', 'maxSurge'] };
  const model = await modelOf(story, { bug: { lifecycle: { Deployment: fights } } });
  const { findings, isComplete } = await exploreStateGraph(model, { statesMax: 500 });
  t.false(isComplete);
  t.regex(findings[0]?.broken.message ?? '', /still at work after 3000 steps/);
});

/**
 * `npm run bench -- actors [--quick]` measures the exhaustive search of the controllers, by processor time: a rollout of
 * three Pods in which the leader changes and a Pod is lost, up to a million states (with --quick, 200,000). The time
 * includes the setup and the search for fair cycles.
 */
import { readActorStories, shippedStoriesPath } from '#src/cli/sim/actor-stories.ts';
import { waitForPromisesToSettle } from '#src/cli/sim/event-loop.ts';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { StoryModel } from '#src/search/actors/model.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import { row } from './load.ts';

const GOAL = { statesPerSecond: 10_000, megabytes: 1000 };

export async function actorsBench({ quick }: { quick: boolean }): Promise<void> {
  const small = readActorStories(shippedStoriesPath('small.yaml'))[0]!;
  const setup = small.setup.map((web) => ({ ...web, spec: { ...(web as { spec?: object }).spec, replicas: 3 } }));
  const story = { ...small, setup, faults: { ...small.faults, lostPods: 1 } };
  const beganSeconds = usedCpuSeconds();
  const model = await StoryModel.create(story, { settle: waitForPromisesToSettle });
  const { states, edges, findings } = await exploreStateGraph(model, { statesMax: quick ? 200_000 : 1_000_000 });
  if (findings.length > 0) throw new Error(`the story has a counterexample: ${findings[0]!.broken.message}`);
  const seconds = usedCpuSeconds() - beganSeconds;
  const megabytes = process.resourceUsage().maxRSS / 1000;
  const isMet = states / seconds >= GOAL.statesPerSecond && megabytes < GOAL.megabytes;
  row(['states', 'steps', 'CPU s', 'states/s', 'peak MB', 'goal']);
  row([
    ...[states, edges, seconds, states / seconds, megabytes].map((value) => value.toFixed(0)),
    isMet ? 'PASS' : 'MISSED',
  ]);
}

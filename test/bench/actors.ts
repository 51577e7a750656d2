/**
 * `npm run bench -- actors [--quick]` measures the exhaustive search of the controllers on rollouts with a leader change and
 * any lag: the full graph against the reduced one. Each search has a process of its own and a minute of processor time
 * (with --quick, ten seconds). That includes the setup, the first states of the full graph, and the search for cycles.
 */
import { execFileSync } from 'node:child_process';
import { readActorStories, shippedStoriesPath } from '#src/lab/real/simulation/actor-stories.ts';
import { waitForPromisesToSettle } from '#src/lab/real/simulation/event-loop.ts';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { StoryModel } from '#src/search/model-checker/model.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import { row } from './load.ts';

/** The first of each size are the default 25 %. */
const ROLLOUTS = [
  { replicas: 3, maxSurge: 1, maxUnavailable: 0 },
  { replicas: 4, maxSurge: 1, maxUnavailable: 1 },
  { replicas: 5, maxSurge: 2, maxUnavailable: 1 },
  { replicas: 5, maxSurge: 1, maxUnavailable: 0 },
];

type Job = (typeof ROLLOUTS)[number] & { graph: 'full' | 'reduced'; seconds: number };

export function actorsBench({ quick }: { quick: boolean }): Promise<void> {
  row(['Pods', 'maxSurge', 'maxUnavailable', 'graph', 'states', 'CPU s', 'peak MB']);
  for (const rollout of ROLLOUTS)
    for (const graph of ['full', 'reduced'] as const) {
      const job: Job = { ...rollout, graph, seconds: quick ? 10 : 60 };
      execFileSync(process.execPath, [import.meta.filename, JSON.stringify(job)], { stdio: 'inherit' });
    }
  return Promise.resolve();
}

async function searchRollout({ replicas, graph, seconds, ...rollingUpdate }: Job): Promise<void> {
  const small = readActorStories(shippedStoriesPath('small.yaml'))[0]!;
  const sized = { replicas, strategy: { rollingUpdate } };
  const setup = small.setup.map((web) => ({ ...web, spec: { ...(web as { spec?: object }).spec, ...sized } }));
  const beganSeconds = usedCpuSeconds();
  const options = { settle: waitForPromisesToSettle, ...(graph === 'full' && { reductions: [] }) };
  const model = await StoryModel.create({ ...small, setup }, options);
  const poll = (): boolean => usedCpuSeconds() < beganSeconds + seconds;
  const { states, isComplete, findings } = await exploreStateGraph(model, { poll });
  if (findings.length > 0) throw new Error(`the story has a counterexample: ${findings[0]!.broken.message}`);
  row([
    ...[replicas, rollingUpdate.maxSurge, rollingUpdate.maxUnavailable].map(String),
    graph,
    `${isComplete ? 'all' : 'only'} ${states}`,
    ...[usedCpuSeconds() - beganSeconds, process.resourceUsage().maxRSS / 1000].map((value) => value.toFixed(0)),
  ]);
}

if (import.meta.main) await searchRollout(JSON.parse(process.argv[2]!) as Job);

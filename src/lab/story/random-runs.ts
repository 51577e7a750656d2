/**
 * A safety test that comes before a changed controller is measured: runs the measurement's story under random
 * faults, with all checks.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { ExperimentRun, ExperimentRunOutcome, ExperimentWorld } from '#src/lab/measurement/experiment.ts';
import { StoryChecks } from '#src/search/model-checker/checks.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory, NO_ACTOR_FAULTS } from '#src/search/model-checker/story.ts';
import { StoryTally } from '#src/search/model-checker/tally.ts';
import { storyOfPods } from './pods-story.ts';
import { playStoryOnSimulatedNodes } from './simulated-nodes.ts';

/** Seeds take these in turn. A lost Pod excuses a controller that takes one too many, so not every run may lose one. */
const RANDOM_FAULTS = [
  { ...NO_ACTOR_FAULTS, leaderChanges: 1, lostPods: 1, crashes: 1 },
  { ...NO_ACTOR_FAULTS, leaderChanges: 1 },
];
/** A few Pods show what many would. Of three, none may be unavailable in a rollout, and of eight, two may. */
const POD_COUNTS = [3, 3, 8, 8];
const BURST_MAX = 4;

export interface RandomRunHost {
  simulate<T>(play: (settle: () => Promise<void>) => Promise<T>): Promise<T>;
  /** The default exports of the variant's `lifecycle`, and of the story's `invariants`. */
  lifecycle: unknown;
  invariants: unknown;
}

/** A finding counts only if the built-in controllers do not have it under the same seed. @throws those of a story. */
export async function playStoryWithRandomFaults(
  run: ExperimentRun,
  host: RandomRunHost,
): Promise<ExperimentRunOutcome> {
  const { world, variant, seed } = run;
  const built = { ...storyOfWorld(world, seed), without: (variant.without ?? []) as ActorStory['without'] };
  const play = async (story: ActorStory, lifecycle: unknown) => {
    const tally = new StoryTally(story);
    const setup = { story, seed, tally, checks: new StoryChecks(story, { default: host.invariants }, tally) };
    return {
      tally,
      findings: await host.simulate((settle) => playStoryOnSimulatedNodes(setup, { settle, lifecycle })),
    };
  };
  const { tally, findings } = await play({ ...built, lifecycle: variant.lifecycle! }, host.lifecycle).catch(withWayOut);
  const usual = findings.length === 0 ? [] : (await play(built, undefined).catch(withWayOut)).findings;
  const own = findings.find(({ cause }) => !usual.some((one) => one.cause === cause));
  const checks = tally.checks().filter(({ applied }) => applied > 0);
  return {
    variant: variant.name,
    isHunt: true,
    seed,
    ending: own === undefined ? 'measured' : 'unsafe',
    why: own === undefined ? [] : [own.message, ...(own.lines ?? [])],
    ...(own && { cause: own.cause }),
    values: {},
    samples: {},
    story: { checks, doubts: [], accepted: [] },
    models: [...tally.models],
    virtualMs: 0,
    worldHash: '',
    traceHash: '',
  };
}

function withWayOut(error: unknown): never {
  if (!isKontikiError(error, 'LAB_CLUSTER') && !isKontikiError(error, 'LAB_STORY')) throw error;
  throw new KontikiError(
    'LAB_CLUSTER',
    `${errorMessageOf(error)}; 'safety: { seeds: 0 }' measures without these runs`,
    'never',
  );
}

function storyOfWorld({ story, pods, agents, members }: ExperimentWorld, seed: number): ActorStory {
  const replicas = POD_COUNTS[seed % POD_COUNTS.length]!;
  const small = {
    replicas,
    cpu: Math.min(pods.cpu, 100),
    rollouts: 1,
    starts: 1,
    burst: Math.min(pods.burst ?? 1, BURST_MAX),
  };
  const { setup, steps } = story ?? storyOfPods(small, { label: 'run' });
  const hasOwnFaults = Object.values(story?.checked?.faults ?? {}).some((count) => count > 0);
  return {
    ...ACTOR_STORY_DEFAULTS,
    name: 'the random runs',
    pods: 'stepwise',
    spansRollouts: true,
    nodes: story === undefined ? ACTOR_STORY_DEFAULTS.nodes : (agents ?? members),
    waive: pods.waive ?? [],
    ...story?.checked,
    faults: hasOwnFaults ? story!.checked!.faults : RANDOM_FAULTS[seed % RANDOM_FAULTS.length]!,
    setup,
    steps: steps.map((step) =>
      'target' in step ? { ...step, target: step.target.replace(/^Node\/a(?=\d+$)/, 'Node/node-') } : step,
    ),
  };
}

/**
 * One run of a scenario (`story`) that is both checked and measured: it keeps its own nodes, faults and checks, and its
 * steps are timed.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { ExperimentRun } from '#src/lab/measurement/experiment.ts';
import { type ExperimentCluster, FOUNDING_MS } from '#src/lab/simulated/nodes/cluster.ts';
import { type NodeWorkload, workloadOfStory } from '#src/lab/simulated/nodes/workloads.ts';
import { StoryChecks } from '#src/search/model-checker/checks.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { StoryTally } from '#src/search/model-checker/tally.ts';
import { MeasuredStory, STORY_SETUP_MS } from './measured-story.ts';
import { type NodesRun, startStoryOnNodes, type StoryRunSetup } from './on-nodes.ts';
import type { StoryJudgement } from './running-checks.ts';
import { nameStoryNodes, simulatedStoryNodesOf } from './simulated-nodes.ts';

export class CheckedStoryRun {
  readonly #cluster: ExperimentCluster;
  readonly #run: ExperimentRun;
  readonly #setup: StoryRunSetup;
  #story: MeasuredStory | undefined;
  #witness: NodesRun | undefined;
  #isPlayed = false;

  /** Call it before the cluster is founded. `invariants` is their module's default export. @throws LAB_INVARIANT, SIM_STORY. */
  constructor(cluster: ExperimentCluster, run: ExperimentRun, invariants: unknown) {
    const { setup, steps, checked } = run.world.story!;
    const story = { ...checked!, setup, steps, without: (run.variant.without ?? []) as ActorStory['without'] };
    const tally = new StoryTally(story);
    this.#cluster = cluster;
    this.#run = run;
    this.#setup = { story, seed: run.seed, tally, checks: new StoryChecks(story, { default: invariants }, tally) };
    nameStoryNodes(cluster);
  }

  /** The cluster must be up. */
  get story(): MeasuredStory {
    return (this.#story ??= new MeasuredStory(this.#cluster.api(), this.#run, this.#run.world.story!, {
      loseAgent: (name) => this.#witness!.machines.loseNode(name),
      setLoad: (step) => this.#witness!.machines.setLoad!(step),
    }));
  }

  async start(): Promise<NodeWorkload> {
    const { story } = this;
    const { sim } = this.#cluster;
    const nodes = simulatedStoryNodesOf(this.#cluster, this.#setup.story, new Set());
    const prepare: typeof nodes.prepare = async (...given) => {
      const machines = await nodes.prepare(...given);
      const loseNode = (name: string): void => {
        story.noteLostNode(name);
        machines.loseNode(name);
      };
      return { ...machines, loseNode };
    };
    const { started, stop } = startStoryOnNodes({ ...nodes, prepare }, this.#setup, story.fail);
    const setUp = async (): Promise<void> => {
      this.#witness = await started;
      await story.follow();
      await this.#witness.setUp();
    };
    await sim.settled("'setup'", setUp().catch(story.fail), FOUNDING_MS + 2 * STORY_SETUP_MS);
    for (const name of this.#setup.tally.models) sim.models.add(name);
    const workload = workloadOfStory(story);
    return {
      ...workload,
      play: () => story.play(this.#witness),
      finish: () => {
        this.#isPlayed = story.isSettled();
        const measures = workload.finish();
        stop();
        return measures;
      },
    };
  }

  /** @throws LAB_INVARIANT, LAB_CLUSTER. */
  judge(): StoryJudgement {
    const { tally } = this.#setup;
    const [finding] = this.#witness!.judge();
    if (finding === undefined && !this.#isPlayed)
      throw new KontikiError('LAB_CLUSTER', "the story had not come to its end; raise 'duration'", 'never');
    return {
      story: { checks: tally.checks(), doubts: tally.doubts(), accepted: [...tally.accepted.keys()] },
      ...(finding && { ending: 'unsafe', why: [finding.message, ...(finding.lines ?? [])], cause: finding.cause }),
    };
  }
}

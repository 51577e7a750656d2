/**
 * The model checker of the controllers (`--world actors`): those of workloads, autoscalers, budgets, claims, Services
 * and Nodes, with caches that lag, writes that fail, and leaders that change. Its input is a story: a scenario of
 * initial objects, a user's steps and allowed faults. Small stories are searched exhaustively, larger ones are sampled.
 * Read next: model.ts (the graph of a story), story.ts, whole-runs/whole-runs.ts, docs/reference/story-search.md.
 */
import type { SearchableSimWorld } from '#src/search/world.ts';
import { drawActorStory } from './draw.ts';
import { LEADER_MARKS } from './leader.ts';
import { StoryModel, type StoryModelOptions } from './model.ts';
import { StoryRun } from './run.ts';
import type { ActorStep } from './steps.ts';
import { ACTOR_FAULT_NAMES, type ActorStory, describeActorStory } from './story.ts';
import { StoryTally } from './tally.ts';

export interface ActorsWorldOptions extends Omit<StoryModelOptions, 'mark' | 'tally'> {
  /** The stories of the exhaustive search. */
  readonly stories: readonly ActorStory[];
  /** If true, the guided search samples `stories` too, instead of drawing its own. */
  readonly samplesStories?: boolean;
}

export interface ActorsSimWorld extends SearchableSimWorld<ActorStory, ActorStep> {
  begin(story: ActorStory, mark: (name: string) => void): Promise<StoryRun>;
  readonly graph: {
    readonly setups: readonly ActorStory[];
    begin(story: ActorStory, mark: (name: string) => void, isOver?: () => boolean): Promise<StoryModel>;
  };
  /** What has been examined of each of `stories`. */
  readonly tallies: ReadonlyMap<ActorStory, StoryTally>;
}

export function createActorsSimWorld(options: ActorsWorldOptions): ActorsSimWorld {
  const { stories, samplesStories = false } = options;
  /** What a model has learned serves all runs of its story. */
  const models = new WeakMap<ActorStory, Promise<StoryModel>>();
  const tallies = new Map(stories.map((story) => [story, new StoryTally(story)]));
  /** A sample works on copies, so that a model's memory is freed with its setup. They share their list of steps. */
  const tallyOf = (story: ActorStory): StoryTally =>
    tallies.get(stories.find(({ steps }) => steps === story.steps) ?? story) ?? new StoryTally(story);
  return {
    tallies,
    name: 'actors',
    marks: LEADER_MARKS,
    stepsPerSetup: 2500,
    drawSetup: (prng) => (samplesStories ? { ...stories[prng.below(stories.length)]! } : drawActorStory(prng)),
    async begin(story, mark) {
      if (!models.has(story)) models.set(story, StoryModel.create(story, { ...options, tally: tallyOf(story) }));
      const model = await models.get(story)!;
      model.mark = mark;
      return new StoryRun(model);
    },
    describe: describeActorStory,
    simpler: (story) =>
      ACTOR_FAULT_NAMES.filter((fault) => story.faults[fault] > 0).map((fault) => ({
        ...story,
        faults: { ...story.faults, [fault]: 0 },
      })),
    graph: {
      setups: stories,
      begin: (story, mark, isOver) => StoryModel.create(story, { ...options, mark, isOver, tally: tallyOf(story) }),
    },
  };
}

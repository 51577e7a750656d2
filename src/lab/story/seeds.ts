/** Runs a story on simulated or real nodes once for each seed, and combines the results for the verdict. */
import { errorMessageOf } from '#src/base/errors.ts';
import { isExperimentMistake } from '#src/lab/verdict/mistakes.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { StoryChecks } from '#src/search/model-checker/checks.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { StoryTally } from '#src/search/model-checker/tally.ts';
import type { StoryRunSetup } from './on-nodes.ts';
import type { StoryOutcome } from './verdict.ts';

/** A finding of whole nodes, as it is saved. */
export interface SavedStoryRun {
  target: 'simulator' | 'local';
  seed: number;
  /** The check that was broken. */
  rule: string;
  setup: ActorStory;
}

export interface StorySeedsOptions {
  target: SavedStoryRun['target'];
  seeds: { first: number; count: number };
  signal: AbortSignal;
  /** The exports of the story's module. */
  invariants: Record<string, unknown> | undefined;
  play: (setup: StoryRunSetup) => Promise<LabFinding[]>;
  /** Returns the command that replays it. */
  save: (cause: string, run: SavedStoryRun) => Promise<string>;
  progress?: ((line: string) => void) | undefined;
}

/** Throws the user's mistakes. Like the search, it ends with the first run that has a finding which is not accepted. */
export async function playSeedsOfStory(story: ActorStory, options: StorySeedsOptions): Promise<StoryOutcome> {
  const { target, seeds, signal, play, save, progress } = options;
  const tally = new StoryTally(story);
  const checks = new StoryChecks(story, options.invariants, tally);
  const findings: LabFinding[] = [];
  const doubts: string[] = [];
  const ruleOf = ({ message }: LabFinding): string => checks.names.find((name) => message.startsWith(`${name}: `))!;
  for (let at = 0; at < seeds.count && findings.length + doubts.length === 0; at += 1) {
    const seed = seeds.first + at;
    progress?.(`${story.name}: run ${at + 1} of ${seeds.count}`);
    try {
      signal.throwIfAborted();
      for (const finding of await play({ story, seed, checks, tally }))
        findings.push({
          ...finding,
          again: await save(finding.cause, { target, seed, rule: ruleOf(finding), setup: story }),
        });
    } catch (error) {
      if (isExperimentMistake(error)) throw error;
      doubts.push(signal.aborted ? 'it was interrupted' : `seed ${seed}: ${errorMessageOf(error)}`);
    }
  }
  const runs = `${seeds.count} ${seeds.count === 1 ? 'run' : 'runs'}`;
  return { tally, findings, doubts, extent: `${runs} on ${target === 'local' ? 'real processes' : 'simulated nodes'}` };
}

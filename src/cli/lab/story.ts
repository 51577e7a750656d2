/** `kontiki lab run` for a story of Kontiki's own controllers, on each of its targets. */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { searchLiveStory, withLiveReconciler } from '#src/lab/exhaustive/live.ts';
import { stopLineProcesses } from '#src/drivers/experiment/line-process.ts';
import type { ControllerVariant } from '#src/lab/controllers/experiment.ts';
import { withReconcilerEvidence } from '#src/lab/exhaustive/reconciler.ts';
import { searchStory } from '#src/lab/exhaustive/exhaustive.ts';
import type { SearchDepth } from '#src/lab/exhaustive/levels.ts';
import { STORY_TARGETS, type StoryTarget } from '#src/lab/story/engines.ts';
import { readStories } from '#src/lab/story/read.ts';
import { decideStoryVerdict, type StoryOutcome } from '#src/lab/story/verdict.ts';
import { verdictOfError } from '#src/lab/verdict/mistakes.ts';
import type { LabVerdict } from '#src/lab/verdict/verdict.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { graphProgress, usedCpuSeconds, userModulesOf } from '../sim/search.ts';
import { runWithWatchdog } from '#src/lab/real/simulation/watchdog.ts';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { type ParsedFlags, readChoiceFlag, readIntegerFlag } from '../usage.ts';
import { readExperimentFileText, storyFilesBeside } from '#src/lab/real/file.ts';
import { replayCommandOf, saveFinding } from './finding-files.ts';
import { refuseOtherFlags, warnOfIdleFlags } from './run-flags.ts';
import { playStorySeeds } from './story-nodes.ts';
import { searchStoriesInParallel } from './story-workers.ts';
import { reportOfRun, VERDICT_FLAGS, VerdictWriter } from './verdict-writer.ts';

export interface StoryRunRequest {
  target: StoryTarget;
  flags: ParsedFlags;
  signal: AbortSignal;
}

export async function storyCommand(path: string, flags: ParsedFlags, signal: AbortSignal): Promise<number> {
  const target = readChoiceFlag(flags, 'target', 'exhaustive', STORY_TARGETS);
  const stories = readStories(
    { path, text: readExperimentFileText(path) },
    { engine: target, files: storyFilesBeside(path) },
  );
  const play = createStoryRunner({ target, flags, signal });
  const writer = await VerdictWriter.open(flags);
  const all = stories.map(({ story }) => story);
  const searches = target === 'exhaustive' ? searchStoriesInParallel(all, { play, flags, signal }) : undefined;
  for (const { story, question, idleNotes } of stories) {
    if (question !== '') writer.print(`${question}\n`);
    writer.add((await searches?.next())?.value ?? (await play(story)), idleNotes, {
      isBrief: flags.values['details'] !== true,
    });
    if (signal.aborted) break;
  }
  await searches?.return();
  return writer.finish({
    name: stories.length === 1 ? stories[0]!.story.name : path,
    question: stories[0]!.question,
    ...reportOfRun(path, flags),
  });
}

/** Reads the flags, and returns a function that plays a story. `doubts` are added to those of its runs. @throws UsageError. */
export function createStoryRunner({ target, flags, signal }: StoryRunRequest) {
  const isSample = flags.values['sample'] === true;
  const taken = {
    exhaustive: ['seconds', 'sample', ...(isSample ? ['seed'] : ['deviations'])],
    simulator: ['seed', 'seeds'],
    local: ['seed', 'seeds', 'data', 'port'],
  };
  refuseOtherFlags(
    flags,
    ['target', 'details', 'workers', ...taken[target], ...Object.keys(VERDICT_FLAGS)],
    `--target ${target}`,
  );
  if (target !== 'exhaustive') warnOfIdleFlags(flags, ['workers'], 'is for the search: nodes play one run at a time');
  const first = readIntegerFlag(flags, 'seed', 1, { min: 0, max: 2 ** 31 });
  const count = readIntegerFlag(flags, 'seeds', target === 'local' ? 3 : 10, { min: 1, max: 10_000 });
  const seconds = readIntegerFlag(flags, 'seconds', 60, { min: 1, max: 24 * 3600 });
  const port = readIntegerFlag(flags, 'port', 0, { min: 0, max: 64_000 });
  const progress = flags.values['quiet'] === true ? undefined : console.error;
  const deviations = readIntegerFlag(flags, 'deviations', 1, { min: 1, max: 100 });
  const depthOf = ({ needsAllStates }: ActorStory): SearchDepth => {
    if ('deviations' in flags.values) return deviations;
    if ('target' in flags.values || needsAllStates === true) return 'all';
    return 'seconds' in flags.values ? 'time' : 'usual';
  };
  const play = (story: ActorStory, variant?: ControllerVariant): Promise<StoryOutcome> => {
    const save = async (cause: string, content: object): Promise<string> =>
      replayCommandOf(await saveFinding(flags, [story.name, target, cause], content));
    if (target !== 'exhaustive')
      return playStorySeeds(story, { target, flags, port, signal, seeds: { first, count }, save, progress });
    const during = graphProgress(isSample ? undefined : progress);
    const options = { seconds, usedSeconds: usedCpuSeconds, signal, during, save, seed: isSample ? first : undefined };
    const levels = { depth: depthOf(story), playsFaultsFirst: variant !== undefined && variant.expect.length > 0 };
    return searchStory(loadActorsSimWorld({}, [story]), story, { ...options, ...levels }).catch((error: unknown) => {
      if (!isKontikiError(error, 'SIM_RECONCILER_UNREPEATABLE')) throw error;
      stopLineProcesses();
      const live = withLiveReconciler(story);
      return searchLiveStory(loadActorsSimWorld({}, [live]), live, {
        ...options,
        ...levels,
        why: errorMessageOf(error),
      });
    });
  };
  return async (
    story: ActorStory,
    doubts: readonly string[] = [],
    variant?: ControllerVariant,
    { acceptsAll = false } = {},
  ): Promise<LabVerdict> => {
    const startedMs = performance.now();
    try {
      const outcome = await runWithWatchdog(userModulesOf({}, [story]), () => play(story, variant));
      const all = { ...outcome, doubts: [...(outcome.doubts ?? []), ...doubts] };
      const causes = (outcome.findings ?? []).map(({ cause }) => cause);
      const own = acceptsAll ? { ...story, accept: [...(story.accept ?? []), ...causes] } : story;
      const judged = variant === undefined ? { story: own, outcome: all } : withReconcilerEvidence(own, variant, all);
      return decideStoryVerdict(judged.story, judged.outcome, performance.now() - startedMs);
    } catch (error) {
      return verdictOfError(story.name, error);
    } finally {
      stopLineProcesses();
    }
  };
}

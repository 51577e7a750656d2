/**
 * Checks a reconciler that keeps state or is not deterministic, so that its results cannot be memoized. Each run goes
 * from start to end against a long-lived ("live") process, and a pass is no proof.
 */
import type { StoryOutcome } from '#src/lab/story/verdict.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import type { StoryModel } from '#src/search/model-checker/model.ts';
import { hasTimeInName } from '#src/search/model-checker/reconciler/timestamps.ts';
import { type ActorStory, describeActorStory } from '#src/search/model-checker/story.ts';
import type { StoryViolation } from '#src/search/model-checker/tally.ts';
import type { Deviation } from '#src/search/model-checker/whole-runs/deviations.ts';
import { playDeviations, type WholeRunFinding } from '#src/search/model-checker/whole-runs/play.ts';
import { tellActorStep } from '#src/search/model-checker/words.ts';
import type { ActorsSimWorld } from '#src/search/model-checker/world.ts';
import { faultOfSteps, type EntryWitness } from './entries.ts';
import { concludeEntries, entriesOf } from './entry-outcome.ts';
import { describeCauses, numberedLine } from './entry-text.ts';
import { beginTimedSearch, type StorySearchOptions } from './exhaustive.ts';
import { describeExtent, whyTooShallow } from './extent.ts';
import { searchByLevels } from './levels.ts';
import { LivePlayers } from './live-players.ts';

export const LIVE_REPLAYS = 5;

/** Its steps differ from run to run, so it is saved by its deviations. */
export interface SavedLiveFinding {
  readonly setup: ActorStory;
  readonly deviations: readonly Deviation[];
  readonly rule: string;
}

export const withLiveReconciler = (story: ActorStory): ActorStory => ({
  ...story,
  reconciler: { ...story.reconciler!, isLive: true },
});

/** `why` says how a repeated reconcile has differed. */
export async function searchLiveStory(
  world: ActorsSimWorld,
  story: ActorStory,
  options: StorySearchOptions & { why: string },
): Promise<StoryOutcome> {
  const { model, isOver } = await beginTimedSearch(world, story, options);
  const { tally } = model;
  tally.notes.add(
    `! no proof: the reconciler keeps state or depends on chance, so each run had a live process (${options.why})`,
  );
  const entries = entriesOf(story, options);
  const players = new LivePlayers(model, () =>
    world.graph.begin(
      story,
      () => undefined,
      () => options.signal?.aborted === true,
    ),
  );
  const searched = await searchByLevels(model, {
    ...options,
    isOver,
    entries,
    restart: () => model.restart(),
    furtherPlayers: (runCount) => players.forLevel(runCount),
  });
  players.addUp();
  const outcome = {
    tally,
    extent: `${describeExtent(searched)}${describeActorStory({ ...story, name: '', waive: [] })}`,
  };
  const isInterrupted = options.signal?.aborted === true;
  const counts = new Map<EntryWitness, number>();
  const countRepeats = async (witness: EntryWitness): Promise<number> => {
    const { deviations = [], broken } = witness;
    const isSame = (one: StoryViolation): boolean =>
      one.rule === broken.rule && one.about?.object === broken.about?.object;
    if (!counts.has(witness)) counts.set(witness, (await replayLiveFinding(model, deviations, isSame)).findings.length);
    return counts.get(witness)!;
  };
  const found = await concludeEntries(searched, entries, {
    model,
    save: options.save,
    // The real clock can reach the next time of a schedule during a run, which then has one object more than the calm run.
    async isReal(witness) {
      const { broken, told = [] } = witness;
      const hasClock = broken.rule === 'sameEnd' && told.some((one) => hasTimeInName(tellActorStep(story, one)));
      if (!hasClock || (await countRepeats(witness)) > 0) return true;
      tally.notes.add(`! seen once beside a name from the real clock, and in no replay: ${broken.message}`);
      return false;
    },
    replayOf: async (witness, isShown) => ({
      saved: { deviations: witness.deviations ?? [], rule: witness.broken.rule },
      lines:
        isShown && !isInterrupted ? [describeRepeats(await countRepeats(witness)), ...noteOnStandIns(witness)] : [],
    }),
  });
  const doubt = isInterrupted ? 'it was interrupted' : whyTooShallow(searched, options.depth);
  return { ...outcome, doubts: doubt === undefined ? [] : [doubt], ...found };
}

/** Returns the findings that `isSame` accepts, and the number of replays that have taken all deviations without one. */
export async function replayLiveFinding(
  model: StoryModel,
  deviations: readonly Deviation[],
  isSame: (broken: StoryViolation) => boolean,
) {
  const findings: WholeRunFinding[] = [];
  let passedCount = 0;
  for (let count = 0; count < LIVE_REPLAYS; count += 1) {
    const end = await playDeviations(await model.restart(), deviations, {
      goesOnAfter: ({ broken }) => !isSame(broken),
    });
    if (end.is === 'passed') passedCount += 1;
    if (end.is === 'broken' && isSame(end.finding.broken)) findings.push(end.finding);
  }
  return { findings, passedCount };
}

/** The search cannot tell the memory of a stand-in, which stands for something that outlasts the operator, from the operator's own. */
const noteOnStandIns = ({ steps }: EntryWitness): string[] =>
  /^(?:kill|leader-change|second-instance|stale-state)$/.test(faultOfSteps(steps) ?? '')
    ? ['the new process has lost all memory, also that of your stand-ins; if one keeps state, this may be its finding']
    : [];

const describeRepeats = (count: number): string => `it came back in ${count} of ${LIVE_REPLAYS} replays`;

export function tellLiveFinding(story: ActorStory, found: WholeRunFinding, repeatCount: number): LabFinding {
  const { broken, causes, told = [] } = found;
  const { rule, cause = rule, message } = broken;
  return {
    cause,
    message: `${rule}: ${message}`,
    lines: [
      describeCauses(causes),
      describeRepeats(repeatCount),
      ...told.map((one, at) => numberedLine(tellActorStep(story, one), at)),
    ],
  };
}

/** The verdict on a story of Kontiki's own controllers, from any of its engines. Pure. */
import { decideVerdict, type LabEvidence, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import { wrapList } from '#src/lab/verdict/text.ts';
import { STORY_GUARANTEES } from '#src/search/actors/checks.ts';
import type { ActorStory } from '#src/search/actors/story.ts';
import type { StoryTally } from '#src/search/actors/tally.ts';
import { manifestsOfStory, titleOfObject } from '#src/sim/story/steps.ts';

export interface StoryOutcome extends Pick<LabEvidence, 'findings' | 'doubts' | 'notes'> {
  readonly tally: StoryTally;
  /** What was played: `all 300 states`. */
  readonly extent: string;
  /** The headline if the search has ended at a finding that was expected. What it has not reached is then no doubt. */
  readonly summary?: string;
  /** The kinds of steps on the way to the search's finding. */
  readonly verbs?: ReadonlySet<string>;
}

export function decideStoryVerdict(story: ActorStory, outcome: StoryOutcome, tookMs: number): LabVerdict {
  const { tally, extent, findings = [], doubts = [], notes = [] } = outcome;
  const accepted = [...tally.accepted].map(([cause, { message }]) => ({ cause, message }));
  const unjudged = manifestsOfStory(story.reconciler ? { setup: [], steps: [] } : story).filter(
    ({ kind }) => !STORY_GUARANTEES.some((one) => one.kind === kind),
  );
  return decideVerdict(
    {
      title: story.name,
      tookMs,
      summary: outcome.summary ?? `no ${accepted.length > 0 ? 'other ' : ''}check is broken in ${extent}`,
      findings: [...findings, ...accepted],
      doubts: doubts.length > 0 || outcome.summary !== undefined ? doubts : tally.doubts(),
      checks: tally.checks().map((one) => (outcome.summary === undefined ? one : { ...one, isRequired: false })),
      models: [...tally.models],
      notes: [
        ...tally.notes,
        ...notes,
        ...wrapList('not modelled:', [...tally.unmodelled].sort()),
        ...wrapList('waived:', story.waive),
        ...wrapList('no built-in check looks at:', [...new Set(unjudged.map(titleOfObject))]),
      ],
    },
    story.accept,
  );
}

/**
 * Creates the collection of grouped findings (entries.ts) for model checking a user's reconciler, and turns it into the
 * outcome at the end.
 */
import type { StoryOutcome } from '#src/lab/story/verdict.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { type EntryWitness, FindingEntries, type FindingEntry } from './entries.ts';
import { type EntryTelling, tellEntries } from './entry-text.ts';
import type { SearchedLevels } from './levels.ts';

export const entriesOf = (
  { accept = [] }: ActorStory,
  { playsFaultsFirst }: { playsFaultsFirst?: boolean | undefined },
): FindingEntries => new FindingEntries(accept, { stopsAtFirst: playsFaultsFirst === true });

/** `doubts` is set if a finding has ended the search. `isReal` says whether a finding is none of the model's making. */
export async function concludeEntries(
  { finding }: SearchedLevels,
  entries: FindingEntries,
  telling: EntryTelling & { isReal?: (witness: EntryWitness) => Promise<boolean> },
): Promise<Pick<StoryOutcome, 'findings' | 'verbs' | 'doubts'>> {
  const { model, isReal } = telling;
  for (const note of entries.listNotes()) model.tally.notes.add(note);
  const last = finding && { ...(finding.causes.length === 0 && { deviations: [] }), ...finding };
  if (last !== undefined) entries.note(last);
  const real: FindingEntry[] = [];
  for (const one of entries.list()) if (one.isAccepted || (await isReal?.(one.witnesses[0]!)) !== false) real.push(one);
  // The search of a planted mistake may have gone on to a run that needs the expected fault.
  const chosen = real.filter(
    (one) => one.isAccepted || !entries.stopsAtFirst || one.witnesses.some(({ steps }) => steps === last?.steps),
  );
  const open = chosen.some(({ isAccepted }) => !isAccepted) ? chosen : real;
  const findings = await tellEntries(open, telling);
  if (finding === undefined) return { findings };
  return {
    findings,
    verbs: new Set(finding.steps.map((step) => step.do)),
    doubts: [`the search cannot go on after '${finding.broken.cause}'`],
  };
}

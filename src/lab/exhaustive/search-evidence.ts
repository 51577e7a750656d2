/** Gathers the evidence for the verdict of `kontiki sim --search`. Pure. */
import type { SimEvidence } from '#src/lab/simulated/seed-evidence.ts';
import { decideStoryVerdict } from '#src/lab/story/verdict.ts';
import { wrapList } from '#src/lab/verdict/text.ts';
import type { ActorsSimWorld } from '#src/search/model-checker/world.ts';
import type { SimWorldSearchStats } from '#src/search/search.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import { adviseOnCutSearch, listChartCoverage } from './exhaustive.ts';

/** Only the parts of the world `actors` name themselves. docs/reference/simulation.md says what the others run. */
export const modelOfWorld = (name: string): string => `all around the code that the world ${name} runs`;

/** `hasWrittenStories` is false if the world `actors` has drawn its stories, which ask for no check and no fault. */
export function evidenceOfSearch(searched: readonly SimWorldSearchStats[], hasWrittenStories: boolean): SimEvidence {
  const worlds = [...new Set<SearchableSimWorld | ActorsSimWorld>(searched.map(({ world }) => world))];
  const stories = worlds
    .flatMap((world) => (hasWrittenStories && 'tallies' in world ? [...world.tallies] : []))
    .map(([story, tally]) => decideStoryVerdict(story, { tally, extent: '' }, 0));
  const others = searched.filter(({ world }) => !(hasWrittenStories && 'tallies' in world));
  const states = searched.reduce((sum, { coverage }) => sum + coverage.states, 0).toLocaleString('en-US');
  const cut = searched.find(({ bounds }) => bounds?.isComplete === false);
  return {
    summary: `no guarantee is broken in ${searched.every(({ bounds }) => bounds) ? 'all' : 'a sample of'} ${states} states`,
    checks: [
      ...others.map(({ world, coverage }) => ({
        name: `the guarantees of the world ${world.name}`,
        unit: 'state',
        applied: coverage.states,
      })),
      ...stories.flatMap(({ checks }) => checks),
    ],
    models: [...others.map(({ world }) => modelOfWorld(world.name)), ...stories.flatMap(({ models }) => models)],
    doubts:
      cut === undefined
        ? stories.flatMap(({ title, outcome, reasons }) => (outcome === 'passed' ? [] : `${title}: ${reasons[0]}`))
        : [`not all states were visited; ${adviseOnCutSearch(cut)}`],
    notes: [
      ...new Set(stories.flatMap(({ notes }) => notes)),
      ...wrapList(
        'accepted:',
        stories.flatMap(({ findings }) => findings.map(({ cause }) => cause)),
      ),
    ],
  };
}

export const describeChartCoverage = (searched: readonly SimWorldSearchStats[]): string[] =>
  listChartCoverage(searched).flatMap(({ kind, taken, all, never }) =>
    wrapList(`transitions of ${kind}: ${taken} of ${all} taken; never:`, never.length === 0 ? ['none'] : never),
  );

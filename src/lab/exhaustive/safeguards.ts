/**
 * `kontiki sim --search --exhaustive --safeguards`: switches off each safeguard of the controller runtime in turn, such
 * as fencing, and tabulates which guarantees then break.
 */
import { HOST_SAFEGUARD_NAMES } from '#actors/safeguards.ts';
import type { SimEvidence } from '#src/lab/simulated/seed-evidence.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { type SimExhaustiveOptions, searchSimGraph, type SimWorldSearchStats } from '#src/search/search.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';

/** What became of a guarantee: it holds in all states, breaks after so many steps, or is unknown for lack of time. */
type Cell = 'holds' | 'unknown' | number;

export interface SafeguardRow {
  readonly story: string;
  readonly guarantee: string;
  /** By `all`, and by the name of the safeguard that was off. */
  readonly cells: Readonly<Record<string, Cell>>;
}

const COLUMNS = ['all', ...HOST_SAFEGUARD_NAMES] as const;

/** Searches each story with all safeguards, and without each one. No search may take all the time from those after it. */
export async function compareSafeguards(
  world: SearchableSimWorld,
  options: SimExhaustiveOptions & { onSearched: (stats: SimWorldSearchStats) => void },
): Promise<SafeguardRow[]> {
  const { seconds, usedSeconds, onSearched } = options;
  const endSeconds = usedSeconds() + seconds;
  const stories = world.graph!.setups as readonly ActorStory[];
  const rows: SafeguardRow[] = [];
  let left = stories.length * COLUMNS.length;
  for (const story of stories) {
    const byGuarantee = new Map<string, Record<string, Cell>>();
    for (const column of COLUMNS) {
      const setup = { ...story, without: column === 'all' ? [] : [column] };
      const share = (endSeconds - usedSeconds()) / Math.min(left--, 2);
      const stats = await searchSimGraph(world, setup, { ...options, seconds: share, judgesAll: true });
      onSearched(stats);
      for (const name of stats.graph.guarantees) {
        const steps = stats.graph.findings.find(({ broken }) => broken.rule === name)?.steps.length;
        byGuarantee.set(name, {
          ...byGuarantee.get(name),
          [column]: steps ?? (stats.bounds.isComplete ? 'holds' : 'unknown'),
        });
      }
    }
    rows.push(...[...byGuarantee].map(([guarantee, cells]) => ({ story: story.name, guarantee, cells })));
  }
  return rows;
}

export function formatSafeguardTable(rows: readonly SafeguardRow[]): string[] {
  const textOf = (cell: Cell | undefined): string =>
    cell === 'holds' ? '✔' : typeof cell === 'number' ? `✘ ${cell}` : '?';
  const table = [
    ['story', 'guarantee', ...COLUMNS.map((name) => (name === 'all' ? 'with all' : `no ${name}`))],
    ...rows.map(({ story, guarantee, cells }) => [story, guarantee, ...COLUMNS.map((name) => textOf(cells[name]))]),
  ];
  const widths = table[0]!.map((_, at) => Math.max(...table.map((row) => row[at]!.length)));
  return [
    ...table.map((row) =>
      row
        .map((cell, at) => cell.padEnd(widths[at]!))
        .join('  ')
        .trimEnd(),
    ),
    '✔ holds in all states   ✘ breaks after so many steps   ? not all states were visited',
  ];
}

/** Only the column with all safeguards is judged. The others are meant to break. */
export function evidenceOfSafeguards(rows: readonly SafeguardRow[], models: readonly string[]): SimEvidence {
  const cases = rows.map(({ story, guarantee, cells: { all } }) => ({
    name: `${guarantee} in ${story}`,
    finding:
      typeof all === 'number'
        ? { cause: guarantee, message: `${guarantee} breaks in ${story} with all safeguards, after ${all} steps` }
        : undefined,
    skipped: all === 'unknown' ? `not all states of ${story} were visited` : undefined,
  }));
  return {
    summary: 'with all safeguards, no guarantee is broken',
    checks: [{ name: 'a guarantee of a story', unit: 'row', applied: cases.filter(({ skipped }) => !skipped).length }],
    models,
    findings: cases.flatMap(({ finding }) => finding ?? []),
    doubts: cases.flatMap(({ skipped }) => skipped ?? []),
    cases,
  };
}

/** What `kontiki sim --search --exhaustive` prints of graphs: what was covered, and which guarantee needs which safeguard. */
import { HOST_SAFEGUARD_NAMES } from '#actors/safeguards.ts';
import type { ActorStory } from '#src/search/actors/story.ts';
import { type SimExhaustiveOptions, searchSimGraph, type SimWorldSearchStats } from '#src/search/search.ts';
import type { SearchableSimWorld, SimGraphCoverage } from '#src/search/world.ts';

const LINE_WIDTH = 120;

/** Returns the lines on the guarantees, the models and the charts of all searched graphs together. */
export function describeGraphCoverage(searched: readonly SimWorldSearchStats[]): string[] {
  const graphs = searched.flatMap(({ graph }) => graph ?? []);
  if (graphs.length === 0) return [];
  const union = (of: (graph: (typeof graphs)[number]) => readonly string[]): string[] => [
    ...new Set(graphs.flatMap(of)),
  ];
  const charts = union((graph) => Object.keys(graph.charts)).flatMap((kind) => {
    const chartsOf = (part: keyof SimGraphCoverage['charts'][string]) =>
      union((graph) => graph.charts[kind]?.[part] ?? []);
    const taken = chartsOf('taken');
    const never = chartsOf('neverTaken').filter((name) => !taken.includes(name));
    const lead = `  ${kind}: ${taken.length} of ${taken.length + never.length} taken`;
    return never.length === 0 ? [lead] : wrap(`${lead}; never:`, never);
  });
  return [
    ...wrap(
      'checked:',
      union(({ guarantees }) => guarantees),
    ),
    ...wrap(
      'models, not the production code:',
      union(({ models }) => models),
    ),
    'transitions of the charts:',
    ...charts,
  ];
}

function wrap(lead: string, items: readonly string[]): string[] {
  const lines = [lead];
  items.forEach((item, at) => {
    const word = `${item}${at < items.length - 1 ? ',' : ''}`;
    if (lines.at(-1)!.length + word.length >= LINE_WIDTH) lines.push(`    ${word}`);
    else lines[lines.length - 1] += ` ${word}`;
  });
  return lines;
}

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

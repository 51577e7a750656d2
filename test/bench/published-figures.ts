/**
 * Writes the figures of the kept runs into the manual. A page asks for them like this:
 *
 *     <!-- kept run: outage -->
 *
 *     | Event               | Database away |
 *     | ------------------- | ------------- |
 *     | the machine crashes |               |
 *
 *     Measured
 *
 * Its titles and its first column choose from the table that the benchmark printed. The other cells are filled in, and
 * the paragraph below the table gets the command, the commit and the hardware.
 *
 * A sentence asks for one of `HEADLINES` with `**0**<!-- NAME -->`.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { OWN_CHECKOUT } from './checkouts.ts';
import { withEarnedDigits } from './earned-digits.ts';
import { type KeptRun, readKeptRun } from './kept-runs.ts';
import { NOT_MEASURED } from './load.ts';
import { formatTable, parseTables, type Table } from './markdown-tables.ts';

export const PAGES_WITH_FIGURES = [
  'README.md',
  'docs/speed.md',
  'docs/reference/site-address.md',
  'docs/reference/benchmarks.md',
];
const MARK = /<!-- kept run: (\S+) -->/g;
const BLOCK = /<!-- kept run: (\S+) -->\n\n((?:\|.*\n)+)\nMeasured.*\n/g;
const HEADLINE = /\*\*[\d.,]+\*\*<!-- (\S+) -->/g;

const INCIDENTS = { run: 'incidents-power-mute-lossy-slow-spare', column: 'Orders work again after' };
const HEADLINES: Record<string, { run: string; row: string; column: string }> = {
  creates: { run: 'requests', row: 'creates a second, 100 clients', column: 'Times as good as Kubernetes' },
  start: { run: 'start', row: 'until the API answers, s', column: 'Times as good as Kubernetes' },
  writer: { run: 'store', row: 'writes a second, 1 client', column: 'Times as good as etcd' },
  database: { run: 'volumes-database', row: 'pgbench, clients: 4, transactions a second', column: 'Times as good' },
  power: { ...INCIDENTS, row: 'the machine loses power' },
  lossy: { ...INCIDENTS, row: 'it loses 20 % of its packets' },
};

export function fillFigures(page: string, runOf: (name: string) => KeptRun = readKeptRun): string {
  if (page.match(MARK)?.length !== page.match(BLOCK)?.length)
    throw new Error("a mark '<!-- kept run: NAME -->' must be followed by a table and a line 'Measured'");
  const withHeadlines = page.replaceAll(
    HEADLINE,
    (_old, name: string) => `**${findHeadline(name, runOf)}**<!-- ${name} -->`,
  );
  return withHeadlines.replaceAll(BLOCK, (_block, name: string, table: string) => {
    const { command, version, commit, machine, tables } = runOf(name);
    const filled = formatTable(select(parseTables(table)[0] ?? [], { name, tables }));
    const source = `Measured with \`${command}\` on ${version} (\`${commit.slice(0, 8)}\`): ${machine}.`;
    return `<!-- kept run: ${name} -->\n\n${filled}\n${source}\n`;
  });
}

/** Returns the figure of a cell, without its unit or interval. */
function findHeadline(name: string, runOf: (name: string) => KeptRun): string {
  const headline = HEADLINES[name];
  if (headline === undefined)
    throw new Error(`there is no headline '${name}'; use one of ${Object.keys(HEADLINES).join()}`);
  const { run, row, column } = headline;
  const [titles = [], ...rows] = runOf(run).tables.find(([its]) => its?.includes(column)) ?? [];
  const cell = rows.find(([label]) => label === row)?.[titles.indexOf(column)];
  const figure = /^[\d.]+/.exec(withEarnedDigits(cell ?? ''))?.[0];
  if (figure === undefined) throw new Error(`the kept run '${run}' has no figure for '${row}'; measure it again`);
  return groupThousands(figure);
}

function select([titles = [], ...rows]: Table, { name, tables }: { name: string; tables: Table[] }): Table {
  const printed = tables.find(([its = []]) => its[0] === titles[0] && titles.every((title) => its.includes(title)));
  if (printed === undefined)
    throw new Error(
      `the kept run '${name}' has no table with the columns ${titles.join(' | ')}; use the printed titles`,
    );
  const chosen = rows.map(([label]) => {
    const cells = printed.find(([its]) => its === label);
    if (cells === undefined) throw new Error(`the kept run '${name}' has no row '${label}'; use the printed words`);
    const figures = titles.map((title) => cells[printed[0]!.indexOf(title)] ?? '');
    if (figures.some((figure) => figure.includes(NOT_MEASURED)))
      throw new Error(`the kept run '${name}' has no figure for '${label}'; find out why, and measure it again`);
    return figures.map((figure) => groupThousands(withEarnedDigits(figure)));
  });
  return [titles, ...chosen.map(([, ...cells], at) => [rows[at]![0]!, ...cells])];
}

const groupThousands = (cell: string): string =>
  cell.replaceAll(/(?<![\d.])\d{4,}/g, (digits) => Number(digits).toLocaleString('en-US'));

export function publishFigures(): void {
  for (const page of PAGES_WITH_FIGURES) {
    const path = join(OWN_CHECKOUT, page);
    writeFileSync(path, fillFigures(readFileSync(path, 'utf8')));
  }
}

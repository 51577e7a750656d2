/** The manual's figures are those of the kept runs. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { OWN_CHECKOUT } from './checkouts.ts';
import { withEarnedDigits } from './earned-digits.ts';
import { parseTables } from './markdown-tables.ts';
import { fillFigures, PAGES_WITH_FIGURES } from './published-figures.ts';

const read = (page: string): string => readFileSync(join(OWN_CHECKOUT, page), 'utf8');

for (const page of PAGES_WITH_FIGURES)
  test(`${page} has the figures of the kept runs`, (t) => {
    t.is(read(page), fillFigures(read(page)), "'npm run bench -- publish' writes them");
  });

const PRINTED = `
| Work | Ours | Peer | Goal |
| --- | --- | --- | --- |
| reads | 12345 in 0.12345 days | 7 | PASS |
a remark
| writes | 3 | 4 | MISSED |
| Size | MB |
| --- | --- |
| small | 1 |
| large | 2 / not measured / 2 |
`;
const run = {
  command: 'bench it',
  version: '9',
  commit: 'abcdef0123',
  machine: 'a laptop',
  tables: parseTables(PRINTED),
};
const pageWith = (table: string): string => `Before.\n\n<!-- kept run: it -->\n\n${table}\n\nMeasured\n\nAfter.\n`;

test('a page chooses rows and columns, and gets their figures and their source in place of its own', (t) => {
  t.is(
    fillFigures(pageWith('| Work | Ours |\n|-|-|\n| writes | 99 |\n| reads | |'), () => run),
    `Before.

<!-- kept run: it -->

| Work   | Ours                   |
| ------ | ---------------------- |
| writes | 3                      |
| reads  | 12,345 in 0.12345 days |

Measured with \`bench it\` on 9 (\`abcdef01\`): a laptop.

After.
`,
  );
});

for (const [what, page, message] of [
  ['a row that was not measured', pageWith('| Work | Ours |\n|-|-|\n| small | 1 |'), /has no row 'small'/],
  ['a column that was not measured', pageWith('| Work | MB |\n|-|-|\n| reads | 1 |'), /no table with the columns/],
  ['a figure that a run lacks', pageWith('| Size | MB |\n|-|-|\n| large | |'), /no figure for 'large'/],
  ['a mark without a table', pageWith('No table.'), /must be followed by a table/],
  ['an unknown headline', '**1**<!-- fame -->', /no headline 'fame'/],
  ['a headline that was not measured', '**1**<!-- writer -->', /'store' has no figure/],
] as const)
  test(`${what} is refused`, (t) => {
    t.throws(() => fillFigures(page, () => run), { message });
  });

test('a figure keeps the digits that its interval earns, and two if it has none', (t) => {
  const rounded = {
    '1.88 (1.51 to 2.34)': '1.9 (1.5 to 2.4)',
    '0.55 (0.47 to 0.56)': '0.55 (0.47 to 0.56)',
    '1.30 (0.98 to 1.72)': '1.3 (0.9 to 1.8)',
    '6.32 (3.87 to 10.34)': '6 (3 to 11)',
    '14.8 s (2.0)': '15 s (2.0)',
    '3 of 2503': '3 of 2503',
    '34245': '34000',
    '143.0.7499.4': '143.0.7499.4',
    '2.04': '2.0',
    '0.10': '0.10',
  };
  for (const [cell, expected] of Object.entries(rounded)) t.is(withEarnedDigits(cell), expected);
});

test('a headline gets the figure of its cell, without the interval', (t) => {
  const tables = parseTables(
    '| Measured | etcd | Times as good as etcd |\n|-|-|-|\n| writes a second, 1 client | 7 | 1.25 (1 to 2) |',
  );
  t.is(
    fillFigures('It has **0.60**<!-- writer --> of it.', () => ({ ...run, tables })),
    'It has **1.3**<!-- writer --> of it.',
  );
});

test("each of the README's headline figures stands in a table of docs/speed.md", (t) => {
  const figures = read('README.md').match(/(?<=\*\*)[\d.,]+(?=\*\*)/g) ?? [];
  t.true(figures.length > 0);
  for (const figure of figures) t.true(read('docs/speed.md').includes(`| ${figure} `), figure);
});

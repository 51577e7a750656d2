/** Fills in what the manual and the types of `startCluster` take from the table of faults. */
import { CLUSTER_FAULT_KINDS, FAULT_DIRECTIONS, type FaultAim, FORMER_SLOW_LINK } from '#src/base/fault-request.ts';
import { FAULT_OPTIONS, FAULT_TABLE, faultKindsWith } from '#src/base/fault-table.ts';

const OPTIONS = Object.entries<{ value: string; meaning: string; default?: string }>(FAULT_OPTIONS);

const code = (word: string): string => `\`${word}\``;
const unionOf = (words: readonly string[]): string => words.map((word) => `'${word}'`).join(' | ');
const tableOf = (head: string[], rows: string[][]): string =>
  [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |\n`).join('');

function kindsTable(aim: FaultAim): string {
  const rows = faultKindsWith(aim).map((kind) => {
    const { does, options, evidence, forMs = 10_000 } = FAULT_TABLE[kind][aim]!;
    const shown = options.map((name) => (name === 'for' && forMs > 0 ? `\`for\` (${forMs / 1000}s)` : code(name)));
    return [code(kind), does, shown.join(', '), evidence];
  });
  return tableOf(['Kind', 'Effect', 'Options', 'Evidence'], rows);
}

/** The first table below each of these headings is generated. */
const TABLES = {
  Pods: kindsTable('pods'),
  Nodes: kindsTable('nodes'),
  Commands: kindsTable('command'),

  'Other kinds of file': tableOf(
    ['File', 'Faults'],
    (
      [
        ['[measurement](experiments.md)', 'measured'],
        ['[story](stories.md)', 'story'],
        ['[operator](../testing-an-operator.md)', 'operator'],
      ] as const
    ).map(([file, column]) => [file, faultKindsWith(column).map(code).join(', ')]),
  ),
};

function fieldOf([name, option]: (typeof OPTIONS)[number]): string {
  const isNumeric = ['N', 'COUNT', 'SHARE', 'PORT'].includes(option.value);
  const type = name === 'direction' ? unionOf(FAULT_DIRECTIONS) : isNumeric ? 'number | string' : 'string';
  const meaning = option.meaning[0]!.toUpperCase() + option.meaning.slice(1);
  return `  /** ${meaning}.${option.default ? ` Default: ${option.default}.` : ''} */\n  ${name.includes('-') ? `'${name}'` : name}?: ${name === 'seed' ? 'number' : type} | undefined;\n`;
}

/** By a file's path: returns its text with the generated parts up to date. */
export const FAULT_PAGES: Record<string, (text: string) => string> = {
  'docs/reference/faults.md': (page) =>
    Object.entries(TABLES).reduce(
      (text, [heading, table]) =>
        text.replace(new RegExp(`(^## ${heading}\n[^|]*)(\\|.*\n)+`, 'm'), (_, above: string) => above + table),
      page,
    ),
  'src/index.d.cts': (text) =>
    text
      .replace(/(?<=export type FaultKind =)[^;]*/, ` | ${unionOf([...CLUSTER_FAULT_KINDS, FORMER_SLOW_LINK])}`)
      .replace(/(?<=export interface FaultOptions \{\n)[^}]*/, OPTIONS.map(fieldOf).join('')),
};

/** Generates the `--help` text from the tables that commands use to parse their flags. */
import type { FlagDefinition, FlagTable } from './usage.ts';

/** One usage form of a command. */
export interface CommandUsageForm {
  /** The words that follow the command's name, such as `save FILE`. */
  names: string;
  flags: FlagTable;
  /** Notes that are printed below the flags. */
  notes?: readonly string[];
}

const wordOf = ([name, { type, short, value = 'VALUE' }]: [string, FlagDefinition]): string =>
  `${short === undefined ? '' : `-${short}, `}--${name}${type === 'boolean' ? '' : ` ${value}`}`;

export function formatFlagHelpLines(flags: FlagTable): string[] {
  const rows = Object.entries(flags);
  const width = Math.max(0, ...rows.map((row) => wordOf(row).length));
  return rows.map((row) => {
    const [, { meaning, default: standard }] = row;
    return `  ${wordOf(row).padEnd(width)}  ${meaning}${standard === undefined ? '' : ` (default ${standard})`}`;
  });
}

export function formatUsageLine(command: string, { names, flags }: CommandUsageForm): string {
  return ['usage: kontiki', command, names, ...(Object.keys(flags).length > 0 ? ['[flags]'] : [])]
    .filter((word) => word !== '')
    .join(' ');
}

export function formatCommandHelp(command: string, summary: string, forms: readonly CommandUsageForm[]): string {
  const parts = forms.map((form) =>
    [
      formatUsageLine(command, form),
      ...formatFlagHelpLines(form.flags),
      ...(form.notes ?? []).map((note) => `\n${note}`),
    ].join('\n'),
  );
  return [`kontiki ${command}: ${summary}`, ...parts].join('\n\n');
}

const GROUP_TITLES = {
  cluster: 'Start, stop and upgrade nodes',
  inspect: 'Inspect and troubleshoot',
  members: 'Members and federation',
  access: 'Access and keys',
  data: 'Images, volumes, backups and repair',
  testing: 'Tests and experiments',
  program: 'This program',
};

/**
 * The help section that a command is listed in. Nodes start the `internal` commands themselves, so `kontiki help` omits
 * them.
 */
export type CommandGroup = keyof typeof GROUP_TITLES | 'internal';

/** The text of `kontiki help`. */
export function formatCommandList(
  commands: Readonly<Record<string, { group: CommandGroup; summary: string }>>,
): string {
  const listed = Object.entries(commands).filter(([, { group }]) => group !== 'internal');
  const width = Math.max(...listed.map(([name]) => name.length));
  const groups = Object.entries(GROUP_TITLES).map(([key, title]) => {
    const members = listed.filter(([, { group }]) => group === key);
    return [`${title}:`, ...members.map(([name, { summary }]) => `  ${name.padEnd(width)}  ${summary}`)].join('\n');
  });
  const head = 'kontiki: a Kubernetes-compatible cluster in one program';
  return [head, ...groups, "'kontiki COMMAND --help' shows the flags."].join('\n\n');
}

/** Formats rows as aligned columns, as kubectl prints them. */
export function formatTextTable(rows: string[][]): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => (row[column] ?? '').length)));
  return rows
    .map((row) =>
      row
        .map((cell, column) => cell.padEnd(widths[column] ?? 0))
        .join('   ')
        .trimEnd(),
    )
    .join('\n');
}

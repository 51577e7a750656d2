/** Generates the help texts from the tables that commands use to parse their flags. */
import { withUserInvocation } from '#src/local/self.ts';
import { type FlagDefinition, type FlagTable, requireSubcommand } from './usage.ts';
import {
  type CommandUsageForm,
  findSubcommand,
  selectAttemptedForms,
  selectForms,
  subcommandOf,
  subcommandsOf,
} from './usage-forms.ts';

const COLUMNS = 80;
/** A longer label gets a line of its own, so that it does not narrow the descriptions of all other rows. */
const LABEL_COLUMNS_MAX = 25;
/** A page for more forms than this has only the flags that they share. Each form's own page has the rest. */
const DETAILED_FORMS_MAX = 2;

type HelpRow = [label: string, description: string];

/**
 * Returns the help that `kontiki COMMAND ARGS --help` prints: that of the forms which the arguments mean, or else the
 * list of subcommands.
 * @throws SubcommandError for an unknown subcommand.
 */
export function formatCommandHelp(
  { name, summary, forms }: { name: string; summary: string; forms: readonly CommandUsageForm[] },
  args: readonly string[] = [],
): string {
  const [first] = forms;
  if (first === undefined) return `kontiki ${name}: ${summary}`;
  const subcommands = subcommandsOf(forms);
  const withoutSubcommand = forms.find((form) => subcommandOf(form) === undefined);
  if (subcommands.length === 0 || findSubcommand(forms, args) !== undefined)
    return formatFormsHelp(name, summary, selectForms(forms, args));
  if (withoutSubcommand !== undefined)
    return `${formatFormsHelp(name, summary, [withoutSubcommand])}\n\n${formatSubcommandList(name, summary, forms)}`;
  if (args[0]?.startsWith('-') === false) requireSubcommand(args[0], subcommands);
  if (subcommands.length === 1) return formatFormsHelp(name, summary, forms);
  return `${formatIntroduction(first.example, summary)}\n\n${formatSubcommandList(name, summary, forms)}`;
}

/** Formats one page for the given forms. Flags and notes that all of several forms have are printed once, at the end. */
function formatFormsHelp(command: string, summary: string, forms: readonly CommandUsageForm[]): string {
  const sharedRows = sharedItemsOf(forms.map(({ flags }) => flagHelpRows(flags)));
  const sharedNotes = sharedItemsOf(forms.map(({ notes = [] }) => notes));
  const isDetailed = forms.length <= DETAILED_FORMS_MAX;
  const parts = forms.flatMap((form) => {
    const introduction = formatIntroduction(form.example, form.summary ?? summary);
    const usage = formatUsageLine(command, form);
    if (!isDetailed) return [`${introduction}\n${usage}`];
    const rows = flagHelpRows(form.flags).filter((row) => !includesItem(sharedRows, row));
    const notes = (form.notes ?? []).filter((note) => !sharedNotes.includes(note));
    return [introduction, [usage, ...formatRows(rows)].join('\n'), ...notes.map(formatParagraph)];
  });
  if (sharedRows.length > 0) parts.push(['flags of each form:', ...formatRows(sharedRows)].join('\n'));
  parts.push(...sharedNotes.map(formatParagraph));
  if (!isDetailed) {
    const call = `'kontiki help ${command} ${formLabelOf(forms.at(-1)!)}'`;
    parts.push(formatParagraph(`Each form has more flags. To see them, name the form, as in\n${call}.`));
  }
  return parts.join('\n\n');
}

/** Returns the items that are in each of several lists. A single list shares nothing. */
const sharedItemsOf = <Item extends HelpRow | string>([first = [], ...others]: (readonly Item[])[]): Item[] =>
  others.length === 0 ? [] : first.filter((item) => others.every((list) => includesItem(list, item)));

const includesItem = <Item extends HelpRow | string>(list: readonly Item[], item: Item): boolean =>
  list.some((one) => String(one) === String(item));

/** The example is never wrapped, so that it can be pasted into a shell. */
const formatIntroduction = (example: string, summary: string): string =>
  `${withUserInvocation(`example: ${example}`)}\n${formatParagraph(`${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`)}`;

/** The subcommand with its first argument, which tells the form apart from others of that subcommand. */
const formLabelOf = ({ names }: CommandUsageForm): string => names.split(' ').slice(0, 2).join(' ');

function formatSubcommandList(command: string, summary: string, forms: readonly CommandUsageForm[]): string {
  const rows = forms.flatMap((form): HelpRow[] => {
    const subcommand = subcommandOf(form);
    if (subcommand === undefined) return [];
    const hasOtherForms = forms.some((other) => other !== form && subcommandOf(other) === subcommand);
    return [[hasOtherForms ? formLabelOf(form) : subcommand, form.summary ?? summary]];
  });
  const hint = formatParagraph(`'kontiki help ${command} SUBCOMMAND' shows an example and the flags.`);
  return ['subcommands:', ...formatRows(rows), '', hint].join('\n');
}

/** Returns the lines that follow the message of a usage error: the form that was attempted, and where its help is. */
export function formatUsageHint(command: string, forms: readonly CommandUsageForm[], args: readonly string[]): string {
  const typed = [command, findSubcommand(forms, args) ?? []].flat().join(' ');
  const usage = selectAttemptedForms(forms, args).map((form) => formatUsageLine(command, form));
  return [...usage, withUserInvocation(`'kontiki ${typed} --help' shows the flags`)].join('\n');
}

function formatUsageLine(command: string, { names, flags }: CommandUsageForm): string {
  const words = ['usage: kontiki', command, names, Object.keys(flags).length > 0 ? '[flags]' : ''];
  return withUserInvocation(words.filter((word) => word !== '').join(' '));
}

export const flagHelpRows = (flags: FlagTable): HelpRow[] =>
  Object.entries(flags).map(([name, flag]) => [
    flagLabelOf(name, flag),
    flag.default === undefined ? flag.meaning : `${flag.meaning} (default ${flag.default})`,
  ]);

const flagLabelOf = (name: string, { type, short, value = 'VALUE' }: FlagDefinition): string =>
  `${short === undefined ? '' : `-${short}, `}--${name}${type === 'boolean' ? '' : ` ${value}`}`;

/** Formats rows in two columns, and wraps each description within its column. */
function formatRows(rows: readonly HelpRow[], labelColumns = labelColumnsOf(rows)): string[] {
  const indent = ' '.repeat(labelColumns + 4);
  return rows.flatMap(([label, description]) => {
    const lines = wrapLine(description, COLUMNS - indent.length).map((line) => indent + line);
    if (label.length > labelColumns) return [`  ${label}`, ...lines];
    return lines.with(0, `  ${label}${lines[0]!.slice(label.length + 2)}`);
  });
}

const labelColumnsOf = (rows: readonly HelpRow[]): number =>
  Math.max(0, ...rows.map(([label]) => label.length).filter((length) => length <= LABEL_COLUMNS_MAX));

const formatParagraph = (text: string): string =>
  text
    .split('\n')
    .flatMap((line) => wrapLine(line, COLUMNS))
    .join('\n');

/** Breaks a line at spaces. Its commands are first rewritten as the user types them, which can make them longer. */
function wrapLine(text: string, columns: number): string[] {
  const [first = '', ...words] = withUserInvocation(text).split(' ');
  const lines = [first];
  for (const word of words) {
    const joined = `${lines.at(-1)} ${word}`;
    if (joined.length > columns) lines.push(word);
    else lines[lines.length - 1] = joined;
  }
  return lines;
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
 * The help section that a command is listed in. Nodes start the `internal` commands themselves, so the help does not
 * list them.
 */
export type CommandGroup = keyof typeof GROUP_TITLES | 'internal';

type ListedCommands = Readonly<Record<string, { group: CommandGroup; summary: string; isDaily?: true }>>;

const TITLE = 'kontiki: a Kubernetes-compatible cluster in one program';
const COMMAND_HELP_HINT = "'kontiki help COMMAND' shows an example and the flags.";

/** The text of `kontiki help`. */
export function formatDailyCommandList(commands: ListedCommands): string {
  const rows = Object.keys(GROUP_TITLES).flatMap((group) => commandRowsOf(commands, group));
  const daily = rows.filter(([name]) => commands[name]?.isDaily === true);
  const hints = [
    COMMAND_HELP_HINT,
    `'kontiki help --all' lists all ${rows.length} commands.`,
    'For Pods, Services and other Kubernetes objects, use kubectl.',
  ];
  return [TITLE, formatRows(daily).join('\n'), formatParagraph(hints.join('\n'))].join('\n\n');
}

/** The text of `kontiki help --all`. */
export function formatFullCommandList(commands: ListedCommands): string {
  const groups = Object.entries(GROUP_TITLES).map(([group, title]) => ({
    title,
    rows: commandRowsOf(commands, group),
  }));
  const labelColumns = labelColumnsOf(groups.flatMap(({ rows }) => rows));
  const sections = groups.map(({ title, rows }) => [`${title}:`, ...formatRows(rows, labelColumns)].join('\n'));
  return [TITLE, ...sections, formatParagraph(COMMAND_HELP_HINT)].join('\n\n');
}

const commandRowsOf = (commands: ListedCommands, group: string): HelpRow[] =>
  Object.entries(commands).flatMap(([name, command]): HelpRow[] =>
    command.group === group ? [[name, command.summary]] : [],
  );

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

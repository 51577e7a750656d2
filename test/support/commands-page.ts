/** Generates the text of docs/reference/commands.md: each command's `--help` text with its example. */
import { COMMAND_EXAMPLES } from './command-examples.ts';
import { wrapDocText } from './fields-page.ts';
import { describeCommands } from '#src/cli/cli.ts';
import { flagHelpRows } from '#src/cli/help.ts';
import { DATA_FLAG, type FlagTable, JSON_FLAG } from '#src/cli/usage.ts';
import type { CommandUsageForm } from '#src/cli/usage-forms.ts';
import { WHY_COMMAND_FLAGS } from '#src/cli/commands/diagnosis/why.ts';

/** The common flags, which are documented once at the top of the page. */
const COMMON: FlagTable = { data: DATA_FLAG, json: JSON_FLAG, kubeconfig: WHY_COMMAND_FLAGS.kubeconfig };

/** Unlike the help, the page does not wrap: it is wider than a terminal. */
function formatFlagHelpLines(flags: FlagTable): string[] {
  const rows = flagHelpRows(flags);
  const width = Math.max(0, ...rows.map(([label]) => label.length));
  return rows.map(([label, description]) => `  ${label.padEnd(width)}  ${description}`);
}

const INTRODUCTION = `# Commands

\`kontiki help\` lists the commands of daily use, and \`kontiki help --all\` all of them. \`--help\` after a command or
subcommand shows an example and its flags. For Pods, Services and all other objects of Kubernetes use \`kubectl\`. Most
commands have these flags, which are not repeated below:

\`\`\`
${formatFlagHelpLines(COMMON).join('\n')}
\`\`\`

- \`why\`, \`logs\`, \`net\`, \`can-i\`, \`changes\` and \`image\` connect like kubectl: as the user of \`--kubeconfig\`, else of \`KUBECONFIG\`,
  else of \`~/.kube/config\` unless the current folder has a \`.kontiki\`. With \`--data\`, or without any of these, they connect to
  [this machine's cluster](nodes.md#which-node-a-command-means) as its administrator. The first four default to the
  namespace of the kubeconfig's context.
- Exit codes: 0 success; 1 failure; 2 the command line or a setting is wrong.
- If the output is closed early (\`| head\`), a command that only reads exits silently. One that changes something finishes first.
`;

function ownFlags({ flags }: CommandUsageForm): [string, FlagTable[string]][] {
  return Object.entries(flags).filter(([name, flag]) => COMMON[name]?.meaning !== flag.meaning);
}

/** Formats a command's usage. Forms with the same flags are grouped, and a flag is explained only at its first form. */
function usageOf(command: string, forms: readonly CommandUsageForm[]): string {
  const explained = new Set<string>();
  const callOf = ({ names }: CommandUsageForm): string => `kontiki ${command} ${names}`.trimEnd();
  const width = Math.max(...forms.map((form) => callOf(form).length));
  const headingOf = (form: CommandUsageForm): string =>
    form.summary === undefined ? callOf(form) : `${callOf(form).padEnd(width)}  # ${form.summary}`;
  const alike = Map.groupBy(forms, (form) => JSON.stringify([ownFlags(form), form.notes ?? []]));
  const blocks = [...alike.values()].map((group) => {
    const form = group[0]!;
    const { repeated = [], fresh = [] } = Object.groupBy(ownFlags(form), (flag) =>
      explained.has(JSON.stringify(flag)) ? 'repeated' : 'fresh',
    );
    for (const flag of fresh) explained.add(JSON.stringify(flag));
    const flags = formatFlagHelpLines(Object.fromEntries(fresh));
    if (repeated.length > 0) flags.push(`  as above: ${repeated.map(([name]) => `--${name}`).join(', ')}`);
    const help = [flags.join('\n'), ...(form.notes ?? [])].filter((part) => part !== '').join('\n\n');
    return [...group.map(headingOf), help].join('\n').trimEnd();
  });
  return blocks.join('\n');
}

export async function commandsPage(): Promise<string> {
  const seen = new Map<string, string>();
  // Internal commands have no example.
  const commands = (await describeCommands()).filter(({ name }) => name in COMMAND_EXAMPLES);
  const sections = commands.map(({ name, summary, forms }) => {
    // `server` and `agent` have the same forms, apart from the examples.
    const key = JSON.stringify(forms.map(({ example: _example, ...form }) => form));
    const same = forms.length > 1 ? seen.get(key) : undefined;
    seen.set(key, name);
    const { about, text = '' } = COMMAND_EXAMPLES[name] ?? {};
    const first = `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`;
    const usage = usageOf(name, forms);
    const told = same === undefined ? `\`\`\`\n${usage}\n\`\`\`` : `It takes the flags of [\`${same}\`](#${same}).`;
    return [
      `## ${name}`,
      wrapDocText([first, ...(about === undefined ? [] : [about])].join(' ')),
      // Omit a usage line that has no arguments, because the example already shows it.
      ...(usage === `kontiki ${name}` ? [] : [told]),
      `\`\`\`\n${text.trim()}\n\`\`\``,
    ].join('\n\n');
  });
  return `${[INTRODUCTION.trimEnd(), ...sections].join('\n\n')}\n`;
}

/** Tests the size and content of the help, its examples, and the hints after a wrong command line. */
import test from 'ava';
import { describeCommands, main } from '#src/cli/cli.ts';
import { COMMANDS } from '#src/cli/command-table.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { readFlags } from '#src/cli/usage.ts';
import { type CommandUsageForm, subcommandOf, subcommandsOf } from '#src/cli/usage-forms.ts';

const SCREEN = { lines: 24, columns: 80 };
const commands = (await describeCommands()).filter(({ name }) => COMMANDS[name]?.group !== 'internal');

/** Runs a command line in this process. `text` names the program `kontiki`; `lines` are as printed in a checkout. */
async function kontiki(line: string): Promise<{ code: number; text: string; lines: string[] }> {
  const { log, error } = console;
  const lines: string[] = [];
  console.log = console.error = (text: string) => void lines.push(...text.split('\n'));
  try {
    const code = await main(line === '' ? [] : line.split(' '));
    return { code, text: lines.join('\n').replaceAll(KONTIKI_INVOCATION, 'kontiki'), lines };
  } finally {
    Object.assign(console, { log, error });
  }
}

const labelsOf = (text: string): string[] => text.match(/(?<=^ {2})[a-z][a-z-]*/gm) ?? [];
const usageLinesOf = (text: string): string[] => text.match(/(?<=^usage: kontiki ).*/gm) ?? [];

/** The words after `kontiki help` that name exactly this form, such as `lab run STORY-FILE`. */
const topicOf = (command: string, { names }: CommandUsageForm): string => `${command} ${names}`.replace(/ \[.*| $/, '');

test.serial('the help fits one screen, has the daily commands, and says how to list all', async (t) => {
  const { code, text, lines } = await kontiki('--help');
  t.is(code, 0);
  // The command line and the next prompt take a line each.
  t.true(lines.length <= SCREEN.lines - 2, text);
  t.is(labelsOf(text).join(' '), 'up down status check why ui logs backup restore run fault lab');
  t.regex(text, /'kontiki help --all' lists all/);
  t.like(await kontiki('help'), { code: 0, text });
  t.like(await kontiki(''), { code: 2, text });
});

test.serial('`help --all` has one line for each public command', async (t) => {
  const { text } = await kontiki('help --all');
  t.deepEqual(labelsOf(text).toSorted(), commands.map(({ name }) => name).toSorted());
  t.notRegex(text, /^ {3}/m);
});

test.serial('a command that overlaps with another names the one to use', async (t) => {
  const { text } = await kontiki('help --all');
  const preferred = {
    doctor: 'status or check',
    actors: 'why',
    net: 'why',
    sim: 'lab',
    'kill-leader': "'fault kill leader'",
    'join-token': "'token create'",
    snapshot: 'backup and restore',
  };
  for (const [name, other] of Object.entries(preferred)) t.regex(text, new RegExp(`^  ${name} .*; .* ${other}$`, 'm'));
});

test.serial('the help of a command with subcommands lists them all within one screen', async (t) => {
  for (const { name, forms } of commands.filter(({ forms }) => subcommandsOf(forms).length > 1)) {
    const { text, lines } = await kontiki(`${name} --help`);
    const list = text.slice(text.indexOf('\nsubcommands:\n'));
    t.deepEqual([...new Set(labelsOf(list))], subcommandsOf(forms), name);
    t.notRegex(list, /^ {3}/m, 'a summary takes two lines');
    t.true(lines.length <= SCREEN.lines, text);
  }
});

test.serial('the help of a command or subcommand begins with an example, and shows only its own forms', async (t) => {
  for (const { name, forms } of commands) {
    t.regex((await kontiki(`${name} --help`)).text, new RegExp(`^example: kontiki ${name}\\b`));
    for (const subcommand of subcommandsOf(forms)) {
      const own = forms.filter((form) => subcommandOf(form) === subcommand);
      const { code, text } = await kontiki(`${name} ${subcommand} --help`);
      t.like(await kontiki(`help ${name} ${subcommand}`), { code: 0, text });
      t.deepEqual([code, text.split('\n')[0]], [0, `example: ${own[0]?.example}`]);
      t.deepEqual(
        usageLinesOf(text).map((line) => line.replace(' [flags]', '')),
        own.map(({ names }) => `${name} ${names}`),
      );
    }
  }
});

test.serial('each form can be named, and its help then has every flag of it', async (t) => {
  for (const { name, forms } of commands)
    for (const form of forms) {
      const { text } = await kontiki(`help ${topicOf(name, form)}`);
      t.true(text.startsWith(`example: ${form.example}\n`), text);
      t.deepEqual(text.match(/(?<=^ {2}(?:-\w, )?--)[\w-]+/gm) ?? [], Object.keys(form.flags), topicOf(name, form));
    }
});

test.serial('`lab run --help` has only the flags of all its forms, and says where the others are', async (t) => {
  const { text } = await kontiki('lab run --help');
  t.regex(text, /^ {2}--junit FILE /m);
  t.notRegex(text, /--precision|--deviations/);
  t.regex(text, /'kontiki help lab run APPLICATION-FILE'/);
});

test.serial('no line of any help is wider than the screen, apart from command lines', async (t) => {
  const topics = commands.flatMap(({ name, forms }) => [name, ...forms.map((form) => topicOf(name, form))]);
  for (const topic of ['--help', '--all', 'lab run', ...topics]) {
    const { lines } = await kontiki(`help ${topic}`);
    const wide = lines.filter((line) => line.length > SCREEN.columns && !/^(example|usage): /.test(line));
    t.deepEqual(wide, [], topic);
  }
});

test.serial('`help` does not run a command whose arguments contain `--`', async (t) => {
  t.regex((await kontiki('help run --nodes none -- true')).text, /^example: kontiki run /);
});

/** Returns the least and the greatest number of positional arguments that a usage allows. */
function argumentCountsOf(form: CommandUsageForm): [least: number, most: number] {
  const usage = form.names.replace(/\[-- .*/, '').replaceAll(/--[\w-]+( [A-Z]+)?/g, '');
  const words = usage.split(' ').filter((word) => word !== '');
  const places = words.slice(subcommandOf(form) === undefined ? 0 : 1);
  const firstOptional = places.findIndex((word) => word.startsWith('['));
  return [firstOptional < 0 ? places.length : firstOptional, /\.\.\.|…/.test(usage) ? Infinity : places.length];
}

for (const { name, forms } of commands)
  for (const form of forms)
    test(`the example of '${topicOf(name, form)}' parses with that form's flags and arguments`, (t) => {
      const start = ['kontiki', name, subcommandOf(form) ?? []].flat();
      // What follows a redirection or `--` is not for Kontiki.
      const words = form.example.replace(/ (>|--) .*/, '').match(/"[^"]*"|\S+/g) ?? [];
      t.deepEqual(words.slice(0, start.length), start);
      t.notRegex(form.example, /…|\.\.\.$(?<!\/\.\.\.)|\b[A-Z]{2,}\b/, 'it has a placeholder');

      const { values, positionals } = readFlags(words.slice(start.length), form.flags, 'any');
      const [least, most] = argumentCountsOf(form);
      t.true(positionals.length >= least && positionals.length <= most, `${positionals.length} arguments`);
      for (const [flag, { meaning, choices }] of Object.entries(form.flags)) {
        const value = values[flag];
        if (meaning.startsWith('required') || form.names.split(' ').includes(`--${flag}`))
          t.not(value, undefined, `--${flag} is missing`);
        if (value !== undefined && choices !== undefined) t.true(choices.includes(String(value)), `--${flag}`);
      }
    });

const unknownWords: [line: string, message: string, hint: string][] = [
  ['stauts', "kontiki: unknown command 'stauts' (status?)", "'kontiki help --all' lists the commands"],
  // `telemetry` is an internal command.
  ['telemetr', "kontiki: unknown command 'telemetr'", "'kontiki help --all' lists the commands"],
  [
    'lab comapre',
    "kontiki lab: 'comapre' is not a subcommand (compare?)",
    "'kontiki lab --help' lists the subcommands",
  ],
  ['help wal dumb', "kontiki wal: 'dumb' is not a subcommand (dump?)", "'kontiki wal --help' lists the subcommands"],
];
for (const [line, ...lines] of unknownWords)
  test.serial(`'kontiki ${line}' prints the error with any public near match, and how to list the names`, async (t) => {
    t.like(await kontiki(line), { code: 2, text: lines.join('\n') });
  });

const wrongFlags: [line: string, usage: string, help: string][] = [
  ['lab compare --wrong', 'lab compare FILE [FILE ...] [flags]', 'lab compare'],
  ['volume --json move --wrong', 'volume move CLAIM FROM TO [flags]', 'volume move'],
  ['volume --wrong', 'volume [flags]', 'volume'],
  ['restore shop --wrong', 'restore NAMESPACE[/CLAIM] [flags]', 'restore'],
  ['restore --cluster --wrong', 'restore --cluster [flags]', 'restore'],
  ['agent --data=d --name=w --wrong', 'agent --data DIR --name NAME [flags]', 'agent'],
];
for (const [line, usage, help] of wrongFlags)
  test.serial(`'kontiki ${line}' shows only the usage of its own form`, async (t) => {
    const { code, text } = await kontiki(line);
    t.is(code, 2);
    t.deepEqual(text.split('\n').slice(1), [`usage: kontiki ${usage}`, `'kontiki ${help} --help' shows the flags`]);
  });

/**
 * Checks that docs/reference/commands.md matches `--help` and the examples, and that every form of a command has an
 * example.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { loadCommandUsageForms } from '#src/cli/cli.ts';
import { COMMANDS } from '#src/cli/command-table.ts';
import { subcommandOf } from '#src/cli/usage-forms.ts';
import { COMMAND_EXAMPLES } from '#test/support/command-examples.ts';
import { commandsPage } from '#test/support/commands-page.ts';

test('docs/reference/commands.md is up to date (regenerate it with npm run generate)', async (t) => {
  t.is(readFileSync(new URL('../../docs/reference/commands.md', import.meta.url), 'utf8'), await commandsPage());
});

test('every form of a public command has an example with output, and no other command has one', async (t) => {
  const forms = new Map([...(await loadCommandUsageForms())].filter(([name]) => COMMANDS[name]?.group !== 'internal'));
  t.deepEqual(Object.keys(COMMAND_EXAMPLES).toSorted(), [...forms.keys()].toSorted());
  for (const [name, ways] of forms) {
    const lines = COMMAND_EXAMPLES[name]?.text.split('\n') ?? [];
    for (const word of ways.map((form) => subcommandOf(form) ?? '')) {
      const call = `$ kontiki ${name}${word === '' ? '' : ` ${word}`}`;
      const at = lines.findIndex((line) => line === call || line.startsWith(`${call} `));
      t.true(at >= 0, `no example of '${call}'`);
      t.notRegex(lines[at + 1] ?? '', /^(\$ |$)/, `'${call}' shows no output`);
    }
  }
});

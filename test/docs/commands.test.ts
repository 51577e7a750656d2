/** docs/reference/commands.md is what `--help` and the examples beside it say, and every way to call a command has an example. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { commandForms } from '#src/cli/cli.ts';
import { EXAMPLES } from '#src/cli/examples.ts';
import { commandsPage } from '#test/support/commands-page.ts';

/** `promote|demote NAME` → promote, demote; `[NAME]` and flags have no word of their own. */
function wordsOf(names: string): string[] {
  const first = names.split(' ')[0] ?? '';
  return /^[a-z|]+$/.test(first) ? first.split('|') : [''];
}

test('the page is the generated one (node test/scripts/commands.ts writes it anew)', async (t) => {
  t.is(readFileSync(new URL('../../docs/reference/commands.md', import.meta.url), 'utf8'), await commandsPage());
});

test('every way to call a command has an example with its output, and every example a command', async (t) => {
  const forms = await commandForms();
  t.deepEqual(Object.keys(EXAMPLES).toSorted(), [...forms.keys()].toSorted());
  for (const [name, ways] of forms) {
    const lines = EXAMPLES[name]?.text.split('\n') ?? [];
    for (const word of ways.flatMap(({ names }) => wordsOf(names))) {
      const call = `$ kontiki ${name}${word === '' ? '' : ` ${word}`}`;
      const at = lines.findIndex((line) => line === call || line.startsWith(`${call} `));
      t.true(at >= 0, `no example of '${call}'`);
      t.notRegex(lines[at + 1] ?? '', /^(\$ |$)/, `'${call}' shows no output`);
    }
  }
});

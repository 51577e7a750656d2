import { readFileSync } from 'node:fs';
import test from 'ava';
import { faultKindsWith } from '#src/base/fault-table.ts';
import { readFaultEntries } from '#src/lab/application/fault-entries.ts';
import { YamlSource } from '#src/lab/fields.ts';
import { OPERATOR_FAULTS } from '#src/sim/story/operator-faults.ts';
import { FAULT_PAGES } from '#test/support/fault-pages.ts';

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const withoutLayout = (text: string): string[] => text.replaceAll(/-{3,}/g, '-').split(/\s+/);

for (const [path, update] of Object.entries(FAULT_PAGES))
  test(`${path} follows the table of faults; .build/generators/faults.ts updates it`, (t) => {
    t.deepEqual(withoutLayout(read(path)), withoutLayout(update(read(path))));
  });

test("an operator gets all of the table's faults for operators", (t) => {
  t.deepEqual(OPERATOR_FAULTS.toSorted(), faultKindsWith('operator').toSorted());
});

test('an experiment takes every fault that the guide and the table for Chaos Mesh show', (t) => {
  const pages = read('docs/faults.md') + read('docs/reference/faults.md');
  const shown = pages.match(/(?<=`|^ {2}- )\{ [^`\n]* \}/gm) ?? [];
  t.true(shown.length > 20);
  const source = new YamlSource('faults.md', `faults: [${shown.join(',\n  ')}]`);
  const entries = readFaultEntries(source.root.fields(['faults']).faults);
  source.end();
  t.is(entries.length, shown.length);
});

/** The pages list the differences from Kubernetes that the comparison accepts. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { pagesWithDifferences } from '#test/support/differences-list.ts';

test('the list and its count are the generated ones (node test/scripts/differences.ts writes them anew)', (t) => {
  for (const [path, text] of pagesWithDifferences()) t.is(readFileSync(path, 'utf8'), text);
});

/** Checks that the documentation lists the differences from Kubernetes that the comparison accepts. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { pagesWithDifferences } from '#test/support/differences-list.ts';

test('the documented list and count of differences are up to date (regenerate them with npm run generate)', (t) => {
  for (const [path, text] of pagesWithDifferences()) t.is(readFileSync(path, 'utf8'), text);
});

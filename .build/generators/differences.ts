/** Writes the differences from Kubernetes into docs/reference/differences.md and the README: `npm run generate`. */
import { writeFileSync } from 'node:fs';
import { pagesWithDifferences } from '#test/support/differences-list.ts';

for (const [path, text] of pagesWithDifferences()) writeFileSync(path, text);

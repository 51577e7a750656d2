/** Writes the table of faults into the manual and the package's types: `npm run generate`. */
import { readFileSync, writeFileSync } from 'node:fs';
import { FAULT_PAGES } from '#test/support/fault-pages.ts';

for (const [path, update] of Object.entries(FAULT_PAGES)) {
  const file = new URL(`../../${path}`, import.meta.url);
  writeFileSync(file, update(readFileSync(file, 'utf8')));
}

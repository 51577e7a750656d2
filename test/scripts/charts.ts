/** Writes docs/reference/lifecycles.md anew from the machines and tables of states: `npx node test/scripts/charts.ts`. */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { lifecyclesPage } from '#test/support/lifecycles-page.ts';

writeFileSync(fileURLToPath(new URL('../../docs/reference/lifecycles.md', import.meta.url)), await lifecyclesPage());

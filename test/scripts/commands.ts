/** Writes docs/reference/commands.md anew from what `--help` tells and the examples beside it: `npx node test/scripts/commands.ts`. */
import { writeFileSync } from 'node:fs';
import { commandsPage } from '#test/support/commands-page.ts';

writeFileSync(new URL('../../docs/reference/commands.md', import.meta.url), await commandsPage());

/** Regenerates docs/reference/commands.md from the help texts and the transcripts: `npm run generate`. */
import { writeFileSync } from 'node:fs';
import { commandsPage } from '#test/support/commands-page.ts';

writeFileSync(new URL('../../docs/reference/commands.md', import.meta.url), await commandsPage());

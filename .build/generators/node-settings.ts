/**
 * Regenerates the settings of docs/reference/node-settings.md from src/node/settings/setting-table.ts: `npm run generate`.
 */
import { writePart } from '#test/support/page-part.ts';
import { renderNodeSettingDocs } from '#test/support/settings-page.ts';

writePart('node-settings.ts', renderNodeSettingDocs());

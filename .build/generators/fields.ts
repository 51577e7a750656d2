/**
 * Regenerates the section "Fields" of docs/reference/fields.md from the tables of src/api/effects/: `npm run generate`.
 */
import { renderFieldSupportDocs } from '#test/support/fields-page.ts';
import { writePart } from '#test/support/page-part.ts';

writePart('fields.ts', renderFieldSupportDocs());

/**
 * Regenerates the section "Conformance" of docs/reference/conformance.md from test/compat/conformance/table.ts:
 * `npm run generate`.
 */
import { render } from '#test/compat/conformance/table.ts';
import { writePart } from '#test/support/page-part.ts';

writePart('conformance.ts', render());

/**
 * Regenerates the annotations of docs/reference/ingress.md from src/network/ingress/annotation-table.ts: `npm run generate`.
 */
import { renderAnnotationDocs } from '#test/support/annotations-page.ts';
import { writePart } from '#test/support/page-part.ts';

writePart('annotations.ts', renderAnnotationDocs());

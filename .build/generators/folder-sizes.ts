/** Writes the sizes into the table of source folders in docs/ARCHITECTURE.md: `npm run generate`. The other cells are edited by hand. */
import { withFolderSizes } from '#test/support/folder-sizes.ts';
import { partOf, writePart } from '#test/support/page-part.ts';

writePart('folder-sizes.ts', withFolderSizes(partOf('folder-sizes.ts')));

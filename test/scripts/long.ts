/** `npm run test:long`; test/README.md has its arguments. */
import { parseArgs } from 'node:util';
import { readLongSuite } from './long-suite.ts';
import { PART_OPTIONS, runInParts } from './parts.ts';

const { values, positionals: names } = parseArgs({ allowPositionals: true, options: PART_OPTIONS });
process.exitCode = await runInParts(readLongSuite(), { ...values, names });

import { resolve } from 'node:path';
import test from 'ava';
import { adviseSearchOfCores } from '#src/cli/lab/search-advice.ts';
import type { LabVariant } from '#src/lab/measurement/experiment.ts';

test('a pass names one search for each module with an own core, and none for the built-in one', (t) => {
  const variants = [undefined, 'kontiki', resolve('my core.ts'), resolve('my core.ts')].map(
    (core) => ({ core }) as LabVariant,
  );
  const lines = adviseSearchOfCores({ variants });
  t.is(lines.length, 1);
  t.regex(lines[0]!, / sim --search --core 'my core\.ts'$/);
});

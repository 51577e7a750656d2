/** The schema that is generated from the readers of experiments. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { EXPERIMENT_SCHEMA_FILE } from '#src/cli/lab/schema.ts';
import { generateExperimentSchema } from '#test/support/experiment-schema.ts';

test('the shipped schema has what the readers know', (t) => {
  const schema = generateExperimentSchema();
  t.deepEqual(
    JSON.parse(readFileSync(EXPERIMENT_SCHEMA_FILE, 'utf8')),
    schema,
    'run test/scripts/experiment-schema.ts',
  );
  const [measurement, story] = schema.anyOf.map(({ properties }) => properties!);
  t.true(measurement!['tier']!.examples!.includes('nodes'));
  t.deepEqual(story!['story']!.items!.properties!['cascade'], { examples: ['background', 'foreground', 'orphan'] });
});

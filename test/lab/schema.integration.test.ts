/** The schema that is generated from the readers of experiments. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { parse, parseAllDocuments } from 'yaml';
import { isRecord } from '#src/base/is-record.ts';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { EXPERIMENT_SCHEMA_FILE } from '#src/cli/lab/schema.ts';
import { listExperimentFiles } from '#test/support/experiment-files.ts';
import { generateExperimentSchema, type Schema } from '#test/support/experiment-schema.ts';

test('the shipped schema has what the readers know', (t) => {
  const schema = generateExperimentSchema();
  t.deepEqual(
    JSON.parse(readFileSync(EXPERIMENT_SCHEMA_FILE, 'utf8')),
    schema,
    'run .build/generators/experiment-schema.ts',
  );
  const [measurement, story] = schema.anyOf.map(({ properties }) => properties!);
  t.true(measurement!['tier']!.enum!.includes('nodes'));
  t.deepEqual(story!['story']!.items!.properties!['cascade'], { enum: ['background', 'foreground', 'orphan', null] });
});

/** Applies the keywords of JSON Schema that the generator writes. */
function fits(
  value: unknown,
  { type, enum: allowed, items = {}, required = [], properties = {}, additionalProperties }: Schema,
): boolean {
  if (type?.includes(value === null ? 'null' : typeof value) === false) return false;
  if (allowed?.includes(value) === false) return false;
  if (Array.isArray(value)) return value.every((one) => fits(one, items));
  if (!isRecord(value)) return true;
  return (
    required.every((name) => name in value) &&
    Object.entries(value).every(([name, one]) =>
      name in properties ? fits(one, properties[name]!) : additionalProperties !== false,
    )
  );
}

test('the shipped schema takes every example, and rejects misspelt fields and steps, and wrong types in steps', (t) => {
  const { anyOf } = JSON.parse(readFileSync(EXPERIMENT_SCHEMA_FILE, 'utf8')) as { anyOf: Schema[] };
  const isValid = (file: unknown): boolean => anyOf.some((kind) => fits(file, kind));
  for (const path of listExperimentFiles(join(PROGRAM_ROOT, 'cluster-config/experiments')))
    for (const document of parseAllDocuments(readFileSync(path, 'utf8'))) t.true(isValid(document.toJS()), path);
  for (const text of [
    '{ setup: a, lag: 0 }',
    '{ story: [{ sleep: 1s }], quiet: 1s, variants: { a: { controller: { builtIn: all } } } }',
  ])
    t.true(isValid(parse(text)), text);
  for (const text of [
    '{ setup: a, stroy: [] }',
    'story: [{ scael: a/b }]',
    'tier: node',
    'load: { reads: stale }',
    'story: [{ scale: a/b, replicas: many }]',
  ])
    t.false(isValid(parse(text)), text);
});

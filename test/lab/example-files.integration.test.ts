/** The readers against the examples of every release, and the schema that is generated from them. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { PROGRAM_ROOT } from '#src/cli/bundles.ts';
import { EXPERIMENT_SCHEMA_FILE } from '#src/cli/lab/schema.ts';
import { hasCommit } from '#test/support/earlier-release.ts';
import { listExperimentFiles, readAnyExperiment } from '#test/support/experiment-files.ts';
import { generateExperimentSchema } from '#test/support/experiment-schema.ts';
import { needs } from '#test/support/needs.ts';

/** The first release had no experiments. */
const RELEASES = [
  '131a2ba',
  'f722ae9',
  '6e15595e',
  '98305fa8',
  'b16e4b65',
  '69054a0b',
  '51ee9c0b',
  '676d08fa',
  '9db95e80',
];

for (const commit of RELEASES)
  needs(`the commit ${commit}`, hasCommit(commit))(`every example experiment of ${commit} is still accepted`, (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-examples-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    execFileSync('sh', ['-c', `git archive ${commit} cluster-config | tar -x -C "$0"`, folder], { cwd: PROGRAM_ROOT });
    const files = listExperimentFiles(join(folder, 'cluster-config/experiments'));
    t.true(files.length > 0);
    for (const path of files) t.notThrows(() => readAnyExperiment(path));
  });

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

/**
 * Lists the kinds and fields that we lack for a version of Kubernetes, by its Go types. Needs Go and its module proxy.
 *
 *   node .build/generators/kubernetes-types.ts [1.39] [--write]
 *
 * `--write` adds them to the type tables, and records the Go types and the feature gates for the tests. Exits with 1 if anything is listed.
 * docs/developers/following-kubernetes.md has the other steps.
 */
import { parseArgs } from 'node:util';
import { errorMessageOf } from '#src/base/errors.ts';
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { askFeatureGates, recordFeatureGates } from '#test/compat/feature-gates/ask.ts';
import { askGoTypes } from '#test/compat/go-types/ask.ts';
import { describeDifference, unexplainedDifferences } from '#test/compat/go-types/compare.ts';
import { recordGoTypes } from '#test/compat/go-types/go-types.ts';
import { writeTypeTables } from '#test/compat/go-types/write-tables.ts';

function fail(message: string): never {
  console.error(message);
  process.exit(2);
}

const { values, positionals } = parseArgs({ allowPositionals: true, options: { write: { type: 'boolean' } } });
const [version = KUBERNETES_VERSION] = positionals;
if (!/^1\.\d+$/.test(version)) fail(`'${version}' is no version; name a minor release, such as ${KUBERNETES_VERSION}`);

const types = await askGoTypes(version).catch((error: unknown) =>
  fail(`failed to build the Go types of Kubernetes ${version}: ${errorMessageOf(error)}`),
);
const differences = unexplainedDifferences(types);
for (const line of differences.map(describeDifference).toSorted()) console.log(line);
console.log(`${differences.length} differences from the Go types of Kubernetes ${version}`);
if (values.write) {
  for (const file of writeTypeTables(differences)) console.log(`add ${file} to GROUPS in src/api/facts/facts.ts`);
  recordGoTypes(types);
  const gates = await askFeatureGates(version).catch((error: unknown) =>
    fail(
      `recorded the types, but failed to build the feature gates of Kubernetes ${version}: ${errorMessageOf(error)}`,
    ),
  );
  recordFeatureGates(gates);
}
process.exitCode = differences.length > 0 ? 1 : 0;

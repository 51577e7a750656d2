/**
 * Writes the fixture with which `test:all` checks each validation rule without a real server. It has one request for
 * each distinct rejection in a recording of `test/kubernetes/requests/compare.ts --record FOLDER`. Run `node
 * .build/generators/refusals.ts FOLDER`.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync, constants } from 'node:zlib';
import type { Json } from '#test/kubernetes/requests/case.ts';
import { REFUSALS, type Recorded } from '#test/kubernetes/requests/in-process.ts';

const SETS = ['two-fields', 'combinations', 'pod-combinations', 'schemas', 'wrong-values', 'changes', 'wrong-statuses'];
/**
 * Matches the cases whose responses depend on controllers or on the ServiceAccount token volume. An in-process server
 * has neither.
 */
const NEEDS_CLUSTER =
  /^wrong status of v1 ReplicationController|^changes of v1 Pod\b.* spec\.volumes becomes|^changes of \S+ ClusterRole:/;

const seen = new Set<string>();

function isNew({ name }: Recorded, { name: change, real }: Recorded['steps'][number]): boolean {
  if (NEEDS_CLUSTER.test(`${name} ${change}`)) return false;
  if (name.startsWith('rules of')) return true;
  if (real.status !== 422) return false;
  const causes: Json[] = real.body.details?.causes ?? [];
  const refusal = `${real.body.details?.kind} ${causes.map(({ field, reason }) => `${field} ${reason}`).join()}`;
  const key = refusal.replaceAll(/\[\d+\]/g, '[]');
  return !seen.has(key) && Boolean(seen.add(key));
}

const kept = SETS.flatMap(
  (set) => JSON.parse(readFileSync(join(process.argv[2]!, `${set}.json`), 'utf8')) as Recorded[],
)
  .map((example) => ({ ...example, steps: example.steps.filter((step, index) => index === 0 || isNew(example, step)) }))
  .filter(({ steps }) => steps.length > 1);
writeFileSync(REFUSALS, brotliCompressSync(JSON.stringify(kept), { params: { [constants.BROTLI_PARAM_QUALITY]: 9 } }));
console.log(`${kept.flatMap(({ steps }) => steps).length} requests`);

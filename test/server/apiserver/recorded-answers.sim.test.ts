/**
 * Regression requests, with the responses that kube-apiserver 1.34.3 gave to them. The fixture is a subset of what
 * `test/kubernetes/requests/compare.ts --record` writes: a list of cases, as gzipped JSON. A second fixture has each
 * distinct rejection.
 */
import { readFileSync } from 'node:fs';
import { brotliDecompressSync, gunzipSync } from 'node:zlib';
import test from 'ava';
import { REFUSALS, replay, type Recorded } from '#test/kubernetes/requests/in-process.ts';
import { summaryOf } from '#test/kubernetes/requests/results.ts';

const FIXTURE = new URL('../../fixtures/kubernetes-answers.json.gz', import.meta.url);

async function differencesOf(example: Recorded): Promise<string[]> {
  const { groups } = summaryOf(await replay(example));
  return groups
    .filter((group) => group.class !== 'wording')
    .map(({ text, examples }) => `${examples[0]?.case}: ${text}`);
}

for (const example of JSON.parse(gunzipSync(readFileSync(FIXTURE)).toString()) as Recorded[])
  test(`the responses match those recorded from kube-apiserver: ${example.name}`, async (t) =>
    t.deepEqual(await differencesOf(example), []));

const refusals = JSON.parse(brotliDecompressSync(readFileSync(REFUSALS)).toString()) as Recorded[];
for (const [name, examples] of Map.groupBy(refusals, (example) => example.name))
  test(`rejections have the same status, fields and reasons as recorded from kube-apiserver: ${name}`, async (t) => {
    for (const example of examples) t.deepEqual(await differencesOf(example), []);
  });

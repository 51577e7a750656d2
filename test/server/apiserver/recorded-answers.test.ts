/**
 * Requests on which Kontiki once differed, with the answers that kube-apiserver 1.34.3 gave to them. The fixture is a part of what
 * `test/kubernetes/requests/compare.ts --record` writes: a list of cases, as gzipped JSON.
 */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import test from 'ava';
import { replay, type Recorded } from '#test/kubernetes/requests/in-process.ts';
import { summaryOf } from '#test/kubernetes/requests/results.ts';

const FIXTURE = new URL('../../fixtures/kubernetes-answers.json.gz', import.meta.url);

for (const example of JSON.parse(gunzipSync(readFileSync(FIXTURE)).toString()) as Recorded[])
  test(`as recorded: ${example.name}`, async (t) => {
    const { groups } = summaryOf(await replay(example));
    const found = groups.filter((group) => group.class !== 'wording');
    t.deepEqual(
      found.map(({ text, examples }) => `${examples[0]?.case}: ${text}`),
      [],
    );
  });

/** Plays the requests of requests.mjs in the search and on a real cluster, and compares the answers. */
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import test from 'ava';
import { startCluster } from 'kontiki';
import { parse } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';
import { stopLineProcesses } from '#src/drivers/experiment/line-process.ts';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import { fileWith, removeFolder } from '#test/lab/story/play.ts';
import { PROJECT } from '#test/support/lab.ts';

const PROGRAM = join(import.meta.dirname, 'requests.mjs');
const SITES = parse(
  readFileSync(join(PROJECT, 'cluster-config/experiments/reconcilers/python/crd.yaml'), 'utf8'),
) as KubeObject;

type Send = (method: string, path: string, body: unknown, type: string) => Promise<{ code: number; body: unknown }>;

test.after.always(removeFolder);

async function askSearch(): Promise<unknown[]> {
  const env = { ANSWERS: fileWith('[]', 'json') };
  const lease = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata: { name: 'go' } };
  const story: ActorStory = {
    ...ACTOR_STORY_DEFAULTS,
    name: 'requests',
    setup: [SITES],
    steps: [{ do: 'apply', objects: [lease] }],
    reconciler: { command: [process.execPath, PROGRAM], directory: PROJECT, env, faults: [], ignore: [] },
  };
  // Making the model plays the calm run.
  await loadActorsSimWorld({}, [story])
    .begin(story, () => undefined)
    .finally(stopLineProcesses);
  return JSON.parse(readFileSync(env.ANSWERS, 'utf8')) as unknown[];
}

const byText = (a: unknown, b: unknown): number => JSON.stringify(a).localeCompare(JSON.stringify(b));

/** These must be there, but their values are the server's choice. Managers are ordered by their times, too. */
const comparable = (answers: unknown): unknown =>
  JSON.parse(JSON.stringify(answers), (key, value: unknown) => {
    if (/^(?:uid|resourceVersion|time|\w+Timestamp)$/.test(key)) return typeof value;
    return key === 'managedFields' ? (value as unknown[]).toSorted(byText) : value;
  });

test('a reconciler gets the same answers in the search as from a cluster', async (t) => {
  t.timeout(300_000);
  const cluster = await startCluster({ apply: [SITES] });
  t.teardown(() => cluster.stop());
  const send: Send = (method, path, body, type) =>
    new Promise((resolve, reject) => {
      const options = { method, ...cluster.tls, headers: { 'content-type': type } };
      request(cluster.server + path, options, (response) => {
        resolve(json(response).then((answer) => ({ code: response.statusCode!, body: answer })));
      })
        .on('error', reject)
        .end(JSON.stringify(body));
    });
  const { playRequests } = (await import(PROGRAM)) as { playRequests: (send: Send) => Promise<unknown[]> };
  const real = await playRequests(send);
  t.true(real.length > 20);
  t.deepEqual(comparable(await askSearch()), comparable(real));
});

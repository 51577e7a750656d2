/**
 * Replays a recorded case against an API server in this process. No controllers run there, so a case cannot wait for
 * one.
 */
import { serverFixture } from '#test/support/server-fixture.ts';
import type { Answer, Case, Step } from './case.ts';
import { requestOf, type Played } from './play.ts';
import { resultsOf, type Result } from './results.ts';
import { parsed } from './server.ts';

/** The fixture with one request for each distinct rejection, written by .build/generators/refusals.ts. */
export const REFUSALS = new URL('../../fixtures/kubernetes-refusals.json.br', import.meta.url);

/** A case as recorded by `compare.ts --record`. */
export interface Recorded extends Case {
  steps: (Step & { real: Answer })[];
  recorded: { namespace: string };
}

export async function replay(example: Recorded): Promise<Result[]> {
  const f = await serverFixture();
  const { namespace } = example.recorded;
  await f.ask({ method: 'POST', url: '/api/v1/namespaces', body: { metadata: { name: namespace } } });
  await f.ask({
    method: 'POST',
    url: `/api/v1/namespaces/${namespace}/serviceaccounts`,
    body: { metadata: { name: 'default' } },
  });
  const ours: Played = { namespace, answers: [] };
  for (const step of example.steps) {
    const { path, ...request } = requestOf(step, ours);
    const { status, headers, text } = await f.ask({ ...request, url: path });
    ours.answers.push({ status, headers, body: parsed(text) });
  }
  return resultsOf(example, { real: { namespace, answers: example.steps.map((step) => step.real) }, ours });
}

/** Tests how `kontiki check` waits for a Pod whose program starts later than its container. */
import test from 'ava';
import type { AdminApiClient } from '#src/cli/check/api.ts';
import { runClusterCheckPod } from '#src/cli/check/pods.ts';
import type { ClusterCheckRun } from '#src/cli/check/run.ts';

/**
 * Builds a `kontiki check` run whose Pod is Running from the start. `answer` handles the requests for the Pod's log and
 * the requests through the API proxy.
 */
function runWith(timeoutMs: number, answer: (path: string) => string | undefined): ClusterCheckRun {
  const api = {
    list: async () => [{ metadata: { name: 'slow' }, status: { phase: 'Running', podIP: '10.64.0.2' } }],
    get: async () => ({ chain: [{ kind: 'Pod', state: 'ready' }] }),
    async text(_method: string, path: string) {
      const text = path.endsWith('/pods') ? '{}' : answer(path);
      if (text === undefined) throw new Error('connection refused');
      return text;
    },
  } as unknown as AdminApiClient;
  const { signal } = new AbortController();
  return { api, namespace: 'check', key: 'key', timeoutMs, deadlineMs: 0, lifeSeconds: 1, signal };
}

for (const [sign, ending, text] of [
  ['its log', '/log', 'slow serves'],
  ['an answer', '/proxy/key', '[]'],
] as const)
  test(`\`kontiki check\` treats a running Pod as started only when ${sign} shows that it listens`, async (t) => {
    let asked = 0;
    const run = runWith(60_000, (path) => (path.endsWith(ending) && ++asked === 2 ? text : undefined));
    await runClusterCheckPod(run, { name: 'slow', task: 'serve' });
    t.is(asked, 2);
  });

test('`kontiki check` reports a running Pod that does not write in time, with the time limit and the remedy', async (t) => {
  const run = runWith(1000, () => undefined);
  await t.throwsAsync(runClusterCheckPod(run, { name: 'slow', task: 'write' }), {
    message:
      /^a Pod did not write within 1 s: its container has started, but its program has not finished; .*--timeout$/,
  });
});

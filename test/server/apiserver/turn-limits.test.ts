/** Tests that work which becomes ready at one moment is spread over several event-loop turns. */
import test from 'ava';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Http } from '#src/base/ports/http.ts';
import { TIME_SLICE_MS } from '#src/base/slices.ts';
import { LARGE_WATCH_CHUNKS_PER_TURN_MAX } from '#src/server/apiserver/watch-response.ts';
import { send } from '#test/support/fake-exchange.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

const HERE = { namespace: 'default' };
const COUNT = 60;

/** `work` takes a millisecond on the clock. `turns` has the number of its calls in each turn that had any. */
function countWorkPerTurn(clock: Clock): { work: () => void; turns: number[] } {
  const monotonicMs = clock.monotonicMs.bind(clock);
  const turns: number[] = [];
  let workedMs = 0;
  let calls = 0;
  clock.monotonicMs = () => monotonicMs() + workedMs;
  function work(): void {
    workedMs += 1;
    calls += 1;
    if (calls > 1) return;
    clock.soon(() => {
      turns.push(calls);
      calls = 0;
    });
  }
  return { work, turns };
}

const sum = (numbers: number[]): number => numbers.reduce((a, b) => a + b, 0);

test('a large object is written to only a few of its watchers in each turn', async (t) => {
  const f = await serverFixture();
  const { work, turns } = countWorkPerTurn(f.clock);
  const url = '/api/v1/namespaces/default/configmaps?watch=1';
  for (let at = 0; at < COUNT; at += 1)
    send(
      (request, response) => {
        const write = response.write.bind(response);
        response.write = (chunk) => {
          work();
          return write(chunk);
        };
        f.server.handle(request, response);
      },
      { method: 'GET', url },
    );
  await runFor(f.world, 100);
  await f.run(f.admin.create(CONFIG_MAPS, { metadata: { name: 'a' }, data: { a: 'x'.repeat(100_000) } }, HERE));
  await runFor(f.world, 100);
  t.is(sum(turns), COUNT);
  t.true(Math.max(...turns) <= LARGE_WATCH_CHUNKS_PER_TURN_MAX, turns.join());
});

test('a slow reader inside the server gets a batch of events over several turns', async (t) => {
  const f = await serverFixture();
  const { work, turns } = countWorkPerTurn(f.clock);
  const watch = await f.run(f.admin.watch(CONFIG_MAPS, HERE));
  const objects = Array.from({ length: COUNT }, (_, at) => ({ metadata: { name: `m${at}` } }));
  await f.run(f.admin.batch(objects.map((object) => ({ verb: 'create', resource: CONFIG_MAPS, ...HERE, object }))));
  async function read(): Promise<void> {
    for (let at = 0; at < COUNT; at += 1) if (await watch.next()) work();
  }
  await f.run(read());
  await runFor(f.world, 100);
  t.is(sum(turns), COUNT);
  t.true(Math.max(...turns) <= 2 * TIME_SLICE_MS, turns.join());
});

test('writes whose webhook calls all fail in one turn continue over several turns', async (t) => {
  const calls: (() => void)[] = [];
  const fetch = () => new Promise((_, reject) => calls.push(() => reject(new Error('closed'))));
  const f = await serverFixture(undefined, { http: { fetch } as unknown as Http });
  const webhook = {
    name: 'a.example.com',
    admissionReviewVersions: ['v1'],
    sideEffects: 'None',
    failurePolicy: 'Ignore',
    clientConfig: { url: 'https://a.example.com/' },
    rules: [{ apiGroups: [''], apiVersions: ['*'], operations: ['CREATE'], resources: ['configmaps'] }],
  };
  const resource = {
    group: 'admissionregistration.k8s.io',
    version: 'v1',
    resource: 'validatingwebhookconfigurations',
  };
  await f.run(f.admin.create(resource, { metadata: { name: 'a' }, webhooks: [webhook] }));
  const { work, turns } = countWorkPerTurn(f.clock);
  const propose = f.replica.proposer.propose.bind(f.replica.proposer);
  f.replica.proposer.propose = (...given) => {
    work();
    return propose(...given);
  };
  const writes = Array.from({ length: COUNT }, (_, at) =>
    f.admin.create(CONFIG_MAPS, { metadata: { name: `m${at}` } }, HERE),
  );
  await runFor(f.world, 100);
  t.is(calls.length, COUNT);
  for (const fail of calls) f.clock.soon(fail);
  await f.run(Promise.all(writes));
  await runFor(f.world, 100);
  t.is(sum(turns), COUNT);
  t.true(Math.max(...turns) <= 2 * TIME_SLICE_MS, turns.join());
});

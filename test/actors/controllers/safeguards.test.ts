/** The switches of the host's safeguards. The search shows what each is for: test/search/model-checker/. */
import test from 'ava';
import { createBatchedWriter } from '#actors/controllers/write-batches.ts';
import { HOST_SAFEGUARD_NAMES, hostSafeguardsWithout } from '#actors/safeguards.ts';
import { PODS } from '#src/api/resources.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';

for (const name of HOST_SAFEGUARD_NAMES)
  test(`without the safeguard ${name}, a write carries ${name === 'fence' ? 'no' : 'its'} term`, async (t) => {
    const sent: WriteOptions[] = [];
    const batch = (_: unknown, options: WriteOptions) => {
      sent.push(options);
      return Promise.resolve([{ ok: true, object: {} }]);
    };
    const write = createBatchedWriter({
      client: { batch } as unknown as Client,
      clock: { soon: (fire: () => void) => queueMicrotask(fire) } as unknown as Clock,
      safeguards: hostSafeguardsWithout([name]),
    });
    await write(7, { verb: 'delete', resource: PODS, namespace: 'default', name: 'web' });
    t.deepEqual(sent, [name === 'fence' ? {} : { term: 7 }]);
  });

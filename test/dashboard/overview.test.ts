/** Tests of how the dashboard's overview reads from the node's cache. */
import test from 'ava';
import { createServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createOverviewSource } from '#src/dashboard/overview.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

test('an overview request made while the cluster has no leader is answered once it recovers, even minutes later', async (t) => {
  const f = await apiFixture();
  let isLost = true;
  const client: Client = {
    ...f.admin,
    list: (resource, options) =>
      isLost ? Promise.reject(new Error('there is no leader')) : f.admin.list(resource, options),
  };
  const cache = createServerCache({ client, clock: f.clock, log: f.log, random: createSimRandom(createPrng(1)) });
  const objects = createOverviewSource({ cache, clock: f.clock, crypto: createCrypto(), registry: f.registry });
  let hidden: string[] | undefined;
  void objects.overview({ user: 'ann', groups: ['system:masters'] }).then((now) => (hidden = now.hidden));
  await runFor(f.world, 150_000);
  t.is(hidden, undefined);
  isLost = false;
  await runFor(f.world, 60_000);
  t.deepEqual(hidden, []);
});

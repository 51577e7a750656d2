/**
 * Tests the client for polling loops: when it needs the leader's confirmation, and that its reads never go back in
 * time.
 */
import test from 'ava';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { createRepeatedReadClient } from '#src/client/rereading.ts';
import { apiFixture } from '#test/support/api-fixture.ts';

const SETTINGS = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings', namespace: 'default' } };
const PLACE = { namespace: 'default' };

async function fixture() {
  const f = await apiFixture();
  /** The resourceVersion of each read. Undefined means that the leader confirms the read. */
  const asked: (string | undefined)[] = [];
  const client: Client = {
    ...f.admin,
    get: (resource, name, options) => {
      asked.push(options?.resourceVersion);
      return f.admin.get(resource, name, options);
    },
  };
  const reader = createRepeatedReadClient(client);
  return { ...f, asked, look: () => f.run(reader.get(CONFIG_MAPS, 'settings', PLACE)) };
}

test('a polling client confirms only its first read with the leader, even of a missing object, and still sees changes', async (t) => {
  const f = await fixture();
  await t.throwsAsync(f.look(), { message: /not found/ });
  const confirmed = f.replica.counts.confirmed;
  await t.throwsAsync(f.look(), { message: /not found/ });
  t.is(f.replica.counts.confirmed, confirmed, 'nobody was asked');
  await f.run(f.admin.create(CONFIG_MAPS, SETTINGS));
  t.is((await f.look()).metadata?.name, 'settings');
  t.is(f.asked[0], undefined);
  t.true(f.asked.slice(1).every((revision) => Number(revision) > 0));
});

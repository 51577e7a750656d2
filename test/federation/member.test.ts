/**
 * Checks that the data a federation member keeps in its cluster's store stays bounded over time, and is enough to
 * recover.
 */
import test from 'ava';

import { runFor, settle } from '#test/support/virtual.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { DISK, found } from './founded.ts';

const OBJECTS = 13;
const OBJECT_BYTES = 60_000;
const WRITES = 140;

test("the federation log is truncated after snapshots, and the cluster's next leader recovers all data", async (t) => {
  const { world, member, cluster } = await found();
  const stored = (): number =>
    cluster.store
      .range({ from: DISK, to: `${DISK}~`, ...UNLIMITED_RANGE_READ })
      .items.reduce((sum, { value }) => sum + value.bytes.length, 0);
  let most = 0;
  for (let write = 0; write < WRITES; write += 1) {
    const head = new TextEncoder().encode(`"${write} ${'x'.repeat(OBJECT_BYTES)}"`);
    const put = { type: 'put' as const, key: `objects/${write % OBJECTS}`, head, tail: new Uint8Array(0) };
    await settle(
      world,
      member.federation.proposer.propose([{ conditions: [], operations: [put] }], { deadlineMs: 10_000 }),
    );
    await runFor(world, 100);
    if (write % 16 === 0) most = Math.max(most, stored());
  }
  t.true(most < 7 * 1024 * 1024, `${most} bytes in the store after ${WRITES * OBJECT_BYTES} were written`);
  // The old member is not notified that its cluster now has another leader.
  const next = await found(cluster);
  const view = next.member.federation.reader.local();
  for (let write = WRITES - OBJECTS; write < WRITES; write += 1) {
    const { bytes } = view.get(`objects/${write % OBJECTS}`)!;
    t.true(new TextDecoder().decode(bytes).startsWith(`"${write} `));
  }
});

/** Tests the pitfalls in docs/developers/raft-traps.md that concern the layer between the Raft core and the node. */
import test from 'ava';
import { validateRaftMessage } from '#src/consensus/replica/message-validation.ts';
import { UNAPPLIED_BYTES_MAX } from '#src/consensus/replica/settings.ts';
import { LeaderProposalBatcher } from '#src/consensus/replica/writes/leader-batch.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import type { KontikiError } from '#src/base/errors.ts';
import { decodePeerFrame, encodeWireFrame } from '#src/consensus/wire/frames.ts';
import { runFor } from '#test/support/virtual.ts';
import { partsOf } from './parts.ts';

test('A3.26: a leader that applies too slowly rejects proposals without logging them, until it has caught up', async (t) => {
  const world = createSimWorld();
  let index = 0;
  const consensus = { propose: () => ({ index: (index += 1), term: 1 }), awaits: () => undefined };
  const batch = new LeaderProposalBatcher(partsOf({ clock: world.clock(), consensus }));
  const items = [new Uint8Array(1024 * 1024)];
  const offer = async (): Promise<string> => {
    const taken = batch.accept('n1', { items }).then(
      () => 'taken',
      (error: unknown) => (error as KontikiError).code,
    );
    await runFor(world, 1);
    return await taken;
  };
  const outcomes: string[] = [];
  for (let i = 0; i <= UNAPPLIED_BYTES_MAX / items[0]!.length; i += 1) outcomes.push(await offer());
  t.is(outcomes.at(-2), 'taken');
  t.is(await offer(), 'REPLICA_OVERLOADED');
  t.true(index <= 1 + UNAPPLIED_BYTES_MAX / items[0]!.length, 'what was refused is in no log');
  batch.applied(index);
  t.is(await offer(), 'taken');
});

test('A3.28: indexes and terms up to 2^53 - 1 survive the wire, and larger or non-integer values are rejected', (t) => {
  const overTheWire = (message: unknown): unknown => {
    const [sent] = decodePeerFrame(encodeWireFrame([['m', 'raft', message]]));
    return sent?.[2];
  };
  const heartbeat = (term: unknown): unknown => ({ type: 'heartbeat', term, commitIndex: 1, context: 1 });
  for (const term of [2 ** 31, 2 ** 32 + 1, 2 ** 40, Number.MAX_SAFE_INTEGER])
    t.deepEqual(
      validateRaftMessage(overTheWire(heartbeat(term))),
      heartbeat(term) as ReturnType<typeof validateRaftMessage>,
    );
  for (const term of [2 ** 53, 2n ** 53n, 2n ** 63n, 1.5, -1, Number.POSITIVE_INFINITY])
    t.throws(() => validateRaftMessage(overTheWire(heartbeat(term))), { code: 'REPLICA_MESSAGE' }, String(term));
});

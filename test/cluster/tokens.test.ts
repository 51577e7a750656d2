/** Tests join tokens: who may join, until when and how often. */
import test from 'ava';
import { isKontikiError } from '#src/base/errors.ts';
import { createJoinTokenRegistry, JOIN_TOKENS_MAX, parseJoinTokenTerms } from '#src/cluster/tokens.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { byHand } from '#test/support/hand-clock.ts';

const HOUR_MS = 3_600_000;
const a = { name: 'a', incarnation: '1' };
const b = { name: 'b', incarnation: '2' };

test('a join token stops working when it expires, after its single use, or when it is revoked', async (t) => {
  const replica = memoryReplica();
  const { proposer, reader } = replica;
  const confirm = () => reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  const tokens = createJoinTokenRegistry({ confirm, proposer, clock: byHand().clock });
  const refusal = async (work: Promise<unknown>): Promise<string> =>
    await work.then(
      () => 'done',
      (error: unknown) => (isKontikiError(error) ? error.message : String(error)),
    );

  await tokens.allow('aaaaaaaa1', parseJoinTokenTerms({ lifeSeconds: 3600 }, 0), 0);
  t.is(await refusal(tokens.use('aaaaaaaa1', a, HOUR_MS - 1)), 'done');
  t.is(await refusal(tokens.use('aaaaaaaa1', b, HOUR_MS - 1)), 'done');
  t.regex(await refusal(tokens.use('aaaaaaaa1', a, HOUR_MS)), /expired at 1970-01-01T01:00:00Z/);

  await tokens.allow('bbbbbbbb1', parseJoinTokenTerms({ once: true }, 0), 0);
  t.is(await refusal(tokens.use('bbbbbbbb1', a, 1)), 'done');
  t.is(await refusal(tokens.use('bbbbbbbb1', a, 2)), 'done', 'the same node may ask again');
  t.regex(await refusal(tokens.use('bbbbbbbb1', b, 3)), /was for one node, and a has joined with it/);
  await tokens.giveBack('bbbbbbbb1', a);
  t.is(await refusal(tokens.use('bbbbbbbb1', b, 4)), 'done', 'a was not let in');

  await tokens.allow('dddddddd1', parseJoinTokenTerms({ once: true }, 0), 0);
  replica.interfere(() => tokens.use('dddddddd1', a, 1));
  t.regex(await refusal(tokens.use('dddddddd1', b, 1)), /was for one node/, 'both at the same time');

  t.deepEqual(
    (await tokens.list()).filter(({ id }) => /^[ab]{8}$/.test(id)),
    [
      { id: 'aaaaaaaa', createdMs: 0, expiresMs: HOUR_MS },
      { id: 'bbbbbbbb', createdMs: 0, expiresMs: 24 * HOUR_MS, isOnce: true, usedBy: 'b' },
    ],
  );
  t.regex(await refusal(tokens.withdraw('b')), /no join token has the id 'b'/);
  await tokens.withdraw('bbbbbbbb');
  t.regex(await refusal(tokens.use('bbbbbbbb1', b, 4)), /not from this cluster, or was withdrawn/);

  // The expired token is removed to make room for new ones.
  const hashes = Array.from({ length: JOIN_TOKENS_MAX + 1 }, (_, i) => `c${String(i).padStart(8, '0')}`);
  let last = 'done';
  for (const hash of hashes) last = await refusal(tokens.allow(hash, {}, HOUR_MS));
  t.regex(last, /has 100 join tokens already/);
  t.false((await tokens.list()).some(({ id }) => id === 'aaaaaaaa'));
});

test('parseJoinTokenTerms rejects invalid token options and names the field', (t) => {
  t.throws(() => parseJoinTokenTerms({ once: 'yes' }, 0), { message: /once must be true or false/ });
  for (const lifeSeconds of [-1, Infinity, '5', 1e12])
    t.throws(() => parseJoinTokenTerms({ lifeSeconds }, 0), { message: /lifeSeconds must be a number from 0/ });
  t.deepEqual(parseJoinTokenTerms({ lifeSeconds: 0 }, 7), { createdMs: 7 });
});

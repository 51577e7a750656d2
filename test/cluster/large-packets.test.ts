import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import { reachesVoterWithLargePackets } from '#src/cluster/large-packets.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';

/** Each other voter answers packets above 1,200 bytes with its code, or else as usual. */
function reaches(...codes: (string | undefined)[]): Promise<boolean> {
  const membership = { status: () => ({ self: 'a', voters: ['a', ...Object.keys(codes)] }) } as Pick<
    RaftMembership,
    'status'
  >;
  return reachesVoterWithLargePackets(membership, {
    request(to, _method, payload) {
      const code = (payload as Uint8Array).length > 1200 ? codes[Number(to)] : undefined;
      return code === undefined ? Promise.resolve([]) : Promise.reject(new KontikiError(code, 'no', 'later'));
    },
  });
}

test('a link carries large packets if one other voter gets them, also one of an earlier release, or if there is none', async (t) => {
  t.false(await reaches('WIRE_TIMEOUT', 'WIRE_UNREACHABLE'));
  t.true(await reaches('WIRE_TIMEOUT', undefined));
  t.true(await reaches('WIRE_TIMEOUT', 'WIRE_NO_METHOD'));
  t.true(await reaches());
});

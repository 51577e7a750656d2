/** Tests of the DNS reply cache: its memory use, and the rotation of replies. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';

import { createDnsReplyCache, nextCachedDnsReply } from '#src/network/dns/replies.ts';

const question = (i: number): Uint8Array => Buffer.from(`id${'x'.repeat(40)}${i}`);

test('the DNS reply cache stays within its memory limit when filled with short replies', (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  /** After a single collection, dead buffers still count until a background thread has freed them. */
  const used = (): number => {
    for (let i = 0; i < 4; i += 1) collect();
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  // Large enough that the test runner's own allocations do not matter.
  const bytesMax = 16 * 1024 * 1024;
  const replies = createDnsReplyCache(bytesMax);
  const before = used();
  let most = 0;
  for (let i = 0; i < 24_000; i += 1) {
    const turns = Array.from({ length: 8 }, () => new Uint8Array(60));
    replies.keep('udp', { question: question(i), replies: turns, turn: 0, searchedBy: undefined });
    if (i % 4000 === 3999) most = Math.max(most, used() - before);
  }
  t.true(most > bytesMax / 4, `${most} bytes`);
  t.true(most < bytesMax, `${most} bytes`);
});

test("cached DNS replies are returned in rotation with the query's id, and the stored buffers are not modified", (t) => {
  const replies = createDnsReplyCache();
  const given = [Uint8Array.of(0, 0, 1), Uint8Array.of(0, 0, 2)];
  replies.keep('udp', { question: question(1), replies: given, turn: 1, searchedBy: undefined });
  const asked = question(1);
  asked.set([7, 8]);
  const told = Array.from({ length: 3 }, () => [...nextCachedDnsReply(replies.find('udp', asked)!, asked)]);
  t.deepEqual(told, [
    [7, 8, 2],
    [7, 8, 1],
    [7, 8, 2],
  ]);
  t.deepEqual(given.map(String), ['0,0,1', '0,0,2']);
  t.is(replies.find('tcp', asked), undefined);
  t.is(replies.find('udp', question(2)), undefined);
});

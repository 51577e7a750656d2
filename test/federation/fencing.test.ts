/** Checks that a deposed process of a federation member cannot confirm reads (fencing.ts). */
import test from 'ava';

import type { Peers } from '#src/base/ports/peers.ts';
import type { RaftMessage } from '#src/consensus/raft/types.ts';
import { fencedPeers } from '#src/federation/fencing.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { drained } from '#test/support/virtual.ts';

function stage(): { sent: string[]; peers: Peers; asked: () => number; answer: (isHeld: boolean) => Promise<void> } {
  const sent: string[] = [];
  let waiting: ((isHeld: boolean) => void)[] = [];
  let asked = 0;
  const plain = {
    self: 'a',
    send: (to: string, _channel: string, message: unknown) =>
      void sent.push(`${(message as RaftMessage).type ?? 'other'} ${to}`),
  } as Peers;
  const isHeld = (): Promise<boolean> => {
    asked += 1;
    return new Promise((resolve) => waiting.push(resolve));
  };
  const answer = async (held: boolean): Promise<void> => {
    for (const resolve of waiting) resolve(held);
    waiting = [];
    await drained();
  };
  return { sent, peers: fencedPeers(plain, isHeld, memoryLog()), asked: () => asked, answer };
}

test('Raft replies that confirm reads are sent only after checking that no other process has taken over the member', async (t) => {
  const { sent, peers, asked, answer } = stage();
  const heartbeat = (context: number): RaftMessage => ({ type: 'heartbeatReply', term: 3, context });
  const read: RaftMessage = { type: 'readIndexReply', term: 3, id: 1, index: 9 };
  peers.send('b', 'raft', heartbeat(0));
  peers.send('b', 'raft', { type: 'voteReply', term: 3, preVote: false, granted: true } satisfies RaftMessage);
  peers.send('b', 'other', {});
  t.deepEqual(sent, ['heartbeatReply b', 'voteReply b', 'other b'], 'they say nothing about the present');
  peers.send('b', 'raft', heartbeat(1));
  peers.send('c', 'raft', read);
  t.is(sent.length, 3);
  await answer(true);
  t.deepEqual(sent.slice(3), ['heartbeatReply b', 'readIndexReply c']);
  t.is(asked(), 2);
  peers.send('b', 'raft', heartbeat(1));
  t.is(sent.length, 6, 'the round was confirmed before');
  peers.send('b', 'raft', heartbeat(2));
  peers.send('c', 'raft', read);
  await answer(false);
  t.is(sent.length, 6);
});

import test from 'ava';
import type { NodeId, RaftEntry, RaftMessage } from '#src/consensus/raft/types.ts';
import { RaftMessageSender } from '#src/consensus/replica/consensus/outgoing.ts';
import { byHand } from '#test/support/hand-clock.ts';

type Sent = [atMs: number, to: NodeId, what: string];

function leader(): { outgoing: RaftMessageSender; sent: Sent[]; move: (ms: number) => void } {
  const hand = byHand();
  const sent: Sent[] = [];
  const outgoing = new RaftMessageSender({
    clock: hand.clock,
    deliver: (to, message) => void sent.push([hand.clock.monotonicMs(), to, told(message)]),
    heartbeats: (all) => sent.push(...all.map(({ to }): Sent => [hand.clock.monotonicMs(), to, 'heartbeat'])),
  });
  return { outgoing, sent, move: hand.move };
}

function told(message: RaftMessage): string {
  if (message.type !== 'append') return message.type;
  return `entries ${message.entries.map(({ index }) => index).join(' ')} commit ${message.commitIndex}`;
}

function append(indexes: number[], prevIndex: number, commitIndex: number): RaftMessage {
  const entries = indexes.map((index): RaftEntry => ({ index, term: 1, type: 'command', data: new Uint8Array(8) }));
  return { type: 'append', term: 1, prevIndex, prevTerm: 1, entries, commitIndex, generation: 1 };
}

const toBoth = (message: RaftMessage): { to: NodeId; message: RaftMessage }[] => [
  { to: 'b', message },
  { to: 'c', message },
];

test('a leader sends entries and heartbeats to all members immediately', (t) => {
  const { outgoing, sent } = leader();
  outgoing.send(toBoth(append([1], 0, 0)));
  outgoing.send(toBoth({ type: 'heartbeat', term: 1, commitIndex: 0, context: 1 }));
  t.deepEqual(sent, [
    [0, 'b', 'entries 1 commit 0'],
    [0, 'c', 'entries 1 commit 0'],
    [0, 'b', 'heartbeat'],
    [0, 'c', 'heartbeat'],
  ]);
});

test('a new commit index is sent with the next entries, or on its own after a short delay', (t) => {
  const { outgoing, sent, move } = leader();
  outgoing.send(toBoth(append([], 1, 1)));
  move(1);
  outgoing.send([{ to: 'b', message: append([2], 1, 1) }]);
  move(10);
  t.deepEqual(sent, [
    [1, 'b', 'entries 2 commit 1'],
    [2, 'c', 'entries  commit 1'],
  ]);
});

test('a newer commit index replaces a pending one without extending the delay', (t) => {
  const { outgoing, sent, move } = leader();
  outgoing.send([{ to: 'c', message: append([], 1, 1) }]);
  move(1);
  outgoing.send([{ to: 'c', message: append([], 2, 2) }]);
  move(10);
  t.deepEqual(sent, [[2, 'c', 'entries  commit 2']]);
});

test('a member whose caller waits for a commit gets that commit index immediately, and only once', (t) => {
  const { outgoing, sent, move } = leader();
  outgoing.awaits('c', 2);
  outgoing.send([{ to: 'c', message: append([], 1, 1) }]);
  outgoing.send([{ to: 'c', message: append([], 2, 2) }]);
  outgoing.send([{ to: 'c', message: append([], 3, 3) }]);
  t.deepEqual(sent, [[0, 'c', 'entries  commit 2']]);
  move(10);
  t.deepEqual(sent.at(-1), [2, 'c', 'entries  commit 3']);
});

import test from 'ava';
import type { NodeId, RaftEntry, RaftMessage } from '#src/consensus/raft/types.ts';
import { COMMIT_HOLD_MS, RaftMessageSender } from '#src/consensus/replica/consensus/outgoing.ts';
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
  return {
    type: 'append',
    term: 1,
    prevIndex,
    prevTerm: 1,
    entries,
    commitIndex,
    generation: 1,
    commitOnly: entries.length === 0,
  };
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
    [COMMIT_HOLD_MS, 'c', 'entries  commit 1'],
  ]);
});

test('a newer commit index replaces a pending one without extending the delay', (t) => {
  const { outgoing, sent, move } = leader();
  outgoing.send([{ to: 'c', message: append([], 1, 1) }]);
  move(1);
  outgoing.send([{ to: 'c', message: append([], 2, 2) }]);
  move(10);
  t.deepEqual(sent, [[COMMIT_HOLD_MS, 'c', 'entries  commit 2']]);
});

test('a member whose caller waits for a commit gets that commit index immediately, and only once', (t) => {
  const { outgoing, sent, move } = leader();
  outgoing.awaits('c', 2);
  outgoing.send([{ to: 'c', message: append([], 1, 1) }]);
  outgoing.send([{ to: 'c', message: append([], 2, 2) }]);
  outgoing.send([{ to: 'c', message: append([], 3, 3) }]);
  t.deepEqual(sent, [[0, 'c', 'entries  commit 2']]);
  move(10);
  t.deepEqual(sent.at(-1), [COMMIT_HOLD_MS, 'c', 'entries  commit 3']);
});

test("a member's earlier write is not delayed by its later one", (t) => {
  const { outgoing, sent } = leader();
  outgoing.awaits('c', 1);
  outgoing.awaits('c', 2);
  outgoing.send([{ to: 'c', message: append([], 2, 1) }]);
  outgoing.send([{ to: 'c', message: append([], 2, 2) }]);
  t.deepEqual(sent, [
    [0, 'c', 'entries  commit 1'],
    [0, 'c', 'entries  commit 2'],
  ]);
});

test('a member that reads gets the held commit index together with its read index', (t) => {
  const { outgoing, sent } = leader();
  outgoing.send(toBoth(append([], 1, 1)));
  outgoing.send([{ to: 'c', message: { type: 'readIndexReply', term: 1, id: 1, index: 1 } }]);
  t.deepEqual(sent, [
    [0, 'c', 'readIndexReply'],
    [0, 'c', 'entries  commit 1'],
  ]);
});

test('a probe is sent immediately, so that no commit index can replace it', (t) => {
  const { outgoing, sent } = leader();
  const probe: RaftMessage = { type: 'append', term: 1, prevIndex: 2, prevTerm: 1, entries: [], commitIndex: 1 };
  outgoing.send([{ to: 'c', message: probe }]);
  t.deepEqual(sent, [[0, 'c', 'entries  commit 1']]);
});

/** The watch of Raft messages, on frames that the test makes. */
import test from 'ava';
import { decodePeerFrame, encodeWireFrame, type PeerMessage } from '#src/consensus/wire/frames.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { SimTcpNetwork, type SimTcpSocket } from '#src/sim/connection.ts';
import { RaftMessageWatch } from '#src/sim/raft-messages.ts';
import { createPrng } from '#src/sim/random.ts';

const raftMessage = (id: number): PeerMessage => ['m', 'raft', { type: 'readIndex', term: 1, id }];

function watchLink() {
  const watch = new RaftMessageWatch(new SimTcpNetwork(createSimWorld(), createPrng(1)));
  const sender = { place: { name: 'n1' }, remote: { name: 'n2' } } as SimTcpSocket;
  const send = (...messages: PeerMessage[]): Uint8Array => {
    const frame = new Uint8Array(encodeWireFrame(messages));
    watch.sent(frame, sender);
    return frame;
  };
  return { watch, send, drop: (serial: number) => watch.drop(watch.find({ from: 'n1', to: 'n2', serial })!) };
}

test('dropping a Raft message leaves the rest of its frame', (t) => {
  const { watch, send, drop } = watchLink();
  const frame = send(['p', 7], raftMessage(1), ['m', 'other', 1], raftMessage(2), raftMessage(3));
  drop(2);
  t.deepEqual(decodePeerFrame(watch.arriving(frame)), [['p', 7], raftMessage(1), ['m', 'other', 1], raftMessage(3)]);
  t.deepEqual(watch.inFlight, []);
});

test('the list of messages is bounded, and a drop outlasts it', (t) => {
  const { watch, send, drop } = watchLink();
  const frame = send(raftMessage(0));
  drop(1);
  for (let id = 1; id < 1000; id += 1) send(raftMessage(id));
  t.is(watch.inFlight.length, 256);
  t.deepEqual(decodePeerFrame(watch.arriving(frame)), []);
});

/** Loads on thin links after which Kontiki's own retries kept the links full. */
import test from 'ava';
import { playTrial } from '../play.ts';

const SURGE = `load: { writesPerSecond: 5, valueBytes: 20000, timeout: 2s, changes: [{ at: 2s, for: 4s, writesPerSecond: 100 }] }`;

test.serial('whole nodes recover from a surge about as soon as their links have carried it', async (t) => {
  // The leader sends 7.6 MB to each of two followers at 1.25 MB a second, beside the usual load.
  const [run] = await playTrial(`tier: nodes\nnetwork: { bandwidth: 10Mbit }\n${SURGE}\nduration: 25s`);
  t.true(run!.values['recoveryMs']! < 16_000, JSON.stringify(run!.values));
  t.is(run!.values['elections'], 0);
});

test.serial('a follower does not forward a write again whose acknowledgement waits behind entries', async (t) => {
  const [run] = await playTrial(`network: { bandwidth: 3Mbit }\n${SURGE}\nduration: 100s`);
  t.true(run!.values['recoveryMs']! < 80_000, JSON.stringify(run!.values));
});

test.serial('a new leader does not repeat a large probe with every heartbeat', async (t) => {
  const [run] = await playTrial(`leader: n1
settings: { appendBytesMax: 1000000, electionMs: 3000, heartbeatMs: 50 }
network: { bandwidth: { n3: 4Mbit } }
load: { writesPerSecond: 5, valueBytes: 50000, via: n1 }
faults: [{ at: 0s, kill: n3, for: 4s }]
duration: 15s`);
  // It has missed 1 MB, and gains 0.25 MB a second.
  t.true(run!.samples['catchUpMs']![0]! < 4000, JSON.stringify(run!.samples['catchUpMs']));
  t.true(run!.values['bytesPerWrite']! < 140_000, JSON.stringify(run!.values));
});

test.serial("a read through a core's follower is answered although the round trip outlasts a retry", async (t) => {
  const [run] = await playTrial(`core: ./cores/paxos.ts
leader: n1
network: { links: [{ from: n2, to: n1, delay: 400ms }] }
load: { writesPerSecond: 0, readsPerSecond: 10, via: n2 }
duration: 5s`);
  t.is(run!.ending, 'measured', run!.why.join());
  t.true(run!.values['reads']! > 30, JSON.stringify(run!.values));
});

test.serial('a write that waits for a slow core is proposed again at ever longer intervals', async (t) => {
  const [near, far] = await playTrial(`core: ./cores/paxos.ts
leader: n1
load: { writesPerSecond: 10, readsPerSecond: 0, valueBytes: 10000, via: n2 }
duration: 20s
variants:
  - { name: near }
  - { name: far, network: { links: [{ from: n2, to: n1, delay: 1500ms }] } }`);
  // It is proposed after 0, 250 and 750 ms, and not six or seven times.
  const copies = far!.values['bytesPerWrite']! / near!.values['bytesPerWrite']!;
  t.true(copies < 3.5, String(copies));
});

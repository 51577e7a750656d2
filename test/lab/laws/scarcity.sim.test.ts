/** Finite links, disks and processors, and impatient clients, against arithmetic. */
import test from 'ava';
import { askTrial, assertNear, playTrial, readTrial } from '../play.ts';

const LARGE_WRITES = 'leader: n1\nload: { writers: 8, via: n1, valueBytes: 100000 }\nduration: 2s\nseeds: 1\n';

test.serial(
  'a leader sends each value to two followers through its one card, and a link of its own to each doubles that',
  async (t) => {
    const mean = await askTrial(
      t,
      `${LARGE_WRITES}measures: [writesPerSecond]
variants:
  - { name: card, network: { bandwidth: 100Mbit } }
  - { name: five members, members: 5, network: { bandwidth: 200Mbit } }
  - { name: links, network: { links: [{ between: [n1, n2], bandwidth: 100Mbit }, { between: [n1, n3], bandwidth: 100Mbit }] } }
  - { name: one line, places: { home: n1, far: n2 n3 }, network: { links: [{ between: [home, far], delay: 1ms, bandwidth: 100Mbit }] } }
  - { name: a core, core: ./cores/paxos.ts, network: { bandwidth: 100Mbit } }`,
    );
    assertNear(t, mean('writesPerSecond'), [62.5, 62.5, 125, 62.5, 62.5], 0.07);
  },
);

test.serial('whole nodes pay for their bytes too, and their API answers a write with the object', async (t) => {
  const mean = await askTrial(t, `${LARGE_WRITES}tier: nodes\nnetwork: { bandwidth: 100Mbit }\nmeasures: [goodput]`);
  assertNear(t, mean('goodput'), [125 / 3], 0.07);
});

test.serial('a follower with a thin card leaves the rest of the leader’s card to the other', async (t) => {
  const [run] = await playTrial(`${LARGE_WRITES}network: { bandwidth: { n3: 20Mbit, others: 100Mbit } }`);
  assertNear(t, [run!.values['writesPerSecond']!], [100], 0.07);
});

test.serial('a disk takes as many values as its bandwidth allows, for Kontiki and for a core', async (t) => {
  const mean = await askTrial(
    t,
    `${LARGE_WRITES}disk: { bandwidth: 10MB }\nvary: { core: [today, ./cores/raft.ts] }\nmeasures: [writesPerSecond]`,
  );
  assertNear(t, mean('writesPerSecond'), [100, 100], 0.07);
});

test.serial('random reads wait for a link as in an M/D/1 queue, whose length follows Little’s law', async (t) => {
  // An answer takes 10 ms. At a load of 0.5 and 0.8 it waits 0.5 and 2 times as long before that.
  const mean = await askTrial(
    t,
    `members: 1
network: { bandwidth: 8Mbit }
load: { reads: local, valueBytes: 9900 }
vary: { load.readsPerSecond: [50, 80] }
duration: 200s
seeds: 2
measures: [readMs, waitingRequests, queuedLinkBytes]`,
  );
  assertNear(t, mean('readMs'), [15, 30], 0.07);
  assertNear(t, mean('waitingRequests'), [0.75, 2.4], 0.07);
  assertNear(t, mean('queuedLinkBytes'), [7500, 24_000], 0.07);
});

const ONE_SERVER = 'leader: n1\nwork: { request: 10ms, message: 0us, kilobyte: 0us }\nseeds: 2\n';

test.serial('a surge leaves a backlog that drains at the spare capacity, and costs no leader', async (t) => {
  // 200 a second too many for 3 s, and then 50 a second to spare.
  const mean = await askTrial(
    t,
    `${ONE_SERVER}duration: 25s
load: { writesPerSecond: 50, via: n1, changes: [{ at: 2s, for: 3s, writesPerSecond: 300 }] }
measures: [recoveryMs, elections]`,
  );
  assertNear(t, mean('recoveryMs'), [12_000], 0.15);
  t.deepEqual(mean('elections'), [0]);
});

test.serial(
  'retries keep an overload alive after its cause, unless they have a budget or the queue is short',
  async (t) => {
    const mean = await askTrial(
      t,
      `${ONE_SERVER}duration: 30s
load: { writesPerSecond: 70, via: n1, timeout: 1s, retries: 2, changes: [{ at: 2s, for: 1s, writesPerSecond: 300 }] }
measures: [finalGoodput]
variants:
  - { name: storm }
  - { name: back-off, load: { backoff: 100ms } }
  - { name: budget, load: { retryBudget: 10% } }
  - { name: short queue, work: { queue: 50 } }
  - { name: no retries, load: { retries: 0 } }
  - { name: no surge, load: { changes: null } }`,
    );
    const [storm, backoff, ...recovered] = mean('finalGoodput');
    t.deepEqual([storm, backoff], [0, 0]);
    assertNear(t, recovered, [70, 70, 70, 70], 0.12);
  },
);

test.serial('in a storm every request is sent once and then for each retry, on whole nodes too', async (t) => {
  for (const tier of ['consensus', 'nodes']) {
    const [run] = await playTrial(
      `${ONE_SERVER}tier: ${tier}\nduration: 10s\nload: { writesPerSecond: 150, via: n1, timeout: 200ms, retries: 2 }`,
    );
    t.is(run!.ending, 'measured');
    t.is(run!.values['finalGoodput'], 0);
    const offered = run!.overTime!['sentPerSecond']!.slice(50);
    assertNear(t, [offered.reduce((sum, one) => sum + one) / offered.length], [450], 0.12);
  }
});

test.serial('whole nodes are founded before a short queue refuses anything', async (t) => {
  const [run] = await playTrial(`tier: nodes
leader: n1
work: { request: 30ms, queue: 1 }
load: { writesPerSecond: 40, via: n1 }
duration: 2s`);
  t.is(run!.ending, 'measured', run!.why.join());
  // The clients ask for more than the member can do, so only the bound keeps its queue short.
  t.true(run!.values['queuedRequests']! <= 1, JSON.stringify(run!.values));
});

const PLACES =
  'members: 5\nleader: n1\nplaces: { west: n1 n2, middle: n3 n4, east: n5 }\nnetwork: { betweenPlaces: 1ms }\n';

test('a place stands for its machines, which still reach each other when it is cut off', (t) => {
  const faultOf = (fault: string) => readTrial(`${PLACES}faults: [{ at: 1s, ${fault} }]`).world.faults[0];
  t.like(faultOf('power: west'), { victims: ['n1', 'n2'], staysDown: true });
  t.like(faultOf('isolate: west'), {
    kinds: ['split'],
    groups: [
      ['n1', 'n2'],
      ['n3', 'n4', 'n5'],
    ],
  });
  t.like(faultOf('cut: [west, east]'), {
    groups: [
      ['n3', 'n4', 'n5'],
      ['n1', 'n2', 'n3', 'n4'],
    ],
  });
  t.like(faultOf('split: [west east, middle]'), {
    groups: [
      ['n1', 'n2', 'n5'],
      ['n3', 'n4'],
    ],
  });
});

test('a bandwidth that could mean bits or bytes, or names no machine, is refused with the fix', (t) => {
  t.throws(() => readTrial('network: { bandwidth: 100Mbps }'), {
    message: /bandwidth: is '100Mbps'.*as 100Mbit or 50MB/,
  });
  t.throws(() => readTrial('network: { bandwidth: { n7: 1Mbit } }'), {
    message: /n7: is no machine or place; there are n1/,
  });
});

test.serial('long requests wait as in an M/D/1 queue, also where they are replicated', async (t) => {
  const mean = await askTrial(
    t,
    `leader: n1\nwork: { request: 10ms }\nload: { via: n1 }\nvary: { load.writesPerSecond: [0.5, 45, 72] }\nduration: 60s\nseeds: 2\nmeasures: [writeMs]`,
  );
  // With its messages, a write takes the member about 10.4 ms.
  const [alone = 0, ...loaded] = mean('writeMs');
  assertNear(
    t,
    loaded.map((ms) => ms - alone),
    [4.6, 16],
    0.25,
  );
});

test.serial("Kubernetes' rate limit lets a ReplicaSet create 30 Pods at once, and then 20 a second", async (t) => {
  const [run] = await playTrial(
    'tier: nodes\nmembers: 1\nsettings: { controllerQps: 20 }\npods: { replicas: 1, cpu: 10, starts: 1, burst: 100 }\nduration: 1s',
  );
  assertNear(t, run!.samples['burstMs']!, [3500], 0.1);
});

test.serial("a new image comes once to each node, over its place's line", async (t) => {
  const [run] = await playTrial(`tier: nodes
members: 1
agents: 2
settings: { imageMegabytes: 10 }
places: { cloud: n1 clients, edge: a1 a2 }
network: { links: [{ between: [cloud, edge], delay: 1ms, bandwidth: 20Mbit }] }
duration: 1s
setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      replicas: 4
      selector: { matchLabels: { app: web } }
      template: { metadata: { labels: { app: web } }, spec: { containers: [{ name: web, image: 'web:1' }] } }
story: [{ image: Deployment/web, to: 'web:2' }]`);
  assertNear(t, run!.samples['stepMs']!, [8000], 0.1);
});

test.serial("with Kubernetes' own podEvictionMs, the Pods of a lost node wait for it", async (t) => {
  const [run] = await playTrial(
    'tier: nodes\nagents: 2\nsettings: { podEvictionMs: 300000 }\nfaults: [{ at: 0s, power: a1 }]\nduration: 1s',
  );
  assertNear(t, run!.samples['replacedMs']!, [340_000], 0.05);
});

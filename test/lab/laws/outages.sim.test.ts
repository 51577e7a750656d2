/** Clients in an outage, the order of a queue, and Pods that take time, against arithmetic. */
import test from 'ava';
import { askTrial, assertNear, playTrial } from '../play.ts';

for (const tier of ['consensus', 'nodes'])
  test.serial(`while all members are down, a client tries as often as its back-off says (${tier})`, async (t) => {
    // Ten tries a second, or those at 0, 0.1, 0.3, 0.7, 1.5, 3.1 and 6.3 s.
    const runs = await playTrial(
      `tier: ${tier}
load: { writers: 20, think: 100ms, timeout: 1s, retries: 200 }
faults: [{ at: 0s, kill: all, for: 10s }]
duration: 10s
vary:
  load.backoff:
    fixed: { first: 100ms, max: 100ms, jitter: false }
    doubling: { first: 100ms, max: 10s, jitter: false }
seeds: 1
measures: [sentPerSecond]`,
    );
    t.deepEqual(
      runs.map(({ ending }) => ending),
      ['measured', 'measured'],
    );
    assertNear(
      t,
      runs.map(({ values }) => values['sentPerSecond']!),
      [200, 14],
      0.1,
    );
  });

test.serial('an overloaded member that takes the newest request first keeps its goodput', async (t) => {
  const mean = await askTrial(
    t,
    `leader: n1
work: { request: 10ms, message: 0us, kilobyte: 0us }
load: { writesPerSecond: 150, via: n1, timeout: 1s }
vary: { work.order: [fifo, lifo] }
duration: 20s
seeds: 1
measures: [finalGoodput]`,
  );
  const [fifo, lifo] = mean('finalGoodput');
  t.is(fifo, 0);
  assertNear(t, [lifo!], [100], 0.07);
});

test.serial('places without a distance are zones of one site', async (t) => {
  const [near] = await playTrial(
    'places: { a: n1 clients, b: n2, c: n3 }\nload: { writers: 1 }\nduration: 1s\nseeds: 1',
  );
  t.is(near!.ending, 'measured');
  t.true(Math.max(...near!.samples['writeMs']!) < 20);
});

const job = (command: string): string => `{ apiVersion: batch/v1, kind: Job, metadata: { name: batch },
      spec: { completions: 6, parallelism: 2, template: { spec: { restartPolicy: Never,
        containers: [{ name: work, image: busybox, command: ${command} }] } } } }`;

for (const [kind, head] of [
  ['with all checks', 'nodes: 2'],
  ['on whole nodes', 'tier: nodes'],
])
  test.serial(`a Job of three waves takes three times what its command sleeps (${kind})`, async (t) => {
    const [run] = await playTrial(
      `${head}\nstory:\n  - apply:\n      ${job("[sh, -c, 'sleep 10; sleep 1m']")}\nseeds: 1\nmeasures: [stepMs]`,
    );
    t.is(run!.ending, 'measured');
    assertNear(t, run!.samples['stepMs']!, [210_000], 0.03);
    t.like(run!.values, { createdPods: 6, mostPods: 2 });
  });

test.serial('a rollout that never gets ready keeps 8 of 10 Pods, and has 13', async (t) => {
  const [run] = await playTrial(`setup:
  - { apiVersion: apps/v1, kind: Deployment, metadata: { name: web }, spec: { replicas: 10, selector: { matchLabels: { app: web } },
      template: { metadata: { labels: { app: web } }, spec: { containers: [{ name: web, image: 'web:1' }] } } } }
neverReady: ['web:2']
story: [{ image: Deployment/web, to: 'web:2' }, { undo: Deployment/web }]
seeds: 1
measures: [fewestReadyPods, mostPods, createdPods]`);
  t.like(run!.values, { fewestReadyPods: 8, mostPods: 13, createdPods: 7 });
});

const ONE_SERVER = 'leader: n1\nwork: { request: 10ms, message: 0us, kilobyte: 0us }\nseeds: 1\nduration: 20s\n';

for (const tier of ['consensus', 'nodes'])
  test.serial(`a paused member does no work, and a killed one loses its backlog (${tier})`, async (t) => {
    // A surge leaves 2 s of work at 3 s. Half of the capacity is spare, so a second of work takes two to drain.
    const runs = await playTrial(`${ONE_SERVER}tier: ${tier}
load: { writesPerSecond: 50, via: n2, timeout: 20s, changes: [{ at: 2s, for: 1s, writesPerSecond: 300 }] }
variants:
  - { name: pause, faults: [{ at: 3s, pause: n2, for: 4s }] }
  - { name: kill, faults: [{ at: 3s, kill: n2, for: 100ms }] }
measures: [recoveryMs]`);
    const [paused, killed] = runs.map(({ values, samples }) => values['recoveryMs'] ?? samples['recoveryMs']![0]!);
    assertNear(t, [paused!], [8000], 0.25);
    // Through the API, the clients take their 2 s of lost requests to the next member. To drain them in place takes 4 s.
    t.true(killed! < (tier === 'nodes' ? 3000 : 1500), `${killed} ms`);
  });

test.serial('requests with exponential costs wait as in an M/M/1 queue', async (t) => {
  const mean = await askTrial(
    t,
    `members: 1
work: { request: { exponential: 10ms }, message: 0us, kilobyte: 0us }
load: { reads: local }
vary: { load.readsPerSecond: [50, 70] }
duration: 300s
seeds: 1
measures: [readMs]`,
  );
  assertNear(t, mean('readMs'), [20, 33.3], 0.1);
});

test.serial('a story does not wait for the sleep of a Job that its deadline has ended', async (t) => {
  const late = job("[sleep, '3600']").replace('completions: 6', 'activeDeadlineSeconds: 20');
  const [run] = await playTrial(`nodes: 2\nstory:\n  - apply:\n      ${late}\nseeds: 1\nmeasures: [stepMs]`);
  t.is(run!.ending, 'measured', run!.why.join());
  t.is(run!.values['unfinishedSteps'], 0);
  t.true(run!.virtualMs < 120_000, `${run!.virtualMs} ms`);
});

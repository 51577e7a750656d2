/**
 * Tests replicas on a machine so overloaded that every event-loop turn is late. They may be slow, but everything must
 * still work.
 */
import test from 'ava';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { Cluster, put } from './cluster.ts';

async function loaded(lateMs: number, mutations: ReplicaPlantedBug[] = []): Promise<Cluster> {
  const cluster = await new Cluster({ seed: 3, mutations }).up();
  await cluster.leader();
  for (const { clock } of cluster.members.values()) clock.load(() => lateMs);
  await cluster.run(1000);
  return cluster;
}

for (const lateMs of [5, 15, 25, 50]) {
  test(`with every event ${lateMs} ms late, the leader is stable, a crashed leader is replaced and a lost quorum is detected`, async (t) => {
    const cluster = await loaded(lateMs);
    const { id, replica } = await cluster.leader();
    const { term } = replica.members.status();
    await cluster.run(5000);
    t.is(replica.members.status().term, term);
    cluster.crash(id);
    await cluster.until(() => [...cluster.members.values()].some((one) => one.replica.raft.role === 'leader'), 3000);
    const next = await cluster.leader();
    await cluster.settle(next.replica.writes.propose([put('a')], { deadlineMs: 3000 }));
    cluster.crash([...cluster.members.keys()].find((other) => other !== next.id)!);
    // Allows for two election timeouts, stretched by slow syncs and running at half speed.
    await t.notThrowsAsync(cluster.until(() => next.replica.raft.role !== 'leader', 5000));
  });
}

test('with the planted bug late-timers-wait-for-ever, no leader is elected under load', async (t) => {
  const cluster = await loaded(25, ['late-timers-wait-for-ever']);
  cluster.crash((await cluster.leader()).id);
  await cluster.run(20_000);
  t.true([...cluster.members.values()].every(({ replica }) => replica.raft.role !== 'leader'));
});

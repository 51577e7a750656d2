/**
 * Tests the Raft rule `completes` (a voter sends a candidate the entries that it lacks) in real replicas, when those
 * entries arrive during a snapshot install.
 */
import test from 'ava';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { Cluster, put, type Member } from './cluster.ts';

const WAIT = { deadlineMs: 5000 };

const hasSaved = ({ log }: Member): boolean => log.lines.some(({ message }) => message === 'snapshot saved');

/**
 * Crashes the leader after it has sent its snapshot, while the other voter's log reaches further back. Returns the
 * receiver's fatal error, if any.
 */
async function endOfReceiver(mutations: ReplicaPlantedBug[]): Promise<string | undefined> {
  const settings = { snapshotEntries: 150, trailingEntries: 45 };
  const cluster = await new Cluster({ seed: 4, settings, mutations, rules: { completes: () => true } }).up();
  const first = await cluster.leader();
  // Members take their snapshots at different times. With this seed n3 is the first.
  if (first.id !== 'n3') await cluster.settle(first.replica.members.transferLeadership('n3'));
  const leader = await cluster.leader();
  const [, behind] = (await cluster.followers()) as [Member, Member];
  cluster.crash(behind.id);
  await cluster.run(3000);
  for (let i = 0; !hasSaved(leader); i += 1) {
    await cluster.settle(leader.replica.writes.propose([put(`key-${i}`)], WAIT));
    await cluster.run(5);
  }
  const receiver = await cluster.start(behind.id);
  receiver.disk.faults.syncDelayMs = 50;
  await cluster.until(() => cluster.network.streams.length > 0);
  await cluster.run(95);
  cluster.crash(leader.id);
  await cluster.run(3000);
  return receiver.fatal?.message;
}

test('a Raft member that is installing a snapshot ignores the missing log entries that a voter sends it', async (t) => {
  t.is(await endOfReceiver([]), undefined);
  t.not(await endOfReceiver(['missing-during-snapshot']), undefined);
});

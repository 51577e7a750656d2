/**
 * A voter that is being removed keeps voting until the removal is committed (Raft §6). Until then its links must be
 * accepted, and the operator must not be told to switch it off.
 */
import test from 'ava';
import { Stage } from './stage.ts';

/**
 * Starts two voters and stops at the point where the leader has logged the other's removal, which the other has not yet
 * acknowledged.
 */
async function leaving(seed: number): Promise<{ stage: Stage; leader: string; other: string }> {
  const stage = new Stage({ seed, nodes: 2 });
  await stage.cluster.up();
  const leader = stage.leader?.name ?? '';
  const [other = ''] = stage.followers;
  stage.ask(leader, 'remove', other, { force: true }).catch(() => undefined);
  const { process } = stage.cluster.node(leader);
  // This state lasts only a moment, so it is checked after every event.
  const isLeaving = await stage.cluster.until(() => {
    const raft = process?.node.inspect()?.raft;
    return raft?.configuration.votersOutgoing.length === 2 && raft.log.persistedIndex >= raft.log.configurationIndex;
  }, 20_000);
  if (!isLeaving) throw new Error(`${other} does not leave`);
  return { stage, leader, other };
}

test('if the leader of two voters crashes while it removes the second voter, they reconnect and finish the removal', async (t) => {
  const { stage, leader } = await leaving(8);
  stage.cluster.crash(leader, 'process');
  await stage.pass(100);
  stage.cluster.start(leader);
  await stage.until('removed', () => stage.members === leader && stage.leader?.replica.leaving.length === 0);
  t.deepEqual(stage.cluster.violations, []);
});

test('if the link between two voters breaks while the follower is being removed, the follower is not reported as removed and can reconnect', async (t) => {
  const { stage, leader, other } = await leaving(9);
  stage.isolate(other);
  const again = await stage.ask(leader, 'remove', other);
  t.is(again.status, 503);
  t.regex(again.message, new RegExp(`^${other} is being removed, and is needed until the others have agreed on it`));
  await stage.pass(2000);
  const without = await stage.ask(leader, 'demote', leader);
  t.regex(
    without.message,
    new RegExp(`\\(${leader}\\) have to reach each other; ${other} votes too, until its removal`),
  );
  stage.cluster.network.healAll();
  await stage.until('removed', () => stage.members === leader && stage.leader?.replica.leaving.length === 0);
  // Waits for the links to the removed node to close.
  await stage.pass(1000);
  t.regex((await stage.ask(leader, 'remove', other)).message, /was removed; its node can rejoin/);
  t.deepEqual(stage.cluster.violations, []);
});

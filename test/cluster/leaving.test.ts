/** A voter that is removed votes until that is committed (Raft §6): it must be let in, and nobody may be told to switch it off. */
import test from 'ava';
import { Stage } from './stage.ts';

/** Two voters; the leader has written that the other leaves, and the other has not agreed. */
async function leaving(seed: number): Promise<{ stage: Stage; leader: string; other: string }> {
  const stage = new Stage({ seed, nodes: 2 });
  await stage.cluster.up();
  const leader = stage.leader?.name ?? '';
  const [other = ''] = stage.followers;
  stage.ask(leader, 'remove', other, { force: true }).catch(() => undefined);
  const { process } = stage.cluster.node(leader);
  // It is so for a moment only: looked at after every event.
  const isLeaving = await stage.cluster.until(() => {
    const raft = process?.node.inspect()?.raft;
    return raft?.configuration.votersOutgoing.length === 2 && raft.log.persistedIndex >= raft.log.configurationIndex;
  }, 20_000);
  if (!isLeaving) throw new Error(`${other} does not leave`);
  return { stage, leader, other };
}

test('the leader dies while the other of two voters is being removed: both find each other again', async (t) => {
  const { stage, leader } = await leaving(8);
  stage.cluster.crash(leader, 'process');
  await stage.pass(100);
  stage.cluster.start(leader);
  await stage.until('removed', () => stage.members === leader && stage.leader?.replica.leaving.length === 0);
  t.deepEqual(stage.cluster.violations, []);
});

test('the link breaks while the other of two voters is being removed: it is not called removed, and comes in again', async (t) => {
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
  // The links to it are about to close.
  await stage.pass(1000);
  t.regex((await stage.ask(leader, 'remove', other)).message, /was removed; its node can rejoin/);
  t.deepEqual(stage.cluster.violations, []);
});

/**
 * Drills (scripted checks of a fault-free Raft group) for operator actions: leadership transfers, graceful stops,
 * membership changes and command version changes.
 */
import { VOTERS_MAX } from '#src/consensus/raft/configuration.ts';
import { simRaftNodeAddress } from '../group.ts';
import { drillDeadlineMs, DRILL_RESPONSE_MS_MAX, type ConsensusDrillDriver } from './operator.ts';

const DRILL_REASON = 'a drill';

/** A wait that is long enough for a new member to start and to receive a snapshot. */
const CATCH_UP_MS = 8000;

/**
 * Checks that the chosen voter becomes leader immediately, that no write fails meanwhile, and that both members notify
 * their controllers.
 */
export async function drillLeadershipTransfer(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader, followers } = operator;
  if (followers.length === 0) {
    await operator.refused(leader, 'REPLICA_NO_SUCCESSOR', ({ members }) => members.transferLeadership());
    return;
  }
  const heir = operator.pick(followers);
  await operator.refused(heir, 'REPLICA_NOT_LEADER', ({ members }) => members.transferLeadership());
  await operator.refused(leader, 'REPLICA_NO_SUCCESSOR', ({ members }) => members.transferLeadership('nobody'));
  const told: string[] = [];
  const ends = operator.members.map((id) =>
    operator.replica(id).members.onLeadership((term) => told.push(`${id} ${term}`)),
  );
  const term = operator.replica(leader).raft.currentTerm;
  const to = operator.prng.chance(0.5) ? heir : undefined;
  const writing = operator.begin(operator.pick(operator.members), ({ writes }) =>
    writes.propose([operator.put('drill/any')], { deadlineMs: drillDeadlineMs }),
  );
  const next = await operator.call(leader, 'a transfer', ({ members }) => members.transferLeadership(to));
  await group.settled('a write during a transfer', writing, DRILL_RESPONSE_MS_MAX);
  await operator.write(next);
  for (const end of ends) end();
  operator.expect(
    next === operator.leader && next === (to ?? next),
    `a transfer to ${to} answers ${next}, and ${operator.leader} leads`,
  );
  const wanted = [`${leader} ${term}`, `${leader} undefined`, `${next} ${term + 1}`];
  operator.expect(told.join() === wanted.join(), `a transfer is announced as ${told.join()}, not as ${wanted.join()}`);
}

/**
 * Checks that after a graceful stop another member leads, and that the stopped member rejects every call and leaves
 * none pending.
 */
export async function drillGracefulStop(operator: ConsensusDrillDriver): Promise<void> {
  const { group, voters } = operator;
  const id = operator.prng.chance(0.7) ? operator.leader : operator.pick(operator.members);
  const { revision } = operator.replica(id).store;
  const future = { type: 'atLeast', revision: revision + 1000 } as const;
  const waiting = operator.begin(id, ({ reads }) => reads.confirm(future, { deadlineMs: drillDeadlineMs }));
  await operator.call(id, 'a clean stop', (replica) => replica.stop({ transfer: true }));
  const { role } = operator.replica(id).members.status();
  operator.expect(
    role === 'stopped' && (voters.length === 1 || operator.leader !== id),
    `${id} has stopped without a successor`,
  );
  await operator.refused(id, 'REPLICA_STOPPED', () => waiting);
  await operator.refused(id, 'REPLICA_STOPPED', ({ writes }) =>
    writes.propose([operator.put('drill/lost')], { deadlineMs: drillDeadlineMs }),
  );
  await operator.refused(id, 'REPLICA_STOPPED', ({ reads }) =>
    reads.confirm({ type: 'any' }, { deadlineMs: drillDeadlineMs }),
  );
  group.crash(id, 'process');
  if (voters.length > 2) await operator.write(operator.leader);
  group.start(id);
  await operator.level(CATCH_UP_MS);
}

/**
 * Checks that a node can join, become a voter and leave. Each change must be in effect when it is reported as done, and
 * invalid changes, such as an eighth voter, must be rejected.
 */
export async function drillMembershipChange(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader } = operator;
  const id = `n${group.nodes.size + 1}`;
  const { members } = operator.replica(leader);
  const change = async (what: string, call: () => Promise<void>, wanted: string): Promise<void> => {
    await operator.call(leader, what, call, CATCH_UP_MS);
    const { voters, learners, votersOutgoing, removed } = members.status();
    const lists = Object.entries({ voters, learners, votersOutgoing, removed });
    const found = lists.flatMap(([name, ids]) => (ids.includes(id) ? [name] : [])).join();
    operator.expect(found === wanted, `after ${what} ${id} is among the ${found}, not the ${wanted}`);
  };
  const addressAtLeader = (): string | undefined =>
    group.network
      .place(leader)
      .peers!.states()
      .find(({ name }) => name === id)?.address;
  const node = group.add(id, false);
  await operator.refused(leader, 'REPLICA_NOT_A_LEARNER', () => members.promote(id, { deadlineMs: drillDeadlineMs }));
  await change('its addition', () => members.addLearner(id, simRaftNodeAddress(id), DRILL_REASON), 'learners');
  operator.expect(members.status().reason === DRILL_REASON, 'the reason of a change is not kept');
  await operator.refused(leader, 'REPLICA_LEARNER_BEHIND', () =>
    members.promote(id, { deadlineMs: DRILL_RESPONSE_MS_MAX / 2 }),
  );
  group.start(id);
  const remove = async (): Promise<void> => {
    await change('its removal', () => members.remove(id), 'removed');
    await group.demand(
      `the wire still has the address of ${id}`,
      DRILL_RESPONSE_MS_MAX,
      () => addressAtLeader() === undefined,
    );
    group.crash(id, 'process');
    Object.assign(node, { retired: true, raft: undefined });
  };
  if (members.status().voters.length >= VOTERS_MAX) {
    const promote = (): Promise<void> => members.promote(id, { deadlineMs: drillDeadlineMs });
    await operator.refused(leader, 'RAFT_BAD_CHANGE', promote, CATCH_UP_MS);
    return remove();
  }
  await change('its promotion', () => members.promote(id, { deadlineMs: drillDeadlineMs }), 'voters');
  await change('a second promotion', () => members.promote(id, { deadlineMs: drillDeadlineMs }), 'voters');
  await operator.level(CATCH_UP_MS);
  await operator.refused(id, 'REPLICA_NOT_LEADER', (replica) => replica.members.demote(id));
  await change('a new address', () => members.setAddress(id, `${id}:2`), 'voters');
  operator.expect(addressAtLeader() === `${id}:2`, `the wire is not given the new address of ${id}`);
  const demoting = change('its demotion', () => members.demote(id), 'learners');
  const second = operator.begin(leader, () => members.remove(id));
  await demoting;
  await operator.refused(leader, 'REPLICA_CHANGE_IN_FLIGHT', () => second);
  await remove();
}

const LEASES_EXPIRE_MS_MAX = 10_000;

/**
 * Checks that a lowered command version stays lowered and rejects commands that need a higher one, until it is raised
 * again.
 */
export async function drillCommandVersionChange(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader } = operator;
  const { store, members } = operator.replica(leader);
  const { max } = store.commands;
  await operator.call(leader, 'a raise of the command version', () => members.changeCommandVersion(max));
  await operator.refused(leader, 'REPLICA_VERSION', () => members.changeCommandVersion(max + 1));
  // The first version has no leases. A lock's lease may outlive its client, since each election renews it.
  await group.demand("the expiry of the clients' leases", LEASES_EXPIRE_MS_MAX, () => store.leases.size === 0);
  await operator.call(leader, 'a return to the first command version', () => members.changeCommandVersion(1));
  await group.pass(3 * DRILL_RESPONSE_MS_MAX);
  const id = operator.pick(operator.members);
  const operations = [{ type: 'keepAlive', lease: 'drill' } as const];
  await operator.refused(id, 'REPLICA_VERSION', ({ writes }) =>
    writes.propose([{ conditions: [], operations }], { deadlineMs: drillDeadlineMs }),
  );
  await operator.write(id);
  await operator.call(leader, 'a raise of the command version', () => members.changeCommandVersion(max));
  operator.expect(
    store.commandVersion === max,
    `the command version is ${store.commandVersion} after its raise to ${max}`,
  );
}

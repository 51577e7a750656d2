/**
 * Drills (scripted checks of a fault-free Raft group) for client calls: writes, reads at every consistency level, and
 * the limits on both.
 */
import { isKontikiError } from '#src/base/errors.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { RAFT_CHANNEL } from '#src/consensus/replica/consensus/outgoing.ts';
import * as limits from '#src/consensus/replica/settings.ts';
import { RAFT_PROPOSE_RPC } from '#src/consensus/replica/writes/leader-batch.ts';
import { encodeTransactions } from '#src/consensus/store/codec.ts';
import { linksInBothDirections, RaftGroupNetworkFaults } from '../network-faults.ts';
import { drillDeadlineMs, DRILL_RESPONSE_MS_MAX, type ConsensusDrillDriver } from './operator.ts';

const SHORT_DEADLINE_MS = 300;
/** How long after its deadline a response may still arrive. */
const LATE_MS = 100;
/** The longest sleep of a leaderless member, which notices a new call's deadline only when it next wakes. */
const SLEEP_MS_MAX = 1000;
/** The number of internal writes that a former leader may still have pending: compaction floors and lease expiries. */
const OWN_CALLS_MAX = 2;
const LEASE_TTL_MS = 1000;
/** A wait that is long enough for an election, and for a member's wait for a leader to time out. */
const ELECTION_MS_MAX = 7000;

/** Checks that many concurrent calls each get their own result, and that any member can read the writes. */
export async function drillConcurrentCalls(operator: ConsensusDrillDriver): Promise<void> {
  const { group, members } = operator;
  const writer = operator.pick(members);
  const reader = operator.pick(members);
  const revision = Math.max(...members.map((id) => operator.replica(id).store.revision)) + 1;
  const waiting = operator.begin(
    reader,
    async ({ reads }) => (await reads.confirm({ type: 'atLeast', revision }, { deadlineMs: drillDeadlineMs })).revision,
  );
  const calls = Array.from({ length: operator.pick([1, 5, 40]) }, (_, call) =>
    Array.from({ length: 1 + (call % 3) }, (__, at) => `drill/${call}/${at}`),
  );
  const answers = await operator.call(writer, 'a burst of writes', ({ writes }) =>
    Promise.all(
      calls.map((keys) =>
        writes.propose(
          keys.map((key) => operator.put(key)),
          { deadlineMs: drillDeadlineMs },
        ),
      ),
    ),
  );
  const view = await operator.call(reader, 'a read', ({ reads }) =>
    reads.confirm({ type: 'linearizable' }, { deadlineMs: drillDeadlineMs }),
  );
  const told = answers.flat().map((result) => (result.ok ? result.revisions[0] : 0));
  const stored = calls.flat().map((key) => view.get(key)?.modRevision);
  operator.expect(
    told.join() === stored.join(),
    `${writer} answered the revisions ${told.join()}, and ${reader} reads ${stored.join()}`,
  );
  const reached = await group.settled('a read that waits for a revision', waiting, DRILL_RESPONSE_MS_MAX);
  operator.expect(reached >= revision, `a read that waits for revision ${revision} gets ${reached}`);
  for (const freshness of [{ type: 'any' }, { type: 'atLeast', revision: view.revision }] as const)
    await operator.call(
      reader,
      'a read of the local state',
      ({ reads }) => reads.confirm(freshness, { deadlineMs: drillDeadlineMs }),
      1,
    );
  const future = { type: 'atLeast', revision: view.revision + 1000 } as const;
  await operator.refused(
    reader,
    'REPLICA_FUTURE_REVISION',
    ({ reads }) => reads.confirm(future, { deadlineMs: SHORT_DEADLINE_MS }),
    SHORT_DEADLINE_MS + LATE_MS,
  );
  const ageMs = operator.replica(reader).reads.ageMs();
  operator.expect(
    ageMs !== undefined && ageMs < 2 * DRILL_RESPONSE_MS_MAX,
    `${reader} calls its state ${ageMs} ms old`,
  );
}

/** Checks that a lease that is not renewed expires soon after its TTL, and not before. */
export async function drillLeaseExpiry(operator: ConsensusDrillDriver): Promise<void> {
  const { group } = operator;
  const { store } = operator.replica(operator.leader);
  if (store.commandVersion < 2) return;
  const grant: Transaction = {
    conditions: [],
    operations: [{ type: 'grantLease', lease: 'drill', ttlMs: LEASE_TTL_MS }],
  };
  const beganMs = group.world.nowMs();
  await operator.write(operator.pick(operator.members), grant);
  // A follower can apply the grant, and answer, before the leader has applied it.
  await group.demand('the leader lacks a granted lease', DRILL_RESPONSE_MS_MAX, () => store.leases.size > 0);
  await group.demand(
    'a lease has not run out',
    LEASE_TTL_MS + 2 * DRILL_RESPONSE_MS_MAX,
    () => store.leases.size === 0,
  );
  const lastedMs = group.world.nowMs() - beganMs;
  operator.expect(lastedMs >= 0.99 * LEASE_TTL_MS, `a lease of ${LEASE_TTL_MS} ms ends after ${lastedMs} ms`);
}

/** Checks that oversized or malformed input is rejected and that the member keeps working. */
export async function drillBadInput(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader } = operator;
  const id = operator.pick(operator.members);
  const empty = Array.from({ length: limits.BATCH_ITEM_TRANSACTIONS_MAX + 1 }, () => ({
    conditions: [],
    operations: [],
  }));
  for (const transactions of [empty, [operator.put('drill/large', limits.PROPOSAL_BYTES_MAX)]])
    await operator.refused(id, 'REPLICA_TOO_LARGE', ({ writes }) =>
      writes.propose(transactions, { deadlineMs: drillDeadlineMs }),
    );
  const peersOf = (node: string) => group.network.place(node).peers!;
  const proposal = operator.pick([null, { items: [1] }, { items: [new Uint8Array()] }, { items: [Uint8Array.of(9)] }]);
  await operator.refused(id, 'REPLICA_MESSAGE', () =>
    peersOf(id).request(leader, RAFT_PROPOSE_RPC, proposal, { timeoutMs: drillDeadlineMs }),
  );
  const message = operator.pick([null, 'vote', { type: 'toString' }, { type: 'timeoutNow', term: -1 }]);
  await operator.refused(id, 'REPLICA_MESSAGE', async () =>
    peersOf(id).receive({ from: leader, to: id, channel: RAFT_CHANNEL, message }),
  );
  await operator.write(id);
}

/** Isolates a voter until it has no leader. Returns its id and a function that heals the cut. */
async function cutOff(operator: ConsensusDrillDriver): Promise<{ id: string; heal: () => void }> {
  const { group } = operator;
  const id = operator.pick(operator.voters);
  const heal = new RaftGroupNetworkFaults(group).cut(
    linksInBothDirections(
      [id],
      operator.members.filter((other) => other !== id),
    ),
  );
  const isReplaced = (): boolean => operator.replica(id).raft.leader === undefined && group.leader() !== undefined;
  await group.demand(`${id} is cut off and still has a leader, or the others have none`, ELECTION_MS_MAX, isReplaced);
  return { id, heal };
}

/**
 * Checks that a member without a quorum fails calls long before their deadline, serves stale reads, and does not
 * disrupt the group when it returns.
 */
export async function drillIsolatedMember(operator: ConsensusDrillDriver): Promise<void> {
  if (operator.voters.length < 3) return;
  const { group } = operator;
  const { id, heal } = await cutOff(operator);
  const beganMs = group.world.nowMs();
  const lost = operator.put('drill/lost');
  const revision = await operator.write(operator.leader, undefined, 2 * DRILL_RESPONSE_MS_MAX);
  const waiting = operator.begin(id, ({ reads }) =>
    reads.confirm({ type: 'atLeast', revision }, { deadlineMs: 3 * drillDeadlineMs }),
  );
  await operator.refused(
    id,
    'REPLICA_NO_LEADER',
    ({ writes }) => writes.propose([lost], { deadlineMs: drillDeadlineMs }),
    ELECTION_MS_MAX,
  );
  await operator.refused(
    id,
    'REPLICA_NO_LEADER',
    ({ reads }) => reads.confirm({ type: 'linearizable' }, { deadlineMs: drillDeadlineMs }),
    2 * DRILL_RESPONSE_MS_MAX,
  );
  await operator.call(
    id,
    'a read of the local state',
    ({ reads }) => reads.confirm({ type: 'any' }, { deadlineMs: drillDeadlineMs }),
    1,
  );
  const ageMs = operator.replica(id).reads.ageMs() ?? 0;
  const cutMs = group.world.nowMs() - beganMs;
  operator.expect(ageMs >= 0.99 * cutMs, `${id} is cut off for ${cutMs} ms, and calls its state ${ageMs} ms old`);
  const { raft } = operator.replica(operator.leader);
  const term = raft.currentTerm;
  heal();
  await group.settled(`a read that waited at ${id} while it was cut off`, waiting, ELECTION_MS_MAX);
  await operator.level(ELECTION_MS_MAX);
  operator.expect(raft.currentTerm === term, `the return of ${id} causes an election`);
  operator.expect(operator.replica(id).store.get('drill/lost') === undefined, 'a write that was refused has happened');
}

/**
 * Checks that the calls queued at a member are bounded, and that small writes are accepted while large ones fill the
 * queue.
 */
export async function drillOverload(operator: ConsensusDrillDriver): Promise<void> {
  if (operator.voters.length < 3) return;
  const { id, heal } = await cutOff(operator);
  const kind = operator.pick(['bytes', 'bytes', 'writes', 'reads']);
  const small = encodeTransactions([operator.put('drill/lost')]);
  const large = encodeTransactions([operator.put('drill/lost', limits.RAFT_ENTRY_BYTES_MAX)]);
  const wanted = {
    bytes: limits.PROPOSAL_QUEUE_BYTES_MAX / limits.RAFT_ENTRY_BYTES_MAX + 1,
    writes: limits.PROPOSAL_QUEUE_CALLS_MAX,
    reads: limits.PENDING_READS_MAX,
  }[kind]!;
  const ends = await operator.call(
    id,
    'a flood of calls',
    ({ writes, reads }) => {
      const options = { deadlineMs: 1 };
      const callOf = (at: number): Promise<unknown> =>
        kind === 'reads'
          ? reads.confirm({ type: 'linearizable' }, options)
          : writes.proposeEncoded(kind === 'bytes' && at < wanted ? large : small, 1, options);
      return Promise.allSettled(Array.from({ length: wanted + 1 }, (_, at) => callOf(at)));
    },
    SLEEP_MS_MAX + LATE_MS,
  );
  const taken = ends.filter(
    (end) => end.status === 'rejected' && isKontikiError(end.reason, 'REPLICA_NO_LEADER'),
  ).length;
  const isRight = taken <= wanted && taken >= wanted - (kind === 'writes' ? OWN_CALLS_MAX : 0);
  operator.expect(isRight, `${id} lets ${taken} calls wait, and its limit of ${kind} allows ${wanted}`);
  heal();
  await operator.level(ELECTION_MS_MAX);
  await operator.write(id);
}

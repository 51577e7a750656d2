/**
 * Drills (scripted checks of a fault-free Raft group) for automatic behaviour: idling, compacting history, surviving a
 * full disk, and replacing a corrupted state.
 */
import { RAFT_ENTRY_BYTES_MAX } from '#src/consensus/replica/settings.ts';
import { DEFAULT_REPLICA_SETTINGS, RETENTION_SAMPLE_INTERVAL_MS } from '#src/consensus/replica/settings.ts';
import { decodeTextValue } from '../clients.ts';
import { RaftGroupNetworkFaults } from '../network-faults.ts';
import { drillDeadlineMs, DRILL_RESPONSE_MS_MAX, type ConsensusDrillDriver } from './operator.ts';

const IDLE_MS = 3000;
/** The message budget per heartbeat: the heartbeat and its reply, and as many again for checkpoints and compactions. */
const MESSAGES_PER_HEARTBEAT = 4;
const RECOVERY_MS = 10_000;

const settingsOf = ({ group }: ConsensusDrillDriver): typeof DEFAULT_REPLICA_SETTINGS => ({
  ...DEFAULT_REPLICA_SETTINGS,
  ...group.knobs.replica,
});

/**
 * Checks that an idle group keeps its leader, sends few messages and logs no warnings, and that all members report the
 * same status.
 */
export async function drillIdleGroup(operator: ConsensusDrillDriver): Promise<void> {
  const { group, members, leader } = operator;
  const before = { status: operator.replica(leader).members.status(), sent: group.network.delivered };
  await group.pass(IDLE_MS);
  const sent = group.network.delivered - before.sent;
  const sentMax = (MESSAGES_PER_HEARTBEAT * (members.length - 1) * IDLE_MS) / settingsOf(operator).heartbeatMs;
  operator.expect(sent <= sentMax, `an idle group sends ${sent} messages in ${IDLE_MS} ms`);
  await operator.level(DRILL_RESPONSE_MS_MAX);
  const { learners, voters, term } = before.status;
  for (const id of members) {
    const status = operator.replica(id).members.status();
    const role = id === leader ? 'leader' : learners.includes(id) ? 'learner' : 'follower';
    const found = [
      status.role,
      status.term,
      status.leader,
      status.voters,
      status.leaving,
      status.hindered,
      status.diverged,
    ];
    const isRight = found.join() === [role, term, leader, voters, [], undefined, false].join();
    operator.expect(
      isRight && (status.confirmedAgoMs ?? Infinity) < 2 * DRILL_RESPONSE_MS_MAX,
      `in an idle group ${id} reports ${JSON.stringify(status)}`,
    );
    const { log, clock } = group.nodes.get(id)!.process!;
    const sinceMs = clock.monotonicMs() - IDLE_MS / 2;
    const warning = log.lines.find(({ level, atMs }) => atMs > sinceMs && (level === 'warn' || level === 'error'));
    operator.expect(warning === undefined, `in an idle group ${id} warns: ${warning?.message}`);
  }
  const { progress } = operator.replica(leader).members.status();
  operator.expect(
    members.every((id) => id === leader || progress[id]?.caughtUp === true),
    'an idle member has not caught up',
  );
}

/**
 * Checks that history is retained for the configured time and then compacted, and that a watch of a kind without writes
 * is unaffected.
 */
export async function drillCompaction(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader } = operator;
  const { retainMs, compactionIntervalMs } = settingsOf(operator);
  const { store, state } = operator.replica(leader);
  const first = await operator.write(leader, operator.put('/registry/drill/busy/a'));
  const revision = await operator.write(leader);
  const beganMs = group.world.nowMs();
  const isForced = retainMs > RECOVERY_MS;
  const dueMs = isForced ? 0 : retainMs + 2 * compactionIntervalMs + RETENTION_SAMPLE_INTERVAL_MS;
  if (isForced) await operator.call(leader, 'a forced compaction', async () => state.forgetHistory(revision));
  await group.demand(
    'history is not given up',
    dueMs + 2 * DRILL_RESPONSE_MS_MAX,
    () => store.compactedRevision >= revision,
  );
  const keptMs = group.world.nowMs() - beganMs;
  operator.expect(isForced || keptMs >= 0.99 * retainMs, `history is given up after ${keptMs} ms, not ${retainMs}`);
  store
    .watch({ from: '/registry/drill/quiet/', to: '/registry/drill/quiet0', afterRevision: first, queueBytesMax: 1 })
    .cancel();
}

/** Checks that after a purge, no file of the member contains a value that was previously replaced and compacted. */
export async function drillPurge(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader } = operator;
  const id = operator.pick(operator.members);
  const { store, state } = operator.replica(leader);
  await operator.write(leader, operator.put('drill/secret'));
  const secret = `${decodeTextValue(store.get('drill/secret'))}|`;
  await operator.write(leader, operator.put('drill/secret'));
  const revision = await operator.write(leader);
  const isForgotten = (): boolean => {
    state.forgetHistory(revision);
    return operator.replica(id).store.compactedRevision >= revision;
  };
  for (let waitedMs = 0; !isForgotten() && waitedMs < RECOVERY_MS; waitedMs += DRILL_RESPONSE_MS_MAX)
    await group.pass(DRILL_RESPONSE_MS_MAX);
  const purging = operator.begin(id, (replica) => replica.state.purge());
  await group.pass(DRILL_RESPONSE_MS_MAX);
  await operator.write(leader);
  operator.expect(await group.settled('a purge', purging, RECOVERY_MS), `${id} does not purge`);
  const { names } = group.nodes.get(id)!.process!.disk.afterPowerCut(operator.prng);
  const decoder = new TextDecoder('latin1');
  const holder = names.list('raft').find((name) => {
    const file = names.file(`raft/${name}`);
    return file !== undefined && decoder.decode(file.read(0, file.size)).includes(secret);
  });
  operator.expect(holder === undefined, `after a purge ${holder} of ${id} still has a replaced value`);
}

/**
 * Checks that the group continues without a member whose disk is full, and that the member reports why it stalls and
 * resumes when there is space.
 */
export async function drillFullDisk(operator: ConsensusDrillDriver): Promise<void> {
  if (operator.voters.length < 3) return;
  const { group } = operator;
  const id = operator.pick(operator.voters);
  const writer = operator.pick(operator.voters.filter((other) => other !== id));
  const { faults } = group.nodes.get(id)!.process!.disk;
  const replica = operator.replica(id);
  faults.full = true;
  // An entry larger than a segment does not fit into any preallocated spare file.
  const { walSegmentBytes } = group.knobs;
  const padBytes = Math.min(walSegmentBytes, RAFT_ENTRY_BYTES_MAX);
  // A release's segment is larger than any entry, so it and its spare are filled piece by piece.
  const count = padBytes === walSegmentBytes ? 1 : (2 * walSegmentBytes) / padBytes;
  for (const bytes of [...Array.from({ length: count }, () => padBytes), 0, 0])
    await operator.write(writer, operator.put('drill/filling', bytes), RECOVERY_MS);
  const isStalled = (): boolean => replica.members.status().stalled?.startsWith('DISK_FULL') === true;
  await group.demand(`${id} does not say that its disk is full`, RECOVERY_MS, isStalled);
  await operator.refused(id, 'REPLICA_NOT_READY', ({ writes }) =>
    writes.propose([operator.put('drill/lost')], { deadlineMs: drillDeadlineMs }),
  );
  await operator.refused(id, 'REPLICA_NOT_READY', ({ reads }) =>
    reads.confirm({ type: 'linearizable' }, { deadlineMs: drillDeadlineMs }),
  );
  faults.full = false;
  await operator.level(RECOVERY_MS);
  operator.expect(operator.replica(id) === replica, `a full disk has ended ${id}`);
  await operator.write(id, undefined, RECOVERY_MS);
}

/**
 * Checks that a value corrupted in memory is detected by a state comparison or by the next snapshot, and is replaced
 * from another voter.
 */
export async function drillMemoryCorruption(operator: ConsensusDrillDriver): Promise<void> {
  const { group } = operator;
  const id = operator.pick(operator.members);
  const { deepCheckMs } = settingsOf(operator);
  if (operator.voters.length < 3 || operator.replica(id).store.commandVersion < 2) return;
  await operator.write(id, operator.put('drill/rot'));
  const valueAt = (): string | undefined =>
    decodeTextValue(group.nodes.get(id)?.process?.replica?.store.get('drill/rot'));
  const value = valueAt();
  const isCompared = deepCheckMs < RECOVERY_MS;
  operator.replica(id).store.corrupt('drill/rot', { sealed: isCompared && operator.prng.chance(0.5) });
  if (!isCompared) void operator.begin(id, ({ state }) => state.purge());
  const writer = operator.pick(operator.voters.filter((other) => other !== id));
  for (
    let waitedMs = 0;
    waitedMs < RECOVERY_MS && (valueAt() !== value || waitedMs < 4 * DRILL_RESPONSE_MS_MAX);
    waitedMs += DRILL_RESPONSE_MS_MAX
  ) {
    await operator.write(writer, undefined, RECOVERY_MS);
    await group.pass(DRILL_RESPONSE_MS_MAX);
  }
  operator.expect(valueAt() === value, `${id} keeps a value that its memory has changed`);
  await operator.level(RECOVERY_MS);
  group.crash(id, 'power');
  group.start(id);
  await operator.level(RECOVERY_MS);
  operator.expect(valueAt() === value, `a restart of ${id} brings back the value that its memory had changed`);
}

/** Checks that a follower that missed the last entries receives them without a further write. */
export async function drillLostEntries(operator: ConsensusDrillDriver): Promise<void> {
  const { group, leader, followers } = operator;
  if (followers.length < 2) return;
  const end = new RaftGroupNetworkFaults(group).filter(operator.pick(followers), 'append');
  await operator.write(leader);
  end();
  await operator.level(DRILL_RESPONSE_MS_MAX);
}

/**
 * Checks that a member whose disk fails exits, so that its supervisor restarts it, and that it does not treat its state
 * as corrupted.
 */
export async function drillDiskFailure(operator: ConsensusDrillDriver): Promise<void> {
  if (operator.voters.length < 3) return;
  const { group } = operator;
  const id = operator.pick(operator.voters);
  const writer = operator.pick(operator.voters.filter((other) => other !== id));
  const process = group.nodes.get(id)!.process!;
  const { members, state } = operator.replica(id);
  await operator.write(writer);
  const purging = operator.begin(id, () => state.purge());
  await group.pass(operator.prng.below(40) * group.knobs.syncMs);
  const faults = [{ failOpens: Infinity }, { failWrites: Infinity }, { failSyncs: Infinity }, { readOnly: true }];
  Object.assign(process.disk.faults, operator.pick(faults));
  void purging.then(() => state.purge()).catch(() => undefined); // The purge is expected to fail along with the disk.
  for (let waitedMs = 0; waitedMs < RECOVERY_MS && !process.dead; waitedMs += DRILL_RESPONSE_MS_MAX) {
    await operator.write(writer, undefined, RECOVERY_MS);
    await group.pass(DRILL_RESPONSE_MS_MAX, () => process.dead);
  }
  operator.expect(process.dead, `${id} goes on although its disk fails`);
  operator.expect(!members.status().diverged, `${id} takes a failure of its disk for a damaged state`);
  await operator.level(RECOVERY_MS);
}

/** Appends and commits log entries (Raft §5.4.2), and carries out membership changes (§6). */
import { assert } from '#src/base/errors.ts';
import {
  changedVoters,
  encodeConfiguration,
  isJoint,
  leaveJoint,
  nextConfiguration,
  quorumIndex,
} from './configuration.ts';
import type { RaftCoreState } from './core.ts';
import type { RaftProposalResult } from './options.ts';
import type { ConfigurationChange, RaftConfiguration, RaftEntry } from './types.ts';

export function appendLeaderEntries(core: RaftCoreState, entries: RaftEntry[]): void {
  core.log.append(entries);
  for (const entry of entries) {
    core.unstable.push(entry);
    core.uncommittedBytes += entry.data.length;
    if (entry.type === 'configuration') core.replication.syncMembers(core.tick);
  }
  core.appendDue = true;
}

/**
 * Appends entries from a leader that follow an entry already in this log, first truncating any conflicting suffix.
 * Returns false if the log already has all of them.
 *
 * The log is truncated only at the first index where the terms differ (Raft §5.3). Messages can be delayed or
 * duplicated, so an append may be shorter than what this member has already acknowledged. Truncating at the end of such
 * a message would delete entries that the leader has counted towards a quorum. A truncation also rolls back the
 * configurations in the removed entries, and adjusts disk writes that are still in flight, so that their completion
 * cannot mark the replacing entries as durable.
 */
export function acceptReplicatedEntries(core: RaftCoreState, entries: readonly RaftEntry[]): boolean {
  const firstNew = core.safeguards.firstConflict(core.log, entries);
  if (firstNew < 0) return false;
  const fresh = entries.slice(firstNew);
  const at = fresh[0]?.index ?? 0;
  if (at <= core.log.lastIndex) {
    core.mark('raft: entries cut by another leader');
    if (core.log.configurationIndex >= at) core.mark('raft: configuration rolled back with the log');
    core.log.truncateFrom(at, core.commitIndex);
    if (core.safeguards.writesWereCut(core, at)) core.mark('raft: write overtaken by a cut');
    core.unstable = core.unstable.filter((entry) => entry.index < at);
  }
  core.log.append(fresh);
  core.unstable.push(...fresh);
  return true;
}

function appendConfiguration(core: RaftCoreState, configuration: RaftConfiguration): RaftProposalResult {
  const index = core.log.lastIndex + 1;
  appendLeaderEntries(core, [
    { index, term: core.currentTerm, type: 'configuration', data: encodeConfiguration(configuration) },
  ]);
  return { accepted: true, firstIndex: index, term: core.currentTerm };
}

/**
 * Advances the leader's commit index to the highest entry that a quorum has on disk.
 *
 * Two rules keep committed entries from being lost. First, the leader counts its own copy only after its own sync;
 * otherwise a power failure could leave an acknowledged entry on fewer than a majority of disks. Followers alone may
 * form the quorum before the leader's disk has the entry. Second, replicas are counted only for an entry of the current
 * term. An entry of an older term can be on a majority and still be overwritten by a later leader (Raft §5.4.2, figure
 * 8), so it commits only indirectly, through a newer entry.
 */
export function advanceCommit(core: RaftCoreState): void {
  const { safeguards } = core;
  const index = quorumIndex(safeguards.decidingVoters(core.configuration), (id) =>
    id === core.id ? safeguards.ownMatchIndex(core) : (core.progress.get(id)?.matchIndex ?? 0),
  );
  if (index <= core.commitIndex) return;
  if (!safeguards.isOfOwnTerm(core, index)) {
    core.mark('raft: commit withheld from an entry of an older term');
    return;
  }
  if (core.log.termAt(core.commitIndex + 1) !== core.currentTerm)
    core.mark('raft: entry of an older term committed through a newer one');
  if (index > core.log.persistedIndex) core.mark('raft: committed before the own disk had it');
  commitTo(core, index);
}

export function commitTo(core: RaftCoreState, index: number): void {
  if (index <= core.commitIndex) return;
  assert(index <= core.log.lastIndex, 'commit % is past the log end %', index, core.log.lastIndex);
  const before = core.commitIndex;
  const wasImpaired = core.impaired;
  core.commitIndex = index;
  if (wasImpaired && !core.impaired) core.mark('raft: damaged member refilled');
  if (core.role !== 'leader') return;
  for (let at = before + 1; at <= index; at += 1) core.uncommittedBytes -= core.log.entryAt(at)?.data.length ?? 0;
  core.uncommittedBytes = Math.max(0, core.uncommittedBytes);
  core.appendDue = true;
  if (core.commitIndex >= core.termStartIndex) core.reads.termCommitted();
  continueMembershipChange(core);
}

/**
 * Continues a membership change once its configuration is committed: leaves the joint configuration, or steps down if
 * the leader has removed itself.
 */
export function continueMembershipChange(core: RaftCoreState): void {
  if (core.log.configurationIndex > core.commitIndex) return;
  if (!isJoint(core.configuration)) {
    // Step down even during a leadership transfer, which has the same goal and whose transferee may no longer be a
    // voter.
    if (core.safeguards.isRemoved(core)) stepDownAfterRemoval(core);
    return;
  }
  // Do not append during a leadership transfer. The next leader leaves the joint configuration, or this leader does if
  // the transfer fails.
  if (core.safeguards.isHandingOver(core)) return;
  appendConfiguration(core, leaveJoint(core.configuration));
}

/**
 * Steps down after the leader has removed itself. It first sends the commit index to all members, and asks an
 * up-to-date voter to campaign.
 */
function stepDownAfterRemoval(core: RaftCoreState): void {
  core.mark('raft: leader removed itself');
  core.replication.sendToAll();
  const heir = core.configuration.voters.find((id) => core.progress.get(id)?.matchIndex === core.log.lastIndex);
  if (heir !== undefined) core.outbox.send(heir, { type: 'timeoutNow', term: core.currentTerm });
  core.becomeFollower(core.currentTerm, undefined);
}

/** Implements `Raft.proposeConfiguration`. */
export function changeConfiguration(core: RaftCoreState, change: ConfigurationChange): RaftProposalResult {
  const reason = core.safeguards.refusalOfChange(core);
  if (reason !== undefined) {
    core.mark(
      reason === 'termNotCommitted'
        ? 'raft: change refused before an entry of the term is committed'
        : 'raft: change refused while another is under way',
    );
    return { accepted: false, reason, leader: core.id };
  }
  const next = nextConfiguration(core.safeguards.configurationToChange(core.configuration), change);
  if (changedVoters(next) > 1) core.mark('raft: several voters changed at once');
  return appendConfiguration(core, next);
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export {
  appendLeaderEntries as append,
  acceptReplicatedEntries as takeEntries,
  continueMembershipChange as goOnWithChange,
};

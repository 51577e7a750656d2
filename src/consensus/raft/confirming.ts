/**
 * Confirms linearizable reads on the leader, by a round of heartbeats or under its lease (Ongaro thesis §6.4). reads.ts
 * holds the pending reads.
 */
import { type RaftCoreState, READ_IDS_PER_PROCESS } from './core.ts';
import type { ReadRequest } from './reads.ts';
import type { NodeId, RaftMessage } from './types.ts';

export function enqueueReadIndexRequest(core: RaftCoreState, from: NodeId, id: number): void {
  const termCommitted = core.safeguards.isTermCommitted(core);
  if (!termCommitted) core.mark('raft: read waited for an entry of the term');
  core.reads.take({ from, id }, { termCommitted });
}

export function confirmReads(core: RaftCoreState): void {
  const hasConfirmed = (id: NodeId, context: number): boolean =>
    id === core.id || (core.progress.get(id)?.readContext ?? 0) >= context;
  const byQuorum = (context: number): boolean => core.safeguards.isConfirmed(core, (id) => hasConfirmed(id, context));
  if (core.config.readMode === 'lease') core.reads.renewLease(byQuorum);
  for (const { index, requests } of core.reads.confirmed(byQuorum)) answerReads(core, index, requests);
}

export function answerReads(core: RaftCoreState, index: number, requests: readonly ReadRequest[]): void {
  const term = core.currentTerm;
  for (const { from, id } of requests) {
    if (from === core.id) core.outbox.confirmRead({ id, index });
    else core.outbox.send(from, { type: 'readIndexReply', term, id, index });
  }
}

/**
 * Whether the leader may answer reads under its lease. Even under a lease, reads wait until an entry of this term is
 * committed (docs/developers/raft-traps.md A3.4).
 */
export function holdsLease(core: RaftCoreState, nowMs = core.nowMs): boolean {
  const isOn = core.config.readMode === 'lease' && !core.leaseGivenUp;
  return isOn && core.reads.holdsLease(nowMs, core.safeguards.leaseMs(core));
}

/**
 * Handles the leader's response to a ReadIndex request from this member. A response meant for an earlier process of
 * this member is ignored.
 */
export function onReadIndexReply(core: RaftCoreState, { id, index }: RaftMessage & { type: 'readIndexReply' }): void {
  if (core.safeguards.isOfThisProcess(id, { from: core.readBase, count: READ_IDS_PER_PROCESS }))
    core.outbox.confirmRead({ id: id % READ_IDS_PER_PROCESS, index });
  else core.mark('raft: answer to a read of an earlier life ignored');
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { enqueueReadIndexRequest as takeRead };

/** The Raft messages of the search's simulation (`--world core`), each with a hash of its content. */
import type { NodeId, RaftMessage, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { SimMessageEnvelope } from '../../mail.ts';

/** A snapshot travels as one message, with the names of the entries that it replaces. */
export type RaftSimSnapshotMessage = { type: 'snapshot'; term: number; meta: SnapshotMeta; prefix: readonly string[] };
export type RaftSimEnvelope = SimMessageEnvelope<RaftMessage | RaftSimSnapshotMessage>;

export function createRaftSimEnvelope(
  from: NodeId,
  to: NodeId,
  message: RaftMessage | RaftSimSnapshotMessage,
): RaftSimEnvelope {
  let id = message.term;
  for (const field of fieldsOf(message)) id = (Math.imul(id, 0x2c1b3c6d) + Number(field ?? -1) + (id >>> 17)) | 0;
  return { from, to, type: message.type, id: id >>> 2, message };
}

/**
 * Lists the fields to hash for each message type. A generic loop over the fields would take a third of the simulator
 * search's time.
 */
function fieldsOf(one: RaftMessage | RaftSimSnapshotMessage): (number | boolean | undefined)[] {
  switch (one.type) {
    case 'vote':
      return [one.preVote, one.lastLogIndex, one.lastLogTerm, one.transfer, one.commitIndex, one.inquiry];
    case 'voteReply':
      return [one.preVote, one.granted, one.inquiry, one.lastLogIndex, one.lastLogTerm, one.voters?.length];
    case 'missing':
      return [one.prevIndex, one.prevTerm, one.entries.length, one.lastLogIndex, one.lastLogTerm];
    case 'append':
      return [
        one.prevIndex,
        one.prevTerm,
        one.entries.length,
        one.commitIndex,
        one.generation,
        ...(one.commitOnly === true ? [true] : []),
      ];
    case 'appendReply':
      return [one.rejected, one.index, one.hintIndex, one.hintTerm, one.generation, one.impaired];
    case 'heartbeat':
      return [one.commitIndex, one.commitTerm, one.context, one.restTicks];
    case 'heartbeatReply':
      return [one.context];
    case 'readIndex':
      return [one.id % 9973];
    case 'readIndexReply':
      return [one.id % 9973, one.index];
    case 'snapshot':
      return [one.meta.index];
    case 'timeoutNow':
      return [];
  }
}

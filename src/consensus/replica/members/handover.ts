/**
 * Transfers leadership to another voter, on request and as the first step of a clean shutdown
 * (docs/developers/raft-traps.md A3.24).
 *
 * Before the new leader can answer a write, five messages and two disk writes happen in sequence. The writes are the
 * votes and the first entry, each on two disks in parallel. Nothing else delays it: its other work during that time
 * comes in pieces of a few milliseconds, and postponing telemetry's target check after a leader change makes no
 * difference. When three nodes share two cores, each step takes one to three milliseconds, since most of its code runs
 * for the first time in the process. That accounts for the gap to etcd.
 *
 * The old leader could cast its vote together with `timeoutNow`, and save one message. No significant gain was measured,
 * and a successor that refuses or is paused would then leave the cluster without a leader for an election timeout.
 */
import { pause } from '#src/base/loop.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ReplicaStatus } from './status.ts';
import type { ReplicaContext } from '../parts.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaReader } from '../reads/reads.ts';

/** A member that responded within this time counts as alive. */
export const TRANSFEREE_LIVENESS_MS = 1000;
/** A leadership transfer that has not completed within this time has failed. */
const TRANSFER_TIMEOUT_MS = 2000;
const POLL_MS = 5;
/** How long the new leader may take after its election until it can write. */
const SUCCESSOR_MS = 1000;
/** How long a stopping candidate waits for its votes: long enough for a vote to be written to disk and returned. */
const VOTES_MS = 200;

/**
 * A leadership transfer. `late` holds the members that were asked to take over and did not do so within an election
 * timeout.
 */
type Transfer = { to: NodeId | undefined; late: Set<NodeId> };

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly reads: ReplicaReader;
  readonly members: {
    readonly availability: { announceStop(): void; isAlone(): boolean; stays(id: NodeId): boolean };
    status(): ReplicaStatus;
  };
}

export class LeadershipHandover {
  readonly #parts: Parts;
  /** The last transfer for which a member was asked to take over. */
  #transfer: Transfer | undefined;
  /** The reason why the last leadership transfer failed. */
  #keptFor: string | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Transfers leadership before this member stops; see `Replica.handOver`. */
  async beforeStop(): Promise<void> {
    const { members, raft, reads, log } = this.#parts;
    members.availability.announceStop();
    if (raft.role === 'candidate') await this.#votesCounted();
    if (!this.#parts.isRunning || raft.role !== 'leader') return;
    try {
      await this.transfer();
    } catch (error) {
      // The transfer failed, so the other members elect a leader after their election timeout, if they can. Each step
      // of a clean shutdown retries the transfer, so log only a new reason.
      const why = errorMessageOf(error);
      if (why !== this.#keptFor) log.info('failed to transfer leadership', { error: why });
      this.#keptFor = why;
      return;
    }
    // Stay until the new leader's first entry is committed, because it needs a majority and the third voter may be busy
    // or unreachable. A linearizable read completes once that entry is committed.
    let isOver = false;
    const end = (): void => void (isOver = true);
    reads.confirm({ type: 'linearizable' }, { deadlineMs: SUCCESSOR_MS }).then(end, end);
    while (!isOver && !members.availability.isAlone()) await pause(this.#parts.clock, POLL_MS);
  }

  async transfer(to?: NodeId): Promise<NodeId> {
    const { consensus, members } = this.#parts;
    const { role, self, term: before } = members.status();
    if (role !== 'leader') throw consensus.notLeader();
    const transfer = { to, late: new Set<NodeId>() };
    try {
      return await this.#handOver(transfer, { self, before });
    } catch (error) {
      // Abort only the leadership transfer that this call started; another call may have started a different transfer.
      if (this.#transfer === transfer) consensus.drive((raft) => raft.keepLeadership());
      throw error;
    }
  }

  async #handOver(transfer: Transfer, { self, before }: { self: NodeId; before: number }): Promise<NodeId> {
    const { clock, raft, members } = this.#parts;
    const { availability } = members;
    const { to, late } = transfer;
    let target = this.#offer(transfer);
    const deadlineAt = clock.monotonicMs() + TRANSFER_TIMEOUT_MS;
    for (;;) {
      const { leader, currentTerm: term, transferee } = raft;
      const leads = raft.role === 'leader';
      // Require a new leader in a later term. It is not enough that this member stopped leading, since it may just have
      // lost its quorum.
      if (term > before && leader !== undefined) {
        if (leader === (to ?? leader) && leader !== self) return leader;
        throw transferFailed(`${leader} leads now, not ${target}`);
      }
      if (!this.#parts.isRunning || clock.monotonicMs() >= deadlineAt)
        throw transferFailed(
          leader === undefined
            ? `${self} is no longer the leader, and no other leader was seen within ${TRANSFER_TIMEOUT_MS} ms; see 'kontiki status'`
            : `${target} did not take over within ${TRANSFER_TIMEOUT_MS} ms`,
        );
      if (leads && !availability.stays(target)) target = this.#offer(transfer);
      else if (leads && transferee === undefined && to === undefined && !late.has(target)) {
        // The transferee's process may be paused or just slow, so keep waiting for it unless another voter could take
        // over.
        late.add(target);
        if (this.#successor(late) !== undefined) target = this.#offer(transfer);
      }
      if (availability.isAlone()) throw noSuccessor(self);
      await pause(this.#parts.clock, POLL_MS);
    }
  }

  /** Asks the member named by the caller to take over, or else the live voter with the longest log. */
  #offer(transfer: Transfer): NodeId {
    const { consensus, members, self } = this.#parts;
    const { to, late } = transfer;
    if (to !== undefined && !members.availability.stays(to)) throw transferFailed(`${to} stops, or its link is down`);
    const target = to ?? this.#successor(late) ?? this.#successor();
    if (target === undefined) throw noSuccessor(self);
    if (!consensus.drive((raft) => raft.transferLeadership(target)))
      throw new KontikiError('REPLICA_NO_SUCCESSOR', `${target} is not another voter; it cannot take over`, 'never');
    this.#transfer = transfer;
    return target;
  }

  #successor(except?: ReadonlySet<NodeId>): NodeId | undefined {
    const { members } = this.#parts;
    return bestSuccessor(members.status(), (id) => members.availability.stays(id) && except?.has(id) !== true);
  }

  /**
   * Waits for this member's own election to finish. A member that was just asked to take over has the other members'
   * votes, and if it stopped now there would be no leader for a while.
   */
  async #votesCounted(): Promise<void> {
    const { clock, raft, members } = this.#parts;
    const deadlineAt = clock.monotonicMs() + VOTES_MS;
    const isOpen = (): boolean => this.#parts.isRunning && raft.role === 'candidate' && !members.availability.isAlone();
    while (isOpen() && clock.monotonicMs() < deadlineAt) await pause(this.#parts.clock, POLL_MS);
  }
}

function bestSuccessor({ self, voters, progress }: ReplicaStatus, stays: (id: NodeId) => boolean): NodeId | undefined {
  let best: NodeId | undefined;
  let match = -1;
  for (const id of voters) {
    const its = progress[id];
    if (
      id === self ||
      its === undefined ||
      its.lastContactMs > TRANSFEREE_LIVENESS_MS ||
      its.matchIndex <= match ||
      !stays(id)
    )
      continue;
    best = id;
    match = its.matchIndex;
  }
  return best;
}

function noSuccessor(self: NodeId): KontikiError {
  return new KontikiError('REPLICA_NO_SUCCESSOR', `no live voter beside ${self} can take over`, 'later');
}

function transferFailed(message: string): KontikiError {
  return new KontikiError('REPLICA_TRANSFER_FAILED', message, 'later');
}

/**
 * The leader's side of a write: the items that a member proposes in one event-loop turn are combined into one log entry, as
 * far as they fit.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { StoreCommandVersion } from '#src/base/store/command.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_ITEM_HEADER_BYTES,
  encodeStoreCommand,
  joinBatchItems,
} from '#src/consensus/store/codec.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaContext } from '../parts.ts';
import { type ProposalMessage, validateProposalMessage } from '../message-validation.ts';
import { BATCH_BYTES_TARGET, UNAPPLIED_BYTES_MAX } from '../settings.ts';

export const RAFT_PROPOSE_RPC = 'replica.propose';

type Taken = {
  from: NodeId;
  version: StoreCommandVersion;
  items: Uint8Array[];
  resolve: () => void;
  reject: (fault: KontikiError) => void;
};

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
}

export class LeaderProposalBatcher {
  readonly #parts: Parts;
  #waiting: Taken[] = [];
  /** The entries that this leader has proposed but not yet applied, in index order. */
  #unapplied: { index: number; bytes: number }[] = [];
  #unappliedBytes = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.peers.onRequest(RAFT_PROPOSE_RPC, async (from, payload) => {
      if (!parts.isRunning) throw parts.consensus.notLeader();
      const message = validateProposalMessage(payload);
      const accepted = this.accept(from, message);
      // Append now: the frame's bytes are valid only during this call, and the response can then share a frame with the
      // entry. At the end of the turn it would follow in a frame of its own, and wake the member again.
      this.flush();
      await accepted;
      return null;
    });
  }

  /**
   * Resolves when the items are in this leader's log; their bytes must stay valid until then.
   * @throws REPLICA_NOT_LEADER or REPLICA_OVERLOADED, in which case nothing was proposed.
   */
  accept(from: NodeId, message: ProposalMessage): Promise<void> {
    // When applying lags behind, reject proposals here, so that heartbeats are not delayed
    // (docs/developers/raft-traps.md A3.26).
    if (this.#unappliedBytes > UNAPPLIED_BYTES_MAX) {
      const why = `${this.#unappliedBytes} bytes of entries are proposed and not applied on the leader; try again later`;
      return Promise.reject(new KontikiError('REPLICA_OVERLOADED', why, 'later'));
    }
    if (message.open !== undefined) {
      const data = encodeStoreCommand({ version: 1, type: 'openSession', session: message.open });
      if (!this.#propose(data, [from])) return Promise.reject(this.#parts.consensus.notLeader());
    }
    if (message.items.length === 0) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#waiting.push({ from, version: message.version ?? 1, items: message.items, resolve, reject });
      if (this.#waiting.length === 1) this.#parts.clock.endOfTurn(() => this.flush());
    });
  }

  /** Records that the entries up to this index were applied. */
  applied(index: number): void {
    let done = 0;
    for (; done < this.#unapplied.length && this.#unapplied[done]!.index <= index; done++) {
      this.#unappliedBytes -= this.#unapplied[done]!.bytes;
    }
    if (done > 0) this.#unapplied = this.#unapplied.slice(done);
  }

  /** Forgets the unapplied proposals after this node has stopped leading, since they may never be applied. */
  reset(): void {
    this.#unapplied = [];
    this.#unappliedBytes = 0;
  }

  /** Appends the items accepted in this turn to the log now, rather than at the end of the turn. */
  flush(): void {
    const waiting = this.#waiting;
    if (waiting.length === 0) return;
    this.#waiting = [];
    let group: Taken[] = [];
    let bytes = BATCH_HEADER_BYTES;
    for (const taken of waiting) {
      const size = taken.items.reduce((sum, item) => sum + BATCH_ITEM_HEADER_BYTES + item.length, 0);
      // Put items of different command versions into separate entries, so that an item whose version is not allowed yet
      // does not block the others.
      const fits = bytes + size <= BATCH_BYTES_TARGET && group[0]?.version === taken.version;
      if (group.length > 0 && !fits) {
        this.#proposeGroup(group);
        group = [];
        bytes = BATCH_HEADER_BYTES;
      }
      group.push(taken);
      bytes += size;
    }
    this.#proposeGroup(group);
  }

  #proposeGroup(group: Taken[]): void {
    const done = this.#propose(
      joinBatchItems(
        group.flatMap(({ items }) => items),
        group[0]?.version,
      ),
      group.map(({ from }) => from),
    );
    for (const { resolve, reject } of group) {
      if (done) resolve();
      else reject(this.#parts.consensus.notLeader());
    }
  }

  #propose(data: Uint8Array, callers: NodeId[]): boolean {
    const { consensus } = this.#parts;
    const place = consensus.propose(data);
    if (place === undefined) return false;
    for (const member of callers) consensus.awaits(member, place.index);
    this.#unapplied.push({ index: place.index, bytes: data.length });
    this.#unappliedBytes += data.length;
    return true;
  }
}

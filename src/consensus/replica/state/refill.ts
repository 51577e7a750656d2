/**
 * Replaces a diverged state with the leader's. This replica's log is correct, and only the state built from it is not,
 * so Raft continues meanwhile and no entry is lost. The steps are:
 *
 * 1. A copy of the log and the snapshot is saved for later diagnosis.
 * 2. The replica requests the leader's state. It applies nothing and rejects reads meanwhile.
 * 3. It installs that state as soon as its own log has every entry that the state contains.
 *
 * A diverged leader first transfers its leadership. The snapshot on disk may have been taken from the diverged state,
 * and a restart from it would silently bring the divergence back. So a marker file stays next to the log until there is
 * a new snapshot, and a start that finds the marker repeats these steps.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { StoreSnapshotReader } from '#src/consensus/store/store.ts';
import { readWalMarker, removeWalMarker, walMarkerPath, writeWalMarker } from '#src/consensus/wal/marker-files.ts';
import type { ReplicaContext } from '../parts.ts';
import { type StateResyncHeader, validateStateResyncHeader } from '../message-validation.ts';
import { STATE_RESYNC_RETRY_MS, STATE_RESYNC_TIMEOUT_MS } from '../settings.ts';
import type { CommittedEntryApplier } from './applier.ts';
import { saveDivergedStateCopy } from './keep-aside.ts';
import { acknowledgeRaftSnapshot, receiveRaftSnapshot, sendRaftSnapshot } from './snapshot-stream.ts';

export const STATE_RESYNC_RPC = 'replica.refill';
const NOTE = 'diverged';

/**
 * Reads the divergence marker of an earlier process, and returns its reason in the form that `begin` takes, or
 * undefined if there is none.
 */
export async function readDivergenceMarker(disk: Disk, directory: string): Promise<string | undefined> {
  const note = await readWalMarker<{ why: string }>(disk, walMarkerPath(directory, NOTE));
  if (note === undefined) return undefined;
  return 'says' in note ? note.says.why : 'diverged, and the note of how is damaged';
}

/**
 * The dependencies for repairing a diverged state: the state to replace, and the Raft membership, since another member
 * must be leader.
 */
interface Parts extends ReplicaContext {
  readonly state: {
    readonly applier: CommittedEntryApplier;
    isOnlyVoter(): boolean;
    refilled(reader: StoreSnapshotReader, index: number): void;
    rotten(fault: KontikiError): void;
    soundAgain(): void;
  };
  readonly members: { transferLeadership(): Promise<NodeId> };
}

export class DivergedStateRepair {
  readonly #parts: Parts;
  #reason: string | undefined;
  #sending = false;
  #stopped = false;
  /** The latest change of the marker file. Changes are chained so that they run in order. */
  #noted: Promise<void> = Promise.resolve();

  constructor(parts: Parts) {
    this.#parts = parts;
    parts.peers.onStream(STATE_RESYNC_RPC, (_from, header, stream) => this.#give(header, stream));
  }

  /** The reason why this replica's state cannot be trusted, if any. */
  get reason(): string | undefined {
    return this.#reason;
  }

  stop(): void {
    this.#stopped = true;
  }

  /**
   * Starts replacing this replica's state with the leader's, because it differs from the majority's state as of
   * `index`. Does nothing if a replacement is already in progress.
   */
  begin(index: number, why: string): void {
    if (this.#reason !== undefined || this.#stopped) return;
    this.#reason = `STATE_DIVERGED: the data of ${this.#parts.self} differs from the majority's (${why}); replacing it with the leader's data`;
    this.#parts.log.error(this.#reason);
    this.#parts.state.applier.pause();
    void this.#run(index, why);
  }

  /**
   * Removes the divergence marker file once a snapshot of the repaired state is on disk and the previous snapshot is
   * gone.
   */
  renewed(): void {
    if (this.#reason === undefined) void this.#note(undefined);
  }

  async #run(index: number, why: string): Promise<void> {
    const { disk, log, directory } = this.#parts;
    await this.#note(why);
    await saveDivergedStateCopy({ disk, log, directory, index, isStopped: () => this.#stopped });
    while (!this.#stopped) {
      try {
        const { leader } = this.#parts.raft;
        if (this.#parts.state.isOnlyVoter()) {
          this.#parts.log.error("keeping this node's diverged data: no other member is left to restore it from");
          break;
        }
        if (leader === this.#parts.self) {
          this.#parts.mark('replica: diverged leader hands over');
          await this.#parts.members.transferLeadership();
        } else if (leader !== undefined) {
          await this.#take(leader);
          if (this.#stopped) return;
          this.#parts.mark('replica: diverged state refilled');
          this.#parts.log.info("replaced this node's diverged data with the leader's", {
            index: this.#parts.state.applier.appliedIndex,
          });
          break;
        }
      } catch (error) {
        this.#parts.log.warn("failed to replace this node's diverged data with the leader's; retrying", {
          error: errorMessageOf(error),
        });
      }
      await pause(this.#parts.clock, STATE_RESYNC_RETRY_MS);
    }
    if (this.#stopped) return;
    this.#reason = undefined;
    this.#parts.state.soundAgain();
  }

  async #take(leader: NodeId): Promise<void> {
    const stood = this.#parts.state.applier.appliedIndex;
    const header: StateResyncHeader = { atLeast: stood };
    const stream = await this.#parts.peers.openStream(leader, STATE_RESYNC_RPC, header);
    const reader = new StoreSnapshotReader({ commands: this.#parts.store.commands });
    let index: number;
    try {
      for await (const chunk of receiveRaftSnapshot(stream)) {
        if (this.#stopped) return;
        reader.push(chunk);
      }
      await acknowledgeRaftSnapshot(stream);
      // Resume from the later of the two applied indexes. The leader had applied at least as much as this replica, so
      // the entries between the last command in its state and this replica's applied index contain no commands.
      index = Math.max(stood, reader.finish().appliedIndex);
    } catch (error) {
      stream.cancel(errorMessageOf(error));
      throw error;
    }
    const deadlineAt = this.#parts.clock.monotonicMs() + STATE_RESYNC_TIMEOUT_MS;
    while (this.#parts.raft.handedIndex < index) {
      if (this.#stopped) return;
      if (this.#parts.clock.monotonicMs() >= deadlineAt) {
        throw new KontikiError(
          'REPLICA_REFILL',
          `this log did not come to index ${index} in ${STATE_RESYNC_TIMEOUT_MS} ms`,
          'later',
        );
      }
      await pause(this.#parts.clock, STATE_RESYNC_RETRY_MS / 10);
    }
    // Skip the installation if Raft has installed a snapshot in the meantime, since that also came from a leader.
    if (this.#parts.state.applier.appliedIndex === stood) this.#parts.state.refilled(reader, index);
  }

  /**
   * Sends the leader's state to a diverged member. It serves one member at a time, and never while its own state is
   * distrusted.
   */
  async #give(header: unknown, stream: ByteStream): Promise<void> {
    const { atLeast } = validateStateResyncHeader(header);
    const applied = this.#parts.state.applier.appliedIndex;
    const refusal =
      this.#parts.raft.leader !== this.#parts.self
        ? `${this.#parts.self} does not lead`
        : this.#reason !== undefined || this.#sending
          ? `${this.#parts.self} is replacing its own state or giving it to another`
          : applied < atLeast
            ? `${this.#parts.self} has applied ${applied}, ${atLeast} is asked for`
            : undefined;
    if (refusal !== undefined || this.#stopped) {
      throw new KontikiError('REPLICA_REFILL', `no state is given: ${refusal ?? 'stopped'}; ask again`, 'later');
    }
    this.#sending = true;
    const capture = this.#parts.store.snapshot();
    try {
      await sendRaftSnapshot(stream, capture.chunks());
    } catch (error) {
      stream.cancel(errorMessageOf(error));
      if (isKontikiError(error, 'STATE_ROTTEN')) this.#parts.state.rotten(error);
      throw error;
    } finally {
      capture.release();
      this.#sending = false;
    }
  }

  #note(why: string | undefined): Promise<void> {
    const path = walMarkerPath(this.#parts.directory, NOTE);
    this.#noted = this.#noted
      .then(() =>
        why === undefined ? removeWalMarker(this.#parts.disk, path) : writeWalMarker(this.#parts.disk, path, { why }),
      )
      .catch((error: unknown) => {
        // Only warn if the divergence marker cannot be changed. Without the marker, a restart trusts the state until
        // the next comparison; with a stale marker, a restart needlessly replaces a correct state.
        this.#parts.log.warn("failed to update the file that marks this node's data as diverged", {
          error: errorMessageOf(error),
        });
      });
    return this.#noted;
  }
}

/**
 * Manages the cluster's command version, which determines the commands that the log may contain
 * (docs/developers/raft-traps.md A3.21).
 *
 * A replica that cannot decode a committed entry must stop, because skipping it would make its state diverge. So during
 * a rolling upgrade, no proposal may use a version that some member lacks. The leader asks every member which versions
 * its release supports, and raises the version with a replicated command once all support the next one. An operator may
 * lower the version before a downgrade. Every node that applied the lowering then blocks the next raise until its
 * process exits, so that the nodes can be restarted with the older release one by one.
 */
import { pause } from '#src/base/loop.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { ENCRYPTION_MARKER_KEY } from '#src/base/store/command.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaContext } from '../parts.ts';
import type { ReplicaStateMachine } from '../state/state.ts';
import { type SupportedCommandVersions, validateSupportedVersions } from '../message-validation.ts';
import { COMMAND_VERSION_POLL_MS, COMMAND_VERSION_QUERY_TIMEOUT_MS } from '../settings.ts';
import { configurationMembers } from '#src/consensus/raft/configuration.ts';

const RELEASE_METHOD = 'replica.release';
/** A version change that is not applied here within this time has an unknown outcome. */
const CHANGE_TIMEOUT_MS = 5000;
const POLL_MS = 10;

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: ReplicaStateMachine;
}

interface VersionChange {
  readonly to: number;
  readonly index: number;
  /** The version once the entry was applied. A later change may have replaced it before the proposer looks. */
  result?: number;
}

export class CommandVersionManager {
  readonly #parts: Parts;
  #term: number | undefined;
  #hold: number | undefined;
  #seen: number;
  #pollAt = 0;
  #polling = false;
  #reported = '';
  /**
   * The change of the version that is in this leader's log but not yet applied. No command of a higher version may follow
   * it. There is at most one, because a raise that followed a greater raise would lower the version.
   */
  #pending: VersionChange | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#seen = parts.store.commandVersion;
    parts.peers.onRequest(RELEASE_METHOD, () => Promise.resolve(this.release()));
  }

  release(): SupportedCommandVersions {
    const { commands } = this.#parts.store;
    return this.#hold === undefined ? { commands } : { commands, hold: this.#hold };
  }

  /**
   * Returns the highest version that this leader may propose. It is 1 until all entries from before its term are
   * applied here, because one of them may lower the version.
   */
  allowed(): number {
    if (this.#term === undefined) return 1;
    return Math.min(this.#parts.store.commandVersion, this.#pending?.to ?? Infinity);
  }

  /** Called with the term in which this member leads, or undefined when it stops leading; see `Leadership`. */
  leads(term: number | undefined): void {
    this.#term = term;
    this.#pending = undefined;
    this.#pollAt = 0;
    this.#reported = '';
  }

  applied(): void {
    const { commandVersion } = this.#parts.store;
    // A change may still take effect until its index is applied, however long ago it was proposed.
    if (this.#pending !== undefined && this.#parts.state.applier.appliedIndex >= this.#pending.index) {
      this.#pending.result = commandVersion;
      this.#pending = undefined;
    }
    if (commandVersion === this.#seen) return;
    const lowered = commandVersion < this.#seen;
    this.#parts.log.info("the cluster's command version (Raft entry format) changed", {
      previous: this.#seen,
      current: commandVersion,
    });
    this.#seen = commandVersion;
    // Poll again immediately, because the members may support the next version too. A new cluster thus reaches the
    // newest version at once.
    if (!lowered) this.#pollAt = 0;
    this.#hold = lowered ? commandVersion : undefined;
    if (lowered) this.#parts.state.snapshotSoon();
  }

  /**
   * Called after a snapshot was installed. The snapshot's command version was set while this node was behind, so even
   * if it is lower, this node does not block the next raise.
   */
  installed(): void {
    this.#seen = this.#parts.store.commandVersion;
  }

  tick(): void {
    const now = this.#parts.clock.monotonicMs();
    const { commandVersion, commands } = this.#parts.store;
    if (this.#term === undefined || this.#polling || now < this.#pollAt) return;
    if (commandVersion >= Math.min(commands.max, this.#hold ?? Infinity)) return;
    this.#pollAt = now + COMMAND_VERSION_POLL_MS;
    void this.#raise(this.#term, commandVersion + 1);
  }

  /**
   * Changes the version at an operator's request; leader only.
   * @throws REPLICA_NOT_LEADER, REPLICA_VERSION (with the reason), REPLICA_OUTCOME_UNKNOWN
   */
  async change(to: number): Promise<void> {
    const { commandVersion, leases } = this.#parts.store;
    if (to === commandVersion) return;
    const term = this.#term;
    if (term === undefined) throw this.#parts.consensus.notLeader();
    if (to < 2 && leases.size > 0) {
      throw refused(`${leases.size} leases exist, which command version ${to} does not know; revoke them first`);
    }
    if (to < 3 && this.#parts.store.get(ENCRYPTION_MARKER_KEY) !== undefined) {
      throw refused(
        `Secrets are stored encrypted, which command version ${to} does not know; 'kontiki secrets off' first decrypts them`,
      );
    }
    const unable = (await this.#releases()).filter(({ commands }) => to < commands.min || to > commands.max);
    if (unable.length > 0) throw refused(`${unable.map(describe).join(', ')}; start other programs there first`);
    const deadlineAt = this.#parts.clock.monotonicMs() + CHANGE_TIMEOUT_MS;
    while (this.#term === term && this.#pending !== undefined) {
      if (this.#parts.clock.monotonicMs() >= deadlineAt)
        throw refused(`its change to ${this.#pending.to} is not yet applied; try again`);
      await pause(this.#parts.clock, POLL_MS);
    }
    if (this.#term !== term) throw this.#parts.consensus.notLeader();
    const change = this.#propose(to);
    if (change === undefined) throw this.#parts.consensus.notLeader();
    while ((change.result ?? this.#parts.store.commandVersion) !== to) {
      if (change.result !== undefined) throw refused('a lease was granted or a Secret encrypted meanwhile; look again');
      if (this.#parts.clock.monotonicMs() >= deadlineAt || this.#term !== term) {
        const why = `the command version is ${this.#parts.store.commandVersion}, its change to ${to} was not seen; look again`;
        throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', why, 'later');
      }
      await pause(this.#parts.clock, POLL_MS);
    }
  }

  async #raise(term: number, to: number): Promise<void> {
    this.#polling = true;
    try {
      const releases = await this.#releases();
      const unable = releases.filter(({ commands, hold }) => Math.min(commands.max, hold ?? Infinity) < to);
      const isNext = this.#parts.store.commandVersion === to - 1 && this.#pending === undefined;
      if (unable.length > 0) this.#reportUnable(to, unable);
      else if (this.#term === term && isNext && this.#hold === undefined) this.#propose(to);
    } finally {
      this.#polling = false;
    }
  }

  #propose(to: number): VersionChange | undefined {
    assert(this.#pending === undefined, 'two changes of the command version are under way');
    this.#parts.mark('replica: command version proposed');
    this.#parts.log.info('proposing to raise the command version (Raft entry format)', {
      current: this.#parts.store.commandVersion,
      to,
    });
    const place = this.#parts.consensus.propose(encodeStoreCommand({ version: 2, type: 'setVersion', to }));
    this.#pending = place && { to, index: place.index };
    return this.#pending;
  }

  /**
   * Asks all members which versions they support. A member that does not respond is assumed to support only version 1,
   * like the releases that do not know this request.
   */
  #releases(): Promise<(SupportedCommandVersions & { id: NodeId })[]> {
    return Promise.all(
      configurationMembers(this.#parts.raft.configuration).map(async (id) => {
        try {
          return { ...(await this.#ask(id)), id };
        } catch (error) {
          this.#parts.log.debug('failed to get the supported versions of a member', {
            id,
            error: errorMessageOf(error),
          });
          return { id, commands: { min: 1, max: 1 } };
        }
      }),
    );
  }

  async #ask(id: NodeId): Promise<SupportedCommandVersions> {
    const { self, peers } = this.#parts;
    if (id === self) return this.release();
    return validateSupportedVersions(
      await peers.request(id, RELEASE_METHOD, null, { timeoutMs: COMMAND_VERSION_QUERY_TIMEOUT_MS }),
    );
  }

  #reportUnable(to: number, unable: (SupportedCommandVersions & { id: NodeId })[]): void {
    this.#parts.mark('replica: node kept the cluster at an older command version');
    const who = unable.map(describe).join(', ');
    if (who !== this.#reported)
      this.#parts.log.info('cannot raise the command version (Raft entry format) until all members support it', {
        to,
        waitingFor: who,
      });
    this.#reported = who;
  }
}

function describe({ id, commands, hold }: SupportedCommandVersions & { id: NodeId }): string {
  const held = hold === undefined ? '' : `, held at ${hold}`;
  return `${id} knows ${commands.min} to ${commands.max}${held}`;
}

function refused(why: string): KontikiError {
  return new KontikiError('REPLICA_VERSION', `the command version is not changed: ${why}`, 'later');
}

/**
 * The lifecycle of a cluster's member in the federation's Raft group. The member runs only on the node that leads the
 * cluster, and its disk is the cluster's own replicated store, so it survives the loss of that node.
 *
 * A running member belongs to exactly one term of the cluster's leader. When the term changes or the membership ends,
 * the member is stopped before a new one is opened, and all opening and closing is serialized. Otherwise two instances
 * with the same Raft identity could vote differently. A member whose disk was taken over by another process, or whose
 * write failed, stops by itself; it is reopened from the store for as long as this node leads.
 */
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { openStoreBackedDisk, type StoreBackedDisk } from './disk/cluster-disk.ts';
import { openFederationMember, type FederationMember, type FederationMemberOptions } from './member.ts';
import { type FederationMembership, FEDERATION_DISK_PREFIX, readPeerClusters } from './own-records.ts';
import type { FederationTimes } from './settings.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { StoreReader } from '#src/base/store/view.ts';

const NOT_STARTED: ExpiringProblemKind = {
  part: 'federation',
  effect: 'This cluster takes no part in its federation.',
  expiresMs: 60_000,
  needsLeader: true,
};

/** The delay before a member that stopped by itself is reopened. */
const REOPEN_MS = 500;
/**
 * Matches the WAL's marker file that records a batch as durable. A sync is atomic on this disk, so the marker can be
 * written together with the next sync.
 */
const isLate = (path: string): boolean => path.endsWith('/synced');

/** The network links to other clusters, for one run of this cluster's federation member. */
export interface FederationMemberLinks {
  peers: Peers;
  /** The private key of the certificate that the other clusters have pinned. */
  privateKeyPem?: string;
  close(): Promise<void>;
}

export interface ClusterHostedMemberOptions {
  ports: { clock: Clock; random: Random; log: Log };
  /** The cluster's own store. */
  proposer: Proposer;
  reader: StoreReader;
  times: FederationTimes;
  /** This cluster's membership, from its own store; undefined if it is in no federation. */
  membership: () => FederationMembership | undefined;
  /**
   * Opens the links to the other clusters. `term` is the term of this cluster's leader; if two processes run the same
   * federation member, the process with the newer term wins.
   */
  connect: (membership: FederationMembership, term: number) => Promise<FederationMemberLinks>;
  /** Called when a member starts. The returned function is called when it stops. */
  onMember: (member: FederationMember) => () => void;
  replica?: FederationMemberOptions['replica'];
}

interface Running {
  term: number;
  member: FederationMember;
  links: FederationMemberLinks;
  end: () => void;
}

export class ClusterHostedFederationMember {
  readonly #options: ClusterHostedMemberOptions;
  readonly #log: Log;
  #term: number | undefined;
  #running: Running | undefined;
  #retry: Timer | undefined;
  /** Serializes opening and closing. */
  #work: Promise<void> = Promise.resolve();

  constructor(options: ClusterHostedMemberOptions) {
    this.#options = options;
    this.#log = options.ports.log.scope('federation');
  }

  get member(): FederationMember | undefined {
    return this.#running?.member;
  }

  /** Sets the term in which this node leads the cluster; undefined means that it no longer leads. */
  lead(term: number | undefined): void {
    this.#term = term;
    void this.refresh();
  }

  /** Call when the cluster's membership may have changed. Resolves when the member has started or stopped accordingly. */
  refresh(): Promise<void> {
    this.#retry?.cancel();
    this.#work = this.#work.then(() => this.#settle());
    return this.#work;
  }

  /**
   * Transfers the federation's leadership to another cluster, if this cluster is the leader and another is eligible.
   */
  async handOver(): Promise<void> {
    await this.#running?.member.replica.handOver();
  }

  async stop(): Promise<void> {
    this.#term = undefined;
    await this.refresh();
  }

  async #settle(): Promise<void> {
    const membership = this.#term === undefined ? undefined : this.#options.membership();
    const running = this.#running;
    if (running !== undefined && (membership === undefined || running.term !== this.#term)) await this.#end(running);
    if (membership === undefined || this.#term === undefined || this.#running !== undefined) return;
    try {
      await this.#open(membership, this.#term);
    } catch (error) {
      this.#log.warn(
        'failed to connect this cluster to its federation; retrying',
        { error: errorMessageOf(error) },
        NOT_STARTED,
      );
      this.#later();
    }
  }

  async #open(membership: FederationMembership, term: number): Promise<void> {
    const { ports, proposer, reader, times, connect, onMember, replica } = this.#options;
    const disk: StoreBackedDisk = await openStoreBackedDisk({
      proposer,
      reader,
      term,
      prefix: FEDERATION_DISK_PREFIX,
      isLate,
    });
    const links = await connect(membership, term);
    let member: FederationMember | undefined;
    try {
      member = await openFederationMember({
        ports,
        disk,
        peers: links.peers,
        privateKeyPem: links.privateKeyPem,
        membership,
        times,
        isHeld: () => disk.isHeld(),
        others: () => readPeerClusters(reader.local()),
        ...(replica === undefined ? {} : { replica }),
        onFatal: (fault) => this.#ended(member, fault.message),
      });
      this.#running = { term, member, links, end: onMember(member) };
      member.start();
      this.#log.info("this cluster's federation member started on this node", {
        federation: membership.federationName,
        term,
      });
    } catch (error) {
      await links.close();
      throw error;
    }
  }

  async #end({ member, links, end }: Running): Promise<void> {
    this.#running = undefined;
    end();
    await member.stop({ transfer: false });
    await links.close();
  }

  #ended(member: FederationMember | undefined, why: string): void {
    if (member === undefined || this.#running?.member !== member) return;
    this.#log.info("this cluster's federation member stopped on this node", { reason: why });
    const running = this.#running;
    this.#work = this.#work.then(async () => {
      if (this.#running === running) await this.#end(running);
    });
    this.#later();
  }

  #later(): void {
    this.#retry?.cancel();
    if (this.#term !== undefined) this.#retry = this.#options.ports.clock.after(REOPEN_MS, () => void this.refresh());
  }
}

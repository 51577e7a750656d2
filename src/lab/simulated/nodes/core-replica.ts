/**
 * Adapts a plug-in consensus protocol (a "core", src/sim/cores/core.ts) to the interface of a server's Raft replica.
 * The code that runs a core already proposes, reads and applies; this file adds what a complete node also needs: who
 * leads, and a status. Members never change, and nothing is compacted.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { ReadFreshness, StoreView } from '#src/base/store/view.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { RaftMembership, Replica, ReplicaOptions, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { type ConsensusCoreHostOptions, CoreHost } from '#src/sim/cores/host.ts';
import { CoreJournal } from '#src/sim/cores/journal.ts';
import { FENCE_KEYS, storedTermOf, touchOf } from './fences.ts';

const CLAIM_MS = 1000;
/** What the status gives as the election timeout. A core does not say its own, and nodes use it only in messages. */
const ELECTION_MS = 300;

export interface CoreReplicaOptions {
  host: Omit<ConsensusCoreHostOptions, 'afterWork'>;
  /** The node's own links, which say who is heard. */
  wire: ReplicaOptions['peers'];
  addresses: Record<NodeId, string>;
}

export async function createCoreReplica(options: CoreReplicaOptions): Promise<Replica> {
  const { self, clock } = options.host;
  const host: CoreHost = new CoreHost(
    { ...options.host, afterWork: () => leadership.update() },
    await CoreJournal.open(options.host),
  );
  const leadership = new CoreLeadership(host, options.host);
  const refuse = (): Promise<never> =>
    Promise.reject(
      new KontikiError('LAB_CORE_LACKS', 'a core has fixed members, and takes only transactions', 'never'),
    );
  const ageMs = (): number | undefined =>
    leadership.lastLedMs === undefined
      ? undefined
      : host.leader === undefined
        ? clock.monotonicMs() - leadership.lastLedMs
        : 0;
  const members: RaftMembership = {
    status: () => statusOf(host, options, ageMs()),
    onLeadership: (handle) => leadership.onChange(handle),
    addLearner: refuse,
    promote: refuse,
    demote: refuse,
    setVoters: refuse,
    remove: refuse,
    setAddress: refuse,
    transferLeadership: refuse,
    changeCommandVersion: refuse,
  };
  let isRunning = false;
  return {
    store: host.store,
    // Only instruments read these two, and they know that the member runs a core.
    raft: host.raft as unknown as Replica['raft'],
    state: { purge: () => Promise.resolve(true), forgetHistory: () => undefined } as unknown as Replica['state'],
    writes: { propose: host.writes.propose, proposeEncoded: refuse },
    reads: { local: host.reads.local, ageMs, confirm: (freshness, how) => confirm(host, freshness, how) },
    members,
    get isRunning() {
      return isRunning;
    },
    revisionTimes: () => [],
    lostLeaders: () => [],
    // The events are Raft's, and a core has none of them.
    observe: () => undefined,
    start() {
      isRunning = true;
      for (const [id, address] of Object.entries(options.addresses))
        if (id !== self) options.wire.setAddress(id, address);
      host.start();
    },
    handOver: () => Promise.resolve(),
    stop() {
      isRunning = false;
      return host.stop();
    },
  };
}

async function confirm(host: CoreHost, freshness: ReadFreshness, how: { deadlineMs: number }): Promise<StoreView> {
  const revision = freshness.type === 'atLeast' ? freshness.revision : undefined;
  if (revision !== undefined && host.store.revision >= revision) return host.store;
  const view = await host.reads.confirm(freshness, how);
  if (revision === undefined || view.revision >= revision) return view;
  throw new KontikiError(
    'REPLICA_FUTURE_REVISION',
    `revision ${revision} was asked for, this node has ${view.revision}`,
    'later',
  );
}

/**
 * Tells the node when it leads. That a core calls itself the leader is not enough: it may have been replaced without
 * knowing, and it may not have decided all that its predecessor had. So it first gets a write to the leader's key decided.
 * Once that is applied here, the store has everything that came before, and the predecessor's later writes fail at the
 * fence. A claim of a former leader may be decided late and overwrite the key; the leader then claims again.
 */
class CoreLeadership {
  readonly #host: CoreHost;
  readonly #options: Pick<ConsensusCoreHostOptions, 'self' | 'clock'>;
  readonly #handlers = new Set<(term: number | undefined) => void>();
  /** The revision of this process's last claim. */
  #claimed: number | undefined;
  #isClaiming = false;
  #term: number | undefined;
  /** When the core last named a leader. */
  lastLedMs: number | undefined;

  constructor(host: CoreHost, options: Pick<ConsensusCoreHostOptions, 'self' | 'clock'>) {
    this.#host = host;
    this.#options = options;
  }

  onChange(handle: (term: number | undefined) => void): () => void {
    this.#handlers.add(handle);
    if (this.#term !== undefined) handle(this.#term);
    return () => void this.#handlers.delete(handle);
  }

  update(): void {
    const { leader, store } = this.#host;
    if (leader !== undefined) this.lastLedMs = this.#options.clock.monotonicMs();
    const leads = leader === this.#options.self;
    if (!leads || store.get(FENCE_KEYS.leader)?.modRevision !== this.#claimed) this.#claimed = undefined;
    if (leads && this.#claimed === undefined && !this.#isClaiming) void this.#claim();
    const term = this.#claimed === undefined ? undefined : storedTermOf(FENCE_KEYS.leader, this.#claimed);
    if (term === this.#term) return;
    this.#term = term;
    for (const handle of this.#handlers) handle(term);
  }

  async #claim(): Promise<void> {
    this.#isClaiming = true;
    const claim = { conditions: [], operations: [touchOf(FENCE_KEYS.leader)] };
    // A claim that is not decided in time is made again, if the core still leads.
    const [result] = await this.#host.writes.propose([claim], { deadlineMs: CLAIM_MS }).catch(() => []);
    this.#isClaiming = false;
    if (result?.ok === true) this.#claimed = result.revisions[0];
    this.update();
  }
}

function statusOf(host: CoreHost, options: CoreReplicaOptions, confirmedAgoMs: number | undefined): ReplicaStatus {
  const { self, members } = options.host;
  const { store, leader } = host;
  const index = store.appliedIndex;
  const others = leader === self ? options.wire.states().filter(({ name }) => members.includes(name)) : [];
  return {
    self,
    role: leader === self ? 'leader' : 'follower',
    term: storedTermOf(FENCE_KEYS.leader, store.get(FENCE_KEYS.leader)?.modRevision ?? 0),
    leader,
    commitIndex: index,
    appliedIndex: index,
    lastIndex: index,
    revision: store.revision,
    compactedRevision: store.compactedRevision,
    voters: [...members],
    votersOutgoing: [],
    learners: [],
    leaving: [],
    removed: [],
    addresses: { ...options.addresses },
    // A core does not say how far the others are. The node needs only when each was last heard.
    progress: Object.fromEntries(
      others.map(({ name, heardAgoMs = Infinity }) => [
        name,
        { matchIndex: index, caughtUp: true, lastContactMs: heardAgoMs },
      ]),
    ),
    confirmedAgoMs,
    impaired: false,
    diverged: false,
    reason: undefined,
    stalled: undefined,
    alarms: [],
    electionMs: ELECTION_MS,
    commandVersion: store.commandVersion,
    commands: { ...store.commands },
  };
}

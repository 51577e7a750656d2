/**
 * A node's role in the federation. Every node accepts links from other clusters. The cluster's leader runs the
 * cluster's member, and handles requests from operators and joining clusters.
 * Read next: cluster-member.ts (the member's lifecycle), admission.ts (membership), links/connect.ts.
 */
import type { StoreReader } from '#src/base/store/view.ts';
import { getClusterRecord, keyUnchangedCondition, putClusterRecord } from '#src/cluster/record-data.ts';
import { pause } from '#src/base/loop.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { LinkKind, LinkTlsCredentials, TransportLink } from '#src/base/ports/transport.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Proposer, StoreOperation } from '#src/base/store/command.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { admitClusterToFederation, createFederationInvitation, removeFederationMember } from './admission.ts';
import { ClusterHostedFederationMember, type FederationMemberLinks } from './cluster-member.ts';
import { storeBackedDiskRemovalOps } from './disk/cluster-disk.ts';
import type { FederationComponent } from './federation.ts';
import {
  formatFederationInvitation,
  isJoinRetryable,
  parseFederationInvitation,
  requestFederationJoin,
} from './joining.ts';
import {
  createFederationLinkCa,
  decryptFederationLinkCa,
  type FederationLinkCredentials,
  issueFederationLinkCredentials,
} from './links/credentials.ts';
import { parseFederationSniName } from './links/names.ts';
import { type OwnFederationMemberInfo, startFederationMemberSync } from './member-sync.ts';
import {
  FEDERATION_PROTOCOL_VERSION,
  type FederationJoinRequest,
  parseFederationJoinRequest,
  validateClusterAddresses,
  validateClusterName,
  validateClusterTopology,
} from './requests.ts';
import { connectClusters, type InterClusterLinks } from './links/connect.ts';
import type { FederationMember } from './member.ts';
import {
  type FederationMembership,
  FEDERATION_DISK_PREFIX,
  membershipEndReason,
  type PeerClusters,
  FEDERATION_PEER_CLUSTERS_KEY,
  readPeerClusters,
  FEDERATION_SELF_KEY,
  readFederationSelf,
  type FederationSelfRecord,
} from './own-records.ts';
import { FEDERATION_QUORUM_DEADLINE_MS, type FederationTimes } from './settings.ts';
import type { ClusterCapacity } from './shared-records.ts';
import { CLUSTER_UP_WINDOW_MS, type FederationStatus, toleratedClusterFailures } from './status.ts';

const INVITE_MS_DEFAULT = 3_600_000;
const INVITE_MS_MAX = 30 * 86_400_000;
const TRIES_MAX = 40;
const TRY_PAUSE_MS = 250;
/** The interval at which the requests of all Pods are summed. */
const CAPACITY_MS = 15_000;
/**
 * How long a request to create or join a federation waits for this cluster's member to become ready. After that the
 * member continues in the background.
 */
const SETTLE_MS = 15_000;

export interface FederationCoordinatorOptions {
  ports: Pick<Ports, 'clock' | 'random' | 'log' | 'crypto' | 'transport'> & { http: Http };
  /** The cluster's own store. */
  proposer: Proposer;
  reader: StoreReader;
  clusterId: string;
  /** The cluster keys, in hex. Any of them decrypts the private keys in the store; the first one encrypts. */
  clusterKeys: () => readonly string[];
  servingAuthorityPem: string;
  release: string;
  times: FederationTimes;
  /** The HOST:PORT at which each of the cluster's nodes accepts links. */
  nodeAddresses: () => string[];
  /** The cluster's allocatable and requested resources; undefined until they are known. */
  capacity: () => Promise<ClusterCapacity | undefined>;
  works: readonly FederationComponent[];
}

export class FederationCoordinator {
  readonly #options: FederationCoordinatorOptions;
  readonly #member: ClusterHostedFederationMember;
  #credentials: { of: string; issued: Promise<FederationLinkCredentials> } | undefined;
  #links: InterClusterLinks | undefined;
  /** Set while this cluster is leaving; called when the other clusters report its removal. */
  #leaves: (() => void) | undefined;
  #room: { untilMs: number; known: ClusterCapacity | undefined } = { untilMs: 0, known: undefined };

  constructor(options: FederationCoordinatorOptions) {
    this.#options = options;
    const { ports, proposer, reader, times } = options;
    this.#member = new ClusterHostedFederationMember({
      ports,
      proposer,
      reader,
      times,
      membership: () => this.#membership(),
      connect: (membership, term) => this.#connect(membership, term),
      onMember: (member) => this.#opened(member),
    });
  }

  // ── links ───────────────────────────────────────────────────────────────

  /** The TLS identity for the server name (SNI) that another cluster requested. */
  async identityFor(serverName: string): Promise<LinkTlsCredentials | undefined> {
    const name = parseFederationSniName(serverName);
    const view = this.#options.reader.local();
    const self = this.#membership();
    const other = name && readPeerClusters(view)[name.member];
    if (self === undefined || other === undefined || name?.federationId !== self.federationId) return undefined;
    return { ...(await this.#credentialsOf(self)), authorityPem: other.certificatePem };
  }

  /** Accepts a link from another cluster if this node runs the cluster's federation member. */
  take(link: TransportLink, kind: LinkKind, serverName: string): boolean {
    const name = parseFederationSniName(serverName);
    if (this.#links === undefined || name === undefined) return false;
    this.#links.take(link, kind, name);
    return true;
  }

  #credentialsOf(self: FederationSelfRecord): Promise<FederationLinkCredentials> {
    const { ports, clusterKeys } = this.#options;
    if (this.#credentials?.of !== self.certificatePem)
      this.#credentials = {
        of: self.certificatePem,
        issued: issueFederationLinkCredentials(ports.crypto, clusterKeys(), self),
      };
    return this.#credentials.issued;
  }

  async #connect(membership: FederationMembership, term: number): Promise<FederationMemberLinks> {
    const { ports, reader, release, clusterKeys } = this.#options;
    const { privateKeyPem } = await decryptFederationLinkCa(
      ports.crypto,
      clusterKeys(),
      readFederationSelf(reader.local())!,
    );
    const links = await connectClusters({
      ports,
      membership,
      term,
      release,
      credentials: await this.#credentialsOf(readFederationSelf(reader.local())!),
      others: () => readPeerClusters(reader.local()),
      onRemoved: (why) => void this.#removed(why),
    });
    this.#links = links;
    return {
      peers: links.peers,
      privateKeyPem,
      close: async () => {
        if (this.#links === links) this.#links = undefined;
        await links.close();
      },
    };
  }

  // ── the member ──────────────────────────────────────────────────────────

  lead(term: number | undefined): void {
    this.#member.lead(term);
  }

  handOver(): Promise<void> {
    return this.#member.handOver();
  }

  stop(): Promise<void> {
    return this.#member.stop();
  }

  #membership(): FederationSelfRecord | undefined {
    const self = readFederationSelf(this.#options.reader.local());
    return self === undefined || membershipEndReason(self, this.#options.clusterId) !== undefined ? undefined : self;
  }

  #opened(member: FederationMember): () => void {
    const { ports, works } = this.#options;
    const ends = works.map((work) => work(member.federation));
    member.federation.onAsk('federation/admit', (_from, body) =>
      this.#admitAsLeader(member, parseFederationJoinRequest(body)),
    );
    member.federation.onAsk('federation/remove', (_from, body) =>
      this.#removeAsLeader(member, validateClusterName(body, 'the cluster')),
    );
    const end = startFederationMemberSync({
      member,
      membership: readFederationSelf(this.#options.reader.local())!,
      clock: ports.clock,
      log: ports.log,
      facts: () => this.#facts(),
      keepOthers: (others) =>
        this.#write([
          putClusterRecord(FEDERATION_PEER_CLUSTERS_KEY, {
            others: pinned(others, readPeerClusters(this.#options.reader.local())),
          }),
        ]),
      onRemoved: (why) => void this.#removed(why),
    });
    return () => {
      end();
      for (const endWork of ends) endWork();
    };
  }

  async #facts(): Promise<OwnFederationMemberInfo> {
    const { ports, reader, release, capacity, nodeAddresses } = this.#options;
    const { place, addresses, certificatePem } = readFederationSelf(reader.local())!;
    const nowMs = ports.clock.monotonicMs();
    if (nowMs >= this.#room.untilMs) this.#room = { untilMs: nowMs + CAPACITY_MS, known: await capacity() };
    const { known: room } = this.#room;
    return {
      ...place,
      certificatePem,
      release,
      isWitness: false,
      addresses: addresses ?? nodeAddresses(),
      ...(room === undefined ? {} : { capacity: room }),
    };
  }

  async #removed(why: string): Promise<void> {
    if (this.#leaves !== undefined) {
      this.#leaves();
      return;
    }
    const { ports, reader, proposer } = this.#options;
    const self = this.#membership();
    if (self === undefined) return;
    ports.log.scope('federation').warn('this cluster was removed from its federation', { reason: why });
    // The write is conditional, because the membership may have ended or been replaced in the meantime. If it fails,
    // the other clusters report the removal again.
    const conditions = [keyUnchangedCondition(reader.local(), FEDERATION_SELF_KEY)];
    const operations = [putClusterRecord(FEDERATION_SELF_KEY, { ...withoutRevision(self), removed: why })];
    await proposer
      .propose([{ conditions, operations }], { deadlineMs: FEDERATION_QUORUM_DEADLINE_MS })
      .catch(() => undefined);
    await this.#member.refresh();
  }

  async #write(operations: StoreOperation[]): Promise<void> {
    await this.#options.proposer.propose([{ conditions: [], operations }], {
      deadlineMs: FEDERATION_QUORUM_DEADLINE_MS,
    });
  }

  // ── operator requests ───────────────────────────────────────────────────

  /**
   * Handles an operator's request on the cluster's leader. Throws a KontikiError that names what is wrong with an invalid
   * request.
   */
  async call(what: string, body: unknown): Promise<unknown> {
    const given = (body ?? {}) as Record<string, unknown>;
    switch (what) {
      case 'status':
        return this.#status();
      case 'init':
        return await this.#init(given);
      case 'invite':
        return await this.#invite(given);
      case 'join':
        return await this.#join(given);
      case 'leave':
        return await this.#leave(given);
      case 'remove': {
        const cluster = validateClusterName(given['cluster'], 'the cluster');
        if (cluster === this.#member.member?.federation.self) return await this.#leave(given);
        await this.#runOnLeader('federation/remove', cluster, (member) => this.#removeAsLeader(member, cluster));
        return { message: `${cluster} was removed from the federation` };
      }
      case 'place':
        return await this.#place(given);
      case 'admit':
        return await this.#runOnLeader('federation/admit', body, (member) =>
          this.#admitAsLeader(member, parseFederationJoinRequest(body)),
        );
      default:
        throw new KontikiError(
          'FEDERATION_REQUEST',
          `there is no task '${what.slice(0, 60)}' for a federation`,
          'never',
        );
    }
  }

  #status(): FederationStatus {
    const self = readFederationSelf(this.#options.reader.local());
    if (self === undefined) return { isMember: false };
    return statusOf(self, membershipEndReason(self, this.#options.clusterId), this.#member.member);
  }

  async #init(given: Record<string, unknown>): Promise<unknown> {
    this.#requireFree();
    const federationName = validateClusterName(given['name'], 'the name of the federation');
    const own = await this.#newSelf(given);
    const federationId = this.#options.ports.random.uuid();
    await this.#begin({ ...own, federationId, federationName, member: own.cluster, isFounder: true }, {});
    const isLed = await this.#until(() => this.#member.member?.federation.members().length === 1);
    const message = `${own.cluster} is the first cluster of the federation ${federationName}`;
    return { message: isLed ? message : `${message}; it is still starting` };
  }

  async #invite({ lifeSeconds = INVITE_MS_DEFAULT / 1000 }: Record<string, unknown>): Promise<unknown> {
    const lifeMs = Number(lifeSeconds) * 1000;
    if (typeof lifeSeconds !== 'number' || !(lifeMs >= 1000 && lifeMs <= INVITE_MS_MAX)) {
      const message = `lifeSeconds must be a number from 1 to ${INVITE_MS_MAX / 1000}`;
      throw new KontikiError('FEDERATION_REQUEST', message, 'never');
    }
    const { ports, servingAuthorityPem } = this.#options;
    const secret = await createFederationInvitation({ ...ports, member: this.#running() }, lifeMs);
    return { token: formatFederationInvitation(ports.crypto, servingAuthorityPem, secret), lifeSeconds };
  }

  async #join(given: Record<string, unknown>): Promise<unknown> {
    this.#requireFree();
    const { ports, release, nodeAddresses } = this.#options;
    const invitation = parseFederationInvitation(given['invitation']);
    const own = await this.#newSelf(given);
    const request: Omit<FederationJoinRequest, 'secret'> = {
      protocol: FEDERATION_PROTOCOL_VERSION,
      release,
      isWitness: false,
      nowMs: ports.clock.wallMs(),
      cluster: own.cluster,
      certificatePem: own.certificatePem,
      place: own.place,
      addresses: own.addresses ?? nodeAddresses(),
    };
    const answer = await this.#again(() => requestFederationJoin(ports, invitation, request), isJoinRetryable);
    const { others, ...membership } = answer;
    await this.#begin({ ...own, ...membership }, others);
    const isIn = (): boolean =>
      this.#member.member?.federation.members().some(({ isSelf, isVoter }) => isSelf && isVoter) === true;
    const message = `${own.cluster} belongs to the federation ${membership.federationName}`;
    return { message: (await this.#until(isIn)) ? message : `${message}; it has no vote yet: look at its status` };
  }

  async #leave({ force }: Record<string, unknown>): Promise<unknown> {
    const self = readFederationSelf(this.#options.reader.local());
    if (self === undefined) throw notMember();
    if (force !== true && this.#membership() !== undefined) {
      // The other clusters may close the links, giving the removal as the reason, before the response arrives.
      const removed = Promise.withResolvers<void>();
      this.#leaves = removed.resolve;
      const asked = this.#runOnLeader('federation/remove', self.cluster, (member) =>
        this.#removeAsLeader(member, self.cluster),
      );
      try {
        await Promise.race([asked, removed.promise]);
      } catch (error) {
        const advice = `'leave --force' leaves without the others, which then have to remove ${self.cluster}`;
        this.#leaves = undefined;
        throw new KontikiError('FEDERATION_LEAVE', `${errorMessageOf(error)}; ${advice}`, 'never', error);
      }
    }
    await this.#forget();
    this.#leaves = undefined;
    return { message: `${self.cluster} has left the federation ${self.federationName}` };
  }

  async #place(given: Record<string, unknown>): Promise<unknown> {
    const self = this.#membership();
    if (self === undefined) throw notMember();
    const place = { ...self.place, ...validateClusterTopology(given) };
    const addresses =
      given['addresses'] === undefined ? {} : { addresses: validateClusterAddresses(given['addresses']) };
    await this.#write([putClusterRecord(FEDERATION_SELF_KEY, { ...withoutRevision(self), ...addresses, place })]);
    const { region = 'none', zone = 'none' } = place;
    return { message: `${self.cluster}: region ${region}, zone ${zone}` };
  }

  /**
   * Throws if this cluster is still an active member of a federation. A cluster that was removed or restored may start
   * over.
   */
  #requireFree(): void {
    const self = this.#membership();
    if (self === undefined) return;
    const message = `this cluster belongs to the federation ${self.federationName} already; run 'kontiki federation leave' first`;
    throw new KontikiError('FEDERATION_MEMBER', message, 'never');
  }

  async #newSelf(
    given: Record<string, unknown>,
  ): Promise<Omit<FederationSelfRecord, 'federationId' | 'federationName' | 'member'>> {
    const { ports, clusterId, clusterKeys } = this.#options;
    const [clusterKey = ''] = clusterKeys();
    const cluster = validateClusterName(
      given['as'] ?? `cluster-${clusterId.slice(0, 6)}`,
      'the name of this cluster (--as)',
    );
    const place = validateClusterTopology(given);
    const addresses =
      given['addresses'] === undefined ? {} : { addresses: validateClusterAddresses(given['addresses']) };
    return { clusterId, cluster, place, ...addresses, ...(await createFederationLinkCa(ports.crypto, clusterKey)) };
  }

  async #begin(self: FederationSelfRecord, others: PeerClusters): Promise<void> {
    await this.#forget();
    await this.#write([
      putClusterRecord(FEDERATION_SELF_KEY, self),
      putClusterRecord(FEDERATION_PEER_CLUSTERS_KEY, { others }),
    ]);
    await this.#member.refresh();
  }

  async #forget(): Promise<void> {
    const view = this.#options.reader.local();
    const keys = [FEDERATION_SELF_KEY, FEDERATION_PEER_CLUSTERS_KEY].filter(
      (key) => getClusterRecord(view, key) !== undefined,
    );
    await this.#write(keys.map((key) => ({ type: 'delete', key })));
    await this.#member.refresh();
    await this.#write(storeBackedDiskRemovalOps(this.#options.reader.local(), FEDERATION_DISK_PREFIX));
  }

  #running(): FederationMember {
    const { member } = this.#member;
    if (member !== undefined) return member;
    const self = readFederationSelf(this.#options.reader.local());
    if (self === undefined) throw notMember();
    const why =
      membershipEndReason(self, this.#options.clusterId) ?? 'the member of this cluster is just starting; try again';
    throw new KontikiError('FEDERATION_NOT_RUNNING', why, 'later');
  }

  #admitAsLeader(member: FederationMember, request: FederationJoinRequest): Promise<unknown> {
    this.#requireLead(member);
    return admitClusterToFederation({ ...this.#options.ports, member }, request);
  }

  async #removeAsLeader(member: FederationMember, cluster: string): Promise<null> {
    this.#requireLead(member);
    await removeFederationMember({ ...this.#options.ports, member }, cluster);
    return null;
  }

  #requireLead({ federation }: FederationMember): void {
    if (federation.leadingTerm() !== undefined) return;
    throw new KontikiError('REPLICA_NOT_LEADER', `${federation.self} does not lead the federation`, 'elsewhere');
  }

  /** Runs the request on the federation's leader. */
  #runOnLeader<T>(path: string, body: unknown, here: (member: FederationMember) => Promise<T>): Promise<unknown> {
    return this.#again(
      async () => {
        const member = this.#running();
        const { federation } = member;
        if (federation.leadingTerm() !== undefined) return await here(member);
        const leader = federation.members().find(({ isLeader }) => isLeader);
        // A witness is not treated as the leader, because it transfers any leadership it wins at once.
        if (leader === undefined || leader.isSelf || leader.isWitness) {
          const message =
            'no cluster leads the federation now: a majority of its clusters must be up and see each other';
          throw new KontikiError('FEDERATION_NO_LEADER', message, 'later');
        }
        return await federation.ask(leader.name, path, body);
      },
      (error) => isKontikiError(error) && error.retry !== 'never',
    );
  }

  async #again<T>(work: () => Promise<T>, isWorthIt: (error: unknown) => boolean): Promise<T> {
    const { clock } = this.#options.ports;
    const endMs = clock.monotonicMs() + TRIES_MAX * TRY_PAUSE_MS;
    for (;;) {
      try {
        return await work();
      } catch (error) {
        if (!isWorthIt(error) || clock.monotonicMs() > endMs) throw error;
      }
      await pause(clock, TRY_PAUSE_MS);
    }
  }

  async #until(isDone: () => boolean): Promise<boolean> {
    const { clock } = this.#options.ports;
    const endMs = clock.monotonicMs() + SETTLE_MS;
    while (!isDone() && clock.monotonicMs() < endMs) await pause(clock, TRY_PAUSE_MS);
    return isDone();
  }
}

const notMember = (): KontikiError => {
  const message =
    "this cluster belongs to no federation; 'kontiki federation init' creates one, 'join' joins an existing one";
  return new KontikiError('FEDERATION_NONE', message, 'never');
};

/**
 * Merges the shared member records with the locally pinned certificates. A member keeps the certificate that this
 * cluster first stored for it, whatever the shared state says later. The federation's leader can write any shared
 * record, so without pinning, a compromised leader could replace another cluster's certificate with its own and then
 * impersonate that cluster on its links. Addresses and the other fields do follow the shared state. A cluster can get a
 * new certificate only by rejoining under a new member id.
 */
const pinned = (others: PeerClusters, known: PeerClusters): PeerClusters =>
  Object.fromEntries(
    Object.entries(others).map(([member, other]) => [
      member,
      { ...other, certificatePem: known[member]?.certificatePem ?? other.certificatePem },
    ]),
  );

/** Strips the `revision` field that the store adds to a record on reading. */
function withoutRevision(self: FederationSelfRecord): FederationSelfRecord {
  const { revision: _own, ...rest } = self as FederationSelfRecord & { revision?: number };
  return rest;
}

function statusOf(
  self: FederationSelfRecord,
  ended: string | undefined,
  member: FederationMember | undefined,
): FederationStatus {
  const members = (member?.federation.members() ?? []).map((one) => ({
    ...one,
    lastHeardMs: Number.isFinite(one.lastHeardMs) ? Math.round(one.lastHeardMs) : null,
    isUp: one.lastHeardMs <= CLUSTER_UP_WINDOW_MS,
  }));
  const leader = members.find(({ isLeader }) => isLeader)?.name;
  const ageMs = member?.federation.reader.ageMs();
  const term = member?.replica.members.status().term;
  return {
    isMember: true,
    federation: self.federationName,
    id: self.federationId,
    self: self.cluster,
    ...(ended === undefined ? {} : { ended }),
    ...(leader === undefined ? {} : { leader }),
    ...(term === undefined ? {} : { term }),
    members,
    stateAgeMs: ageMs === undefined ? null : Math.round(ageMs),
    mayFail: toleratedClusterFailures(members),
  };
}

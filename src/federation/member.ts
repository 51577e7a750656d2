/**
 * The Raft member of one cluster or witness in a federation: a replica on the given disk and links.
 * Read next: cluster-member.ts (its lifecycle on a cluster's leader), member-sync.ts (what the federation's leader does).
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import { createReplica, type Replica, type ReplicaOptions } from '#src/consensus/replica/replica.ts';
import type { Federation } from './federation.ts';
import { fencedPeers } from './fencing.ts';
import type { FederationMembership, FederatedClusterView, PeerClusters } from './own-records.ts';
import { withSharedStateWriteChecks } from './ownership.ts';
import {
  FEDERATION_REQUEST_TIMEOUT_MS,
  FEDERATION_WAL_SEGMENT_BYTES,
  federationReplicaSettings,
  type FederationTimes,
} from './settings.ts';
import { type ClusterName, type FederationMemberRecord, readFederationMembers } from './shared-records.ts';

/** The directory of the log on the member's disk. */
export const FEDERATION_LOG_DIRECTORY = 'log';
const ASK = 'federation.ask';
const STREAM = 'federation.stream';

export interface FederationMemberOptions {
  ports: { clock: Clock; random: Random; log: Log };
  disk: Disk;
  /** The links to the other clusters' members, addressed by their names in the Raft group. */
  peers: Peers;
  membership: FederationMembership;
  times: FederationTimes;
  /**
   * Checks that this is still the only process that runs the federation member. Absent if only one process can open the
   * member's disk.
   */
  isHeld?: () => Promise<boolean>;
  /** The certificates and addresses of the other members, as this member's links use them. */
  others?: () => PeerClusters;
  /** The private key of the certificate that the other members have pinned. */
  privateKeyPem?: string | undefined;
  /** Replica options for experiments and tests. */
  replica?: Partial<Pick<ReplicaOptions, 'mark' | 'mutations'>>;
  /** Called when the member has stopped by itself, for example because another node leads the cluster. */
  onFatal: (fault: KontikiError) => void;
}

export interface FederationMember {
  readonly federation: Federation;
  readonly replica: Replica;
  start(): void;
  /**
   * Stops the federation member. With `transfer`, leadership first moves to another cluster, if this cluster is the
   * leader.
   */
  stop(options: { transfer: boolean }): Promise<void>;
}

/** Opens the member's replica on its disk and links. @throws those of `createReplica`. */
export async function openFederationMember(options: FederationMemberOptions): Promise<FederationMember> {
  const { ports, disk, membership, isHeld, times } = options;
  const log = scopedLog(ports.log);
  const peers = withSharedStateWriteChecks(
    isHeld === undefined ? options.peers : fencedPeers(options.peers, isHeld, log),
    {
      clusterOf,
      view: () => opened.reads.local(),
      log,
      nowMs: () => ports.clock.monotonicMs(),
    },
  );
  const opened = await createReplica({
    ports: { ...ports, disk, log },
    directory: FEDERATION_LOG_DIRECTORY,
    clusterId: membership.federationId,
    self: membership.member,
    peers,
    config: {
      settings: federationReplicaSettings(times),
      walSegmentBytes: FEDERATION_WAL_SEGMENT_BYTES,
      ...(membership.isFounder === true
        ? {
            bootstrap: {
              voters: [membership.member],
              addresses: { [membership.member]: placeholderMemberAddress(membership.member) },
            },
          }
        : {}),
    },
    ...options.replica,
    onFatal: options.onFatal,
  });
  return {
    federation: federationOf(opened, peers, options),
    replica: opened,
    start: () => opened.start(),
    stop: (how) => opened.stop(how),
  };
}

/**
 * The cluster of a member. It is derived from the member's name, which its link has authenticated, and not from the
 * shared records, which the leader or another member could have written.
 */
const clusterOf = (member: string): ClusterName => member.split('.', 1)[0]!;

/** Scopes the log, so that this Raft group's lines can be told apart from those of the cluster's own group. */
function scopedLog(log: Log): Log {
  return {
    ...log.scope('federation'),
    scope: (subsystem) => log.scope(`federation/${subsystem}`),
  };
}

/** A placeholder address for a member. Raft needs one for each member, but links find a cluster through its records. */
export const placeholderMemberAddress = (member: string): string => `${member}:1`;

function federationOf(
  replica: Replica,
  peers: Peers,
  { membership, isHeld, others, privateKeyPem }: FederationMemberOptions,
): Federation {
  const { members } = replica;
  // A member record whose Raft member id belongs to another cluster is ignored, because it would assign that cluster's
  // links and certificate to the wrong cluster.
  const records = (): Map<ClusterName, FederationMemberRecord> =>
    new Map(
      [...readFederationMembers(replica.reads.local())].filter(([name, { member }]) => clusterOf(`${member}`) === name),
    );
  const asked = new Map<string, Parameters<Federation['onAsk']>[1]>();
  const streams = new Map<string, Parameters<Federation['onStream']>[1]>();
  let term: number | undefined;
  members.onLeadership((next) => (term = next));

  function memberOf(cluster: ClusterName): string {
    const record = records().get(cluster);
    if (record !== undefined) return record.member;
    const known = [...records().keys()].join(', ');
    const message = `the federation ${membership.federationName} has no cluster '${cluster}'; it has ${known}`;
    throw new KontikiError('FEDERATION_UNKNOWN_CLUSTER', message, 'never');
  }
  const handlerOf = <T>(handlers: Map<string, T>, path: string): T => {
    const handler = handlers.get(path);
    if (handler !== undefined) return handler;
    throw new KontikiError(
      'WIRE_NO_METHOD',
      `cluster ${membership.cluster} answers nothing at ${path.slice(0, 100)}`,
      'never',
    );
  };

  peers.onRequest(ASK, async (from, payload) => {
    const { path, body } = askedOf(payload);
    return await handlerOf(asked, path)(clusterOf(from), body);
  });
  peers.onStream(STREAM, async (from, payload, stream) => {
    const { path, body } = askedOf(payload);
    await handlerOf(streams, path)(clusterOf(from), body, stream);
  });

  return {
    id: membership.federationId,
    name: membership.federationName,
    self: membership.cluster,
    ...(privateKeyPem === undefined ? {} : { privateKeyPem }),
    proposer: replica.writes,
    reader: isHeld === undefined ? replica.reads : fencedReader(replica.reads, isHeld),
    members: () => clustersOf({ replica, peers }, records()),
    leadingTerm: () => term,
    onLeadership: (handle) => members.onLeadership(handle),
    certificateOf(cluster) {
      const record = records().get(cluster);
      if (cluster === membership.cluster && membership.certificatePem !== undefined) return membership.certificatePem;
      // The locally pinned certificate is preferred, as for links, because the shared state contains whatever the
      // federation's leader wrote.
      return record && (others === undefined ? record : others()[record.member])?.certificatePem;
    },
    ask: async (cluster, path, body, { timeoutMs = FEDERATION_REQUEST_TIMEOUT_MS } = {}) =>
      await peers.request(memberOf(cluster), ASK, { path, body }, { timeoutMs }),
    onAsk: (path, handle) => void asked.set(path, handle),
    openStream: async (cluster, path, header) =>
      await peers.openStream(memberOf(cluster), STREAM, { path, body: header }),
    onStream: (path, handle) => void streams.set(path, handle),
  };
}

function askedOf(payload: unknown): { path: string; body: unknown } {
  const { path, body } = (payload ?? {}) as { path?: unknown; body?: unknown };
  if (typeof path === 'string') return { path, body };
  throw new KontikiError('FEDERATION_REQUEST', 'a question of another cluster names no path', 'never');
}

/**
 * Wraps the reader so that a linearizable read is returned only if this process still owns the member's disk
 * afterwards. A Raft leader counts itself in the quorum that confirms a read. If another node of this cluster has taken
 * over the member and voted in a newer term, that self-count is false: a new leader may already have committed writes
 * that this process has not seen. Without the check, the stale process could return an outdated view as linearizable.
 * See fencing.ts for the same rule on messages to other clusters.
 */
function fencedReader(reads: Pick<StoreReader, keyof StoreReader>, isHeld: () => Promise<boolean>): StoreReader {
  return {
    ageMs: () => reads.ageMs(),
    local: () => reads.local(),
    async confirm(freshness, options) {
      const view = await reads.confirm(freshness, options);
      if (freshness.type !== 'linearizable' || (await isHeld())) return view;
      throw new KontikiError(
        'REPLICA_NO_LEADER',
        'another node of this cluster has taken over its part in the federation',
        'later',
      );
    },
  };
}

interface Hearing {
  replica: Replica;
  peers: Peers;
}

function clustersOf(
  { replica, peers }: Hearing,
  records: ReadonlyMap<ClusterName, FederationMemberRecord>,
): FederatedClusterView[] {
  const status = replica.members.status();
  const heard = new Map(peers.states().map(({ name, heardAgoMs = Infinity }) => [name, heardAgoMs]));
  return [...records].map(([name, record]) => {
    const { member, capacity, region, zone, labels = {}, release } = record;
    const progress = status.progress[member];
    const isSelf = member === status.self;
    return {
      name,
      ...(region === undefined ? {} : { region }),
      ...(zone === undefined ? {} : { zone }),
      labels,
      isSelf,
      isLeader: member === status.leader,
      isVoter: status.voters.includes(member),
      isWitness: record.isWitness === true,
      ...(capacity === undefined ? {} : { capacity }),
      lastHeardMs: isSelf ? 0 : Math.min(progress?.lastContactMs ?? Infinity, heard.get(member) ?? Infinity),
      ...(progress === undefined ? {} : { lagEntries: Math.max(0, status.commitIndex - progress.matchIndex) }),
      release,
    };
  });
}

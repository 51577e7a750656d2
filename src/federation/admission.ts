/**
 * Federation membership: invitations, admission and removal. The federation's leader decides; other clusters forward requests
 * to it.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { formatClockOffset } from '#src/cluster/clocks.ts';
import { createJoinSecret, sha256HexOfText } from '#src/cluster/join.ts';
import { formatMemberName, lastRemovedMember, membershipNumberOf } from '#src/cluster/member-names.ts';
import { getClusterRecord, keyUnchangedCondition, putClusterRecord } from '#src/cluster/record-data.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { StoreOperation, Transaction } from '#src/base/store/command.ts';
import { type FederationMember, placeholderMemberAddress } from './member.ts';
import type { PeerClusters } from './own-records.ts';
import type { FederationJoinRequest, FederationJoinResponse } from './requests.ts';
import { FEDERATION_CLUSTERS_MAX, FEDERATION_QUORUM_DEADLINE_MS } from './settings.ts';
import {
  type ClusterName,
  FEDERATION_COPY_STATUS_PREFIX,
  FEDERATION_INVITES_PREFIX,
  FEDERATION_MEMBERS_PREFIX,
  FEDERATION_REMOVED_PREFIX,
  type FederationInviteRecord,
  type FederationMemberRecord,
  federationPrefixRangeEnd,
  readFederationMembers,
  readFederationRecords,
  type RemovedClusterRecord,
} from './shared-records.ts';

const INVITES_MAX = 100;
/** Allowed clock skew: a cluster dates its certificates by its own clock, and the others check them by theirs. */
const CLOCK_SKEW_MS = 60_000;
const ATTEMPTS_MAX = 20;
const ATTEMPT_PAUSE_MS = 250;
/** How many removed members are remembered, so that they can be notified of their removal when they reconnect. */
const REMOVED_MAX = 100;

export interface FederationAdmissionContext {
  member: FederationMember;
  clock: Clock;
  crypto: Crypto;
}

const readLinearizable = ({ member }: Pick<FederationAdmissionContext, 'member'>): Promise<StoreView> =>
  member.federation.reader.confirm({ type: 'linearizable' }, { deadlineMs: FEDERATION_QUORUM_DEADLINE_MS });

async function write(
  { member }: Pick<FederationAdmissionContext, 'member'>,
  transaction: Transaction,
): Promise<boolean> {
  const [result] = await member.federation.proposer.propose([transaction], {
    deadlineMs: FEDERATION_QUORUM_DEADLINE_MS,
  });
  return result?.ok === true;
}

/** Creates an invitation for one cluster, and returns its secret. @throws FEDERATION_INVITES. */
export async function createFederationInvitation(
  options: FederationAdmissionContext & { random: Random },
  lifeMs: number,
): Promise<string> {
  const nowMs = options.clock.wallMs();
  const known = readFederationRecords<FederationInviteRecord>(
    await readLinearizable(options),
    FEDERATION_INVITES_PREFIX,
  );
  const expired = [...known].filter(([, { expiresMs }]) => expiresMs <= nowMs).map(([hash]) => hash);
  if (known.size - expired.length >= INVITES_MAX) {
    const message = `${INVITES_MAX} invitations are already open; wait until one expires`;
    throw new KontikiError('FEDERATION_INVITES', message, 'later');
  }
  const secret = createJoinSecret(options.random);
  const record: FederationInviteRecord = { expiresMs: Math.round(nowMs + lifeMs) };
  await write(options, {
    conditions: [],
    operations: [
      ...expired.map((hash) => removalOf(FEDERATION_INVITES_PREFIX + hash)),
      putClusterRecord(FEDERATION_INVITES_PREFIX + sha256HexOfText(options.crypto, secret), record),
    ],
  });
  return secret;
}

/**
 * Admits a cluster that has an invitation. Runs on the federation's leader.
 *
 * An invitation admits exactly one cluster, and a cluster name belongs to exactly one certificate. To keep both true
 * under concurrent joins, one transaction binds the invitation to the joiner's certificate and writes its member
 * record, on the condition that neither key has changed since a linearizable read. The call is idempotent, because the
 * response can be lost or the leader can fail before the Raft learner is added: a retry with the same certificate finds
 * its own record and completes the remaining steps. The cluster starts as a learner, so it does not count towards the
 * quorum before it has caught up.
 */
export async function admitClusterToFederation(
  options: FederationAdmissionContext,
  request: FederationJoinRequest,
): Promise<FederationJoinResponse> {
  const { clock, crypto, member } = options;
  const aheadMs = request.nowMs - clock.wallMs();
  if (Math.abs(aheadMs) > CLOCK_SKEW_MS) {
    const message = `the clock of ${request.cluster} is ${formatClockOffset(aheadMs)} that of ${member.federation.self}; synchronize both clocks with NTP, then join again`;
    throw new KontikiError('FEDERATION_CLOCK', message, 'never');
  }
  const { cluster, certificatePem } = request;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const view = await readLinearizable(options);
    const inviteKey = FEDERATION_INVITES_PREFIX + sha256HexOfText(crypto, request.secret);
    const used = checkInvite(getClusterRecord<FederationInviteRecord>(view, inviteKey), certificatePem, clock.wallMs());
    const known = readFederationMembers(view);
    const present = known.get(cluster);
    if (present !== undefined && present.certificatePem !== certificatePem) throw nameTaken(cluster);
    if (present === undefined && known.size >= FEDERATION_CLUSTERS_MAX) {
      const message = `the federation has ${FEDERATION_CLUSTERS_MAX} clusters already`;
      throw new KontikiError('FEDERATION_FULL', message, 'never');
    }
    const record = present ?? newRecord(request, nextMember(member, cluster), clock.wallMs());
    const isWritten = await write(options, {
      conditions: [
        keyUnchangedCondition(view, inviteKey),
        keyUnchangedCondition(view, FEDERATION_MEMBERS_PREFIX + cluster),
      ],
      operations: [
        putClusterRecord(inviteKey, used),
        putClusterRecord(FEDERATION_MEMBERS_PREFIX + cluster, withoutRevision(record)),
      ],
    });
    if (!isWritten) continue;
    await addLearner(options, record.member);
    return {
      federationId: member.federation.id,
      federationName: member.federation.name,
      member: record.member,
      others: otherMembersInSharedState(await readLinearizable(options), record.member),
    };
  }
  throw new KontikiError('FEDERATION_BUSY', 'others join at the same time; try again', 'later');
}

function checkInvite(
  invitation: FederationInviteRecord | undefined,
  certificatePem: string,
  nowMs: number,
): FederationInviteRecord {
  const refuse = (why: string): never => {
    const message = `${why}; 'kontiki federation invite' on a cluster of the federation creates a new one`;
    throw new KontikiError('FEDERATION_INVITATION', message, 'never');
  };
  if (invitation === undefined) return refuse('the invitation is unknown or has expired');
  const { expiresMs, usedBy } = invitation;
  if (expiresMs <= nowMs)
    refuse(`the invitation expired at ${new Date(expiresMs).toISOString().replace(/\.\d+Z$/, 'Z')}`);
  if (usedBy !== undefined && usedBy !== certificatePem)
    refuse('the invitation was for one cluster, and another has joined with it');
  return { expiresMs, usedBy: certificatePem };
}

const nameTaken = (cluster: ClusterName): KontikiError => {
  const message = `the federation has a cluster '${cluster}' already; give this one another name (--as), or remove the other: kontiki federation remove ${cluster}`;
  return new KontikiError('FEDERATION_NAME_TAKEN', message, 'never');
};

function newRecord(request: FederationJoinRequest, member: string, nowMs: number): FederationMemberRecord {
  const { place, addresses, certificatePem, release, isWitness } = request;
  return { ...place, member, addresses, certificatePem, release, isWitness, joinedAtMs: Math.round(nowMs) };
}

/** Strips the `revision` field that the store adds to a record on reading. */
function withoutRevision<T extends object>(record: T): T {
  const { revision: _own, ...rest } = record as T & { revision?: number };
  return rest as T;
}

/**
 * The Raft member id for a joining cluster. A cluster that rejoins under an earlier name gets a new id. Raft's safety
 * depends on a member never forgetting a vote or an acknowledged entry, but a rejoining cluster starts with an empty
 * disk. Under its old id it could vote a second time in the same term, or be counted as holding entries that it has
 * lost. With a new id, the votes and acknowledgements of its old disk never count for it.
 */
function nextMember({ replica }: FederationMember, cluster: ClusterName): string {
  const last = lastRemovedMember(replica.members.status(), cluster);
  return last === undefined ? cluster : formatMemberName(cluster, membershipNumberOf(last) + 1);
}

async function addLearner({ member, clock }: FederationAdmissionContext, id: string): Promise<void> {
  const { members } = member.replica;
  await afterPendingChange(clock, async () => {
    const { voters, learners } = members.status();
    if (!voters.includes(id) && !learners.includes(id))
      await members.addLearner(id, placeholderMemberAddress(id), `${id} joins`);
  });
}

/** Runs a Raft membership change, retrying while another is in flight, since only one may run at a time. */
async function afterPendingChange(clock: Clock, change: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      await change();
      return;
    } catch (error) {
      if (!isKontikiError(error, 'REPLICA_CHANGE_IN_FLIGHT') || attempt >= ATTEMPTS_MAX) throw error;
    }
    await pause(clock, ATTEMPT_PAUSE_MS);
  }
}

/**
 * Removes a cluster. Runs on the federation's leader. The cluster is first removed from the Raft configuration. Then
 * one transaction deletes its member record and its shares, and writes a tombstone with its certificate. In this order
 * a failure between the two steps leaves the record in place, so the removal can simply be repeated; in the other order
 * a voter without a record would remain in the quorum. The tombstone lets the others still authenticate the removed
 * cluster when it reconnects, in order to notify it of its removal.
 */
export async function removeFederationMember(options: FederationAdmissionContext, cluster: ClusterName): Promise<void> {
  const { member, clock } = options;
  const { members } = member.replica;
  const view = await readLinearizable(options);
  const record = readFederationMembers(view).get(cluster);
  if (record === undefined) {
    const known = [...readFederationMembers(view).keys()].join(', ');
    throw new KontikiError(
      'FEDERATION_UNKNOWN_CLUSTER',
      `'${cluster}' is not in the federation, which has ${known}`,
      'never',
    );
  }
  if (record.member === members.status().self) {
    if (readFederationMembers(view).size === 1) {
      const message = `${cluster} is the last cluster; 'kontiki federation leave --force' there ends the federation`;
      throw new KontikiError('FEDERATION_LAST', message, 'never');
    }
    // A leader that removed itself could not finish the removal, so another cluster takes over first.
    await members.transferLeadership();
    throw new KontikiError(
      'REPLICA_NOT_LEADER',
      `${cluster} has handed over the federation to be removed`,
      'elsewhere',
    );
  }
  await afterPendingChange(clock, async () => {
    const { voters, learners } = members.status();
    if (voters.includes(record.member) || learners.includes(record.member))
      await members.remove(record.member, `${cluster} is removed`);
  });
  const former = [...readFederationRecords(view, FEDERATION_REMOVED_PREFIX).keys()];
  const tombstone: RemovedClusterRecord = { cluster, certificatePem: record.certificatePem };
  await write(options, {
    conditions: [],
    operations: [
      removalOf(FEDERATION_MEMBERS_PREFIX + cluster),
      {
        type: 'deleteRange',
        from: `${FEDERATION_COPY_STATUS_PREFIX}${cluster}/`,
        to: federationPrefixRangeEnd(`${FEDERATION_COPY_STATUS_PREFIX}${cluster}/`),
        limit: 10_000,
      },
      ...former
        .slice(0, Math.max(0, former.length - REMOVED_MAX + 1))
        .map((id) => removalOf(FEDERATION_REMOVED_PREFIX + id)),
      putClusterRecord(FEDERATION_REMOVED_PREFIX + record.member, tombstone),
    ],
  });
}

/** An operation that deletes one key, whether or not it exists. */
const removalOf = (key: string): StoreOperation => ({ type: 'deleteRange', from: key, to: `${key}!`, limit: 1 });

/** The other members with their certificates and addresses, including removed ones, in the form that the links need. */
export function otherMembersInSharedState(view: StoreView, self: string): PeerClusters {
  const others: PeerClusters = {};
  for (const [member, { cluster, certificatePem }] of readFederationRecords<RemovedClusterRecord>(
    view,
    FEDERATION_REMOVED_PREFIX,
  ))
    others[member] = { cluster, certificatePem, addresses: [], isRemoved: true };
  for (const [cluster, { member, certificatePem, addresses }] of readFederationMembers(view))
    if (member !== self) others[member] = { cluster, certificatePem, addresses };
  return others;
}

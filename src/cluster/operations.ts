/**
 * Carries out an operator's membership changes. Each change either succeeds, or is rejected with a reason and a remedy
 * and changes nothing. It runs on the leader; other nodes forward requests to it.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { quoteReceivedValue } from './join.ts';
import { findCurrentMember, lastRemovedMember, nodeNameOfMember } from './member-names.ts';
import type { ClusterRecords } from './records.ts';
import { isMemberRespondingNow, MEMBER_LIVENESS_MS } from './voters.ts';

export const MEMBERSHIP_ACTIONS = ['promote', 'demote', 'remove', 'transfer', 'command-version'] as const;
export type MembershipAction = (typeof MEMBERSHIP_ACTIONS)[number];

export interface MembershipRequest {
  action: MembershipAction;
  /**
   * The member's name. It is empty for a transfer to any suitable voter, and for `command-version` it is the requested
   * version.
   */
  name: string;
  /** Removes the member even though it is responding. */
  force?: boolean;
}

/** The maximum length of a member name in a request. Longer names are rejected without a lookup. */
const NAME_MAX = 253;
const PROMOTE_DEADLINE_MS = 10_000;

/** Validates the body of a membership request. @throws CLUSTER_MEMBER_REQUEST. */
export function parseMembershipRequest(body: unknown): MembershipRequest {
  const given = (body ?? {}) as Partial<MembershipRequest>;
  if (!MEMBERSHIP_ACTIONS.includes(given.action as MembershipAction)) {
    const known = MEMBERSHIP_ACTIONS.join(', ');
    throw new KontikiError(
      'CLUSTER_MEMBER_REQUEST',
      `action ${quoteReceivedValue(given.action)} is none of ${known}`,
      'never',
    );
  }
  const isNameless = given.name === '' && given.action !== 'transfer';
  if (typeof given.name !== 'string' || given.name.length > NAME_MAX || isNameless)
    throw new KontikiError(
      'CLUSTER_MEMBER_REQUEST',
      `name ${quoteReceivedValue(given.name)} is not a member name`,
      'never',
    );
  if (given.action === 'command-version' && !/^[1-9]\d{0,5}$/.test(given.name))
    throw new KontikiError(
      'CLUSTER_MEMBER_REQUEST',
      `command version ${quoteReceivedValue(given.name)} is not a positive integer`,
      'never',
    );
  if (given.force !== undefined && typeof given.force !== 'boolean')
    throw new KontikiError(
      'CLUSTER_MEMBER_REQUEST',
      `force ${quoteReceivedValue(given.force)} is neither true nor false`,
      'never',
    );
  return { action: given.action as MembershipAction, name: given.name, force: given.force === true };
}

/** Carries out the request. Returns a sentence that says what was done. */
export async function executeMembershipRequest(
  options: {
    membership: RaftMembership;
    records: ClusterRecords;
    clock: Clock;
    /** Whether this agent currently responds; absent if that is unknown. */
    isHeard?: (agent: string) => boolean;
  },
  { action, name: asked, force }: MembershipRequest,
): Promise<string> {
  const { membership, records } = options;
  const status = membership.status();
  if (action === 'command-version') return await changeVersion(membership, status, Number(asked));
  /**
   * Ends a removal. Credentials are revoked after the membership has ended, because a member would replace them. A
   * request that is interrupted in between can be repeated.
   */
  const removed = async (member: string): Promise<string> => {
    const node = nodeNameOfMember(member);
    const hasRejoined = findCurrentMember(membership.status(), node) !== undefined;
    return removalMessage(member) + (hasRejoined ? '' : await withdrawCredentialsOf(node, options));
  };
  const agent = records.localAgents().find(({ name, member }) => name === asked || member === asked);
  if (agent !== undefined) {
    if (action !== 'remove') throw refused(`${agent.name} is an agent, which holds no log; only servers vote or lead`);
    if (force !== true && options.isHeard?.(agent.member) === true) throw stillThere(agent.name);
    await records.release(agent.name);
    return await removed(agent.name);
  }
  const name = findCurrentMember(status, asked) ?? asked;
  if (action === 'remove') requireNotLeaving(status, asked);
  if (action === 'transfer') return await transfer(membership, status, name);
  if (action === 'remove' && name === asked && !isMember(status, name)) {
    // The member is already removed. The request was repeated because its response was lost, perhaps on a link of the
    // removed node.
    if (lastRemovedMember(status, nodeNameOfMember(name)) !== undefined) return await removed(name);
    // The node was admitted but never became a Raft member. Release its name, which must be possible even if its disk
    // is lost.
    if (await records.release(name)) return await removed(name);
  }
  requireMember(status, name);
  const reason = `${action} ${name}, by the operator`;
  const done = async (sentence: string): Promise<string> => {
    await records.note({ atMs: options.clock.wallMs(), reason });
    return sentence;
  };
  switch (action) {
    case 'promote':
      if (status.voters.includes(name)) throw refused(`${name} is a voter already`);
      requireQuorum(status, [...status.voters, name]);
      await records.hold(name, false);
      await membership.promote(name, { deadlineMs: PROMOTE_DEADLINE_MS, reason });
      return await done(`${name} votes now`);
    case 'demote':
      if (!status.voters.includes(name)) throw refused(`${name} stands by already`);
      requireOthers(status, name);
      // First record that the member must stay a learner, so that the cluster does not automatically promote it again
      // in between.
      await records.hold(name, true);
      await membership.demote(name, reason);
      return await done(`${name} is a standby until 'kontiki member promote ${name}'`);
    case 'remove':
      if (status.voters.includes(name)) requireOthers(status, name);
      if (force !== true) {
        if (await isMemberRespondingNow(options.clock, membership, name)) throw stillThere(name);
        // Check again, because another voter may have been lost in the meantime.
        if (status.voters.includes(name)) requireOthers(membership.status(), name);
      }
      if (name === status.self) {
        // A leader that removes itself cannot finish the remaining steps, so the next leader does all of them.
        await membership.transferLeadership();
        throw new KontikiError('REPLICA_NOT_LEADER', `${name} has handed over leadership to be removed`, 'elsewhere');
      }
      await records.hold(name, false);
      await membership.remove(name, reason);
      await records.note({ atMs: options.clock.wallMs(), reason });
      return await removed(name);
  }
}

/**
 * Creates the fault for removing a node that is still running. Removal is final, and an operator who names a running
 * node usually means a different node that is lost.
 */
function stillThere(name: string): KontikiError {
  const node = nodeNameOfMember(name);
  return refused(
    `${name} runs and answers. Once removed, it is disconnected from the cluster and must rejoin. ` +
      `To remove it anyway: 'kubectl drain ${node} --ignore-daemonsets' moves its Pods, then add --force to this command`,
  );
}

/** Revokes the credentials in a node's data directory. Returns a line that names them, or '' if it had none. */
async function withdrawCredentialsOf(
  node: string,
  { records, clock }: { records: ClusterRecords; clock: Clock },
): Promise<string> {
  const tokens = await records.tokens.withdrawOfNode(node);
  const kubeconfigs = await records.clientCertificates.withdrawOfNode(node, clock.wallMs());
  const all = [...kubeconfigs.map(({ id }) => `kubeconfig ${id}`), ...tokens.map(({ id }) => `join token ${id}`)];
  return all.length === 0 ? '' : `\nits credentials are withdrawn, and so are all copies of them: ${all.join(', ')}`;
}

function removalMessage(name: string): string {
  return `${name} was removed; its node can rejoin as ${nodeNameOfMember(name)}, and keep its volumes ('kontiki join --anew')`;
}

async function changeVersion(membership: RaftMembership, status: ReplicaStatus, to: number): Promise<string> {
  const was = status.commandVersion;
  if (to === was) throw refused(`the cluster's command version is ${was} already`);
  await membership.changeCommandVersion(to);
  return to < was
    ? `the cluster's command version is ${to} now and stays there until the nodes are restarted; you can now downgrade them, one at a time`
    : `the cluster's command version is ${to} now`;
}

async function transfer(membership: RaftMembership, status: ReplicaStatus, name: string): Promise<string> {
  if (name !== '') {
    requireMember(status, name);
    if (name === status.self) throw refused(`${name} leads already`);
    if (!status.voters.includes(name))
      throw refused(`${name} is a standby; only a voter can lead ('kontiki member promote ${name}' first)`);
    const silentMs = status.progress[name]?.lastContactMs ?? Infinity;
    if (silentMs > MEMBER_LIVENESS_MS) throw refused(`${name} does not answer; leadership stays with ${status.self}`);
  }
  const leader = await membership.transferLeadership(name === '' ? undefined : name);
  return `${leader} leads now`;
}

function isMember({ voters, learners }: ReplicaStatus, name: string): boolean {
  return voters.includes(name) || learners.includes(name);
}

/**
 * Rejects the request while the member's removal is still uncommitted. The member's vote may be needed to commit it,
 * and an operator who was told that it is removed might switch it off.
 */
export function requireNotLeaving({ leaving }: ReplicaStatus, asked: string): void {
  const found = leaving.find((id) => id === asked || nodeNameOfMember(id) === asked);
  if (found === undefined) return;
  const message = `${found} is being removed, and is needed until the others have agreed on it; ask again in a moment`;
  throw new KontikiError('CLUSTER_REMOVING', message, 'later');
}

function requireMember(status: ReplicaStatus, name: string): void {
  const members = [...status.voters, ...status.learners];
  if (!isMember(status, name)) throw refused(`'${name}' is not a member; the members are ${members.join(', ')}`);
}

/** Rejects the change if the remaining voters could not form a quorum without this voter. */
function requireOthers(status: ReplicaStatus, name: string): void {
  const next = status.voters.filter((id) => id !== name);
  if (next.length === 0)
    throw refused(
      `${name} is the last voter; without it the cluster could decide nothing. Let another node join first`,
    );
  requireQuorum(status, next);
}

function requireQuorum(status: ReplicaStatus, next: readonly string[]): void {
  for (const group of [status.voters, next]) {
    const silent = group.filter(
      (id) => id !== status.self && (status.progress[id]?.lastContactMs ?? Infinity) > MEMBER_LIVENESS_MS,
    );
    if (2 * (group.length - silent.length) <= group.length)
      throw refused(
        `${silent.length} of the ${group.length} required voters do not answer (${silent.join(', ')}); bring one back first`,
      );
  }
}

function refused(message: string): KontikiError {
  return new KontikiError('CLUSTER_REFUSED', message, 'never');
}

/**
 * Reserves a name and a Pod address range for a joining node, and checks each later start of the node against its
 * record. Transaction conditions keep two concurrent joins from conflicting.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Proposer } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { isSameOrLaterNodeStart, type NodeStartHistory } from './identity.ts';
import {
  CLUSTER_RECORD_ATTEMPTS_MAX,
  CLUSTER_RECORD_DEADLINE_MS,
  getClusterRecord,
  keyUnchangedCondition,
  NODE_RECORD_KEY_PREFIX,
  type NodeRecord,
  POD_RANGE_KEY_PREFIX,
  podRangesOf,
  putClusterRecord,
} from './record-data.ts';

export interface JoiningNode {
  name: string;
  member: string;
  incarnation: string;
  peerAddress: string;
  role?: 'agent' | undefined;
}

export interface NodeAdmissionStore {
  /** Returns the latest state, confirmed by a quorum. */
  confirm: () => Promise<StoreView>;
  proposer: Proposer;
}

/**
 * Reserves the joining node's name and Pod range, retrying on conflicts.
 * @throws CLUSTER_NAME_TAKEN, CLUSTER_FULL, CLUSTER_BUSY.
 */
export async function reserveNodeNameAndRange(
  store: NodeAdmissionStore,
  joiner: JoiningNode,
  podRanges: number,
): Promise<NodeRecord> {
  for (let attempt = 0; attempt < CLUSTER_RECORD_ATTEMPTS_MAX; attempt += 1) {
    const record = await tryAdmit(store, joiner, podRanges);
    if (record) return record;
  }
  throw new KontikiError(
    'CLUSTER_BUSY',
    `${CLUSTER_RECORD_ATTEMPTS_MAX} other joins took the ranges this one wanted; try again`,
    'later',
  );
}

/** Makes one attempt at the reservation. Returns undefined if another join changed the records in the meantime. */
async function tryAdmit(
  { confirm, proposer }: NodeAdmissionStore,
  { name, member, incarnation, peerAddress, role }: JoiningNode,
  podRanges: number,
): Promise<NodeRecord | undefined> {
  const view = await confirm();
  const known = getClusterRecord<NodeRecord>(view, NODE_RECORD_KEY_PREFIX + name);
  if (known && (known.member ?? name) === member) {
    if (known.incarnation === incarnation && known.role === role) return known;
    if (known.incarnation === incarnation) throw otherRole(name, known);
    throw new KontikiError(
      'CLUSTER_NAME_TAKEN',
      `the name '${name}' belongs to another data directory (incarnation ${known.incarnation}), whose node does not answer now. If that is this node, and its disk is lost, end its old membership first ('kontiki member remove ${name}'); if it is another one that is only switched off, give this one a different name (--name)`,
      'never',
    );
  }
  const ranges = podRangesOf(view);
  // A node name keeps its Pod range even after the cluster was recovered, because the range in its Node object cannot
  // change.
  const own = [...ranges].find(([, { node }]) => node === name);
  let podIndex = own?.[0] ?? 0;
  while (own === undefined && ranges.has(podIndex)) podIndex += 1;
  if (podIndex >= podRanges)
    throw new KontikiError('CLUSTER_FULL', `all ${podRanges} Pod ranges of this cluster are taken`, 'never');
  const record: NodeRecord = {
    ...(member === name ? {} : { member }),
    ...(role === undefined ? {} : { role }),
    incarnation,
    peerAddress,
    podIndex,
  };
  const [result] = await proposer.propose(
    [
      {
        conditions: [
          keyUnchangedCondition(view, NODE_RECORD_KEY_PREFIX + name),
          own === undefined
            ? { type: 'absent', key: `${POD_RANGE_KEY_PREFIX}${podIndex}` }
            : { type: 'modRevision', key: `${POD_RANGE_KEY_PREFIX}${podIndex}`, revision: own[1].revision },
        ],
        operations: [
          putClusterRecord(NODE_RECORD_KEY_PREFIX + name, record),
          putClusterRecord(`${POD_RANGE_KEY_PREFIX}${podIndex}`, { node: name }),
        ],
      },
    ],
    { deadlineMs: CLUSTER_RECORD_DEADLINE_MS },
  );
  return result?.ok ? record : undefined;
}

/**
 * Creates the fault for a node that joins in a different role than before. A server has promised to keep the Raft log,
 * and an agent has no key for it, so a data directory cannot switch between the two roles.
 */
function otherRole(name: string, { role }: NodeRecord): KontikiError {
  return new KontikiError(
    'CLUSTER_NAME_TAKEN',
    `'${name}' joined as ${role === 'agent' ? 'an agent' : 'a server'}; 'kontiki role ${role === 'agent' ? 'server' : 'agent'}' on its machine changes that`,
    'never',
  );
}

/**
 * Checks a node's start against its record in the cluster.
 * @throws CLUSTER_UNFINISHED, CLUSTER_NAME_TAKEN, CLUSTER_OLD_COPY.
 */
export function checkNodeStartAgainstRecord(
  name: string,
  known: NodeRecord | undefined,
  { incarnation, boots, runs }: NodeStartHistory & { incarnation: string },
): asserts known is NodeRecord {
  if (known === undefined)
    throw new KontikiError('CLUSTER_UNFINISHED', `the cluster has no record of '${name}' yet`, 'later');
  if (known.incarnation !== incarnation) {
    throw new KontikiError(
      'CLUSTER_NAME_TAKEN',
      `the cluster knows node '${name}' by another data directory than this one; it was removed, or it rejoined from elsewhere`,
      'never',
    );
  }
  if (!isSameOrLaterNodeStart({ boots, runs }, { boots: known.boots ?? 0, run: known.run })) {
    throw new KontikiError(
      'CLUSTER_OLD_COPY',
      `this data directory of '${name}' says that it was started ${boots} times, the cluster has seen ${known.boots} starts: it is an older copy, and may lack what this node has promised; use the newest one, or end its membership ('kontiki member remove ${name}') and join with an empty directory`,
      'never',
    );
  }
}

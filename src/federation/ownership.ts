/**
 * Authorizes writes to the shared state. A cluster may write its own member record, its shares, and the objects that it
 * owns (their `home`); for other objects it may only propose edits. Only the federation's leader writes placements.
 *
 * The leader checks every proposal from another cluster before it enters the log, using the cluster name that the link
 * has authenticated. Without this check any member could overwrite another cluster's objects or status, so one faulty
 * or compromised cluster could change what runs everywhere. The check cannot restrain the leader itself, which can
 * write any record. For that reason each cluster also verifies the signatures of objects (workloads/envelope.ts).
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { StoreOperation, Transaction, TransactionCondition } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import type { ProposalMessage } from '#src/consensus/replica/message-validation.ts';
import { RAFT_PROPOSE_RPC } from '#src/consensus/replica/writes/leader-batch.ts';
import { decodeStoreCommand, joinBatchItems } from '#src/consensus/store/codec.ts';
import { bindPeerMethods } from './fencing.ts';
import {
  type ClusterName,
  FEDERATION_COPY_STATUS_PREFIX,
  FEDERATION_MEMBERS_PREFIX,
  FEDERATION_OBJECTS_PREFIX,
  FEDERATION_PLACEMENTS_PREFIX,
  FEDERATION_REMOVED_PREFIX,
} from './shared-records.ts';

/** Key prefixes that are followed by the owning cluster's name. */
const OWN = [FEDERATION_MEMBERS_PREFIX, FEDERATION_COPY_STATUS_PREFIX, 'exports/', 'relays/', 'openers/'];
const BY_LEADER = [FEDERATION_PLACEMENTS_PREFIX, FEDERATION_REMOVED_PREFIX];
/**
 * The minimum interval between log lines about one cluster, because the same rejection recurs with each of its retries.
 */
const LOG_AGAIN_MS = 60_000;

interface ObjectOwner {
  home?: ClusterName;
  revision?: number;
}

/**
 * The fields of an object's shared record that non-owner clusters may change: `edits`, and `heard` (the ids of the
 * edits that the record includes). In a Secret's record both are encrypted with the content (`sealed`), so the leader
 * cannot check them separately.
 */
const EDITABLE_FIELDS = new Set(['edits', 'heard', 'sealed', 'revision']);

/** The reason why a cluster may not make this write; undefined if it may. `view` is the current shared state. */
export function sharedStateWriteViolation(
  from: ClusterName,
  transaction: Transaction,
  view: StoreView,
): string | undefined {
  const { conditions, operations } = transaction;
  if (conditions.some((condition) => hasConflict(condition, view))) return undefined;
  for (const operation of operations) {
    const why = violationOf(from, operation, view);
    if (why !== undefined) return why;
  }
  return undefined;
}

/**
 * Whether a record has changed since the cluster read it. Such a transaction is let through, because the store will
 * reject it as a conflict and the cluster then recomputes it. Rejecting it here would fail the whole batch.
 */
const hasConflict = (condition: TransactionCondition, view: StoreView): boolean =>
  condition.type === 'modRevision' &&
  condition.revision <= view.revision &&
  view.get(condition.key)?.modRevision !== condition.revision;

function violationOf(from: ClusterName, operation: StoreOperation, view: StoreView): string | undefined {
  if (operation.type !== 'put' && operation.type !== 'delete' && operation.type !== 'deleteRange') return undefined;
  const key = operation.type === 'deleteRange' ? operation.from : operation.key;
  // The only range that is allowed is that of a single key, which deletes the key whether or not it exists.
  if (operation.type === 'deleteRange' && operation.to !== `${key}!`)
    return `the records from ${key} to ${operation.to} are not all its own`;
  if (BY_LEADER.some((prefix) => key.startsWith(prefix))) return `${key} is written by the cluster that leads`;
  const own = OWN.find((prefix) => key.startsWith(prefix));
  if (own !== undefined) {
    const owner = key.slice(own.length).split('/', 1)[0];
    return owner === from ? undefined : `${key} is written by cluster ${owner}`;
  }
  if (!key.startsWith(FEDERATION_OBJECTS_PREFIX)) return undefined;
  const known = getClusterRecord<ObjectOwner>(view, key);
  if (operation.type !== 'put') return known === undefined || known.home === from ? undefined : ofOther(key, known);
  const next = recordOf(operation);
  if (known === undefined || known.home === from)
    return next?.home === undefined || next.home === from
      ? undefined
      : `${key} would get the home ${next.home}, which writes it itself`;
  return next !== undefined && homeFieldsOf(next) === homeFieldsOf(known) ? undefined : ofOther(key, known);
}

const ofOther = (key: string, { home }: ObjectOwner): string => `${key} is an object of cluster ${home}`;

function recordOf({ head, tail }: Extract<StoreOperation, { type: 'put' }>): ObjectOwner | undefined {
  const decoder = new TextDecoder();
  try {
    return JSON.parse(`${decoder.decode(head)}0${decoder.decode(tail)}`) as ObjectOwner;
  } catch {
    return undefined;
  }
}

/** The fields that only the owner cluster may write, as comparable text. */
const homeFieldsOf = (record: ObjectOwner): string =>
  JSON.stringify(
    Object.entries(record)
      .filter(([name]) => !EDITABLE_FIELDS.has(name))
      .toSorted(([a], [b]) => (a < b ? -1 : 1)),
  );

interface OwnershipOptions {
  clusterOf: (member: string) => ClusterName;
  view: () => StoreView;
  log: Log;
  nowMs: () => number;
}

/** Wraps the links so that proposals are authorized before the replica receives them. */
export function withSharedStateWriteChecks(peers: Peers, { clusterOf, view, log, nowMs }: OwnershipOptions): Peers {
  const said = new Map<string, number>();
  function check(member: string, payload: unknown): void {
    const from = clusterOf(member);
    const state = view();
    const why = transactionsIn(payload)
      .map((one) => sharedStateWriteViolation(from, one, state))
      .find((one) => one !== undefined);
    if (why === undefined) return;
    if (nowMs() - (said.get(from) ?? -Infinity) > LOG_AGAIN_MS) {
      said.set(from, nowMs());
      log.warn("refused a cluster's write to federation records that it does not own", { cluster: from, reason: why });
    }
    throw new KontikiError('FEDERATION_NOT_YOURS', `cluster ${from} may not write this: ${why}`, 'never');
  }
  const onRequest: Peers['onRequest'] = (method, handle) =>
    peers.onRequest(
      method,
      method !== RAFT_PROPOSE_RPC
        ? handle
        : async (from, payload) => {
            check(from, payload);
            return await handle(from, payload);
          },
    );
  return { ...bindPeerMethods(peers), onRequest };
}

/** Decodes the transactions of a proposal. Returns none for a malformed message, which the replica rejects itself. */
function transactionsIn(payload: unknown): Transaction[] {
  const { items = [], version = 1 } = (payload ?? {}) as Partial<ProposalMessage>;
  try {
    const command = decodeStoreCommand(joinBatchItems(items, version));
    return command.type === 'batch' ? command.items.flatMap((item) => item.transactions) : [];
  } catch {
    return [];
  }
}

/**
 * Serves peer-link clients that use the store directly, bypassing the Kubernetes API: raw transactions and linearizable
 * reads. This is for tools and benchmarks; an administrator decides who gets a certificate for it (POST
 * /cluster/v1/client-certificate).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { TransactionResult } from '#src/base/store/command.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import { checkTransactions } from '#src/consensus/store/codec.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';

export const STORE_CLIENT_PROPOSE_RPC = 'client.propose';
export const STORE_CLIENT_GET_RPC = 'client.get';

const DEADLINE_MS = 5000;
/**
 * The maximum number of operations in one proposal. Every node applies them without yielding, and the smallest
 * operation is only five bytes.
 */
export const STORE_CLIENT_OPERATIONS_MAX = 10_000;

/** A proposal: `[count, bytes]`, as store/codec's `encodeTransactions` makes them. */
export type StoreClientProposal = [number, Uint8Array];
/** The result of each transaction: `[revisions, deleted]`, or the failure. */
export type StoreClientResult = [number[], number[]] | Extract<TransactionResult, { ok: false }>;
/**
 * The response to a read: `[modRevision, bytes]`, or null if the key does not exist. The request is the key, or `[key,
 * 'local']` to read this node's local state.
 */
export type StoreClientValue = [number, Uint8Array] | null;

export function serveStoreClients(wire: Wire, replica: Replica): void {
  wire.onClientRequest(STORE_CLIENT_PROPOSE_RPC, (client, payload) => {
    const [count, body] = checkedProposal(client, payload);
    return replica.writes.proposeEncoded(body, count, { deadlineMs: DEADLINE_MS }).then(answerOf);
  });
  wire.onClientRequest(STORE_CLIENT_GET_RPC, async (client, what): Promise<StoreClientValue> => {
    const [key, local] = Array.isArray(what) ? (what as unknown[]) : [what, undefined];
    if (typeof key !== 'string') throw malformed(client, 'a read names no key');
    const type = local === 'local' ? 'any' : 'linearizable';
    const view = await replica.reads.confirm({ type }, { deadlineMs: DEADLINE_MS });
    const value = view.get(key);
    return value === undefined ? null : [value.modRevision, value.bytes];
  });
}

function answerOf(results: TransactionResult[]): StoreClientResult[] {
  return results.map((result) => (result.ok ? [result.revisions, result.deleted] : result));
}

/**
 * Validates a proposal by decoding it, because a command that cannot be decoded would stop every replica that applies
 * it.
 */
function checkedProposal(client: string, payload: unknown): StoreClientProposal {
  const [count, bytes] = Array.isArray(payload) ? (payload as unknown[]) : [];
  if (typeof count !== 'number' || !Number.isSafeInteger(count) || count < 1 || !(bytes instanceof Uint8Array))
    throw malformed(client, 'a proposal is no [count, bytes]');
  // The bytes are copied (small ones into Node's buffer pool), because a view of the received frame is invalid after
  // this call.
  const body = Buffer.from(bytes);
  let operations: number;
  try {
    operations = checkTransactions(body, count);
  } catch (error) {
    throw malformed(client, errorMessageOf(error));
  }
  if (operations > STORE_CLIENT_OPERATIONS_MAX)
    throw malformed(
      client,
      `${operations} operations in one proposal, the limit is ${STORE_CLIENT_OPERATIONS_MAX}; split it`,
    );
  return [count, body];
}

function malformed(client: string, why: string): KontikiError {
  return new KontikiError('CLIENT_MALFORMED', `client ${client}: ${why}`, 'never');
}

/** Tests of the store requests that clients send over the peer links, and that no malformed request does harm. */
import test from 'ava';
import type { WireClientRequestHandler } from '#src/consensus/wire/client-links.ts';
import { encodeTransactions } from '#src/consensus/store/codec.ts';
import type { StoreOperation, Transaction } from '#src/base/store/command.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import {
  serveStoreClients,
  STORE_CLIENT_GET_RPC,
  STORE_CLIENT_OPERATIONS_MAX,
  STORE_CLIENT_PROPOSE_RPC,
} from '#src/node/membership/store-clients.ts';
import { Cluster, create, put } from '#test/consensus/replica/cluster.ts';

async function door(): Promise<{ cluster: Cluster; ask: (method: string, payload: unknown) => Promise<unknown> }> {
  const cluster = await new Cluster().up();
  const [follower] = await cluster.followers();
  const handlers = new Map<string, WireClientRequestHandler>();
  const wire = {
    onClientRequest: (method: string, handle: WireClientRequestHandler) => void handlers.set(method, handle),
  };
  serveStoreClients(wire as Wire, follower!.replica);
  const ask = (method: string, payload: unknown): Promise<unknown> =>
    cluster.settle(Promise.resolve().then(() => handlers.get(method)!('client:x', payload)));
  return { cluster, ask };
}

const only = (...operations: StoreOperation[]): Transaction => ({ conditions: [], operations });

test('a store client can propose transactions and read keys', async (t) => {
  const { ask } = await door();
  const transactions = [create('a'), create('a'), only({ type: 'deleteRange', from: 'a', to: 'b', limit: 1 })];
  t.deepEqual(await ask(STORE_CLIENT_PROPOSE_RPC, [3, encodeTransactions(transactions)]), [
    [[1], []],
    { ok: false, failed: { type: 'condition', index: 0 }, actualRevision: 1 },
    [[2], [1]],
  ]);
  await ask(STORE_CLIENT_PROPOSE_RPC, [1, encodeTransactions([put('b', 3)])]);
  t.deepEqual(await ask(STORE_CLIENT_GET_RPC, 'b'), [3, new Uint8Array(Buffer.from('aaa3'))]);
  t.deepEqual(await ask(STORE_CLIENT_GET_RPC, ['b', 'local']), [3, new Uint8Array(Buffer.from('aaa3'))]);
  for (const absent of ['a', '', 'toString', '__proto__']) t.is(await ask(STORE_CLIENT_GET_RPC, absent), null);
});

test('malformed store client requests are rejected, and no replica crashes', async (t) => {
  const { cluster, ask } = await door();
  const one = encodeTransactions([put('a')]);
  const many = Array.from({ length: STORE_CLIENT_OPERATIONS_MAX + 1 }, () => put('a').operations[0]!);
  const proposals: unknown[] = [
    ...[
      null,
      undefined,
      1,
      'x',
      {},
      [],
      [1],
      [one, 1],
      ['1', one],
      [0, one],
      [-1, one],
      [1.5, one],
      [1, 'x'],
      [1, [1]],
    ],
    ...[
      [2, one],
      [2 ** 53 - 1, one],
      [1, one.subarray(1)],
      [1, one.subarray(0, -1)],
      [1, new Uint8Array(0)],
    ],
    // Lease operations belong to command version 2, which only members may propose.
    [1, encodeTransactions([only({ type: 'keepAlive', lease: 'l' })])],
    [1, encodeTransactions([only(...many)])],
  ];
  for (const payload of proposals)
    await t.throwsAsync(ask(STORE_CLIENT_PROPOSE_RPC, payload), { code: 'CLIENT_MALFORMED' });
  for (const payload of [null, undefined, 1, {}, [], [1], [['a']]])
    await t.throwsAsync(ask(STORE_CLIENT_GET_RPC, payload), { code: 'CLIENT_MALFORMED' });
  await ask(STORE_CLIENT_PROPOSE_RPC, [1, one]);
  t.true(await cluster.converged());
});

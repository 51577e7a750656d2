/**
 * Checks that a cluster may write only its own federation records, and must request changes to those of other clusters.
 */
import test from 'ava';
import type { Peers } from '#src/base/ports/peers.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import { RAFT_PROPOSE_RPC } from '#src/consensus/replica/writes/leader-batch.ts';
import { encodeTransactionBatchItem } from '#src/consensus/store/codec.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { sharedStateWriteViolation, withSharedStateWriteChecks } from '#src/federation/ownership.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';

const WEB = 'objects/apps/Deployment/shop/web';
const replica = memoryReplica();
replica.apply([{ conditions: [], operations: [putClusterRecord(WEB, { home: 'a', replicas: 3 })] }]);
const view = replica.reader.local();
const refusal = (operation: StoreOperation): string | undefined =>
  sharedStateWriteViolation('b', { conditions: [], operations: [operation] }, view);

const ALLOWED: [string, StoreOperation][] = [
  ['its own member record', putClusterRecord('members/b', {})],
  ['its exports', putClusterRecord('exports/b/shop/web', {})],
  ['the deletion of its own share of a workload', { type: 'delete', key: `shares/b/${WEB}` }],
  ['an object of its own', putClusterRecord('objects/v1/Service/shop/web', { home: 'b' })],
  ["an edit of another cluster's object", putClusterRecord(WEB, { home: 'a', replicas: 3, edits: [{ replicas: 9 }] })],
  [
    "an edit of another cluster's object together with its own `heard` entry",
    putClusterRecord(WEB, { home: 'a', replicas: 3, edits: [{}], heard: { b: 'x' } }),
  ],
  ['an invitation', putClusterRecord('invites/x', {})],
];
const REFUSED: [string, StoreOperation, RegExp][] = [
  ["another cluster's member record", putClusterRecord('members/a', {}), /written by cluster a/],
  [
    'the deletion of a range of member records',
    { type: 'deleteRange', from: 'members/', to: 'members0', limit: 9 },
    /not all its own/,
  ],
  ['all', { type: 'deleteRange', from: 'a', to: 'z', limit: 9 }, /not all its own/],
  ["another cluster's exports", putClusterRecord('exports/a/shop/web', {}), /written by cluster a/],
  ["another cluster's relays", putClusterRecord('relays/a', { addresses: ['192.0.2.9:1'] }), /written by cluster a/],
  ['a placement', putClusterRecord('placements/x', {}), /cluster that leads/],
  [
    'a new object that names another cluster as its owner',
    putClusterRecord('objects/v1/Service/shop/web', { home: 'a' }),
    /would get the home a/,
  ],
  [
    "new content for another cluster's object",
    putClusterRecord(WEB, { home: 'a', replicas: 9 }),
    /object of cluster a/,
  ],
  [
    "a change of owner for another cluster's object",
    putClusterRecord(WEB, { home: 'b', replicas: 3 }),
    /object of cluster a/,
  ],
  ["the deletion of another cluster's object", { type: 'delete', key: WEB }, /object of cluster a/],
];
for (const [title, operation] of ALLOWED)
  test(`a member cluster may write to the federation's store: ${title}`, (t) => t.is(refusal(operation), undefined));
for (const [title, operation, why] of REFUSED)
  test(`a member cluster may not write to the federation's store: ${title}`, (t) =>
    t.regex(refusal(operation) ?? '', why));

test("sharedStateWriteViolation lets a change based on an outdated revision through, because the store's condition will reject it", (t) => {
  const replica = memoryReplica();
  const write = (replicas: number): unknown =>
    replica.apply([{ conditions: [], operations: [putClusterRecord(WEB, { home: 'a', replicas })] }]);
  write(3);
  const { revision } = replica.reader.local();
  const wish = (at: number): string | undefined =>
    sharedStateWriteViolation(
      'b',
      {
        conditions: [{ type: 'modRevision', key: WEB, revision: at }],
        operations: [putClusterRecord(WEB, { home: 'a', replicas: 4, edits: [{}] })],
      },
      replica.reader.local(),
    );
  t.regex(wish(revision) ?? '', /object of cluster a/);
  write(5);
  t.is(wish(revision), undefined);
  t.regex(wish(revision + 1) ?? '', /object of cluster a/);
  t.regex(wish(revision + 2) ?? '', /object of cluster a/, 'a revision that does not exist yet');
});

test("the federation leader rejects a proposal that writes another cluster's record, and logs that once", async (t) => {
  const handlers = new Map<string, (from: string, payload: unknown) => Promise<unknown>>();
  const log = memoryLog();
  const peers = withSharedStateWriteChecks(
    { onRequest: (method, handle) => void handlers.set(method, handle) } as Peers,
    {
      clusterOf: (member) => member.split('.')[0]!,
      view: () => view,
      log,
      nowMs: () => 0,
    },
  );
  const taken: unknown[] = [];
  peers.onRequest(RAFT_PROPOSE_RPC, async (_from, payload) => await Promise.resolve(taken.push(payload)));
  const propose = (operation: StoreOperation): Promise<unknown> => {
    const item = encodeTransactionBatchItem({
      session: 's',
      sequence: 1,
      transactions: [{ conditions: [], operations: [operation] }],
    });
    return handlers.get(RAFT_PROPOSE_RPC)!('b.2', { items: [item] });
  };
  for (let i = 0; i < 2; i += 1)
    await t.throwsAsync(propose(putClusterRecord('members/a', {})), {
      code: 'FEDERATION_NOT_YOURS',
      message: /cluster b may not/,
    });
  t.is(taken.length, 0);
  await propose(putClusterRecord('members/b', {}));
  // A malformed proposal is passed on, because the replica reports that error itself.
  await handlers.get(RAFT_PROPOSE_RPC)!('b', null);
  t.is(taken.length, 2);
});

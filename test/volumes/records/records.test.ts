/**
 * Tests of the records of replicated volumes: which nodes get copies, which changes are rejected, and how lost copies
 * are replaced.
 */
import test from 'ava';
import { createProblems } from '#src/base/problems.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { createVolumeProcessSupervisor } from '#src/volumes/records/process-client.ts';
import { createVolumesController } from '#src/volumes/records/controller.ts';
import { createVolumeRecords } from '#src/volumes/records/records.ts';
import {
  NO_VOLUMES_STATE_MARKER,
  type NodeVolumeUpdate,
  type NodeStorageReport,
} from '#src/volumes/records/messages.ts';
import {
  chooseNodesForVolumeCopies,
  describeNodeLossCost,
  replaceLostVolumeCopies,
  addOrRemoveVolumeCopy,
  VOLUME_COPY_REPLACE_DELAY_MS,
  type VolumeCopyCommand,
} from '#src/volumes/records/placement.ts';
import { checkVolumeRecordChange } from '#src/volumes/records/allowed-changes.ts';
import { buildVolumeView, describeVolumeLossIfNodeLeaves } from '#src/volumes/records/reports.ts';
import { KontikiError } from '#src/base/errors.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { correctVolumeRecord, createVolumeRecordAudit } from '#src/volumes/records/audit.ts';

const GB = 1024 ** 3;
const place = (node: string, free: number, zone?: string) => ({ node, freeBytes: free * GB, zone });

const PLACES: [string, ReturnType<typeof place>[], number, string | undefined, string[]][] = [
  ["the Pod's node first, then the emptiest disk", [place('a', 5), place('b', 9), place('c', 7)], 2, 'a', ['a', 'b']],
  [
    'another zone before an emptier disk',
    [place('a', 9, 'x'), place('b', 8, 'x'), place('c', 3, 'y')],
    2,
    'a',
    ['a', 'c'],
  ],
  ['no copy where there is no room', [place('a', 1), place('b', 9), place('c', 1)], 2, 'a', ['b']],
  ['three copies on three nodes', [place('a', 5), place('b', 9), place('c', 7)], 3, undefined, ['b', 'c', 'a']],
];
for (const [title, places, count, first, want] of PLACES)
  test(`chooseNodesForVolumeCopies: ${title}`, (t) => {
    t.deepEqual(
      chooseNodesForVolumeCopies(places, { bytes: 2 * GB, count, first }).map(({ node }) => node),
      want,
    );
  });

const RECORD: VolumeRecord = {
  id: 'pvc-1',
  bytes: GB,
  wanted: 2,
  generation: 4,
  writer: 'a',
  snapshots: [],
  copies: [
    { node: 'a', state: 'whole' },
    { node: 'b', state: 'whole' },
  ],
};
const { writer: _writer, ...FREE } = RECORD;

const CHANGES: [string, VolumeRecord, VolumeRecord, RegExp | undefined][] = [
  [
    'marking an unresponsive copy as behind',
    RECORD,
    {
      ...RECORD,
      copies: [
        { node: 'a', state: 'whole' },
        { node: 'b', state: 'behind', since: 3 },
      ],
    },
    undefined,
  ],
  [
    'marking the last in-sync copy as behind',
    RECORD,
    { ...RECORD, copies: RECORD.copies.map(({ node }) => ({ node, state: 'behind' })) },
    /stay whole/,
  ],
  ['a second writer while the volume has one', RECORD, { ...RECORD, generation: 5, writer: 'b' }, /a writes it/],
  [
    'a new file server for a shared volume',
    { ...RECORD, shared: true },
    { ...RECORD, shared: true, generation: 5, writer: 'b' },
    undefined,
  ],
  ['making an existing volume shared', RECORD, { ...RECORD, shared: true }, /who may use it stay/],
  ['a new writer for a released volume', FREE, { ...FREE, generation: 5, writer: 'b' }, undefined],
  ['a new writer without a new generation', FREE, { ...FREE, writer: 'b' }, /new generation/],
  ['a lower generation', RECORD, { ...RECORD, generation: 3 }, /generation/],
  ['marking a new volume as formatted', RECORD, { ...RECORD, formatted: true }, undefined],
  ['marking a formatted volume as unformatted', { ...RECORD, formatted: true }, RECORD, /never new again/],
  [
    "a new epoch in the volume's lineage",
    RECORD,
    { ...RECORD, lineage: { epoch: 'own', generation: 4, earlier: [] } },
    /history/,
  ],
  ['a smaller size', RECORD, { ...RECORD, bytes: 5 }, /only grows/],
  [
    'an additional copy',
    RECORD,
    { ...RECORD, copies: [...RECORD.copies, { node: 'c', state: 'behind' }] },
    /replicas are on a,b/,
  ],
];
for (const [title, before, to, want] of CHANGES)
  test(`checkVolumeRecordChange ${want === undefined ? 'allows' : 'rejects'} ${title}`, (t) => {
    const why = checkVolumeRecordChange(before, to);
    if (want === undefined) t.is(why, undefined);
    else t.regex(why ?? '', want);
  });

const three = { ...RECORD, copies: [...RECORD.copies, { node: 'c', state: 'whole' as const }] };
const snapshots = [{ id: 's', at: '', bytes: GB, nodes: ['b'] }];
const ORDERS: [string, VolumeRecord, VolumeCopyCommand, string[], string[] | RegExp][] = [
  ['a further copy goes to the emptiest disk', RECORD, { add: '' }, ['a', 'b', 'c', 'd'], ['a', 'b', 'c']],
  ['a further copy goes to the requested node', RECORD, { add: 'd' }, ['a', 'b', 'c', 'd'], ['a', 'b', 'd']],
  ['a node cannot get a second copy', RECORD, { add: 'b' }, ['a', 'b', 'c'], /b has a replica of it already/],
  ['an unresponsive node gets no copy', RECORD, { add: 'd' }, ['a', 'b'], /d does not answer/],
  ['a volume has at most three copies', three, { add: '' }, ['a', 'b', 'c', 'd'], /has 3 replicas, which is the limit/],
  ['a copy can be removed', RECORD, { remove: 'a' }, ['a', 'b'], ['b']],
  [
    'the last reachable in-sync copy cannot be removed',
    RECORD,
    { remove: 'a' },
    ['a'],
    /no other node that answers has a whole replica/,
  ],
  [
    'removing a copy from a node that has none is rejected',
    RECORD,
    { remove: 'c' },
    ['a', 'b', 'c'],
    /c has no replica of it; they are on a, b/,
  ],
  [
    'the only copy that has a snapshot cannot be removed',
    { ...RECORD, snapshots },
    { remove: 'b' },
    ['a', 'b'],
    /only b has its snapshot s/,
  ],
  [
    'a snapshot on a node that no longer has a copy does not allow the removal',
    { ...RECORD, snapshots: [{ ...snapshots[0]!, nodes: ['b', 'gone'] }] },
    { remove: 'b' },
    ['a', 'b'],
    /only b has its snapshot s/,
  ],
  [
    'a snapshot on an unresponsive node does not allow the removal',
    { ...three, snapshots: [{ ...snapshots[0]!, nodes: ['b', 'c'] }] },
    { remove: 'b' },
    ['a', 'b'],
    /only b has its snapshot s/,
  ],
  [
    'force removes the only copy that has a snapshot',
    { ...RECORD, snapshots },
    { remove: 'b', force: true },
    ['a', 'b'],
    ['a'],
  ],
  [
    "a backup's snapshot does not block the removal of a copy",
    { ...RECORD, snapshots: [{ ...snapshots[0]!, id: 'backup-1' }] },
    { remove: 'b' },
    ['a', 'b'],
    ['a'],
  ],
];
for (const [title, record, order, there, want] of ORDERS)
  test(`addOrRemoveVolumeCopy: ${title}`, (t) => {
    const places = there.map((node) => place(node, 5));
    const result = (): VolumeRecord => addOrRemoveVolumeCopy(record, order, places);
    if (want instanceof RegExp) {
      t.throws(result, { message: want });
      return;
    }
    const { copies, wanted } = result();
    t.deepEqual([copies.map(({ node }) => node), wanted], [want, want.length]);
  });

const behind = { ...RECORD, copies: [RECORD.copies[0]!, { node: 'b', state: 'behind' as const, since: 2 }] };
const MENDS: [string, VolumeRecord, Record<string, number>, string[], string[] | undefined][] = [
  ['nothing changes while all nodes are reachable', RECORD, {}, ['a', 'b', 'c'], undefined],
  ['a briefly unreachable node keeps its copy', behind, { b: 1000 }, ['a', 'c'], undefined],
  [
    'the copy on a node that stays unreachable is replaced',
    behind,
    { b: VOLUME_COPY_REPLACE_DELAY_MS },
    ['a', 'c'],
    ['a', 'c'],
  ],
  [
    'a replaced copy is also kept if it alone has a snapshot',
    { ...behind, snapshots },
    { b: VOLUME_COPY_REPLACE_DELAY_MS },
    ['a', 'c'],
    ['a', 'c', 'b'],
  ],
  ['a copy is not replaced when there is no other node', behind, { b: VOLUME_COPY_REPLACE_DELAY_MS }, ['a'], undefined],
  ['a node that has left the cluster holds no copy', behind, { b: Infinity }, ['a'], ['a']],
  ['an in-sync copy is kept until the writer marks it as behind', RECORD, { b: Infinity }, ['a', 'c'], undefined],
  ['the last in-sync copy is never replaced', behind, { a: Infinity }, ['b', 'c'], undefined],
  ['a volume that has too few copies gets more', { ...RECORD, wanted: 3 }, {}, ['a', 'b', 'c'], ['a', 'b', 'c']],
];
for (const [title, record, away, there, want] of MENDS)
  test(`replaceLostVolumeCopies: ${title}`, (t) => {
    const places = there.map((node) => place(node, 5));
    const copies = replaceLostVolumeCopies(record, { awayMs: (node) => away[node] ?? 0, places });
    t.deepEqual(
      copies?.map(({ node }) => node),
      want,
    );
  });

test('describeNodeLossCost describes for the user what the loss of a node would do to a volume', (t) => {
  t.is(
    describeNodeLossCost(RECORD, () => true),
    'any node may be lost',
  );
  t.is(
    describeNodeLossCost(RECORD, (node) => node === 'b'),
    'the loss of b loses the data',
  );
  t.is(
    describeNodeLossCost(behind, (node) => node === 'b'),
    'cannot be used until a is back',
  );
  t.regex(
    describeNodeLossCost({ ...RECORD, source: {} }, () => true),
    /^a restore has not filled it yet/,
  );
});

/** Builds a fake cluster. `states` has the volume states that each node's volume process reports. */
function cluster(rooms: Record<string, number>, states: Record<string, NodeStorageReport['states']> = {}) {
  const replica = memoryReplica();
  const records = createVolumeRecords(replica);
  const peers = {
    async request(node: string): Promise<unknown> {
      if (rooms[node] === undefined) throw new KontikiError('WIRE_UNREACHABLE', 'away', 'later');
      return await Promise.resolve({
        diskFreeBytes: rooms[node] * GB,
        freeBytes: rooms[node] * GB,
        states: states[node] ?? {},
        reportsCopies: node in states,
      } satisfies NodeStorageReport);
    },
  };
  const attached = new Set<string>();
  const keeper = createVolumesController({
    records,
    peers,
    zoneOf: () => undefined,
    log: memoryLog(),
    cluster: 'now',
    isAgent: (node) => node.startsWith('agent'),
    isAttached: (id, node) => attached.has(`${id} ${node}`),
    isClaimed: (id) => id === 'claimed',
  });
  return { records, keeper, attached };
}

test('an agent may write only the volumes attached to its node, and may create or delete volumes only while no server can store them', async (t) => {
  const { keeper, attached } = cluster({ a: 5, agent1: 9, agent2: 9 });
  const create = { create: { id: 'pvc-1', bytes: GB, copies: 1 } };
  const refused = async (node: string, question: Parameters<typeof keeper.answer>[1]): Promise<string> => {
    const error = await t.throwsAsync<KontikiError>(keeper.answer(node, question));
    t.is(error.code, 'VOLUME_RIGHTS');
    return error.message;
  };
  const change = async (node: string, with_: Partial<VolumeRecord>) => {
    const { revision = 0, ...now } = (await keeper.answer('a', { record: 'pvc-1' })) as VolumeRecord;
    return { node, question: { change: { id: 'pvc-1', revision, to: { ...now, ...with_ } } } };
  };
  for (const node of ['agent1', 'agent2']) await keeper.answer(node, { place: { address: `${node}:1` } });
  await keeper.answer('agent1', { create: { ...create.create, id: 'early' } });
  await keeper.answer('a', { place: { address: 'a:1' } });
  t.regex(await refused('agent1', create), /servers make and delete them/);
  await keeper.answer('a', create);
  t.regex(await refused('agent1', { remove: 'pvc-1' }), /servers make and delete them/);

  const claim = await change('agent1', { generation: 1, writer: 'agent1' });
  t.regex(await refused(claim.node, claim.question), /not attached to agent1/);
  attached.add('pvc-1 agent1');
  await keeper.answer(claim.node, claim.question);
  const formatted = await change('agent1', { formatted: true });
  await keeper.answer(formatted.node, formatted.question);
  const release = await change('agent2', { writer: undefined as never });
  t.regex(await refused(release.node, release.question), /not written on agent2/);
  const deleted = await change('agent1', { isDeleted: true });
  t.regex(await refused(deleted.node, deleted.question), /servers resize, fill and delete volumes/);
});

test('when no server can store volumes, an agent still cannot take over or delete the volume of a claim', async (t) => {
  const { keeper, attached } = cluster({ agent1: 9, agent2: 5 });
  for (const node of ['agent1', 'agent2']) await keeper.answer(node, { place: { address: `${node}:1` } });
  const made = (await keeper.answer('agent1', { create: { id: 'claimed', bytes: GB, copies: 1 } })) as VolumeRecord;
  const change = (with_: Partial<VolumeRecord>) =>
    keeper.answer('agent2', { change: { id: 'claimed', revision: made.revision!, to: { ...made, ...with_ } } });
  await t.throwsAsync(keeper.answer('agent2', { remove: 'claimed' }), { message: /a claim has the volume/ });
  await t.throwsAsync(change({ isDeleted: true }), { message: /a claim has the volume/ });
  await t.throwsAsync(change({ generation: 1, writer: 'agent2' }), { message: /not attached to agent2/ });
  const mayOpen = (node: string) => keeper.answer('agent1', { mayOpen: { node, id: 'claimed' } });
  t.deepEqual([await mayOpen('agent1'), await mayOpen('agent2')], [{ isAllowed: true }, { isAllowed: false }]);
  attached.add('claimed agent2');
  t.deepEqual(await mayOpen('agent2'), { isAllowed: true });
  await t.notThrowsAsync(change({ generation: 1, writer: 'agent2' }));
});

/** Starts a cluster with these GiB of free space on each node. */
async function clusterWithSpace(free: Record<string, number>) {
  const { keeper, records } = cluster(free);
  for (const node of Object.keys(free)) await keeper.answer(node, { place: { address: '192.0.2.1:1' } });
  const create = (id: string, gibibytes: number, more = {}) =>
    keeper.answer('a', { create: { id, bytes: gibibytes * GB, copies: 2, ...more } });
  const grow = (id: string, gibibytes: number) => {
    const record = records.localRecord(id)!;
    return keeper.answer('a', { change: { id, revision: record.revision!, to: { ...record, bytes: gibibytes * GB } } });
  };
  return { records, create, grow };
}

test('a volume grows only up to the maximum size, and only if every copy is known to have room', async (t) => {
  const free: Record<string, number> = { a: 12_000, b: 6 };
  const { records, create, grow } = await clusterWithSpace(free);
  const created = await create('pvc-1', 1);
  await t.throwsAsync(grow('pvc-1', 20 * 1024), { code: 'VOLUME_TOO_LARGE', message: /at most 8T/ });
  await t.throwsAsync(grow('pvc-1', 5.5), { code: 'VOLUME_ROOM', message: /to 5\.5 GiB: b has room for 5\.0 GiB\./ });
  delete free['b'];
  await t.throwsAsync(grow('pvc-1', 2), { code: 'VOLUME_ROOM', message: /b does not answer/ });
  t.deepEqual(records.localRecord('pvc-1'), created);
  free['b'] = 6;
  t.like(await grow('pvc-1', 4), { bytes: 4 * GB });
});

test('claims that are created or grown at the same time do not get the same space', async (t) => {
  const { create, grow } = await clusterWithSpace({ a: 12, b: 12 });
  const outcomes = async (changes: Promise<unknown>[]) =>
    (await Promise.allSettled(changes)).map(({ status }) => status);
  t.deepEqual(await outcomes([create('x', 4), create('y', 4), create('z', 4)]), ['fulfilled', 'fulfilled', 'rejected']);
  t.deepEqual(await outcomes([grow('x', 5.5), grow('y', 5.5)]), ['fulfilled', 'rejected']);
});

test('a new claim must leave room for snapshots, but a restored volume may use that room', async (t) => {
  const { create } = await clusterWithSpace({ a: 6, b: 6 });
  await t.throwsAsync(create('pvc-1', 5.5), { message: 'no node has room for 5.5 GiB: a has 5.0 GiB, b has 5.0 GiB' });
  t.like(await create('pvc-1', 5.5, { source: {} }), { bytes: 5.5 * GB });
});

test('a shared volume gets another file server only when the cluster cannot reach the current one', async (t) => {
  const rooms: Record<string, number> = { a: 5, b: 9 };
  const states: Record<string, NodeStorageReport['states']> = { a: { 'pvc-1': { state: 'serving' } } };
  const { keeper } = cluster(rooms, states);
  for (const node of ['a', 'b']) await keeper.answer(node, { place: { address: '192.0.2.1:1' } });
  const made = (await keeper.answer('a', {
    create: { id: 'pvc-1', bytes: GB, copies: 2, shared: true },
  })) as VolumeRecord;
  const changed = async (from: VolumeRecord, writer: string): Promise<VolumeRecord> => {
    const to = { ...from, writer, generation: from.generation + 1 };
    return (await keeper.answer(writer, { change: { id: 'pvc-1', revision: from.revision!, to } })) as VolumeRecord;
  };
  const atA = await changed(made, 'a');
  t.regex((await t.throwsAsync(changed(atA, 'b'))).message, /served by a/);
  delete states['a'];
  const atB = await changed(atA, 'b');
  t.is(atB.writer, 'b');
  delete rooms['b'];
  t.is((await changed(atB, 'a')).writer, 'a');
});

test('a volume record is created only once, can be changed only from its latest revision, and can be removed', async (t) => {
  const { records, keeper } = cluster({ a: 5, b: 9 });
  for (const node of ['a', 'b', 'c'])
    await keeper.answer(node, { place: { address: `192.0.2.1:${node.charCodeAt(0)}` } });
  const create = { create: { id: 'pvc-1', bytes: GB, copies: 3, node: 'a' } };
  const made = (await keeper.answer('a', create)) as VolumeRecord;
  t.deepEqual(
    made.copies.map(({ node }) => node),
    ['a', 'b'],
  );
  t.deepEqual(await keeper.answer('a', create), made);
  const { revision = 0 } = made;
  const taken = { ...made, generation: 1, writer: 'a' };
  const changed = (await keeper.answer('a', { change: { id: 'pvc-1', revision, to: taken } })) as VolumeRecord;
  t.true(changed.revision! > revision);
  const late = keeper.answer('b', { change: { id: 'pvc-1', revision, to: { ...taken, writer: 'b' } } });
  t.is((await t.throwsAsync<KontikiError>(late)).code, 'VOLUME_CHANGED');
  const news = (await keeper.answer('b', { look: true })) as NodeVolumeUpdate;
  t.deepEqual(news.records, [changed]);
  t.is(news.peers['b'], '192.0.2.1:98');
  t.deepEqual(((await keeper.answer('c', { look: true })) as NodeVolumeUpdate).records, []);
  const { mark } = records.local();
  await keeper.answer('a', { remove: 'pvc-1' });
  t.deepEqual(records.local().records, []);
  t.not(records.local().mark, mark);
  const big = { create: { id: 'pvc-2', bytes: 20 * GB, copies: 1 } };
  t.regex(
    (await t.throwsAsync(keeper.answer('a', big))).message,
    /no node has room for 20\.0 GiB: a has 4\.2 GiB, b has 7\.5 GiB/,
  );
});

const FACTS = { bytes: GB, generation: 4, even: 4 * 2 ** 32 + 5, cluster: 'before', cuts: [] };

test('after a cluster restore, a volume gets no writer until its copies have reported, and continues from the newest copy', async (t) => {
  const states: Record<string, NodeStorageReport['states']> = { a: {}, c: {} };
  const { records, keeper } = cluster({ a: 5, c: 5 }, states);
  for (const node of ['a', 'b', 'c']) await keeper.answer(node, { place: { address: `${node}:1` } });
  const { revision = 0, ...stored } = await records.create({ ...FREE, formatted: true, cluster: 'before' });
  const claim = { change: { id: 'pvc-1', revision, to: { ...stored, generation: 5, writer: 'a' } } };
  await t.throwsAsync(keeper.answer('a', claim), { message: /waits until a has reported on its replica/ });
  await t.throwsAsync(keeper.order('pvc-1', { remove: 'b' }), { message: /not compared with the restored cluster/ });
  states['a'] = { 'pvc-1': { revision, copy: FACTS } };
  // Since the record was written, the copy has moved to node c and has grown.
  states['c'] = { 'pvc-1': { copy: { ...FACTS, bytes: 2 * GB, generation: 7, even: 7 * 2 ** 32 + 2 } } };
  await keeper.audit(() => 1000);
  t.is(records.localRecord('pvc-1')?.revision, revision, 'while nobody needs it, it waits for b');
  await t.throwsAsync(keeper.answer('a', claim), { code: 'VOLUME_CHANGED' });
  const copies = [
    { node: 'c', state: 'whole' },
    { node: 'a', state: 'behind' },
  ];
  t.like(records.localRecord('pvc-1'), { cluster: 'now', bytes: 2 * GB, generation: 8, copies });
});

test('after a cluster restore, a volume without a record gets one from its copies, but a deleted volume does not', async (t) => {
  const states = { a: { younger: { copy: FACTS }, deleted: { copy: { ...FACTS, cluster: 'now' } } } };
  const { records, keeper } = cluster({ a: 5 }, states);
  await keeper.answer('a', { place: { address: 'a:1' } });
  await keeper.audit(() => 0);
  t.like(records.local().records, [{ id: 'younger', isFound: true, bytes: GB, copies: [{ node: 'a' }] }, undefined]);
});

test('describeVolumeLossIfNodeLeaves lists the volumes and snapshots of a leaving node that no confirmed copy on another node has', (t) => {
  const record = { ...FREE, snapshots, formatted: true, revision: 1 };
  const roomWith = (copy: typeof FACTS | object): NodeStorageReport => ({
    freeBytes: 0,
    reportsCopies: true,
    states: { 'pvc-1': { revision: 1, copy: { ...FACTS, ...copy } } },
  });
  const lost = (node: string, a: object, b: object): string[] =>
    describeVolumeLossIfNodeLeaves(
      node,
      buildVolumeView(
        record,
        new Map([
          ['a', roomWith(a)],
          ['b', roomWith(b)],
        ]),
        'now',
      ),
    );
  t.deepEqual(lost('a', {}, { cuts: ['s'] }), []);
  t.deepEqual(lost('b', {}, { cuts: ['s'] }), ['the snapshot s of pvc-1']);
  t.deepEqual(lost('a', {}, { even: 0 }), ['the last in-sync replica of pvc-1']);
});

test('the guard of member remove does not count a copy whose node gave no answer', (t) => {
  const record = { ...FREE, formatted: true, revision: 1 };
  const report = { freeBytes: 0, reportsCopies: true, states: { 'pvc-1': { revision: 1, copy: FACTS } } };
  const lostIfAnswering = (...nodes: string[]): string[] =>
    describeVolumeLossIfNodeLeaves('a', buildVolumeView(record, new Map(nodes.map((node) => [node, report])), 'now'));
  t.deepEqual(lostIfAnswering('a', 'b'), []);
  t.deepEqual(lostIfAnswering('a'), ['the last in-sync replica of pvc-1']);
  t.deepEqual(lostIfAnswering(), ['the last in-sync replica of pvc-1']);
});

test("after a cluster restore, a new machine with the name of a lost machine is not treated as holding a volume's last copy", (t) => {
  const record = { ...FREE, formatted: true, revision: 1, cluster: 'before' };
  const lostWithMark = (even: number): string[] => {
    const states = { 'pvc-1': { revision: 1, copy: { ...FACTS, even } } };
    return describeVolumeLossIfNodeLeaves(
      'a',
      buildVolumeView(record, new Map([['a', { freeBytes: 0, reportsCopies: true, states }]]), 'now'),
    );
  };
  t.deepEqual(lostWithMark(0), []);
  t.true(lostWithMark(FACTS.even).includes('the last in-sync replica of pvc-1'));
});

test("a node's volume process exits five minutes after the cluster's last volume is deleted, and restarts for the next volume", async (t) => {
  const { clock, move } = byHand();
  const advance = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 500) {
      move(500);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  let mark = '1';
  let started = 0;
  const told: object[] = [];
  const peers: Record<string, string> = {};
  const supervisor = createVolumeProcessSupervisor({
    process: {
      program: { id: 'same', command: [] },
      exchange: () => t.fail() as never,
      freeBytes: () => GB,
      hasCopy: () => true,
      connect: async ({ message }) => {
        started += 1;
        await Promise.resolve();
        return {
          send(said) {
            told.push(said);
            if ('hello' in said) message({ port: 7444, program: 'same' });
            if ('records' in said) message({ state: {} });
          },
          close: () => undefined,
        };
      },
    },
    cluster: {
      mark: () => mark,
      async ask(question) {
        if ('place' in question) peers['a'] = question.place.address!;
        if (peers['a'] === undefined) delete peers['a'];
        return await Promise.resolve({ records: [], peers });
      },
    },
    clock,
    log: memoryLog(),
    nodeName: 'a',
    host: '192.0.2.1',
    port: 0,
    certificates: () => ({ ca: '', cert: '', key: '' }),
  });
  supervisor.start();
  await advance(1000);
  t.deepEqual([started, peers['a']], [1, '192.0.2.1:7444']);
  mark = NO_VOLUMES_STATE_MARKER;
  await advance(4 * 60_000);
  t.false(told.some((said) => 'end' in said));
  await advance(2 * 60_000);
  t.deepEqual([told.at(-1), peers['a']], [{ end: true }, undefined]);
  await advance(60 * 60_000);
  t.is(started, 1);
  mark = '2';
  await advance(1000);
  t.deepEqual([started, peers['a']], [2, '192.0.2.1:7444']);
  supervisor.stop();
});

test('a node does not confirm a volume copy whose file is gone, even before its volume process has noticed', async (t) => {
  const copy = { bytes: GB, generation: 1, even: 1, cuts: [] };
  const supervisor = createVolumeProcessSupervisor({
    process: {
      program: { id: 'same', command: [] },
      exchange: () => t.fail() as never,
      freeBytes: () => GB,
      hasCopy: (id) => id === 'there',
      connect({ message }) {
        message({ state: { there: { copy }, gone: { copy } } });
        return Promise.resolve({ send: () => undefined, close: () => undefined });
      },
    },
    cluster: { mark: () => '1', ask: () => Promise.resolve({ records: [], peers: {} }) },
    clock: byHand().clock,
    log: memoryLog(),
    nodeName: 'a',
    host: '192.0.2.1',
    port: 0,
    certificates: () => ({ ca: '', cert: '', key: '' }),
  });
  supervisor.start();
  await new Promise((resolve) => setImmediate(resolve));
  t.deepEqual(supervisor.storageReport().states, { there: { copy }, gone: {} });
  supervisor.stop();
});

test('a late response to a volume process that has ended does not reach the next one', async (t) => {
  const { clock, move } = byHand();
  const response = Promise.withResolvers<unknown>();
  const processes: { message: (message: object) => void; closed: () => void; received: object[] }[] = [];
  const supervisor = createVolumeProcessSupervisor({
    process: {
      program: { id: 'same', command: [] },
      exchange: () => t.fail() as never,
      freeBytes: () => GB,
      hasCopy: () => true,
      connect(on) {
        const received: object[] = [];
        processes.push({ ...on, received });
        return Promise.resolve({ send: (message) => void received.push(message), close: () => undefined });
      },
    },
    cluster: {
      mark: () => '1',
      ask: (request) => ('record' in request ? response.promise : Promise.resolve({ records: [], peers: {} })),
    },
    clock,
    log: memoryLog(),
    nodeName: 'a',
    host: '192.0.2.1',
    port: 0,
    certificates: () => ({ ca: '', cert: '', key: '' }),
  });
  const nextPoll = async (): Promise<void> => {
    move(500);
    await new Promise((resolve) => setImmediate(resolve));
  };
  supervisor.start();
  await nextPoll();
  processes[0]!.message({ ask: 1, record: 'pvc-1' });
  processes[0]!.closed();
  await nextPoll();
  response.resolve(RECORD);
  await nextPoll();
  t.deepEqual(
    processes[1]!.received.map((message) => Object.keys(message)[0]),
    ['hello', 'peers', 'records'],
  );
  supervisor.stop();
});

test('a hung volume process is reported as a node problem and confirms no copy, and failures that it reports become problems too', async (t) => {
  const { clock, move } = byHand();
  const log = Object.assign(memoryLog(), { problems: createProblems(clock) });
  const state = { there: { copy: { bytes: GB, generation: 1, even: 1, cuts: [] }, state: 'serving' } };
  let problems = {} as object | undefined;
  let pings = 0;
  let say: (message: object) => void;
  const supervisor = createVolumeProcessSupervisor({
    process: {
      program: { id: 'same', command: [] },
      exchange: () => t.fail() as never,
      freeBytes: () => GB,
      hasCopy: () => true,
      connect({ message }) {
        (say = message)({ state });
        const send = (said: object): void => {
          if ('ping' in said && problems !== undefined) message({ problems });
          else if ('ping' in said) pings += 1;
        };
        return Promise.resolve({ send, close: () => undefined });
      },
    },
    cluster: { mark: () => '1', ask: () => Promise.resolve({ records: [], peers: {} }) },
    clock,
    log: { ...log, scope: () => log },
    nodeName: 'a',
    host: '192.0.2.1',
    port: 0,
    certificates: () => ({ ca: '', cert: '', key: '' }),
  });
  const causesAfter = async (seconds: number): Promise<string[]> => {
    for (let left = seconds; left > 0; left -= 1) {
      await new Promise((resolve) => setImmediate(resolve));
      move(1000);
    }
    return log.problems.list().map(({ cause }) => cause);
  };
  supervisor.start();
  t.deepEqual(await causesAfter(60), []);
  problems = undefined;
  t.regex((await causesAfter(60)).join(), /^the volume process has not answered for \d+ s$/);
  t.deepEqual([supervisor.storageReport().states, pings], [{}, 3]);
  say!({ problems: (problems = { mountPoints: { '/pod': 'no space left' } }) });
  t.deepEqual(await causesAfter(20), ['/pod: no space left']);
  t.deepEqual(supervisor.storageReport().states, state);
  problems = {};
  t.deepEqual(await causesAfter(10), []);
  supervisor.stop();
});

test('a volume whose copies were all found empty gets no new writer', async (t) => {
  const copies = [{ node: 'a', state: 'whole', isEmpty: true } as const];
  const record = { id: 'pvc-1', bytes: GB, wanted: 1, generation: 1, snapshots: [], copies, cluster: 'c' };
  const records = { localRecord: () => record } as unknown as Parameters<typeof createVolumeRecordAudit>[0]['records'];
  const audit = createVolumeRecordAudit({ records, cluster: 'c', rooms: () => t.fail() as never, log: memoryLog() });
  await t.throwsAsync(audit.beforeWriter('pvc-1', { ...record, writer: 'a', generation: 2 }), { message: /had data/ });
  await t.notThrowsAsync(audit.beforeWriter('pvc-1', { ...record, isDeleted: true }));
});

test('the loss of a copy that was chosen with `volume use` is reported once its node has put it into use', (t) => {
  const chosen = { node: 'a', state: 'whole', from: 'aside-1' } as const;
  const record = { ...FREE, copies: [chosen], formatted: true, cluster: 'now', revision: 7 };
  const copiesAfter = (report: NodeStorageReport['states'][string]) => {
    const states = { 'pvc-1': { copy: { bytes: GB, generation: 0, even: 0, cuts: [] }, revision: 7, ...report } };
    return correctVolumeRecord(record, new Map([['a', { freeBytes: 0, reportsCopies: true, states }]]), 'now')?.copies;
  };
  const setAside = [{ name: 'aside-1', writtenAt: '', usedBytes: 1, facts: undefined }];
  for (const waiting of [{ revision: 6 }, { setAside }, { trouble: 'EIO' }])
    t.deepEqual(copiesAfter(waiting), [chosen]);
  t.deepEqual(copiesAfter({}), [{ node: 'a', state: 'whole', isEmpty: true }]);
});

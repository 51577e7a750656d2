/** What tools make of a stopped node's disk: what counts as committed, what is left of a damaged log, who begins anew. */
import test from 'ava';
import { encodeConfiguration } from '#src/consensus/raft/configuration.ts';
import type { Entry } from '#src/consensus/raft/types.ts';
import { committedIn, endOf, type Leftover, readLog, storeOf } from '#src/node/stopped-node-data.ts';
import { type Held, isDisputed, look, mostComplete } from '#src/node/recover.ts';
import { encodeCommand } from '#src/consensus/store/codec.ts';
import { createLab, type Lab } from '#test/support/wal-lab.ts';

const SEGMENT = 'wal/segment-0000000000000001';
const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/** Entry 1 says who votes, 2 opens a session, each further one writes a key. The log hears of a commit one entry late. */
async function written(options: { last: number; voters?: string[]; seed?: number }): Promise<Lab> {
  const { last, voters = ['n1', 'n2', 'n3'], seed = 1 } = options;
  const lab = createLab(seed);
  const { wal } = await lab.open();
  const configuration = { voters, votersOutgoing: [], learners: [], addresses: {} };
  for (let index = 1; index <= last; index += 1) {
    const transactions = [
      { conditions: [], operations: [{ type: 'put' as const, key: `k${index}`, head: text('a'), tail: text('b') }] },
    ];
    const entry: Entry =
      index === 1
        ? { index, term: 1, type: 'configuration', data: encodeConfiguration(configuration) }
        : {
            index,
            term: 1,
            type: 'command',
            data: encodeCommand(
              index === 2
                ? { version: 1, type: 'openSession', session: 's' }
                : { version: 1, type: 'batch', items: [{ session: 's', sequence: index - 2, transactions }] },
            ),
          };
    const hardState = { currentTerm: 1, votedFor: 'n1', commitIndex: index - 1 };
    await lab.run(wal.append({ entries: [entry], hardState }));
  }
  await lab.run(wal.close());
  lab.crash('process');
  return lab;
}

function leftOf(lab: Lab, path = 'n1'): Leftover {
  const place = { disk: lab.disk, log: lab.log, directory: 'wal', clusterId: 'c1', nodeId: 'n1' };
  // Nothing here asks whose it is.
  const identity = {} as Leftover['identity'];
  const keys = {} as Leftover['keys'];
  return { path, disk: lab.disk, identity, keys, place };
}

test('alone, everything that is on the disk is committed; of several, what the node had heard of', async (t) => {
  for (const [voters, committed] of [
    [['n1'], 8],
    [['n1', 'n2', 'n3'], 7],
  ] as const) {
    const lab = await written({ last: 8, voters: [...voters] });
    const left = leftOf(lab);
    const log = await lab.run(readLog(left));
    t.is(committedIn(left, log), committed);
    const store = await lab.run(storeOf(left, log, committed));
    t.is(store.get('k8') !== undefined, committed === 8);
    t.truthy(store.get('k7'));
  }
});

/** Each entry is a batch in a sector of its own, behind the header and the first hard state. */
const damage = (lab: Lab, index: number): void => lab.disk.flipBit(SEGMENT, (index + 1) * 512 + 30);

test('a damaged log is read as far as it is sound, also where the newest vote may be lost', async (t) => {
  for (const index of [5, 9]) {
    const lab = await written({ last: 9 });
    damage(lab, index);
    const left = leftOf(lab);
    const log = await lab.run(readLog(left));
    t.is(endOf(log).index, index - 1);
    t.is(log.repairTo, 9);
    t.regex(log.trouble ?? '', /is damaged at offset/);
    t.notRegex(log.trouble ?? '', /remove/, 'it may be the last copy');
    t.deepEqual(log.configuration?.voters, ['n1', 'n2', 'n3']);
    const { store } = await lab.run(look(left));
    t.truthy(store.get(`k${index - 1}`));
    t.is(store.get(`k${index}`), undefined);
  }
});

test('a new disk that is damaged holds more than an old one that is whole, and a person decides', async (t) => {
  const old = await written({ last: 5 });
  const fresh = await written({ last: 14 });
  damage(fresh, 9);
  const held: Held[] = [await old.run(look(leftOf(old, 'old'))), await fresh.run(look(leftOf(fresh, 'fresh')))];
  const best = mostComplete(held);
  t.is(best?.opened.path, 'fresh');
  t.is(best?.lastIndex, 8);
  t.true(best !== undefined && isDisputed(best, held));
  t.false(best !== undefined && isDisputed(best, [best]), 'of one there is nothing to choose');

  // Damage near the beginning: the old one has more that can be read, and not all that there was.
  const broken = await written({ last: 14 });
  damage(broken, 4);
  const others = [held[0] as Held, await broken.run(look(leftOf(broken, 'broken')))];
  const chosen = mostComplete(others);
  t.is(chosen?.opened.path, 'old');
  t.true(chosen !== undefined && isDisputed(chosen, others));
});

/** A log of 60 entries with a snapshot at 50, and the snapshot's file. */
async function withSnapshot(): Promise<{ lab: Lab; file: string }> {
  const lab = await written({ last: 60 });
  const left = leftOf(lab);
  const store = await lab.run(storeOf(left, await lab.run(readLog(left)), 50));
  const { wal } = await lab.open();
  const configuration = { voters: ['n1'], votersOutgoing: [], learners: [], addresses: {} };
  const meta = { index: 50, term: 1, configuration, configurationIndex: 1 };
  await lab.run(wal.saveSnapshot(meta, store.snapshot().chunks()));
  await lab.run(wal.close());
  lab.crash('process');
  const name = (await lab.run(lab.disk.list('wal'))).find((one) => one.startsWith('snapshot-')) ?? '';
  return { lab, file: `wal/${name}` };
}

const keysIn = ({ store }: Held): number =>
  Array.from({ length: 58 }, (_, n) => `k${n + 3}`).filter((key) => store.get(key)).length;

test('a damaged snapshot of the last copy costs what lies in the damage, not the cluster', async (t) => {
  const { lab, file } = await withSnapshot();
  for (const at of [700, 1100]) lab.disk.flipBit(file, at);
  const left = leftOf(lab);
  const log = await lab.run(readLog(left));
  await t.throwsAsync(lab.run(storeOf(left, log)), { code: 'WAL_CORRUPT', message: /up to index 50/ });
  const held = await lab.run(look(left));
  t.is(held.lastIndex, 60);
  t.true(keysIn(held) >= 56, `${keysIn(held)} of 58 keys`);
  t.true((held.damage?.doubtful.length ?? 0) > 0);
  t.truthy(held.store.get('k60'), 'what the log has behind it is applied');
  const whole = await written({ last: 60 });
  const others = [held, await whole.run(look(leftOf(whole, 'whole')))];
  t.is(mostComplete(others)?.opened.path, 'whole', 'one that is whole comes first');
});

/** Where the log holds the entry that writes this key. */
async function placeOf(lab: Lab, key: string): Promise<[path: string, offset: number]> {
  for (const name of await lab.run(lab.disk.list('wal'))) {
    if (!name.startsWith('segment-')) continue;
    const segment = await lab.run(lab.disk.open(`wal/${name}`));
    const offset = Buffer.from(await lab.run(segment.read(0, await lab.run(segment.size())))).indexOf(key);
    await lab.run(segment.close());
    if (offset > 0) return [`wal/${name}`, offset];
  }
  throw new Error(`${key} is not in the log`);
}

test('where log and snapshot of the last copy are damaged, what can be read of both is there', async (t) => {
  const { lab, file } = await withSnapshot();
  for (const at of [700, 1100]) lab.disk.flipBit(file, at);
  lab.disk.flipBit(...(await placeOf(lab, 'k57')));
  const held = await lab.run(look(leftOf(lab)));
  t.is(held.lastIndex, 56);
  t.is(held.found.repairTo, 60);
  t.regex(held.found.trouble ?? '', /its snapshot is damaged as well/);
  t.true(keysIn(held) >= 52, `${keysIn(held)} of 58 keys`);
  t.truthy(held.store.get('k56'));
});

test('where the record of a snapshot is lost, the last copy is known by its file', async (t) => {
  for (const wrong of [[], [700, 1100]]) {
    const { lab, file } = await withSnapshot();
    for (const at of wrong) lab.disk.flipBit(file, at);
    const [path, offset] = await placeOf(lab, '"sha256"');
    lab.disk.flipBit(path, offset);
    await t.throwsAsync(placeOf(lab, '"sha256"'), undefined, 'there is no other');
    const held = await lab.run(look(leftOf(lab)));
    t.is(held.lastIndex, 60);
    t.is(held.damage === undefined, wrong.length === 0);
    t.true(keysIn(held) >= 56, `${keysIn(held)} of 58 keys`);
  }
});

test('places that the disk cannot read cost what lies in them', async (t) => {
  const { lab, file } = await withSnapshot();
  lab.disk.loseSector(file, 0);
  const held = await lab.run(look(leftOf(lab)));
  t.is(held.lastIndex, 60);
  t.true((held.damage?.doubtful.length ?? 0) > 0 || held.damage?.lost !== 0);
  t.truthy(held.store.get('k60'));
  lab.disk.loseSector(...(await placeOf(lab, 'k57')));
  const both = await lab.run(look(leftOf(lab)));
  t.true(both.lastIndex > 50 && both.lastIndex < 57, `up to ${both.lastIndex}`);
  t.truthy(both.store.get(`k${both.lastIndex}`));
});

test('one wrong byte in a snapshot is put right, and its SHA-256 proves it', async (t) => {
  const { lab, file } = await withSnapshot();
  lab.disk.flipBit(file, 700, 3);
  const held = await lab.run(look(leftOf(lab)));
  t.deepEqual(held.damage, { lost: 0, doubtful: [] });
  t.is(keysIn(held), 58);
});

/**
 * Tests of how offline tools read a stopped node's disk: what counts as committed, what is salvaged from a damaged log,
 * and which disk a recovery starts from.
 */
import test from 'ava';
import { encodeConfiguration } from '#src/consensus/raft/configuration.ts';
import type { RaftEntry } from '#src/consensus/raft/types.ts';
import {
  certainCommitIndexOf,
  lastLogEntryIdOf,
  readStoppedNodeRaftLog,
  replayLogIntoStore,
  type StoppedNodeDirectory,
} from '#src/node/recovery/stopped-node-data.ts';
import {
  type DataDirectoryState,
  inspectDataDirectory,
  isRecoveryAmbiguous,
  mostCompleteDirectory,
} from '#src/node/recovery/recover.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createLab, type Lab } from '#test/support/wal-lab.ts';

const SEGMENT = 'wal/segment-0000000000000001';
const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/**
 * Writes a log in which entry 1 lists the voters, entry 2 opens a session, and each later entry writes a key. Each
 * commit is recorded one entry late.
 */
async function written(options: { last: number; voters?: string[]; seed?: number }): Promise<Lab> {
  const { last, voters = ['n1', 'n2', 'n3'], seed = 1 } = options;
  const lab = createLab(seed);
  const { wal } = await lab.open();
  const configuration = { voters, votersOutgoing: [], learners: [], addresses: {} };
  for (let index = 1; index <= last; index += 1) {
    const transactions = [
      { conditions: [], operations: [{ type: 'put' as const, key: `k${index}`, head: text('a'), tail: text('b') }] },
    ];
    const entry: RaftEntry =
      index === 1
        ? { index, term: 1, type: 'configuration', data: encodeConfiguration(configuration) }
        : {
            index,
            term: 1,
            type: 'command',
            data: encodeStoreCommand(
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

function leftOf(lab: Lab, path = 'n1'): StoppedNodeDirectory {
  const place = { disk: lab.disk, log: lab.log, directory: 'wal', clusterId: 'c1', nodeId: 'n1' };
  // Nothing in these tests reads the node's identity or keys.
  const identity = {} as StoppedNodeDirectory['identity'];
  const keys = {} as StoppedNodeDirectory['keys'];
  return { path, disk: lab.disk, identity, keys, place };
}

test("a stopped node's whole log counts as committed if it was the only voter, and otherwise only up to its recorded commit index", async (t) => {
  for (const [voters, committed] of [
    [['n1'], 8],
    [['n1', 'n2', 'n3'], 7],
  ] as const) {
    const lab = await written({ last: 8, voters: [...voters] });
    const left = leftOf(lab);
    const log = await lab.run(readStoppedNodeRaftLog(left));
    t.is(certainCommitIndexOf(left, log), committed);
    const store = await lab.run(replayLogIntoStore(left, log, committed));
    t.is(store.get('k8') !== undefined, committed === 8);
    t.truthy(store.get('k7'));
  }
});

/** Flips a bit in a log entry. Each entry is a batch in its own sector, after the header and the first hard state. */
const damage = (lab: Lab, index: number): void => lab.disk.flipBit(SEGMENT, (index + 1) * 512 + 30);

test('readStoppedNodeRaftLog returns a damaged log up to the damage, even when the latest vote may be lost', async (t) => {
  for (const index of [5, 9]) {
    const lab = await written({ last: 9 });
    damage(lab, index);
    const left = leftOf(lab);
    const log = await lab.run(readStoppedNodeRaftLog(left));
    t.is(lastLogEntryIdOf(log).index, index - 1);
    t.is(log.repairTo, 9);
    t.regex(log.trouble ?? '', /is damaged at offset/);
    t.notRegex(log.trouble ?? '', /remove/, 'it may be the last copy');
    t.deepEqual(log.configuration?.voters, ['n1', 'n2', 'n3']);
    const { store } = await lab.run(inspectDataDirectory(left));
    t.truthy(store.get(`k${index - 1}`));
    t.is(store.get(`k${index}`), undefined);
  }
});

test('recovery prefers a newer damaged log to an older intact one, and marks the choice as disputed', async (t) => {
  const old = await written({ last: 5 });
  const fresh = await written({ last: 14 });
  damage(fresh, 9);
  const held: DataDirectoryState[] = [
    await old.run(inspectDataDirectory(leftOf(old, 'old'))),
    await fresh.run(inspectDataDirectory(leftOf(fresh, 'fresh'))),
  ];
  const best = mostCompleteDirectory(held);
  t.is(best?.opened.path, 'fresh');
  t.is(best?.lastIndex, 8);
  t.true(best !== undefined && isRecoveryAmbiguous(best, held));
  t.false(best !== undefined && isRecoveryAmbiguous(best, [best]), 'of one there is nothing to choose');

  // With damage near the beginning of the newer log, the old log has more readable entries, but still not everything.
  const broken = await written({ last: 14 });
  damage(broken, 4);
  const others = [held[0] as DataDirectoryState, await broken.run(inspectDataDirectory(leftOf(broken, 'broken')))];
  const chosen = mostCompleteDirectory(others);
  t.is(chosen?.opened.path, 'old');
  t.true(chosen !== undefined && isRecoveryAmbiguous(chosen, others));
});

/** Returns a log of 60 entries with a snapshot at index 50, and the path of the snapshot file. */
async function withSnapshot(): Promise<{ lab: Lab; file: string }> {
  const lab = await written({ last: 60 });
  const left = leftOf(lab);
  const store = await lab.run(replayLogIntoStore(left, await lab.run(readStoppedNodeRaftLog(left)), 50));
  const { wal } = await lab.open();
  const configuration = { voters: ['n1'], votersOutgoing: [], learners: [], addresses: {} };
  const meta = { index: 50, term: 1, configuration, configurationIndex: 1 };
  await lab.run(wal.saveSnapshot(meta, store.snapshot().chunks()));
  await lab.run(wal.close());
  lab.crash('process');
  const name = (await lab.run(lab.disk.list('wal'))).find((one) => one.startsWith('snapshot-')) ?? '';
  return { lab, file: `wal/${name}` };
}

const keysIn = ({ store }: DataDirectoryState): number =>
  Array.from({ length: 58 }, (_, n) => `k${n + 3}`).filter((key) => store.get(key)).length;

test('recovery from a damaged snapshot of the last replica loses only the keys in the damaged part', async (t) => {
  const { lab, file } = await withSnapshot();
  for (const at of [700, 1100]) lab.disk.flipBit(file, at);
  const left = leftOf(lab);
  const log = await lab.run(readStoppedNodeRaftLog(left));
  await t.throwsAsync(lab.run(replayLogIntoStore(left, log)), { code: 'WAL_CORRUPT', message: /up to index 50/ });
  const held = await lab.run(inspectDataDirectory(left));
  t.is(held.lastIndex, 60);
  t.true(keysIn(held) >= 56, `${keysIn(held)} of 58 keys`);
  t.true((held.damage?.doubtful.length ?? 0) > 0);
  t.truthy(held.store.get('k60'), 'what the log has behind it is applied');
  const whole = await written({ last: 60 });
  const others = [held, await whole.run(inspectDataDirectory(leftOf(whole, 'whole')))];
  t.is(mostCompleteDirectory(others)?.opened.path, 'whole', 'one that is whole comes first');
});

/** Returns the file and offset of the log entry that writes this key. */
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

test('recovery from a replica with both log and snapshot damaged keeps the readable parts of both', async (t) => {
  const { lab, file } = await withSnapshot();
  for (const at of [700, 1100]) lab.disk.flipBit(file, at);
  lab.disk.flipBit(...(await placeOf(lab, 'k57')));
  const held = await lab.run(inspectDataDirectory(leftOf(lab)));
  t.is(held.lastIndex, 56);
  t.is(held.found.repairTo, 60);
  t.regex(held.found.trouble ?? '', /its snapshot is damaged as well/);
  t.true(keysIn(held) >= 52, `${keysIn(held)} of 58 keys`);
  t.truthy(held.store.get('k56'));
});

test("recovery finds the snapshot by its file when the log's snapshot record is lost", async (t) => {
  for (const wrong of [[], [700, 1100]]) {
    const { lab, file } = await withSnapshot();
    for (const at of wrong) lab.disk.flipBit(file, at);
    const [path, offset] = await placeOf(lab, '"sha256"');
    lab.disk.flipBit(path, offset);
    await t.throwsAsync(placeOf(lab, '"sha256"'), undefined, 'there is no other');
    const held = await lab.run(inspectDataDirectory(leftOf(lab)));
    t.is(held.lastIndex, 60);
    t.is(held.damage === undefined, wrong.length === 0);
    t.true(keysIn(held) >= 56, `${keysIn(held)} of 58 keys`);
  }
});

test('recovery from a disk with unreadable sectors loses only the data in those sectors', async (t) => {
  const { lab, file } = await withSnapshot();
  lab.disk.loseSector(file, 0);
  const held = await lab.run(inspectDataDirectory(leftOf(lab)));
  t.is(held.lastIndex, 60);
  t.true((held.damage?.doubtful.length ?? 0) > 0 || held.damage?.lost !== 0);
  t.truthy(held.store.get('k60'));
  lab.disk.loseSector(...(await placeOf(lab, 'k57')));
  const both = await lab.run(inspectDataDirectory(leftOf(lab)));
  t.true(both.lastIndex > 50 && both.lastIndex < 57, `up to ${both.lastIndex}`);
  t.truthy(both.store.get(`k${both.lastIndex}`));
});

test('recovery corrects a single wrong byte in a snapshot and verifies the result with its SHA-256', async (t) => {
  const { lab, file } = await withSnapshot();
  lab.disk.flipBit(file, 700, 3);
  const held = await lab.run(inspectDataDirectory(leftOf(lab)));
  t.deepEqual(held.damage, { lost: 0, doubtful: [] });
  t.is(keysIn(held), 58);
});

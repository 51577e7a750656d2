/**
 * Scenarios with real volume processes in which the volume record is older than the data, or comes from an earlier
 * release. process.e2e.test.ts runs them.
 */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { correctVolumeRecord } from '#src/volumes/records/audit.ts';
import { continueFromQuarantinedCopy } from '#src/volumes/records/lineage.ts';
import { nodesYetToReportVolume, buildVolumeView, type NodeStorageReports } from '#src/volumes/records/reports.ts';
import { inWorld } from './one-world.ts';
import { until, type VolumeNode, type VolumeWorld } from './process-world.ts';

const MB = 2 ** 20;
/** An archive of a volume with two copies and a snapshot, and of its record, as written by release 6e15595e. */
const FIXTURE = fileURLToPath(new URL('../fixtures/volume-copies-1.tgz', import.meta.url));

/** An archive of a volume and its record, in which the copies have a `progress` file, a `floor` and an `origin`. */
const FIXTURE_WITH_PROOF = fileURLToPath(new URL('../fixtures/volume-copies-2.tgz', import.meta.url));

/** Archives of a block volume with a snapshot, and of its record, keyed by the volume. */
const FIXTURES_WITH_CHECKSUMS = {
  'pvc-sums': { name: 'volume-copies-3.tgz', release: '0.3' },
  'pvc-checksums': { name: 'volume-copies-4.tgz', release: '0.4' },
};

const roomsOf = ({ nodes }: VolumeWorld): NodeStorageReports =>
  new Map(
    nodes
      .filter((node) => node.isRunning)
      .map(({ name, state }) => [name, { freeBytes: 0, states: state, reportsCopies: true }]),
  );

function store(world: VolumeWorld, to: VolumeRecord): void {
  world.answer({ change: { id: to.id, revision: world.records.get(to.id)?.revision, to } });
}

/** Runs the audit of a volume record that the leader runs periodically. */
async function audit(world: VolumeWorld, id: string): Promise<void> {
  const record = (): VolumeRecord => world.records.get(id)!;
  await until('the reports', () => nodesYetToReportVolume(record(), roomsOf(world)).length === 0);
  store(world, correctVolumeRecord(record(), roomsOf(world), world.cluster)!);
}

/** Writes `text` to the file `day` in the volume, and returns the file's previous content. */
async function exchange(node: VolumeNode, id: string, text: string): Promise<string> {
  const file = join(await node.publish(id), 'day');
  const before = existsSync(file) ? readFileSync(file, 'utf8') : '';
  writeFileSync(file, text);
  await promisify(execFile)('sync', [file]);
  await node.withdraw(id);
  return before;
}

const isWhole = (world: VolumeWorld, id: string): boolean =>
  buildVolumeView(world.records.get(id)!, roomsOf(world), world.cluster).loss === 'any node may be lost';

async function checkFixtureWithChecksums(
  t: ExecutionContext,
  node: VolumeNode,
  { id, name }: { id: string; name: string },
): Promise<void> {
  const { world } = node;
  const textsOf = (image: Buffer): string[] =>
    [0, MB, 2 * MB].map((at) => image.toString('latin1', at, at + 20).trim());
  execFileSync('tar', ['-xzf', fileURLToPath(new URL(`../fixtures/${name}`, import.meta.url)), '-C', world.directory]);
  store(world, JSON.parse(readFileSync(join(world.directory, 'record.json'), 'utf8')) as VolumeRecord);
  t.deepEqual(textsOf(await readFile(await node.publish(id, { block: {} }))), [
    'Tuesday',
    'unchanged',
    'also unchanged',
  ]);
  await until('both copies', () => isWhole(world, id));
  await node.withdraw(id);
  const snapshot = Buffer.alloc(16 * MB);
  for await (const { offset, bytes } of node.content.read({ volume: id, name: 'monday' })) snapshot.set(bytes, offset);
  t.deepEqual(textsOf(snapshot), ['Monday', 'unchanged', 'also unchanged']);
}

export const HISTORY_STORIES: Record<string, (t: ExecutionContext) => Promise<void>> = {
  'a volume and a snapshot of the release before open as they were; a copy whose files are deleted is filled again': (
    t,
  ) =>
    inWorld(t, ['n1', 'n2'], async (n1, n2) => {
      const { world } = n1!;
      execFileSync('tar', ['-xzf', FIXTURE, '-C', world.directory]);
      store(world, JSON.parse(readFileSync(join(world.directory, 'record.json'), 'utf8')) as VolumeRecord);
      t.is(await exchange(n2!, 'pvc-old', 'Saturday'), 'Friday');
      await audit(world, 'pvc-old');
      await until('both copies', () => isWhole(world, 'pvc-old'));
      t.like(world.records.get('pvc-old'), { cluster: world.cluster, lineage: undefined });
      const volumeContentSource = { snapshot: { snapshotId: 'pvc-old@monday' } };
      await n2!.call('Controller/CreateVolume', { name: 'monday', parameters: { copies: '1' }, volumeContentSource });
      t.is(await exchange(n1!, 'monday', ''), 'Monday');

      rmSync(n1!.path('volumes/copies/pvc-old'), { recursive: true });
      // Any change of the record triggers a comparison of the copy.
      store(world, world.records.get('pvc-old')!);
      await audit(world, 'pvc-old');
      t.like(world.records.get('pvc-old'), {
        copies: [{ node: 'n1', state: 'behind' }],
        snapshots: [{ nodes: ['n2'] }],
      });
      await n1!.publish('pvc-old');
      await until('the new copy', () => isWhole(world, 'pvc-old'));
      await n1!.withdraw('pvc-old');
      t.true(readFileSync(n1!.path('volumes/copies/pvc-old/data')).includes('Saturday'));
    }),

  ...Object.fromEntries(
    Object.entries(FIXTURES_WITH_CHECKSUMS).map(([id, { name, release }]) => [
      `a volume and a snapshot with the checksums of release ${release} open as they were`,
      (t: ExecutionContext) => inWorld(t, ['n1', 'n2'], (n1) => checkFixtureWithChecksums(t, n1!, { id, name })),
    ]),
  ),

  'copies with a proof open from an archive, and one with old data under current marks is compared and corrected': (
    t,
  ) =>
    inWorld(t, ['n1', 'n2'], async (n1, n2) => {
      const { world } = n1!;
      execFileSync('tar', ['-xzf', FIXTURE_WITH_PROOF, '-C', world.directory]);
      const dataOn = (node: VolumeNode): string => node.path('volumes/copies/pvc-proof/data');
      const old = readFileSync(dataOn(n2!));
      store(world, JSON.parse(readFileSync(join(world.directory, 'record.json'), 'utf8')) as VolumeRecord);
      const bothInSync = async (): Promise<void> => {
        await n1!.publish('pvc-proof');
        await until('both copies', () => isWhole(world, 'pvc-proof'));
        await n1!.withdraw('pvc-proof');
      };
      await bothInSync();
      t.is(await exchange(n1!, 'pvc-proof', 'Tuesday'), 'Monday');

      await n2!.kill();
      // Changes a block without updating its region's mark, as happens when a backup reads the marks before the data.
      old.write('stray', old.length - MB / 2);
      rmSync(dataOn(n2!));
      writeFileSync(dataOn(n2!), old);
      await n2!.start();
      await bothInSync();
      t.true(readFileSync(dataOn(n1!)).equals(readFileSync(dataOn(n2!))));
      t.is(await exchange(n2!, 'pvc-proof', ''), 'Tuesday');
    }),

  'after a recovery from a stale node the newer copy is set aside, and can be chosen with its larger size': (t) =>
    inWorld(t, ['n1', 'n2'], async (n1, n2) => {
      const { world } = n1!;
      const record = (): VolumeRecord => world.records.get('two')!;
      await n1!.call('Controller/CreateVolume', { name: 'two', capacityRange: { requiredBytes: 16 * MB } });
      await audit(world, 'two');
      await exchange(n1!, 'two', 'old');
      const stale = record();
      store(world, { ...stale, bytes: 32 * MB, copies: [{ node: 'n1', state: 'behind', since: 1 }, stale.copies[1]!] });
      await n1!.kill();
      await exchange(n2!, 'two', 'newer');
      await n2!.kill();

      world.cluster += ' recovered';
      store(world, stale);
      await n1!.start();
      await audit(world, 'two');
      t.is(await exchange(n1!, 'two', 'since the recovery'), 'old');
      await n2!.start();
      const [aside] = await until('the copy that is set aside', () => n2!.state['two']?.setAside);

      store(world, continueFromQuarantinedCopy(record(), 'n2', { ...aside!.facts!, name: aside!.name }));
      t.is(await exchange(n2!, 'two', ''), 'newer');
      t.is(record().bytes, 32 * MB);
      const [other] = await until('the other history', () => n1!.state['two']?.setAside);
      t.true(readFileSync(n1!.path('volumes/set-aside/two', other!.name, 'data')).includes('since the recovery'));
      store(world, { ...record(), discarded: [{ node: 'n1', name: other!.name }] });
      await until('its deletion', () => readdirSync(n1!.path('volumes/set-aside')).length === 0);
    }),
};

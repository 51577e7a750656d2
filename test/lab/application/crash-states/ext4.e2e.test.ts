/**
 * Records real work on a real ext4, and lets the kernel judge. Each state must be one that e2fsck finds sound, which a
 * state that no disk can leave would hardly be. And the files that we list without mounting must be those of the mount.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { hash } from 'node:crypto';
import type { JournalCommits } from '#src/base/crash-states.ts';
import { BlockFile } from '#src/lab/real/application/crash-states/block-file.ts';
import { writeKeptState } from '#src/lab/real/application/crash-states/kept-state.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import type { DiskFile } from '#src/lab/application/crash-states/ext4.ts';
import { fingerprintOfFiles, listDiskFiles } from '#src/lab/application/crash-states/files.ts';
import { CrashRecord, ZERO_BLOCK } from '#src/lab/application/crash-states/record.ts';
import { cutsToCompare, findCrashStates, spreadSample } from '#src/lab/application/crash-states/states.ts';
import { createPrng } from '#src/sim/random.ts';
import { DivertedDisks } from '#src/volumes/process/crash-states/diverted-disks.ts';
import { attach, cleanUp, format, missingHere, mountDevice, mountFuse } from '#src/volumes/process/devices/device.ts';
import { FuseFile, type FuseFileRequestHandler, openFuse } from '#src/volumes/process/devices/fuse.ts';
import { isLong } from '#test/sim/seeds.ts';
import { needs } from '#test/support/needs.ts';

const BYTES = 32 * 1024 * 1024;
const STATES = isLong ? 400 : 12;

/**
 * It has a directory with a hash tree, an extent tree of two levels, holes, unwritten extents, links, an orphan, blocks of
 * directories that are revoked and used for data, and enough commits for the journal to wrap.
 */
const WORK = `
mkdir d many; echo one >d/a; sync d/a; ln -s a d/short; ln -s "$(seq -s/ 60)" d/long; ln d/a d/hard; chown 70000:7 d/a; sync d
echo two >d/new; mv d/new d/a; sync d
touch $(seq -f many/a-rather-long-name-%g 300); sync many
for n in 0 2 4 6 8 10 12; do seq $n 900 | dd of=holes bs=4096 seek=$n conv=notrunc status=none; done; sync holes
fallocate -l 1M reserved; echo data | dd of=reserved bs=512 seek=9 conv=notrunc,fsync status=none
exec 3<holes; rm -r many holes; sync .; seq 20000 >large; sync large; exec 3<&-
seq 7 20000 | dd of=large conv=notrunc,fdatasync status=none; truncate -s 5000 large; sync large
for n in $(seq 220); do echo $n >>log; sync log; done
echo unsynced >last; chmod 600 log; sync d .`;

const LIST = `
e2fsck -p "$0" >&2 || test $? = 1; e2fsck -fn "$0" >&2
cp --sparse=always "$0.crashed" "$0"; mount -o loop "$0" "$1"; cd "$1"
find . -type d -printf '%P %m %U:%G\\n'; find . -type l -printf '%P %m %U:%G %s\\n'
find . -type f -size 0 -printf '%P %m %U:%G 0\\n'
find . -type f ! -size 0 -printf '%P %m %U:%G %s ' -exec sh -c 'md5sum <"$0" | cut -c-32' {} ';'`;

const run = promisify(execFile);

async function recordWork(
  folder: string,
  store: BlockFile,
  commits: JournalCommits,
  work = WORK,
): Promise<CrashRecord> {
  const disks = new DivertedDisks({ clock: unrefClock, isServed: () => false });
  await disks.answer({ type: 'divert', volumes: ['v'] });
  await disks.answer({ type: 'reset', record: commits });
  const fuse = join(folder, 'fuse');
  const mounted = join(folder, 'mounted');
  const descriptor = openFuse();
  await mountFuse(descriptor, fuse);
  const requests = {} as FuseFileRequestHandler;
  const file = new FuseFile(descriptor, BYTES, requests);
  const disk = disks.divert({ id: 'v', requests, file })!;
  const record = new CrashRecord({ diskCount: 1 });
  try {
    await file.serve();
    const device = await attach(fuse);
    await disk.formatIfBlank(BYTES, () => format(device, 'ext4'));
    await mountDevice(device, 'ext4', mounted, disk.mountFlagsOf('ext4'));
    // The `cd` is the shell's: this process serves the disk, and must not wait for it in `spawn`.
    await run('sh', ['-ec', `cd "$0"; ${work}`, mounted]);
    for (let events; (events = (await disks.answer({ type: 'take' }))!.events).length > 0;)
      for (const event of events)
        if (event.type !== 'write') record.add(event);
        else record.add({ ...event, id: event.data ? store.put(Buffer.from(event.data, 'base64')) : ZERO_BLOCK });
  } finally {
    await cleanUp(fuse);
    file.close();
  }
  return record;
}

function lineOf(store: BlockFile, [path, { attributes, isDirectory, bytes, blocks }]: [string, DiskFile]): string {
  const [mode = '', owner] = attributes.split(' ');
  const line = `${path === '.' ? '' : path} ${mode.slice(-3)} ${owner}`;
  if (isDirectory) return line;
  if (mode.startsWith('12') || bytes === 0) return `${line} ${bytes}`;
  const content = Buffer.alloc(bytes + 4096);
  for (const { index, id } of blocks) content.set(store.get(id), index * 4096);
  return `${line} ${bytes} ${hash('md5', content.subarray(0, bytes))}`;
}

// It waits for a timer of the kernel, and the `sync` of another test would disturb it.
if (isLong)
  needs('root, FUSE and loop devices', missingHere() === undefined, { serial: true })(
    'with late commits, a file that is never synced does not become durable while a slow program works',
    async (t) => {
      const folder = mkdtempSync(join(tmpdir(), 'kontiki-ext4-'));
      const store = new BlockFile();
      t.teardown(() => {
        store.close();
        rmSync(folder, { recursive: true, force: true });
      });
      const record = await recordWork(
        folder,
        store,
        'late',
        'echo 1 >synced; sync synced .; echo 2 >unsynced; sleep 45',
      );
      const [files] = listDiskFiles(store, record.imagesAt(record.lastCut().number, []));
      t.deepEqual([files!.has('synced'), files!.has('unsynced')], [true, false]);
    },
  );

for (const commits of ['late', 'early'] as const)
  needs('root, FUSE and loop devices', missingHere() === undefined, { serial: true })(
    `with ${commits} commits, each state is a sound ext4, and has the files that the kernel shows`,
    async (t) => {
      t.timeout(600_000);
      const folder = mkdtempSync(join(tmpdir(), 'kontiki-ext4-'));
      const store = new BlockFile();
      const prng = createPrng(1);
      t.teardown(() => {
        store.close();
        rmSync(folder, { recursive: true, force: true });
      });
      const record = await recordWork(folder, store, commits);
      const toolsOfSearch = () => ({ store, prng: createPrng(1), pause: () => Promise.resolve() });
      const search = await findCrashStates(record, toolsOfSearch());
      // With early commits there are more cuts than the search compares. It says so, and promises nothing for the others.
      const compared = await Array.fromAsync(cutsToCompare(record, toolsOfSearch()), ({ cut }) => cut);
      t.is(compared.length, search.comparedCuts);
      t.log(`${compared.length} of ${record.cutCount} cuts were compared`);
      const all = [...search.states.values()];
      // The search leaves out the blocks that cannot matter. Subsets of all blocks must show no other files.
      const anySubsets = compared.map((cut) => ({
        cut,
        kept: cut.unflushed.filter(() => prng.chance(0.5)),
      }));
      const overlooked = anySubsets.filter(({ cut, kept }) => {
        const files = listDiskFiles(store, record.imagesAt(cut.number, kept));
        return !search.states.has(fingerprintOfFiles(store, files));
      });
      t.true(
        overlooked.length <= search.drawnCuts && search.drawnCuts < 10,
        `${overlooked.length}, ${search.drawnCuts}`,
      );
      // The first and last states have the most variety.
      const states = new Set([
        ...all.slice(0, STATES / 2),
        ...spreadSample(anySubsets, STATES, prng),
        ...all.slice(-STATES / 2),
      ]);
      t.true(all.length > 220, `${all.length} states`);
      mkdirSync(join(folder, 'judged'));
      for (const { cut, kept } of states) {
        const images = record.imagesAt(cut.number, kept);
        const about = {
          variant: '',
          kind: 'crash' as const,
          moment: '',
          acknowledged: [],
          unwritten: { from: 1, to: 0 },
        };
        await writeKeptState(folder, { ...about, images, claims: ['v'], diskBytes: [BYTES] }, store);
        const script = `cp --sparse=always "$0" "$0.crashed"; ${LIST}`;
        const { stdout } = await run('unshare', [
          '-m',
          'sh',
          '-ec',
          script,
          join(folder, 'v.img'),
          join(folder, 'judged'),
        ]);
        const ours = [...listDiskFiles(store, images)[0]!].map((entry) => lineOf(store, entry));
        t.deepEqual(ours.sort(), stdout.trimEnd().split('\n').sort(), `cut ${cut.number}, ${kept.length} blocks kept`);
      }
    },
  );

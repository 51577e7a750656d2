/** Tests the child processes through which a node reaches folders of backups. Opening a FIFO hangs like a dead share. */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { Problems } from '#src/base/ports/problems.ts';
import { createClock } from '#src/drivers/clock.ts';
import { BackupFolders, FOLDER_LIMITS_MS } from '#src/host/backup-folders/backup-folders.ts';
import { FOLDER_PROTOCOL } from '#src/host/backup-folders/folder-data.ts';
import type { FolderAnswer } from '#src/host/backup-folders/folder-process.ts';
import { PROGRAM_ENTRY_PATH } from '#src/local/processes.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canMountShare, SlowShare } from '#test/support/slow-share.ts';

const WAIT_MS = 120_000;

/** The test moves the clock by which deadlines pass, so that none passes because the machine is busy. */
function scene(t: ExecutionContext) {
  t.timeout(2 * WAIT_MS);
  const folder = mkdtempSync(join(tmpdir(), 'kt-folder-'));
  const real = createClock();
  const time = { nowMs: 0 };
  const causes = new Map<string | undefined, string>();
  const problems: Problems = {
    failed: (_kind, cause, key) => void causes.set(key, cause),
    ended: (_kind, key) => void causes.delete(key),
    list: () => [],
    setLeaderless: () => undefined,
  };
  const clock = { ...real, monotonicMs: () => time.nowMs };
  const folders = new BackupFolders({ clock, problems, limitsMs: { ...FOLDER_LIMITS_MS, check: 10 } });
  t.teardown(() => {
    time.nowMs += FOLDER_LIMITS_MS.transfer;
    rmSync(folder, { recursive: true });
  });
  return { folder, time, causes, folders, target: createDirectoryBackupTarget(folders.open(folder), folder) };
}

test('files go through the child unchanged, with the faults of a disk, and the reader owns what it gets', async (t) => {
  const { folder, folders, target } = scene(t);
  const bytes = randomBytes(3 * 1024 ** 2);
  await target.put('a/b.pack', bytes);
  const file = await target.open('a/b.pack');
  const [first, second] = await Promise.all([file.read(0, 100), file.read(100, bytes.length)]);
  freeBuffer(first);
  t.true(bytes.subarray(100).equals(second));
  await t.throwsAsync(folders.open(folder).open('absent'), { code: 'DISK_NOT_FOUND' });
  t.deepEqual(await folders.open(folder).measure?.(['absent', 'a/b.pack']), [undefined, bytes.length]);
  t.deepEqual(await folders.inspect(folder, folder), { isOnDataDisk: true });
});

for (const [sender, protocol, isServed] of [
  ['0.9.0', undefined, true],
  ['a release with other messages', FOLDER_PROTOCOL + 1, false],
] as const)
  test(`the child ${isServed ? 'serves' : 'refuses'} a node of ${sender}`, async (t) => {
    const { folder } = scene(t);
    const child = spawn(process.execPath, [PROGRAM_ENTRY_PATH, 'backup-folder'], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc', 'pipe'],
      serialization: 'advanced',
    });
    t.teardown(() => void child.kill('SIGKILL'));
    child.send({ protocol, id: 1, folder, method: 'makeDirectory', args: ['made'] });
    let answer: FolderAnswer | undefined;
    while (answer?.id !== 1) [answer] = (await once(child, 'message')) as [FolderAnswer];
    t.regex(answer.fault?.message ?? 'served', isServed ? /^served$/ : /restart this node/);
    t.is(existsSync(join(folder, 'made')), isServed);
  });

test('puts at the same time each store their own bytes, also an empty one and those beside one that fails', async (t) => {
  const { folder, target } = scene(t);
  writeFileSync(join(folder, 'taken'), '');
  const contents = [3 * 1024 ** 2, 0, 1, 70_000, 0].map((length) => randomBytes(length + 2).subarray(1, -1));
  const failed = t.throwsAsync(target.put('taken/file', randomBytes(1024 ** 2)));
  await Promise.all(contents.map((bytes, at) => target.put(`${at}`, bytes)));
  await failed;
  for (const [at, bytes] of contents.entries()) t.true(bytes.equals(readFileSync(join(folder, `${at}`))), `file ${at}`);
});

test('calls that hang take no thread of this process, are a problem that names the folder, and fail at their deadline', async (t) => {
  const { folder, time, causes, folders, target } = scene(t);
  execFileSync('mkfifo', [join(folder, 'hangs')]);
  const disk = folders.open(folder);
  const hanging = Promise.allSettled(Array.from({ length: 8 }, () => disk.open('hangs', { readOnly: true })));
  t.true(await disk.exists('hangs'));
  // This needs one of the four threads that the Raft log uses.
  await writeFile(join(folder, 'log'), 'entry');

  time.nowMs += FOLDER_LIMITS_MS.slow;
  await eventually('the problem', WAIT_MS, () => Promise.resolve(causes.size > 0));
  t.deepEqual([...causes.values()], [`the folder ${folder} does not answer`]);

  time.nowMs += FOLDER_LIMITS_MS.lookup;
  for (const result of await hanging) t.like(result, { status: 'rejected', reason: { code: 'BACKUP_PLACE_SILENT' } });
  await target.put('afterwards', randomBytes(10));
  await eventually('the end of the problem', WAIT_MS, () => Promise.resolve(causes.size === 0));
});

const withShare = needs('root and FUSE', canMountShare(), { serial: true });
const SILENT = { code: 'BACKUP_PLACE_SILENT' };

for (const [how, name] of [
  ['its path', 'mounted here'],
  ['a link', 'link'],
] as const)
  withShare(
    `a share that is named by ${how} and mounted again is used, while calls still hang on the old mount`,
    async (t) => {
      const { folder, time, causes, folders } = scene(t);
      const where = { source: join(folder, 'source'), point: join(folder, 'mounted here'), delayMs: 0 };
      symlinkSync('mounted here', join(folder, 'link'));
      const disk = folders.open(join(folder, name));
      await using dead = await SlowShare.mount(where);
      await dead.change({ hangs: true });
      for (const count of [1, 2]) {
        await disk.put!(`${count}/file`, randomBytes(10));
        const failed = t.throwsAsync(disk.list(`${count}`), SILENT);
        await eventually('the call hangs', WAIT_MS, async () => (await dead.counts()).hung === count);
        time.nowMs += FOLDER_LIMITS_MS.lookup;
        await failed;
      }
      await t.throwsAsync(disk.list(''), { message: /still does not answer earlier calls/ });
      t.is(causes.size, 1);

      dead.unmount();
      await using again = await SlowShare.mount(where);
      t.deepEqual(await disk.list(''), ['1', '2']);
      await eventually('the end of the problem', WAIT_MS, () => Promise.resolve(causes.size === 0));

      await again.change({ hangs: true });
      const failed = t.throwsAsync(disk.list(''), { message: /within 30 s/ }, 'a mount that is gone gets less time');
      await eventually('the call hangs', WAIT_MS, async () => (await again.counts()).hung === 1);
      again.unmount();
      time.nowMs += FOLDER_LIMITS_MS.slow;
      await failed;
    },
  );

withShare('a listing that advances outlasts its deadline, and fails once it stands still', async (t) => {
  const { folder, time, causes, folders } = scene(t);
  const where = { source: join(folder, 'source'), point: join(folder, 'mounted'), delayMs: 500 };
  await using share = await SlowShare.mount(where);
  for (let at = 0; at < 10_000; at += 1) writeFileSync(join(where.source, String(at).padEnd(250, '-')), '');
  const listing = { hasEnded: false };
  const failed = t.throwsAsync(
    folders
      .open(where.point)
      .list('')
      .finally(() => (listing.hasEnded = true)),
    SILENT,
  );
  for (let round = 0; round < 3; round += 1) {
    const { calls } = await share.counts();
    time.nowMs += FOLDER_LIMITS_MS.lookup / 2;
    await eventually('an advance', WAIT_MS, async () => (await share.counts()).calls > calls + 1 && causes.size === 0);
    t.false(listing.hasEnded);
  }
  await share.change({ hangs: true });
  await eventually('the deadline', WAIT_MS, () => {
    time.nowMs += FOLDER_LIMITS_MS.lookup;
    return Promise.resolve(listing.hasEnded);
  });
  await failed;
  t.true((await share.counts()).calls < 1000, 'no file was looked up');
});

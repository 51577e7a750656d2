/** Tests `kontiki backup export`, and the plan of a cluster's restore, on a real folder and without a cluster. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { uploadVolumeBackup } from '#src/backups/write/volume-packer.ts';
import { deriveVolumeBackupKey } from '#src/backups/format/volumes.ts';
import { PROGRAM_ROOT } from '#src/local/bundles.ts';
import { loadClusterBackup } from '#src/cli/commands/backup/restore-cluster-plan.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { compression, crypto } from './memory-place.ts';
import { claimText, KEY, podSpecText, RestoreWorld, workloadText } from './restore-world.ts';

const BYTES = 64 * 2 ** 20;
const OFFSET = 5 * 2 ** 20;
const nameOf = (day: number): string => `kontiki-c-2026010${day}T000000Z.backup`;

/**
 * Writes two backups of a Pod with the claims `data` and `wal`, without manifests. Each page has the number of its day. The
 * second backup was interrupted after `data`.
 */
async function writeBackups(t: ExecutionContext) {
  const root = mkdtempSync(join(tmpdir(), 'kt-export-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const world = await RestoreWorld.create();
  const claims = ['data', 'wal'].map((name) => claimText(name, 'replicated'));
  await world.apply([...claims, workloadText('Deployment', 'db', podSpecText(['data', 'wal']))].join('\n---\n'));
  await world.plane.pass(5000);
  // The records that the world would write for them are too bare for the restore of a cluster.
  world.copies.clear();
  const { file } = await world.backUp();
  const directory = join(root, 'backups');
  const place = createDirectoryBackupTarget(createDisk(directory), directory);
  for (const [day, names] of [
    [1, ['data', 'wal']],
    [2, ['data']],
  ] as const) {
    await place.write(nameOf(day), ReadableStream.from([file]));
    for (const claim of names) {
      const volume = await world.volumeOf(claim);
      const key = deriveVolumeBackupKey(KEY, clusterKeyIdOf(KEY), volume, crypto);
      await uploadVolumeBackup(
        { place, folder: `kontiki-c-volumes/${volume}`, key, crypto, compression },
        {
          time: `2026010${day}T000000Z`,
          attempt: 'a',
          about: { volume, cut: `backup-${day}`, cutAt: `2026-01-0${day}T00:00:00Z`, bytes: BYTES },
          changes: ReadableStream.from([{ offset: OFFSET, bytes: new Uint8Array(4096).fill(day) }]),
        },
      );
    }
  }
  writeFileSync(join(root, 'key'), JSON.stringify({ clusterKey: KEY }));
  const run = (...args: string[]): Promise<{ code: unknown; said: string }> =>
    new Promise((resolve) => {
      const command = [join(PROGRAM_ROOT, 'src/kontiki.js'), 'backup', 'export', ...args, '--from', directory];
      execFile(process.execPath, command, { cwd: root }, (error, out, err) =>
        resolve({ code: error?.code ?? 0, said: out + err }),
      );
    });
  return { root, directory, run, data: join(directory, 'kontiki-c-blocks', await world.volumeOf('data')) };
}

test('a claim is exported as a sparse image, from the newest backup that has its whole Pod at one moment', async (t) => {
  t.timeout(300_000);
  const { root, run, data } = await writeBackups(t);
  const image = join(root, 'data.img');
  const args = ['shop/data', '--key', 'key', '--to', 'data.img'];
  const first = await run(...args);
  t.is(first.code, 0, first.said);
  t.regex(first.said, /T000000Z.backup is newer, but does not have all claims of a Pod from one moment/);
  t.true(readFileSync(image).equals(Buffer.alloc(BYTES).fill(1, OFFSET, OFFSET + 4096)));
  const { blocks, mode } = statSync(image);
  t.true(blocks * 512 < BYTES / 8);
  t.is(mode & 0o777, 0o600);
  t.regex((await run(...args)).said, /data.img exists; name a new file/);

  rmSync(image);
  t.regex((await run(...args, '--backup', nameOf(2))).said, /from a different moment .* anyway with --partial/);
  t.regex((await run(...args, '--backup', nameOf(2), '--partial')).said, /MIXED/);
  t.is(readFileSync(image)[OFFSET], 2);

  rmSync(image);
  const pack = join(
    data,
    readdirSync(data).find((name) => /^backup-1\..*\.pack$/.test(name))!,
  );
  writeFileSync(pack, Buffer.alloc(statSync(pack).size));
  t.like(await run(...args), { code: 1 });
  t.false(existsSync(image) || existsSync(`${image}.partial`), 'a damaged backup leaves no file');
});

test("the restore of a cluster mixes a Pod's claims only if it is told to", async (t) => {
  t.timeout(300_000);
  const place = { directory: (await writeBackups(t)).directory };
  const load = async (backup?: string, isPartial = false): Promise<string[]> => {
    const plan = await loadClusterBackup({ place, ...(backup && { backup }) }, { name: '', keys: [KEY], isPartial });
    return [
      plan.backup,
      ...plan.volumes.map((one) => (one.fate === 'filled' ? one.content.cutAt.slice(0, 10) : one.fate)),
    ];
  };
  t.deepEqual(await load(), [nameOf(1), '2026-01-01', '2026-01-01']);
  t.deepEqual(await load(nameOf(2)), [nameOf(2), 'lost', 'lost']);
  t.deepEqual(await load(nameOf(2), true), [nameOf(2), '2026-01-02', '2026-01-01']);
});

/** Holds the places of the world `backups`, a real folder and a real bucket to one contract, with their errors. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { createDirectoryBackupTarget } from '#src/backups/places/directory-target.ts';
import { createS3BackupTarget } from '#src/backups/places/s3-target.ts';
import { readWholeBackupFile } from '#src/backups/format/sealed-files.ts';
import type { BackupTarget } from '#src/backups/places/target.ts';
import type { Http } from '#src/base/ports/http.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { SimBucket } from '#src/search/worlds/backups/bucket.ts';
import { SimBackupPlace } from '#src/search/worlds/backups/place.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import { S3_LOGIN, s3ServerProgram, startS3Server } from '#test/support/s3-servers.ts';
import { crypto } from './memory-place.ts';
import { hurriedClock } from './s3-answers.ts';

const FOLDER = 'kontiki-c-blocks/pvc-1';
const PACK = 'backup-1.a-0.pack';
const MIB = 1024 ** 2;

async function checkFiles(t: ExecutionContext, place: BackupTarget): Promise<void> {
  t.deepEqual(await place.names(FOLDER), []);
  await t.throwsAsync(place.open(`${FOLDER}/${PACK}`), { code: 'BACKUP_ABSENT' });
  const bytes = Uint8Array.from({ length: 100_000 }, (_, at) => at % 251);
  await place.put(`${FOLDER}/${PACK}`, bytes);
  await place.put(`${FOLDER}/backup-1.a-0.piece`, new Uint8Array());
  for (const foreign of [`${FOLDER}/notes.pack`, `${FOLDER}/@eaDir/${PACK}`]) await place.put(foreign, bytes);
  t.deepEqual(await place.list(), ['kontiki-c-blocks']);
  t.deepEqual(await place.names('kontiki-c-blocks'), ['pvc-1']);
  t.deepEqual(Object.fromEntries(await place.sizes(FOLDER, '')), { [PACK]: bytes.length, 'backup-1.a-0.piece': 0 });
  t.is(Buffer.compare(await readWholeBackupFile({ place, folder: FOLDER }, PACK), bytes), 0);
  t.is((await place.open(`${FOLDER}/backup-1.a-0.piece`)).size, 0);
  for (let count = 0; count < 2; count += 1) await place.remove(`${FOLDER}/backup-1.a-0.piece`);
  t.deepEqual(await place.names(FOLDER), [PACK]);
}

/** The folder has room for one MiB. */
async function checkFolder(t: ExecutionContext, place: BackupTarget, makeReadOnly: () => void): Promise<void> {
  await checkFiles(t, place);
  await t.throwsAsync(place.put(`${FOLDER}/backup-1.a-1.pack`, new Uint8Array(2 * MIB)), { code: 'DISK_FULL' });
  await t.throwsAsync(place.open(`${FOLDER}/backup-1.a-1.pack`), { code: 'BACKUP_ABSENT' });
  makeReadOnly();
  t.is((await readWholeBackupFile({ place, folder: FOLDER }, PACK)).length, 100_000);
  await t.throwsAsync(place.put(`${FOLDER}/backup-1.a-2.pack`, new Uint8Array(1)), { code: 'DISK_PERMISSION' });
  await t.throwsAsync(place.remove(`${FOLDER}/${PACK}`), { code: 'DISK_PERMISSION' });
}

const bucketAt = (endpoint: string, http: Pick<Http, 'fetch'>): BackupTarget =>
  createS3BackupTarget({
    settings: { endpoint, bucket: 'backups', prefix: '', region: 'us-east-1' },
    credentials: { accessKeyId: S3_LOGIN.id, secretAccessKey: S3_LOGIN.secret, region: 'us-east-1' },
    http,
    crypto,
    clock: hurriedClock,
  });

test("the world's folder keeps the contract", async (t) => {
  const place = Object.assign(new SimBackupPlace('p', 'folder'), { capacityBytes: MIB });
  await checkFolder(t, createDirectoryBackupTarget(place.diskOf(), '/p'), () => void (place.isReadOnly = true));
});

needs('root', isPrivilegedRoot)('a real folder keeps the contract', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-place-'));
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'none', folder]);
  t.teardown(() => {
    execFileSync('umount', [folder]);
    rmSync(folder, { recursive: true });
  });
  const makeReadOnly = (): void => void execFileSync('mount', ['-o', 'remount,ro', folder]);
  await checkFolder(t, createDirectoryBackupTarget(createDisk(folder), folder), makeReadOnly);
});

test("the world's bucket keeps the contract", async (t) => {
  const bucket = new SimBucket(new SimBackupPlace('p', 'bucket'), () => 0);
  await checkFiles(t, bucketAt('https://s3', { fetch: (request) => bucket.fetch(hurriedClock, request) }));
});

needs('MinIO', s3ServerProgram('MinIO') !== undefined)('a real bucket keeps the contract', async (t) => {
  t.timeout(120_000);
  const { endpoint, stop } = await startS3Server('MinIO');
  t.teardown(stop);
  await checkFiles(t, bucketAt(endpoint, createHttp()));
});

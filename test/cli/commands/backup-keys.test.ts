/** Tests where the key of a backup is found, and what the operator is told about it. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { readKeyForBackup, saveBackupKey } from '#src/cli/commands/backup/backup-keys.ts';
import { readRestoreKeys } from '#src/cli/commands/backup/restore-source.ts';
import { describeBackups } from '#src/cli/local/backups.ts';
import { writeNodeKeys, type NodeKeys } from '#src/cluster/identity.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { withEncryptedKeyFiles } from '#src/host/locked-keys.ts';
import type { BackupHeader } from '#src/backups/format/backup.ts';
import { formatBackupKeyFile } from '#src/backups/format/backup-key.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';

const KEY = 'ab'.repeat(32);
const header = { clusterId: 'c', keyId: clusterKeyIdOf(KEY) } as BackupHeader;
const directory = mkdtempSync(join(tmpdir(), 'kt-backup-keys-'));
test.after.always(() => rmSync(directory, { recursive: true }));

test.serial(
  "readKeyForBackup reads the key from a member's pki.json, also when that is encrypted with the operator's key file",
  async (t) => {
    const path = join(directory, 'pki.json');
    const keyFile = join(directory, 'operator');
    writeFileSync(keyFile, 'k'.repeat(44));
    process.env['KONTIKI_KEY_FILE'] = keyFile;
    t.teardown(() => delete process.env['KONTIKI_KEY_FILE']);
    await writeNodeKeys(withEncryptedKeyFiles(createDisk(directory), createCrypto()), { clusterKey: KEY } as NodeKeys);
    t.false(readFileSync(path, 'latin1').includes(KEY));
    t.is(readKeyForBackup('backup', header, path), KEY);
    const later = { clusterKey: 'ef'.repeat(32), formerClusterKeys: ['cd'.repeat(32), KEY] } as NodeKeys;
    await writeNodeKeys(withEncryptedKeyFiles(createDisk(directory), createCrypto()), later);
    t.is(readKeyForBackup('backup', header, path), KEY, 'also when the cluster has had another key since');
    delete process.env['KONTIKI_KEY_FILE'];
    t.throws(() => readKeyForBackup('backup', header, path), {
      code: 'KEY_FILE',
      message: /is locked .* KONTIKI_KEY_FILE/,
    });
  },
);

test('saveBackupKey writes the key with mode 0600, accepts the same key again, and never overwrites a different one', async (t) => {
  const backup = join(directory, 'backup');
  const path = await saveBackupKey(backup, formatBackupKeyFile({ clusterId: 'c', clusterKey: KEY }));
  t.is(statSync(path).mode & 0o777, 0o600);
  t.is(await saveBackupKey(backup, formatBackupKeyFile({ clusterId: 'restored', clusterKey: KEY })), path);
  t.is(readKeyForBackup(backup, header, ''), KEY);
  const other = formatBackupKeyFile({ clusterId: 'c', clusterKey: 'cd'.repeat(32) });
  await t.throwsAsync(saveBackupKey(backup, other), { code: 'CLI_FILE_EXISTS', message: /the backup is saved, but/ });
  t.is(readKeyForBackup(backup, header, ''), KEY);
});

test("the backup status mentions that scheduled backups need the cluster's key", (t) => {
  const nowMs = Date.UTC(2026, 5, 2);
  const time = '2026-06-01T00:00:00Z';
  const good = describeBackups({ triedAt: time, goodAt: time, place: '/b/x', bytes: 7 }, nowMs);
  t.regex(good.join('\n'), /24h old, \/b\/x \(7 bytes\)\n.*needs the cluster's key.* secrets key FILE'/);
  t.is(describeBackups({ triedAt: time, error: 'no room' }, nowMs).length, 2);
});

for (const [title, encode] of [
  ['UTF-16 with CRLF', (text: string) => Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, 'utf16le')],
  ['UTF-8 with a byte order mark', (text: string) => Buffer.from(`\uFEFF${text}`)],
] as const)
  test(`a key file in ${title} is read`, (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'kt-key-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const file = join(folder, 'cluster.key');
    writeFileSync(file, encode(formatBackupKeyFile({ clusterId: 'c', clusterKey: KEY })));
    t.deepEqual(readRestoreKeys(file, ''), { keys: [KEY] });
    t.is(readKeyForBackup('backup', header, file), KEY);
  });

test('a binary file or a folder that is given as the key gets advice on which file to name', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-key-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'cluster.key');
  writeFileSync(file, Buffer.from('9c81f7e2', 'hex'));
  for (const path of [file, folder])
    t.throws(() => readRestoreKeys(path, ''), {
      code: 'BACKUP_KEY',
      message: /name the file of 'kontiki backup sched/,
    });
});

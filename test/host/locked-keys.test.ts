/** Tests of encrypting a data directory's keys with a key supplied by the operator. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { readNodeIdentity, writeNodeIdentity, type StoredNodeIdentity, type NodeKeys } from '#src/cluster/identity.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { readKeyEncryptionKey, withEncryptedKeyFiles } from '#src/host/locked-keys.ts';

const KEY = new Uint8Array(32).fill(3);
const identity = { version: 1, clusterId: 'c', nodeName: 'n1' } as StoredNodeIdentity;
const keys = { clusterKey: 'the-cluster-key' } as NodeKeys;

function directoryOf(t: ExecutionContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'kt-keys-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return directory;
}

test('with an operator key, pki.json is encrypted on disk, and an existing plaintext directory is encrypted at its next start', async (t) => {
  const directory = directoryOf(t);
  const plain = createDisk(directory);
  const crypto = createCrypto();
  const text = (): string => readFileSync(join(directory, 'pki.json'), 'latin1');
  await writeNodeIdentity(plain, identity, keys);
  t.true(text().includes('the-cluster-key'));

  const disk = withEncryptedKeyFiles(plain, crypto, KEY);
  await disk.lock();
  t.false(text().includes('the-cluster-key'));
  t.deepEqual(await readNodeIdentity(disk, 'n1'), { identity, keys });
  await writeNodeIdentity(disk, identity, { ...keys, clusterKey: 'another' });
  t.false(text().includes('another'));
  t.is((await readNodeIdentity(disk, 'n1'))?.keys.clusterKey, 'another');
  await disk.unlock();

  const without = readNodeIdentity(withEncryptedKeyFiles(plain, crypto, undefined), 'n1');
  await t.throwsAsync(without, { code: 'KEY_FILE', message: /pki.json is locked .* KONTIKI_KEY_FILE/ });
  const other = readNodeIdentity(withEncryptedKeyFiles(plain, crypto, new Uint8Array(32)), 'n1');
  await t.throwsAsync(other, { code: 'KEY_FILE', message: /this is another key/ });
});

test('readKeyEncryptionKey reads a key file or a systemd credential, and rejects a short or missing key without printing it', (t) => {
  const directory = directoryOf(t);
  t.is(readKeyEncryptionKey({}), undefined);
  t.is(readKeyEncryptionKey({ CREDENTIALS_DIRECTORY: directory }), undefined);
  const path = join(directory, 'kontiki-key');
  writeFileSync(path, `${'k'.repeat(44)}\n`);
  const key = readKeyEncryptionKey({ CREDENTIALS_DIRECTORY: directory });
  t.is(key?.length, 32);
  t.deepEqual(readKeyEncryptionKey({ KONTIKI_KEY_FILE: path }), key);
  writeFileSync(path, 'hunter2');
  const short = t.throws(() => readKeyEncryptionKey({ KONTIKI_KEY_FILE: path }), {
    code: 'KEY_FILE',
    message: /less than 32/,
  });
  t.false(short?.message.includes('hunter2'));
  t.throws(() => readKeyEncryptionKey({ KONTIKI_KEY_FILE: `${path}-none` }), {
    code: 'KEY_FILE',
    message: /cannot be read/,
  });
});

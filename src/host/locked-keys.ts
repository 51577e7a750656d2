/**
 * Encrypts the key files of a data directory with a separate key that the operator provides. These files hold the
 * node's private keys and the cluster key, which decrypts the Secrets in the log, snapshots and backups. Without an
 * operator key they are readable by the node's user, so that a machine can start unattended; with one, the disk alone
 * is not enough to decrypt them.
 *
 * The operator's key is the content of the file that KONTIKI_KEY_FILE names, or the systemd credential `kontiki-key`.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { TEMP_FILE_SUFFIX, writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import type { DataDirectory } from '#src/drivers/disk/disk.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

/** The files that are encrypted. `birth.json` exists only until a new cluster has its first objects. */
const LOCKED = ['pki.json', 'birth.json'];
const MAGIC = new TextEncoder().encode('kontiki-locked-1\n');
const CONTEXT = 'kontiki locked file v1';
const KEY_CHARACTERS_MIN = 32;
const VARIABLE = 'KONTIKI_KEY_FILE';
const CREDENTIAL = 'kontiki-key';

/**
 * Reads the operator's key; undefined if none is given.
 * @throws KEY_FILE, whose message never includes the file's content.
 */
export function readKeyEncryptionKey(env: NodeJS.ProcessEnv = process.env): Uint8Array | undefined {
  const credential = join(env['CREDENTIALS_DIRECTORY'] ?? '/nonexistent', CREDENTIAL);
  const path = env[VARIABLE] ?? (existsSync(credential) ? credential : undefined);
  if (path === undefined) return undefined;
  let text: string;
  try {
    text = readFileSync(path, 'utf8').trim();
  } catch (error) {
    throw new KontikiError(
      'KEY_FILE',
      `the key of this machine cannot be read (${VARIABLE}): ${errorMessageOf(error)}`,
      'never',
    );
  }
  if (text.length < KEY_CHARACTERS_MIN) {
    const remedy = "'head -c 32 /dev/urandom | base64' generates a strong one";
    throw new KontikiError(
      'KEY_FILE',
      `${path} has less than ${KEY_CHARACTERS_MIN} characters, which can be guessed; ${remedy}`,
      'never',
    );
  }
  return createHash('sha256').update(text).digest();
}

/**
 * Wraps a data directory so that its key files are encrypted. Files that are still unencrypted are encrypted when the
 * directory is locked.
 */
export function withEncryptedKeyFiles(
  disk: DataDirectory,
  crypto: Pick<Crypto, 'sealNow' | 'openNow'>,
  key = readKeyEncryptionKey(),
): DataDirectory {
  const isOurs = (path: string): boolean => LOCKED.some((name) => path === name || path === name + TEMP_FILE_SUFFIX);
  const open: Disk['open'] = async (path, options) => {
    const file = await disk.open(path, options);
    return isOurs(path) ? lockedFile(file, crypto, key) : file;
  };
  const locked = { ...disk, open };
  return {
    ...locked,
    async lock(lost) {
      await disk.lock(lost);
      if (key === undefined) return;
      for (const name of LOCKED) {
        if (!(await disk.exists(name))) continue;
        const file = await disk.open(name);
        const bytes = await file.read(0, await file.size());
        await file.close();
        if (!isLocked(bytes)) await writeFileAtomic(locked, name, bytes);
      }
    },
  };
}

/** Returns the content of a locked file with this text. */
export const lockedFileContent = (text: string, crypto: Pick<Crypto, 'sealNow'>, key: Uint8Array): Uint8Array =>
  Buffer.concat([MAGIC, crypto.sealNow(key, new TextEncoder().encode(text), CONTEXT)]);

/** Whether the file is locked with an operator's key. @throws File system errors. */
export const isFileLocked = (path: string): boolean => isLocked(readFileSync(path));

const isLocked = (bytes: Uint8Array): boolean => MAGIC.every((byte, at) => bytes[at] === byte);

/** Reads and decrypts a key file, for commands that are given its path. @throws KEY_FILE, and those of reading. */
export function readDecryptedKeyFile(path: string, crypto: Pick<Crypto, 'openNow'>): Uint8Array {
  const bytes = readFileSync(path);
  return isLocked(bytes) ? unlocked(bytes, path, crypto, readKeyEncryptionKey()) : bytes;
}

function unlocked(
  bytes: Uint8Array,
  path: string,
  crypto: Pick<Crypto, 'openNow'>,
  key: Uint8Array | undefined,
): Uint8Array {
  const name = `${path} is locked with a key of the operator`;
  if (key === undefined)
    throw new KontikiError(
      'KEY_FILE',
      `${name}; name the file with that key in ${VARIABLE}, or give it as the credential ${CREDENTIAL}`,
      'never',
    );
  try {
    return crypto.openNow(key, bytes.subarray(MAGIC.length), CONTEXT);
  } catch (error) {
    throw new KontikiError('KEY_FILE', `${name}, and this is another key, or the file is damaged`, 'never', error);
  }
}

/** Wraps a key file for encryption. These files are always written as a whole, by `writeFileAtomic`. */
function lockedFile(
  file: DiskFile,
  crypto: Pick<Crypto, 'sealNow' | 'openNow'>,
  key: Uint8Array | undefined,
): DiskFile {
  const content = async (): Promise<Uint8Array> => {
    const bytes = await file.read(0, await file.size());
    return isLocked(bytes) ? unlocked(bytes, file.path, crypto, key) : bytes;
  };
  return {
    path: file.path,
    size: async () => (await content()).length,
    read: async (offset, length) => (await content()).subarray(offset, offset + length),
    write: (offset, chunks) =>
      key === undefined || offset !== 0
        ? file.write(offset, chunks)
        : file.write(0, [MAGIC, crypto.sealNow(key, Buffer.concat(chunks), CONTEXT)]),
    sync: () => file.sync(),
    truncate: (size) => file.truncate(size),
    close: () => file.close(),
  };
}

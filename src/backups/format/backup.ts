/**
 * A backup of the whole cluster state as one file, which `kontiki backup` and `kontiki snapshot save` write:
 *
 *   one line of JSON (BackupHeader) · the store's snapshot · SHA-256 of all before, 64 hex digits and a line end
 *
 * Secrets and private keys are included as the store has them: encrypted with keys that only the cluster key decrypts.
 * That key is not in the file (backup-key.ts). Version 1, written by earlier releases, has that key in its header, and
 * unencrypted Secrets.
 */
import { keyringForStoreState, clusterKeyIdOf } from '#src/cluster/own-key.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { HttpResponse } from '#src/base/ports/http.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createSha256, toHex } from '#src/base/sha256.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { ClusterKeyring } from '#src/cluster/identity.ts';

export interface BackupHeader {
  format: 'kontiki-snapshot';
  version: 1 | 2;
  clusterId: string;
  node: string;
  takenAtMs: number;
  term: number;
  index: number;
  revision: number;
  voters: string[];
  /** The cluster key; only in version 1. */
  clusterKey?: string;
  /** The id of the key that decrypts the backup (`clusterKeyIdOf`); only in version 2. */
  keyId?: string;
}

const TRAILER_BYTES = 65;
const HEADER_BYTES_MAX = 64 * 1024;
const BACKUP_STALL_MS = 60_000;

/** Yields the backup file in chunks of at most 1 MiB. */
export async function* generateBackupChunks(
  store: KeyValueStore,
  facts: Omit<BackupHeader, 'format' | 'version' | 'clusterKey' | 'keyId' | 'index' | 'revision'> & {
    keys: ClusterKeyring;
  },
  rest: () => Promise<void>,
): AsyncGenerator<Uint8Array, void, void> {
  const { keys, ...known } = facts;
  const capture = store.snapshot();
  const header: BackupHeader = {
    format: 'kontiki-snapshot',
    version: 2,
    ...known,
    index: capture.appliedIndex,
    revision: capture.revision,
    keyId: clusterKeyIdOf(keyringForStoreState(keys, store).clusterKey),
  };
  const hash = createSha256();
  try {
    const line = new TextEncoder().encode(`${JSON.stringify(header)}\n`);
    hash.update(line);
    yield line;
    for (const chunk of capture.chunks()) {
      hash.update(chunk);
      yield chunk;
      await rest();
    }
  } finally {
    capture.release();
  }
  yield new TextEncoder().encode(`${toHex(hash.digest())}\n`);
}

/**
 * Streams a backup at the client's pace, and returns the reason if the client did not get all of it. A client that reads
 * nothing for BACKUP_STALL_MS (a terminal with Ctrl-Z) is disconnected, since the store cannot compact its history during a
 * backup.
 */
export async function sendBackup(
  response: Pick<HttpResponse, 'write' | 'drained' | 'end' | 'abort' | 'closed'>,
  chunks: AsyncIterable<Uint8Array>,
  clock: Clock,
): Promise<string | undefined> {
  const abort = (why: string): string => {
    response.abort(why);
    return why;
  };
  try {
    for await (const chunk of chunks) {
      if (response.closed) return 'the client went away';
      if (response.write(chunk)) continue;
      // Use a timer as well as `drained`, because a stuck connection may not even report that it was closed.
      let timer: Timer | undefined;
      const stalled = new Promise<true>((resolve) => (timer = clock.after(BACKUP_STALL_MS, () => resolve(true))));
      const isStalled = await Promise.race([response.drained(), stalled]);
      timer?.cancel();
      if (isStalled === true) return abort(`the client read nothing of its backup for ${BACKUP_STALL_MS} ms`);
    }
  } catch (error) {
    // The store has a corrupt value. The file is left without its trailer, so reading it fails.
    return abort(errorMessageOf(error));
  }
  response.end();
  return undefined;
}

export interface VerifiedBackup {
  header: BackupHeader;
  /** The bytes of the store's snapshot; they can be read once. */
  body: () => AsyncIterable<Uint8Array>;
}

/** The source of a backup: an operator's file, outside the data directory. */
export interface BackupSource {
  size: number;
  read: (offset: number, length: number) => Promise<Uint8Array>;
}

const READ_BYTES = 1024 * 1024;

/** Reads only the header line of a backup; the rest may be damaged. Undefined if the file is not a backup. */
export async function readBackupHeader(
  source: BackupSource,
): Promise<{ header: BackupHeader; lineEnd: number } | undefined> {
  const head = await source.read(0, Math.min(HEADER_BYTES_MAX, source.size));
  const lineEnd = head.indexOf(10);
  const header = lineEnd < 0 ? undefined : parse(head.subarray(0, lineEnd));
  return header && { header, lineEnd };
}

/** Reads and verifies the entire file. @throws BACKUP_BROKEN says what is wrong with it. */
export async function openBackup(source: BackupSource, name = 'this file'): Promise<VerifiedBackup> {
  const broken = (why: string): KontikiError =>
    new KontikiError('BACKUP_BROKEN', `${name} cannot be used: ${why}`, 'never');
  const begun = await readBackupHeader(source);
  if (begun === undefined) throw broken('it is not a Kontiki snapshot');
  const { header, lineEnd } = begun;
  if (header.version !== 1 && header.version !== 2)
    throw broken(`it has version ${String(header.version)}, this release reads versions 1 and 2; use a newer release`);
  const end = source.size - TRAILER_BYTES;
  if (end <= lineEnd) throw broken(`it ends after ${source.size} bytes, in the middle of its header`);
  const hash = createSha256();
  for (let at = 0; at < end; at += READ_BYTES) hash.update(await source.read(at, Math.min(READ_BYTES, end - at)));
  const wanted = new TextDecoder().decode(await source.read(end, TRAILER_BYTES)).trim();
  if (!/^[0-9a-f]{64}$/.test(wanted))
    throw broken(`it is truncated: its ${source.size} bytes do not end with a checksum`);
  if (wanted !== toHex(hash.digest())) throw broken('its checksum does not match');
  return {
    header,
    async *body() {
      for (let at = lineEnd + 1; at < end; at += READ_BYTES)
        yield await source.read(at, Math.min(READ_BYTES, end - at));
    },
  };
}

function parse(line: Uint8Array): BackupHeader | undefined {
  try {
    const header = JSON.parse(new TextDecoder().decode(line)) as BackupHeader;
    return header.format === 'kontiki-snapshot' ? header : undefined;
  } catch {
    return undefined; // The file is not a backup.
  }
}

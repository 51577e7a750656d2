/**
 * The format of an encrypted value in the store. It is as opaque as any other value, with the gap for the revision in
 * plaintext.
 *
 * 1 (byte) · id of the key, 8 characters · revision · nonce ‖ AES-256-GCM(u32 length of head ‖ head ‖ tail) ‖ tag
 *
 * The object's store key is part of the authenticated data, so that nobody can swap the values of two objects.
 */
import { assert } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { StoredValue, StoreKey } from '#src/base/store/command.ts';

/** The first byte of an encrypted value. Plaintext values are JSON and start with a brace. */
const SEALED = 1;
export const DATA_KEY_ID_LENGTH = 8;
const HEAD_BYTES = 1 + DATA_KEY_ID_LENGTH;
const LENGTH_BYTES = 4;

export interface DataEncryptionKey {
  id: string;
  secret: Uint8Array;
}

/** The bytes of a value before and after its revision. */
export interface RevisionSplitValue {
  head: Uint8Array;
  tail: Uint8Array;
}

export const isEncryptedValue = ({ bytes }: Pick<StoredValue, 'bytes'>): boolean => bytes[0] === SEALED;

export function dataKeyIdOf({ bytes }: Pick<StoredValue, 'bytes'>): string {
  return String.fromCharCode(...bytes.subarray(1, HEAD_BYTES));
}

const valueContextOf = (id: string, key: StoreKey): string => `kontiki value v1 ${id} ${key}`;

export function encryptRevisionSplitValue(
  crypto: Pick<Crypto, 'sealNow'>,
  by: DataEncryptionKey,
  key: StoreKey,
  { head, tail }: RevisionSplitValue,
): RevisionSplitValue {
  assert(
    by.id.length === DATA_KEY_ID_LENGTH,
    `the id of a key has ${by.id.length} characters instead of ${DATA_KEY_ID_LENGTH}`,
  );
  const plain = new Uint8Array(LENGTH_BYTES + head.length + tail.length);
  new DataView(plain.buffer).setUint32(0, head.length);
  plain.set(head, LENGTH_BYTES);
  plain.set(tail, LENGTH_BYTES + head.length);
  const named = new Uint8Array(HEAD_BYTES);
  named[0] = SEALED;
  for (let at = 0; at < DATA_KEY_ID_LENGTH; at += 1) named[at + 1] = by.id.charCodeAt(at);
  return { head: named, tail: crypto.sealNow(by.secret, plain, valueContextOf(by.id, key)) };
}

/** Decrypts a value. `bytes` lacks the digits of the revision, which belong at `revisionAt`. @throws SEAL_BROKEN. */
export function decryptWithoutRevision(
  crypto: Pick<Crypto, 'openNow'>,
  by: DataEncryptionKey,
  key: StoreKey,
  value: StoredValue,
): Pick<StoredValue, 'bytes' | 'revisionAt'> {
  const sealed = value.bytes.subarray(value.revisionAt + value.revisionLength);
  const plain = crypto.openNow(by.secret, sealed, valueContextOf(by.id, key));
  return { bytes: plain.subarray(LENGTH_BYTES), revisionAt: new DataView(plain.buffer, plain.byteOffset).getUint32(0) };
}

/** Returns the value as it would be stored in plaintext. @throws SEAL_BROKEN. */
export function decryptStoredValue(
  crypto: Pick<Crypto, 'openNow'>,
  by: DataEncryptionKey,
  key: StoreKey,
  value: StoredValue,
): StoredValue {
  const plain = decryptWithoutRevision(crypto, by, key, value);
  const head = plain.bytes.subarray(0, plain.revisionAt);
  const tail = plain.bytes.subarray(plain.revisionAt);
  const { revisionAt, revisionLength, modRevision, createRevision } = value;
  const bytes = new Uint8Array(head.length + revisionLength + tail.length);
  bytes.set(head, 0);
  bytes.set(value.bytes.subarray(revisionAt, revisionAt + revisionLength), head.length);
  bytes.set(tail, head.length + revisionLength);
  return { bytes, revisionAt: head.length, revisionLength, modRevision, createRevision };
}

/** Splits a plaintext value around its revision. */
export function splitValueAtRevision({ bytes, revisionAt, revisionLength }: StoredValue): RevisionSplitValue {
  return { head: bytes.slice(0, revisionAt), tail: bytes.slice(revisionAt + revisionLength) };
}

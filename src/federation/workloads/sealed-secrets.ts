/**
 * Encrypts Secrets in the shared state. Each version has its own key. The record carries that key once for each cluster
 * that may have it, masked with pads that only the owner cluster (`home`) and that cluster can compute (signatures.ts):
 *
 *   reader    key ⊕ pad(home, reader)
 *   standby   key ⊕ pad(home, standby) ⊕ pad(home, helper)
 *
 * Invariant: no single cluster that does not run a Secret can read it, although every member stores the record. A
 * standby cluster lacks the helper's pad, and the helper lacks the standby's. A helper gives its pad to a standby
 * cluster only once the Secret is placed there. Giving the key to every eligible cluster in advance would expose it to
 * all of them. Giving it only on request from the owner cluster would make failover impossible exactly when that
 * cluster is down.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { clusterOfAuthorId, type ClusterAuthorId } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { SecretKeyHolders } from './audience.ts';
import type { PropagatedObjectKey, PropagatedObjectRecord, SecretKeyAccess } from './records.ts';
import type { ClusterSignatures, SignedStatement } from './signatures.ts';

const KEY_BYTES = 32;
const ID_BYTES = 16;
const ID = /^object:[0-9a-f]+:(?<key>.*)$/su;

export interface SecretEncryptionKey {
  id: string;
  bytes: Uint8Array;
}

/** The object that a key id belongs to; undefined for the cluster-wide key of an earlier release. */
export const objectOfEncryptionKeyId = (id: string): PropagatedObjectKey | undefined => ID.exec(id)?.groups?.['key'];

export const secretKeyHoldersOf = ({ readers, standby, hidesOverrides }: SecretKeyAccess): SecretKeyHolders => ({
  readers: Object.keys(readers),
  standby: Object.fromEntries(Object.entries(standby).map(([author, helpers]) => [author, Object.keys(helpers)])),
  hidesOverrides,
});

type Confidential = Pick<PropagatedObjectRecord, 'object' | 'edits' | 'refused'> &
  Partial<Pick<PropagatedObjectRecord, 'overrides'>>;

export class SecretRecordCipher {
  readonly #crypto: Crypto;
  readonly #random: Random;
  readonly #signatures: ClusterSignatures;

  constructor({ crypto, random }: { crypto: Crypto; random: Random }, signatures: ClusterSignatures) {
    this.#crypto = crypto;
    this.#random = random;
    this.#signatures = signatures;
  }

  /** Encrypts a record with a new key. Runs in the owner cluster. */
  sealAnew(
    objectKey: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    holders: SecretKeyHolders,
  ): PropagatedObjectRecord & { access: SecretKeyAccess } {
    const id = `object:${this.#random.bytes(ID_BYTES).toHex()}:${objectKey}`;
    const key = { id, bytes: this.#random.bytes(KEY_BYTES) };
    const padOf = (author: ClusterAuthorId, statement: SignedStatement): Uint8Array | undefined =>
      this.#signatures.padWith(clusterOfAuthorId(author), statement);
    const each = <T>(authors: ClusterAuthorId[], entry: (author: ClusterAuthorId) => T): Record<ClusterAuthorId, T> =>
      Object.fromEntries(authors.map((author) => [author, entry(author)]));
    const masked = (...pads: (Uint8Array | undefined)[]): string => xor(key.bytes, ...pads)?.toBase64() ?? '';
    const access: SecretKeyAccess = {
      readers: each(holders.readers, (reader) => masked(padOf(reader, ['reader', id]))),
      standby: each(Object.keys(holders.standby), (standby) =>
        each(holders.standby[standby]!, (helper) =>
          masked(padOf(standby, ['standby', id]), padOf(helper, ['helper', id, standby])),
        ),
      ),
      hidesOverrides: holders.hidesOverrides,
      digest: this.digestOf(record, key),
    };
    return { ...this.seal(objectKey, record, key, holders.hidesOverrides), access };
  }

  seal(
    objectKey: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    key: SecretEncryptionKey,
    hidesOverrides: boolean,
  ): PropagatedObjectRecord {
    const { object, edits, refused, overrides, ...open } = record;
    const hidden = JSON.stringify({ object, edits, refused, ...(hidesOverrides && { overrides }) });
    const text = this.#crypto.sealNow(key.bytes, new TextEncoder().encode(hidden), contextOf(objectKey)).toBase64();
    const sealed = { key: key.id, text };
    return { ...open, overrides: hidesOverrides ? [] : overrides, object: unencryptedPartOfSecret(object), sealed };
  }

  /** Decrypts a Secret's shared record. Throws if the key is wrong or the ciphertext is damaged. */
  open(
    objectKey: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    key: SecretEncryptionKey,
  ): PropagatedObjectRecord {
    const { sealed, edits: _edits, refused: _refused, ...open } = record;
    const bytes = this.#crypto.openNow(key.bytes, Uint8Array.fromBase64(sealed!.text), contextOf(objectKey));
    // Only these fields are copied from the plaintext, because every cluster that can read the Secret can also write
    // the encrypted part.
    const { object, edits, refused, overrides } = JSON.parse(new TextDecoder().decode(bytes)) as Confidential;
    return { ...open, object, ...(edits && { edits }), ...(refused && { refused }), ...(overrides && { overrides }) };
  }

  /**
   * The digest that the owner cluster signs instead of the content. It includes the key, so that nobody can guess
   * passwords from it.
   */
  digestOf({ object, overrides }: PropagatedObjectRecord, key: SecretEncryptionKey): string {
    const text = JSON.stringify([key.bytes.toBase64(), object, overrides]);
    return this.#crypto.sha256(new TextEncoder().encode(text)).toBase64();
  }

  /** Unmasks the Secret's key for this cluster; undefined if this cluster is not listed as a reader. */
  keyOfReader(home: ClusterName, id: string, entry: unknown): SecretEncryptionKey | undefined {
    const bytes = xor(decodeKeyBytes(entry), this.#signatures.padWith(home, ['reader', id]));
    return bytes && { id, bytes };
  }

  /** The pad that this cluster, as a helper, gives to a standby cluster so that it can unmask a Secret's key. */
  helpFor(home: ClusterName, id: string, standby: ClusterAuthorId): string | undefined {
    return this.#signatures.padWith(home, ['helper', id, standby])?.toBase64();
  }

  keyOfStandby(
    home: ClusterName,
    id: string,
    { entry, help }: { entry: unknown; help: unknown },
  ): SecretEncryptionKey | undefined {
    const bytes = xor(decodeKeyBytes(entry), decodeKeyBytes(help), this.#signatures.padWith(home, ['standby', id]));
    return bytes && { id, bytes };
  }
}

/** Decodes a key or pad; undefined if the text is not 32 bytes in base64. */
export const decodeKeyBytes = (text: unknown): Uint8Array | undefined =>
  typeof text === 'string' && /^[A-Za-z\d+/]{43}=$/u.test(text) ? Uint8Array.fromBase64(text) : undefined;

function xor(...parts: (Uint8Array | undefined)[]): Uint8Array | undefined {
  if (parts.includes(undefined)) return undefined;
  return (parts as Uint8Array[]).reduce((sum, part) => sum.map((byte, at) => byte ^ part[at]!));
}

const contextOf = (key: PropagatedObjectKey): string => `federation/${key}`;

/** The unencrypted part of a Secret (type, namespace and name), which every cluster needs in order to place it. */
export const unencryptedPartOfSecret = ({ apiVersion, kind, metadata = {} }: KubeObject): KubeObject => {
  const { name, namespace } = metadata;
  return { apiVersion, kind, metadata: { name, ...(namespace === undefined ? {} : { namespace }) } } as KubeObject;
};

/**
 * The signing keys of ServiceAccount tokens. Every node verifies tokens with the public keys, and decrypts the private
 * key when it signs its first token. After a rotation, tokens signed by earlier keys are accepted until they expire.
 */
import { splitPemBlocks } from '#src/base/pem.ts';
import type { Crypto, PublicKeyInfo } from '#src/base/ports/crypto.ts';
import type { NodeKeys } from './identity.ts';
import { decryptTrustBundle } from './own-key.ts';
import type { ClusterRecords } from './records.ts';

export interface ServiceAccountKeys {
  /** The public half of the current signing key. */
  readonly publicKey: PublicKeyInfo;
  /** All keys whose tokens are accepted, starting with the current signing key. */
  readonly publicKeys: readonly PublicKeyInfo[];
  /** Signs bytes with the current key. @throws CLUSTER_UNFINISHED, SEAL_BROKEN. */
  sign(bytes: Uint8Array): Promise<Uint8Array>;
  verify(bytes: Uint8Array, signature: Uint8Array): Promise<boolean>;
  /** Whether the certificate with this fingerprint was revoked, which also ends any session started with it. */
  isWithdrawn(fingerprint: string): boolean;
}

export function createServiceAccountKeys(options: {
  crypto: Crypto;
  keys: NodeKeys;
  records: Pick<ClusterRecords, 'sealedTrust' | 'clientCertificates'>;
}): ServiceAccountKeys {
  const { crypto, keys, records } = options;
  let known: { text: string; pems: string[]; facts: PublicKeyInfo[] } | undefined;
  let secret: { publicPem: string; privatePem: Promise<string> } | undefined;
  const current = (): NonNullable<typeof known> => {
    const text = keys.trust.serviceAccount;
    if (known?.text === text) return known;
    const pems = splitPemBlocks(text);
    return (known = { text, pems, facts: pems.map((pem) => crypto.describePublicKey(pem)) });
  };
  const unseal = async (): Promise<string> => {
    // Prefer the node's own copy of the private key, which matches the public key that the node names in tokens. The
    // store may already have a newer key.
    const sealed = keys.sealedTrust ?? (await records.sealedTrust());
    const trust = await decryptTrustBundle(crypto, keys, sealed);
    return trust.serviceAccount.privateKeyPem;
  };
  return {
    get publicKey() {
      return current().facts[0]!;
    },
    get publicKeys() {
      return current().facts;
    },
    async sign(bytes) {
      const publicPem = current().pems[0]!;
      if (secret?.publicPem !== publicPem) secret = { publicPem, privatePem: unseal() };
      const { privatePem } = secret;
      try {
        return await crypto.sign(await privatePem, bytes);
      } catch (error) {
        // The store may be unavailable, so the next signature tries again.
        secret = undefined;
        throw error;
      }
    },
    async verify(bytes, signature) {
      for (const pem of current().pems) if (await crypto.verifySignature(pem, bytes, signature)) return true;
      return false;
    },
    isWithdrawn: (fingerprint) => records.clientCertificates.isWithdrawn(fingerprint),
  };
}

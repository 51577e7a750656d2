/**
 * This node's certificates for links to other clusters. They are issued by the cluster's link CA, which the other
 * clusters have pinned.
 */
import type { CertificateAuthority, Crypto } from '#src/base/ports/crypto.ts';
import type { LinkTlsCredentials } from '#src/base/ports/transport.ts';
import { decodeHexOrZeros, encodeHex } from '#src/cluster/join.ts';

/** The encryption context of the link CA's private key. */
export const LINK_CA_ENCRYPTION_CONTEXT = 'kontiki federation v1';
const DAYS = 3650;

export interface EncryptedFederationLinkCa {
  certificatePem: string;
  sealedAuthority: string;
}

/** Creates the CA for a cluster's links. `clusterKey`, in hex, encrypts its private key, like those of the other roots. */
export async function createFederationLinkCa(crypto: Crypto, clusterKey: string): Promise<EncryptedFederationLinkCa> {
  const authority = await crypto.createAuthority({ commonName: 'kontiki-federation-ca', validityDays: DAYS });
  const text = new TextEncoder().encode(JSON.stringify(authority));
  const sealed = await crypto.seal(decodeHexOrZeros(clusterKey), text, LINK_CA_ENCRYPTION_CONTEXT);
  return { certificatePem: authority.certificatePem, sealedAuthority: encodeHex(sealed) };
}

export type FederationLinkCredentials = Omit<LinkTlsCredentials, 'authorityPem'>;

/**
 * Issues a certificate for this process, with a private key that is never stored. Each cluster key is tried to decrypt
 * the CA.
 * @throws SEAL_BROKEN.
 */
export async function issueFederationLinkCredentials(
  crypto: Crypto,
  clusterKeys: string | readonly string[],
  { sealedAuthority }: Pick<EncryptedFederationLinkCa, 'sealedAuthority'>,
  commonName = 'kontiki-federation',
): Promise<FederationLinkCredentials> {
  const authority = await decryptFederationLinkCa(crypto, clusterKeys, { sealedAuthority });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem,
    commonName,
    usages: ['server', 'client'],
    validityDays: DAYS,
  });
  return { certificatePem, privateKeyPem };
}

/** Decrypts the cluster's link CA, trying each cluster key. @throws SEAL_BROKEN. */
export async function decryptFederationLinkCa(
  crypto: Crypto,
  clusterKeys: string | readonly string[],
  { sealedAuthority }: Pick<EncryptedFederationLinkCa, 'sealedAuthority'>,
): Promise<CertificateAuthority> {
  const text = await openWithAny(crypto, [clusterKeys].flat(), decodeHexOrZeros(sealedAuthority));
  return JSON.parse(new TextDecoder().decode(text)) as CertificateAuthority;
}

async function openWithAny(crypto: Crypto, keys: readonly string[], sealed: Uint8Array): Promise<Uint8Array> {
  const [key = '', ...others] = keys;
  try {
    return await crypto.open(decodeHexOrZeros(key), sealed, LINK_CA_ENCRYPTION_CONTEXT);
  } catch (error) {
    if (others.length === 0) throw error;
    return await openWithAny(crypto, others, sealed);
  }
}

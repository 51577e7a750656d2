/**
 * Signs CertificateSigningRequests with the roots that API clients and servers trust. This file maps each signer name
 * to its root.
 */
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { NodeKeys } from './identity.ts';
import { decryptTrustBundle } from './own-key.ts';
import type { TrustBundle, TrustRootName } from './pki.ts';
import type { ClusterRecords } from './records.ts';

const ROOT_OF: Readonly<Record<string, TrustRootName>> = {
  'kubernetes.io/kube-apiserver-client': 'client',
  'kubernetes.io/kube-apiserver-client-kubelet': 'client',
  'kubernetes.io/kubelet-serving': 'serving',
};

export interface CsrToSign {
  signerName: string;
  requestPem: string;
  usages: readonly string[];
  validityMs: number;
}

/**
 * Creates the signer. It decrypts the private key for each request, because requests are rare.
 * @throws CLUSTER_UNFINISHED, SEAL_BROKEN, CERTIFICATE_INVALID.
 */
export function createCsrSigner(options: {
  crypto: Crypto;
  keys: NodeKeys;
  records: Pick<ClusterRecords, 'sealedTrust'>;
}): (request: CsrToSign) => Promise<string | undefined> {
  const { crypto, keys, records } = options;
  const openTrust = async (): Promise<TrustBundle> =>
    await decryptTrustBundle(crypto, keys, await records.sealedTrust());
  return (request) => signCsrWithTrustRoot(crypto, openTrust, request);
}

/**
 * Signs a request, or returns undefined if it names an unknown signer.
 * @throws CERTIFICATE_INVALID, and those of `openTrust`.
 */
export async function signCsrWithTrustRoot(
  crypto: Crypto,
  openTrust: () => Promise<TrustBundle>,
  { signerName, requestPem, usages, validityMs }: CsrToSign,
): Promise<string | undefined> {
  const root = ROOT_OF[signerName];
  if (root === undefined) return undefined;
  return await crypto.signRequest((await openTrust())[root], { requestPem, usages, validityMs });
}

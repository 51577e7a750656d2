/**
 * Signs CertificateSigningRequests with the roots that API clients and servers trust. This file maps each signer name
 * to its root.
 */
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Keys } from './identity.ts';
import { openOwnTrust } from './own-key.ts';
import type { Root, Trust } from './pki.ts';
import type { Records } from './records.ts';

const ROOT_OF: Readonly<Record<string, Root>> = {
  'kubernetes.io/kube-apiserver-client': 'client',
  'kubernetes.io/kube-apiserver-client-kubelet': 'client',
  'kubernetes.io/kubelet-serving': 'serving',
};

export interface RequestToSign {
  signerName: string;
  requestPem: string;
  usages: readonly string[];
  validityMs: number;
}

/**
 * Creates the signer. It decrypts the private key for each request, because requests are rare. Faults:
 * CLUSTER_UNFINISHED, SEAL_BROKEN, CERTIFICATE_INVALID.
 */
export function createRequestSigner(options: {
  crypto: Crypto;
  keys: Keys;
  records: Pick<Records, 'sealedTrust'>;
}): (request: RequestToSign) => Promise<string | undefined> {
  const { crypto, keys, records } = options;
  const openTrust = async (): Promise<Trust> => await openOwnTrust(crypto, keys, await records.sealedTrust());
  return (request) => signWith(crypto, openTrust, request);
}

/**
 * Signs a request, or returns undefined if it names an unknown signer. Faults: CERTIFICATE_INVALID, and those of
 * `openTrust`.
 */
export async function signWith(
  crypto: Crypto,
  openTrust: () => Promise<Trust>,
  { signerName, requestPem, usages, validityMs }: RequestToSign,
): Promise<string | undefined> {
  const root = ROOT_OF[signerName];
  if (root === undefined) return undefined;
  return await crypto.signRequest((await openTrust())[root], { requestPem, usages, validityMs });
}

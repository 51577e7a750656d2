/**
 * A certificate for loopback servers in tests. All tests of a process share it, because creating one takes longer than
 * most tests.
 */
import { createCrypto } from '#src/drivers/crypto/crypto.ts';

export interface ServedAs {
  authorityPem: string;
  certificatePem: string;
  privateKeyPem: string;
}

let made: Promise<ServedAs> | undefined;

/** Returns the shared certificate, which is valid for 127.0.0.1 and the Service `hook` in the namespace `default`. */
export const servedAs = (): Promise<ServedAs> => (made ??= make());

async function make(): Promise<ServedAs> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'servers of tests', validityDays: 1 });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem,
    commonName: 'server',
    dnsNames: ['hook.default.svc'],
    ipAddresses: ['127.0.0.1'],
    usages: ['server'],
    validityDays: 1,
  });
  return { authorityPem: authority.certificatePem, certificatePem, privateKeyPem };
}

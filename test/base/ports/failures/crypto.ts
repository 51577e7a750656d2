/** Provokes the failures of the port Crypto. */
import type { PortFailures } from '../contracts/failures.ts';
import { realMachine, simulatedMachine, type Machine } from './machines.ts';

/** The failures of the real crypto driver, as `operation CODE`. */
const CRYPTO_FAILURES = [
  'describeCertificate CERTIFICATE_INVALID',
  'signRequest CERTIFICATE_INVALID',
  'open SEAL_BROKEN',
] as const;

const onAny = (make: () => Machine) => ({
  'describeCertificate CERTIFICATE_INVALID': async () => make().crypto.describeCertificate('nonsense'),
  async 'signRequest CERTIFICATE_INVALID'() {
    const { crypto } = make();
    const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
    return crypto.signRequest(authority, { requestPem: 'nonsense', usages: ['client auth'], validityMs: 60_000 });
  },
  'open SEAL_BROKEN': () => make().crypto.open(new Uint8Array(32), new Uint8Array(64), 'test'),
});

export const cryptoFailures: PortFailures<(typeof CRYPTO_FAILURES)[number]> = {
  port: 'crypto',
  failures: CRYPTO_FAILURES,
  sources: ['src/drivers/crypto/crypto.ts', 'src/drivers/crypto/sealing.ts', 'src/drivers/crypto/certificates.ts'],
  codes: /^(?:CERTIFICATE|SEAL)_/,
  real: onAny(realMachine),
  simulated: onAny(simulatedMachine),
};

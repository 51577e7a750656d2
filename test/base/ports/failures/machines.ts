/**
 * Gives the real machine's ports and a simulated machine's ports one interface, so that the same steps provoke a
 * failure on both.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Datagrams } from '#src/base/ports/datagrams.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { LinkTlsCredentials, Transport } from '#src/base/ports/transport.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createSocketDatagrams } from '#src/drivers/datagrams/datagrams.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import type { BindError } from '#src/sim/connection.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimDatagramNet, createSimDatagrams } from '#src/sim/datagrams.ts';
import { createSimHttp } from '#src/sim/http.ts';
import { createPrng } from '#src/sim/random.ts';
import { createSimNetwork, type SimNetwork } from '#src/sim/transport.ts';
import { settle } from '#test/support/virtual.ts';

export const HOST = '127.0.0.1';
/** A generous timeout that no test is meant to hit, even on a busy machine. */
export const PATIENCE_MS = 60_000;
export const SHORT_MS = 50;

export interface Machine {
  clock: Clock;
  crypto: Crypto;
  transport: Transport;
  http: Http;
  datagrams: Datagrams;
  /** Lets time pass until the promise settles. */
  run: <T>(promise: Promise<T>) => Promise<T>;
}

export const realMachine = (): Machine => ({
  clock: createClock(),
  crypto: createCrypto(),
  transport: createTransport(),
  http: createHttp(),
  datagrams: createSocketDatagrams(),
  run: (promise) => promise,
});

export function simulatedMachine(bindError?: BindError): Machine & { network: SimNetwork } {
  const world = createSimWorld();
  const prng = createPrng(7);
  const clock = world.clock();
  const network = createSimNetwork({ world, prng });
  const net = createSimDatagramNet();
  if (bindError !== undefined) for (const { unbindable } of [network.fabric, net]) unbindable.set(HOST, bindError);
  return {
    clock,
    network,
    crypto: createSimCrypto({ clock, prng }),
    transport: network.of('host', clock),
    http: createSimHttp({ network }).of('host'),
    datagrams: createSimDatagrams(net, { clock, address: HOST }),
    run: (promise) => settle(world, promise),
  };
}

/** Creates an authority and returns a function that issues identities signed by it. */
export async function issuer(crypto: Crypto): Promise<(commonName: string) => Promise<LinkTlsCredentials>> {
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  return async (commonName) => {
    const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
    const certificatePem = await crypto.issueCertificate(authority, {
      publicKeyPem,
      commonName,
      ipAddresses: [HOST],
      usages: ['server', 'client'],
      validityDays: 1,
    });
    return { certificatePem, privateKeyPem, authorityPem: authority.certificatePem };
  };
}

export const newIdentity = async (crypto: Crypto): Promise<LinkTlsCredentials> => (await issuer(crypto))('a');

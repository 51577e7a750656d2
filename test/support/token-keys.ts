/** Creates the signing key of ServiceAccount tokens, without a cluster that stores it encrypted. */
import type { TokenKeys } from '#src/server/registry/tokens/tokens.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng } from '#src/sim/random.ts';

export async function tokenKeys(seed = 1): Promise<TokenKeys> {
  const crypto = createSimCrypto({ clock: createSimWorld().clock(), prng: createPrng(seed) });
  const { privateKeyPem, publicKeyPem } = await crypto.generateKeyPair();
  return {
    publicKey: crypto.describePublicKey(publicKeyPem),
    sign: async (bytes) => await crypto.sign(privateKeyPem, bytes),
    verify: async (bytes, signature) => await crypto.verifySignature(publicKeyPem, bytes, signature),
  };
}

/** The WebKeys port with Node's own cryptography. */
import { constants, createPublicKey, verify, type JsonWebKeyInput } from 'node:crypto';
import type { WebAlgorithm, WebKeys } from '#src/base/ports/web-keys.ts';

const CURVES: Partial<Record<WebAlgorithm, string>> = { ES256: 'P-256', ES384: 'P-384', ES512: 'P-521' };

export function createWebKeys(): WebKeys {
  return {
    verify(key, algorithm, bytes, signature) {
      // The key says what it is for; a token may not use it for something else.
      const { kty, crv } = key;
      const curve = CURVES[algorithm];
      if (curve === undefined ? kty !== 'RSA' : kty !== 'EC' || crv !== curve) return false;
      try {
        const publicKey = createPublicKey({ key, format: 'jwk' } as JsonWebKeyInput);
        const padding = algorithm.startsWith('PS')
          ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST }
          : {};
        const how = {
          key: publicKey,
          ...padding,
          ...(curve === undefined ? {} : { dsaEncoding: 'ieee-p1363' as const }),
        };
        return verify(`sha${algorithm.slice(2)}`, bytes, how, signature);
      } catch {
        // The issuer has published a key that is none, or a client sent a signature of the wrong length.
        return false;
      }
    },
  };
}

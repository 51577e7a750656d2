/**
 * Implements the JwtSignatureVerifier port with jose. The package is loaded when the first token arrives, since most clusters have
 * no OpenID issuer.
 */
import type { JwtSignatureVerifier } from '#src/base/ports/web-keys.ts';

/** The JWK members that make up a public key (RFC 7518 §6). Like kube-apiserver, we ignore all other members. */
const KEY_MEMBERS = ['kty', 'n', 'e', 'crv', 'x', 'y'];

export function createJwtSignatureVerifier(): JwtSignatureVerifier {
  return {
    async verify(key, algorithm, token) {
      const { compactVerify, importJWK } = await import('jose');
      const publicKey = Object.fromEntries(Object.entries(key).filter(([member]) => KEY_MEMBERS.includes(member)));
      try {
        await compactVerify(token, await importJWK(publicKey, algorithm), { algorithms: [algorithm] });
        return true;
      } catch {
        // The signature is wrong, the header has an unknown critical member, or the key is malformed or of another type.
        return false;
      }
    },
  };
}

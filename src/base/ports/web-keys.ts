/**
 * The port that verifies token signatures with the JSON Web Keys that external issuers publish (RFC 7517). This is a
 * port because WebCrypto calls complete in a nondeterministic order.
 */

/** The algorithms that kube-apiserver knows (--oidc-signing-algs). None is symmetric: the keys are public. */
export const JWT_SIGNING_ALGORITHMS = [
  'RS256',
  'RS384',
  'RS512',
  'ES256',
  'ES384',
  'ES512',
  'PS256',
  'PS384',
  'PS512',
] as const;
export type JwtSigningAlgorithm = (typeof JWT_SIGNING_ALGORITHMS)[number];

/** One JSON Web Key from a key set. */
export type JsonWebKeyData = Readonly<Record<string, unknown>>;

export interface JwtSignatureVerifier {
  /** Verifies the signature of a compact token, not its claims. A key that is malformed or does not fit the algorithm yields false. */
  verify(key: JsonWebKeyData, algorithm: JwtSigningAlgorithm, token: string): Promise<boolean>;
}

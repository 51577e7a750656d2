/**
 * Tokens of ServiceAccounts: token-request.ts creates them, and token-judge.ts accepts them as long as the objects that they
 * are bound to exist.
 * Owns: the claims and their rules. `TokenKeys` has the key, whose private half stays on the server nodes.
 * Imports: std, ports, api, the registry's core and keys. Never: HTTP, certificates.
 */
import type { Identity } from '#src/client/client.ts';

/** Signs and verifies tokens with the trust root of ServiceAccounts. */
export interface TokenKeys {
  /** `kid`, and the coordinates of the public key. */
  readonly publicKey: PublicKey;
  /** All keys whose tokens are accepted, first the one that signs; absent: only that one. */
  readonly publicKeys?: readonly PublicKey[];
  sign(bytes: Uint8Array): Promise<Uint8Array>;
  verify(bytes: Uint8Array, signature: Uint8Array): Promise<boolean>;
  /** Whether the client certificate with this fingerprint was withdrawn; absent: none ever is. */
  isWithdrawn?(fingerprint: string): boolean;
}

interface PublicKey {
  keyId: string;
  x: string;
  y: string;
}

export const acceptedKeys = ({ publicKey, publicKeys = [publicKey] }: TokenKeys): readonly PublicKey[] => publicKeys;

export type Judgement = { ok: true; identity: Identity; audiences: string[] } | { ok: false; why: string };

/** The token must have one of these `audiences`; absent: the one of the API server. */
export type TokenJudge = (token: string, audiences: readonly string[]) => Promise<Judgement>;

/** The issuer of kubeadm's clusters, and the only audience of the API server, as in Kubernetes without further settings. */
export const ISSUER = 'https://kubernetes.default.svc.cluster.local';
export const API_AUDIENCES: readonly string[] = [ISSUER];

/** Admission asks for this duration for the tokens of Pods, which are recognized by it. */
export const POD_TOKEN_SECONDS = 3607;

/** /openid/v1/jwks (RFC 7517). */
export function jsonWebKeys(keys: TokenKeys): object {
  const own = { crv: 'P-256', alg: 'ES256' };
  return { keys: acceptedKeys(keys).map(({ keyId, x, y }) => ({ use: 'sig', kty: 'EC', kid: keyId, ...own, x, y })) };
}

/** /.well-known/openid-configuration (OpenID Connect Discovery §4.2), as far as Kubernetes fills it. */
export function openIdConfiguration(serverAddress: string): object {
  return {
    issuer: ISSUER,
    jwks_uri: `https://${serverAddress}/openid/v1/jwks`,
    response_types_supported: ['id_token'],
    subject_types_supported: ['public'],
    id_token_signing_alg_values_supported: ['ES256'],
  };
}

/**
 * Tokens of ServiceAccounts: token-request.ts creates them, and token-judge.ts accepts them as long as the objects that they
 * are bound to exist.
 * Owns: the claims and their rules. `TokenKeys` has the key, whose private half stays on the server nodes.
 * Imports: std, ports, api, the registry's core and keys. Never: HTTP, certificates.
 */
import type { StoreView } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import { utf8 } from '../bytes.ts';
import { findKind } from '#src/api/kinds.ts';
import type { DecodedCache } from '../raw.ts';
import { objectKey } from '../keys.ts';
import type { NamedObject } from '../raw.ts';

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

// The claims in the token of a ServiceAccount, and the identity that follows from them (KEP-1205, KEP-4193).

export interface ObjectName {
  name: string;
  uid: string;
}

/** The token is valid only as long as this object exists. */
export interface Binding {
  pod?: ObjectName;
  /** Beside a Pod: the node that the Pod was on, for the audit log only. Alone: the token is bound to the node. */
  node?: { name: string; uid?: string };
  secret?: ObjectName;
}

export interface Claims {
  iss: string;
  sub: string;
  aud: string[];
  /** Seconds since 1970, like all times here. */
  exp: number;
  nbf: number;
  iat: number;
  jti: string;
  'kubernetes.io': Binding & {
    namespace: string;
    serviceaccount: ObjectName;
    /**
     * The token lives longer than was asked for. A client that still uses it after this time should have read its file again.
     */
    warnafter?: number;
  };
}

const USER_PREFIX = 'system:serviceaccount:';
const GROUP = 'system:serviceaccounts';
const AUTHENTICATED = 'system:authenticated';
const EXTRA = 'authentication.kubernetes.io/';

export function userNameOf(namespace: string, name: string): string {
  return `${USER_PREFIX}${namespace}:${name}`;
}

export function groupsOf(namespace: string): string[] {
  return [GROUP, `${GROUP}:${namespace}`, AUTHENTICATED];
}

export function identityOf({ jti, 'kubernetes.io': { namespace, serviceaccount, pod, node } }: Claims): Identity {
  const extra = {
    [`${EXTRA}credential-id`]: [`JTI=${jti}`],
    ...(pod === undefined ? {} : { [`${EXTRA}pod-name`]: [pod.name], [`${EXTRA}pod-uid`]: [pod.uid] }),
    ...(node === undefined ? {} : { [`${EXTRA}node-name`]: [node.name] }),
    ...(node?.uid === undefined ? {} : { [`${EXTRA}node-uid`]: [node.uid] }),
  };
  return {
    user: userNameOf(namespace, serviceaccount.name),
    uid: serviceaccount.uid,
    groups: groupsOf(namespace),
    extra: Object.fromEntries(Object.entries(extra).toSorted(([a], [b]) => (a < b ? -1 : 1))),
  };
}

/**
 * Undefined unless all claims are there and have the right types: another version of this program may have signed the token.
 */
export function claimsIn(value: Record<string, unknown>): Claims | undefined {
  const { iss, sub, aud, exp, nbf, iat, jti, 'kubernetes.io': own } = value as Partial<Claims>;
  const times = [exp, nbf, iat].every((time) => Number.isSafeInteger(time));
  const texts = [iss, sub, jti].every((text) => typeof text === 'string');
  if (!times || !texts || !Array.isArray(aud) || !aud.every((one) => typeof one === 'string')) return undefined;
  if (typeof own !== 'object' || own === null || typeof own.namespace !== 'string') return undefined;
  if (!isNamed(own.serviceaccount)) return undefined;
  const { pod, secret, node } = own;
  if ((pod !== undefined && !isNamed(pod)) || (secret !== undefined && !isNamed(secret))) return undefined;
  if (node !== undefined && !(isNamed(node) || typeof (node as ObjectName | null)?.name === 'string')) return undefined;
  return sub === userNameOf(own.namespace, own.serviceaccount.name) ? (value as unknown as Claims) : undefined;
}

function isNamed(value: unknown): value is ObjectName {
  const { name, uid } = (value ?? {}) as Partial<ObjectName>;
  return typeof name === 'string' && typeof uid === 'string';
}

// JSON Web Tokens in compact form (RFC 7515 §7.1), our own signed with ES256 only. This file reads and writes them and does not
// judge their claims.

/** Our tokens have about 1,200 characters, and an HTTP header cannot hold more than this. */
export const TOKEN_CHARACTERS_MAX = 16 * 1024;
const ALGORITHM = 'ES256';
const PART = /^[\w-]+$/;
const URL_ALPHABET = { alphabet: 'base64url', omitPadding: true } as const;

export interface Jwt {
  keyId: string | undefined;
  /** One of those that the reader takes. */
  algorithm: string;
  claims: Record<string, unknown>;
  /** The part of the text that is signed. */
  signed: Uint8Array;
  signature: Uint8Array;
}

export async function encodeJwt(
  claims: object,
  key: { id: string; sign(bytes: Uint8Array): Promise<Uint8Array> },
): Promise<string> {
  const signed = `${part({ alg: ALGORITHM, kid: key.id })}.${part(claims)}`;
  const signature = await key.sign(utf8(signed));
  return `${signed}.${signature.toBase64(URL_ALPHABET)}`;
}

function part(value: object): string {
  return utf8(JSON.stringify(value)).toBase64(URL_ALPHABET);
}

/** Undefined for a text that is no token of this form. Nothing is verified yet. */
export function decodeJwt(token: string, algorithms: readonly string[] = [ALGORITHM]): Jwt | undefined {
  if (token.length > TOKEN_CHARACTERS_MAX) return undefined;
  const parts = token.split('.');
  if (parts.length !== 3 || !parts.every((text) => PART.test(text))) return undefined;
  const [header = '', claims = '', signature = ''] = parts;
  try {
    const head = recordOf(header);
    const body = recordOf(claims);
    // The token must not select the way of its verification: `none` and symmetric algorithms are known attacks.
    const { kid, alg } = head ?? {};
    if (typeof alg !== 'string' || !algorithms.includes(alg) || body === undefined) return undefined;
    return {
      keyId: typeof kid === 'string' ? kid : undefined,
      algorithm: alg,
      claims: body,
      signed: utf8(`${header}.${claims}`),
      signature: Uint8Array.fromBase64(signature, { alphabet: 'base64url' }),
    };
  } catch {
    // The text is no base64url or no JSON: a client may send anything.
    return undefined;
  }
}

function recordOf(text: string): Record<string, unknown> | undefined {
  const bytes = Uint8Array.fromBase64(text, { alphabet: 'base64url' });
  const value: unknown = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  return typeof value === 'object' && value !== null && !Array.isArray(value)
    ? (value as Record<string, unknown>)
    : undefined;
}

/** An object of the core group. It is shared: never change it. */
export function lookUp(
  core: { decoded: DecodedCache },
  view: StoreView,
  resource: string,
  namespace: string | undefined,
  name: string,
): NamedObject | undefined {
  const kind = findKind({ group: '', version: 'v1', resource });
  const value = kind && view.get(objectKey(kind, kind.namespaced ? namespace : undefined, name));
  return kind === undefined || value === undefined ? undefined : core.decoded.peek(kind, value);
}

/** Looks up the objects that tokens are bound to. */
export function otherUid(asked: string): string {
  return `the UID in the bound object reference (${asked}) does not match the UID in record. The object might have been deleted and then recreated`;
}

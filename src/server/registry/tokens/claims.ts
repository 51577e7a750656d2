/** The claims in the token of a ServiceAccount, and the identity that follows from them (KEP-1205, KEP-4193). */
import type { Identity } from '#src/client/client.ts';

export interface TokenObjectRef {
  name: string;
  uid: string;
}

/** The object that a token is bound to. The token is valid only as long as that object exists. */
export interface TokenBinding {
  pod?: TokenObjectRef;
  /**
   * With `pod`, the node that the Pod was on, recorded only for the audit log. Without `pod`, the node that the token
   * is bound to.
   */
  node?: { name: string; uid?: string };
  secret?: TokenObjectRef;
}

export interface ServiceAccountClaims {
  iss: string;
  sub: string;
  aud: string[];
  /** The expiry time, in seconds since 1970 like all times in these claims. */
  exp: number;
  nbf: number;
  iat: number;
  jti: string;
  'kubernetes.io': TokenBinding & {
    namespace: string;
    serviceaccount: TokenObjectRef;
    /**
     * Set when the token's lifetime was extended beyond the requested one. A client that still uses the token after
     * this time should have reread its token file.
     */
    warnafter?: number;
  };
}

const USER_PREFIX = 'system:serviceaccount:';
const GROUP = 'system:serviceaccounts';
const AUTHENTICATED = 'system:authenticated';
const EXTRA = 'authentication.kubernetes.io/';

export function serviceAccountUserName(namespace: string, name: string): string {
  return `${USER_PREFIX}${namespace}:${name}`;
}

export function serviceAccountGroups(namespace: string): string[] {
  return [GROUP, `${GROUP}:${namespace}`, AUTHENTICATED];
}

export function identityFromClaims({
  jti,
  'kubernetes.io': { namespace, serviceaccount, pod, node },
}: ServiceAccountClaims): Identity {
  const extra = {
    [`${EXTRA}credential-id`]: [`JTI=${jti}`],
    ...(pod === undefined ? {} : { [`${EXTRA}pod-name`]: [pod.name], [`${EXTRA}pod-uid`]: [pod.uid] }),
    ...(node === undefined ? {} : { [`${EXTRA}node-name`]: [node.name] }),
    ...(node?.uid === undefined ? {} : { [`${EXTRA}node-uid`]: [node.uid] }),
  };
  return {
    user: serviceAccountUserName(namespace, serviceaccount.name),
    uid: serviceaccount.uid,
    groups: serviceAccountGroups(namespace),
    extra: Object.fromEntries(Object.entries(extra).toSorted(([a], [b]) => (a < b ? -1 : 1))),
  };
}

/**
 * Parses the claims. Returns undefined unless all claims are present and have the right types, because another version
 * of Kontiki may have signed the token.
 */
export function parseServiceAccountClaims(value: Record<string, unknown>): ServiceAccountClaims | undefined {
  const { iss, sub, aud, exp, nbf, iat, jti, 'kubernetes.io': own } = value as Partial<ServiceAccountClaims>;
  const times = [exp, nbf, iat].every((time) => Number.isSafeInteger(time));
  const texts = [iss, sub, jti].every((text) => typeof text === 'string');
  if (!times || !texts || !Array.isArray(aud) || !aud.every((one) => typeof one === 'string')) return undefined;
  if (typeof own !== 'object' || own === null || typeof own.namespace !== 'string') return undefined;
  if (!isNamed(own.serviceaccount)) return undefined;
  const { pod, secret, node } = own;
  if ((pod !== undefined && !isNamed(pod)) || (secret !== undefined && !isNamed(secret))) return undefined;
  if (node !== undefined && !(isNamed(node) || typeof (node as TokenObjectRef | null)?.name === 'string'))
    return undefined;
  return sub === serviceAccountUserName(own.namespace, own.serviceaccount.name)
    ? (value as unknown as ServiceAccountClaims)
    : undefined;
}

function isNamed(value: unknown): value is TokenObjectRef {
  const { name, uid } = (value ?? {}) as Partial<TokenObjectRef>;
  return typeof name === 'string' && typeof uid === 'string';
}

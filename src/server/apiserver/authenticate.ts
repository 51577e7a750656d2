/** Authentication: by the name in a verified client certificate or by a token, then impersonation. */
import { ApiError } from '#src/api/api-error.ts';
import { REPEATED_HEADER_SEPARATOR, type HttpRequest } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import type { ImpersonationRequest } from '#src/server/registry/auth/impersonate.ts';
import type { Registry } from '#src/server/registry/registry.ts';

export const ANONYMOUS_IDENTITY: Identity = { user: 'system:anonymous', groups: ['system:unauthenticated'] };

const EXTRA = 'impersonate-extra-';
const BEARER = /^bearer +(\S+) *$/i;

export interface AuthenticatedCaller {
  identity: Identity;
  /** The authenticated user, when `identity` is an impersonated user. */
  impersonator?: Identity;
}

/** Finds who sent a request. Returns a promise only if a token has to be verified. @throws ApiError 401. */
export function authenticateSender(registry: Registry, request: HttpRequest): Identity | Promise<Identity> {
  const named = clientCertificateIdentity(request);
  if (named !== undefined) return named;
  const authorization = request.headers['authorization'];
  return authorization === undefined ? ANONYMOUS_IDENTITY : bearerOf(registry, request, authorization);
}

/**
 * Authenticates by the client certificate alone. The certificate is ignored for cross-site requests, because a browser
 * presents it automatically even when another site's page sends the request.
 */
export function clientCertificateIdentity(request: HttpRequest): Identity | undefined {
  const { client, headers } = request;
  if (client === undefined || client.commonName === '' || isCrossSiteRequest(request)) return undefined;
  const identity: Identity = { user: client.commonName, groups: [...client.organizations, 'system:authenticated'] };
  if (!client.fingerprint) return withAgent(identity, headers);
  // The fingerprint lets audit logs and webhooks distinguish two certificates of one user.
  const extra = { 'authentication.kubernetes.io/credential-id': [`X509SHA256=${client.fingerprint}`] };
  return withAgent({ ...identity, extra }, headers);
}

/**
 * Whether another site's page made a browser send this request. Following a link is allowed, but nothing else. Requests
 * with X-Forwarded-For are exempt, because a proxy in between is responsible for its own pages.
 */
export function isCrossSiteRequest({ method, headers }: HttpRequest): boolean {
  const site = headers['sec-fetch-site'];
  if ((site !== 'cross-site' && site !== 'same-site') || headers['x-forwarded-for'] !== undefined) return false;
  return headers['sec-fetch-mode'] !== 'navigate' || (method !== 'GET' && method !== 'HEAD');
}

function withAgent(identity: Identity, headers: HttpRequest['headers']): Identity {
  const userAgent = headers['user-agent'];
  return userAgent === undefined ? identity : { ...identity, userAgent };
}

/**
 * Authenticates by a bearer token. A token that cannot be verified is rejected; the request does not fall back to
 * anonymous. @throws ApiError 401.
 */
async function bearerOf(registry: Registry, { headers }: HttpRequest, authorization: string): Promise<Identity> {
  const [, token] = BEARER.exec(authorization) ?? [];
  const result = token === undefined ? undefined : await registry.authenticateToken?.(token, []);
  if (result?.ok !== true) throw unauthorizedError();
  return withAgent(result.identity, headers);
}

export function isImpersonating({ headers }: HttpRequest): boolean {
  // This check runs for every request, so it avoids allocating an array of header names.
  for (const name in headers) if (name.startsWith('impersonate-')) return true;
  return false;
}

/** Applies the request's impersonation headers to its sender. @throws ApiError 400, 403. */
export function applyImpersonation(registry: Registry, request: HttpRequest, identity: Identity): AuthenticatedCaller {
  const as = impersonatedIn(request);
  return as === undefined ? { identity } : { identity: registry.impersonate(identity, as), impersonator: identity };
}

/** Parses the impersonation headers. @throws ApiError 400. */
function impersonatedIn({ headers }: HttpRequest): ImpersonationRequest | undefined {
  const { 'impersonate-user': user = '', 'impersonate-group': group = '', 'impersonate-uid': uid = '' } = headers;
  const groups = listOf(group);
  const extra: Record<string, string[]> = {};
  for (const [name, value] of Object.entries(headers))
    if (name.startsWith(EXTRA)) extra[extraKeyOf(name)] = listOf(value);
  const others = [
    ...(groups.length === 0 ? [] : ['groups']),
    ...(uid === '' ? [] : ['uids']),
    ...(Object.keys(extra).length === 0 ? [] : ['userextras']),
  ];
  if (user !== '') return { user: textOf(user), groups, extra, ...(uid === '' ? {} : { uid: textOf(uid) }) };
  if (others.length === 0) return undefined;
  const what = others.join(', ');
  throw new ApiError(400, 'BadRequest', `requested impersonation of ${what} without impersonating a user`);
}

function listOf(header: string): string[] {
  return header
    .split(REPEATED_HEADER_SEPARATOR)
    .filter((name) => name !== '')
    .map(textOf);
}

/** Decodes a header as UTF-8. Clients send names in UTF-8, but the HTTP port returns one character per byte. */
function textOf(header: string): string {
  const bytes = Uint8Array.from(header, (character) => character.charCodeAt(0));
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    // The header is not valid UTF-8, so it is taken as Latin-1.
    return header;
  }
}

/** Decodes the key of an Impersonate-Extra- header. @throws ApiError 400. */
function extraKeyOf(header: string): string {
  try {
    return decodeURIComponent(header.slice(EXTRA.length));
  } catch (error) {
    throw new ApiError(400, 'BadRequest', `the header ${header} is not percent-encoded`, { cause: error });
  }
}

export function unauthorizedError(): ApiError {
  return new ApiError(401, 'Unauthorized', 'Unauthorized');
}

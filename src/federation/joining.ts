/**
 * The joining cluster's side of admission. An invitation authenticates each side to the other, like a node's join token:
 *
 *   federation1.<hex SHA-256 of the inviting cluster's serving authority>.<secret>
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { requestWithJoinToken, sha256HexOfText } from '#src/cluster/join.ts';
import type { FederationJoinRequest, FederationJoinResponse } from './requests.ts';

const TIMEOUT_MS = 30_000;
const INVITATION = /^(federation1\.([0-9a-f]{64})\.([0-9a-f]{32}))@([^:@\s]+)(?::(\d{1,5}))?$/;
const API_PORT = 6443;

export function formatFederationInvitation(crypto: Crypto, servingAuthorityPem: string, secret: string): string {
  return `federation1.${sha256HexOfText(crypto, servingAuthorityPem)}.${secret}`;
}

export interface FederationInvitation {
  authorityHash: string;
  secret: string;
  /** The inviting cluster's URL, in the form https://HOST:PORT. */
  server: string;
}

/** Parses an invitation of the form TOKEN@HOST:PORT. @throws FEDERATION_REQUEST. */
export function parseFederationInvitation(text: unknown): FederationInvitation {
  const [, , authorityHash, secret, host, port = String(API_PORT)] =
    (typeof text === 'string' && INVITATION.exec(text)) || [];
  if (authorityHash !== undefined && secret !== undefined && Number(port) <= 65_535)
    return { authorityHash, secret, server: `https://${host}:${port}` };
  const message =
    "the invitation must be TOKEN@HOST:PORT, as 'kontiki federation invite' prints it on the other cluster";
  throw new KontikiError('FEDERATION_REQUEST', message, 'never');
}

/** Maps the handshake's fault codes to the federation's. */
const CODES: Readonly<Record<string, string>> = {
  CLUSTER_TOKEN: 'FEDERATION_INVITATION',
  CLUSTER_JOIN_REFUSED: 'FEDERATION_REFUSED',
};

/**
 * Sends the join request to the inviting cluster.
 * @throws FEDERATION_UNREACHABLE, FEDERATION_INVITATION, and FEDERATION_REFUSED with the other side's reason.
 */
export async function requestFederationJoin(
  { http, crypto }: Pick<Ports, 'http' | 'crypto'>,
  { server, ...proof }: FederationInvitation,
  request: Omit<FederationJoinRequest, 'secret'>,
): Promise<FederationJoinResponse> {
  try {
    return (await requestWithJoinToken({ http, crypto, server }, proof, {
      path: '/cluster/v1/federation/admit',
      body: request,
      timeoutMs: TIMEOUT_MS,
      // A name that every serving certificate has. The dialled address cannot be verified, because behind NAT a cluster
      // has addresses that it does not know.
      serverName: 'kubernetes',
    })) as FederationJoinResponse;
  } catch (error) {
    if (!isKontikiError(error)) throw error;
    throw new KontikiError(CODES[error.code] ?? 'FEDERATION_UNREACHABLE', error.message, error.retry, error);
  }
}

/** Whether a failed join request may be retried, for example because its response was lost. */
export const isJoinRetryable = (error: unknown): boolean => isKontikiError(error) && error.retry !== 'never';

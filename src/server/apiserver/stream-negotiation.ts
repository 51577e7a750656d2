/** Reads the kind of an upgrade, and selects one of the protocols that the client offers. */
import { ApiError } from '#src/api/api-error.ts';
import type { HttpHeaders } from '#src/base/ports/http.ts';
import { badRequest } from '#src/server/registry/refusals.ts';

export function isWebSocket(headers: HttpHeaders): boolean {
  return (headers['upgrade'] ?? '').toLowerCase() === 'websocket';
}

/** Returns whether an upgrade is to WebSocket or SPDY. @throws ApiError 400 for any other upgrade. */
export function connectionUpgradeKind(headers: HttpHeaders): 'websocket' | 'spdy' {
  if (isWebSocket(headers)) return 'websocket';
  const asked = (headers['upgrade'] ?? '').toLowerCase();
  if (asked.startsWith('spdy/3.1')) return 'spdy';
  throw badRequest(
    `unable to upgrade: ${JSON.stringify(asked.slice(0, 100))} is not served; use websocket or SPDY/3.1`,
  );
}

/** The first of our protocols that a SPDY client offers. @throws ApiError 400, 403. */
export function negotiateSpdy(headers: HttpHeaders, ours: readonly string[]): string {
  const offered = splitHeaderList(headers['x-stream-protocol-version']);
  if (offered.length === 0) throw badRequest('unable to upgrade: X-Stream-Protocol-Version is required');
  const found = ours.find((protocol) => offered.includes(protocol));
  if (found !== undefined) return found;
  throw new ApiError(
    403,
    'Forbidden',
    `unable to upgrade: unable to negotiate protocol: client supports [${offered.join(' ')}], server accepts [${ours.join(' ')}]`,
    { details: {} },
  );
}

/**
 * The first of our protocols that a WebSocket client offers; undefined when it offers none, as simple clients do. @throws
 * ApiError 400 when it offers only unknown ones.
 */
export function negotiateWebSocket(headers: HttpHeaders, ours: readonly string[]): string | undefined {
  const offered = splitHeaderList(headers['sec-websocket-protocol']);
  if (offered.length === 0) return undefined;
  const found = ours.find((protocol) => offered.includes(protocol));
  if (found !== undefined) return found;
  throw badRequest(
    `unable to upgrade: none of the offered protocols [${offered.join(' ')}] is served; use one of ${ours.join(', ')}`,
  );
}

/** Splits a comma-separated header. */
export function splitHeaderList(header: string | undefined): string[] {
  return (header ?? '')
    .split(',')
    .map((protocol) => protocol.trim())
    .filter((protocol) => protocol !== '');
}

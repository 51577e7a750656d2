/**
 * Bearer tokens of web pages. A page cannot set headers for a WebSocket, and so names the token as one of the subprotocols,
 * which the server never selects. Source: k8s.io/apiserver/pkg/authentication/request/websocket, 1.36.
 */
import type { HttpHeaders, HttpUpgrade } from '#src/base/ports/http.ts';
import { splitHeaderList } from './stream-negotiation.ts';

const PREFIX = 'base64url.bearer.authorization.k8s.io.';
/** The Authorization value for a malformed token, which is rejected like an invalid one. */
const MALFORMED = 'Bearer';

/**
 * Returns the upgrade with the token in the header `Authorization`. The subprotocol is removed, so that no proxied server sees
 * the token.
 */
export function withBearerInHeader(upgrade: HttpUpgrade): HttpUpgrade {
  const { headers } = upgrade.request;
  const offered = splitHeaderList(headers['sec-websocket-protocol']);
  const tokens = offered.filter((protocol) => protocol.startsWith(PREFIX));
  if (tokens.length === 0) return upgrade;
  const others = offered.filter((protocol) => !protocol.startsWith(PREFIX));
  const changed: HttpHeaders = { authorization: authorizationOf(tokens, others), ...headers };
  if (others.length === 0) delete changed['sec-websocket-protocol'];
  else changed['sec-websocket-protocol'] = others.join(', ');
  return {
    request: { ...upgrade.request, headers: changed },
    acceptWebSocket: async (protocol) => await upgrade.acceptWebSocket(protocol),
    acceptRaw: (answer) => upgrade.acceptRaw(answer),
    refuse: (status, answer, body) => upgrade.refuse(status, answer, body),
  };
}

/**
 * Returns the Authorization value. The client must send exactly one token, and another protocol that the server can
 * select, because browsers close a connection without one.
 */
function authorizationOf([token = '', ...more]: string[], others: string[]): string {
  if (more.length > 0 || others.length === 0) return MALFORMED;
  try {
    const bytes = Uint8Array.fromBase64(token.slice(PREFIX.length), { alphabet: 'base64url' });
    return `Bearer ${new TextDecoder('utf-8', { fatal: true }).decode(bytes)}`;
  } catch {
    return MALFORMED;
  }
}

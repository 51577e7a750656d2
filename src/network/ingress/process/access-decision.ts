/** The result of the access checks for a request: it is either forwarded to a Pod or answered by the proxy itself. */
import type { HttpHeaderField } from '#src/network/ingress/head.ts';
import type { LocalProxyReply } from './answers.ts';

/** The decision that a request may be forwarded, with the header fields to add to the request and to the response. */
export interface ProxyAccessGranted {
  toPod: readonly HttpHeaderField[];
  toClient: readonly HttpHeaderField[];
  /** Releases the request's slot in a limit. It must be called when the request is over. */
  leave?: () => void;
}

export type ProxyAccessDecision = LocalProxyReply | ProxyAccessGranted;

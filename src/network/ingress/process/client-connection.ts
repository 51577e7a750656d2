/** What a client's connection is to its worker, over HTTP/1 (client.ts) or HTTP/2 (http2.ts). */
import type { ArraySetMember } from './array-set.ts';
import type { ClientQuotas } from './client-quotas.ts';
import type { ConnectionOrigin, HandleProxyRequest, NoteRefusal } from './downstream.ts';
import type { TrustedForwarders } from './forwarded.ts';

/** What the connections of both protocols get from their worker. */
export interface ClientConnectionContext {
  handle: HandleProxyRequest;
  noteRefusal: NoteRefusal;
  forwarders: TrustedForwarders;
  quotas: ClientQuotas;
}

export interface ClientConnection extends ArraySetMember {
  readonly origin: ConnectionOrigin;
  /** Whether the client could lose a response if the process exited now. */
  readonly isBusy: boolean;
  /** Enforces the connection's deadlines (client-deadlines.ts). Called every second. */
  check(nowMs: number): void;
  /** Closes the connection after the requests that are under way. */
  finish(): void;
  /** Closes the connection after the next response, which announces the close, so that no request can race with it. */
  drain(): void;
}

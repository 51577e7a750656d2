/**
 * The links of clients: processes that are not members, identified by a certificate from the peer CA with the
 * organization `kontiki:clients`. A client may call only the methods that are opened to clients: no Raft messages, no
 * other requests and no streams. The number of links and of requests in flight per link is limited.
 * Owns: the client's side of the link too (`connectWireClient`), so that both ends share one handshake.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { LinkTlsCredentials, Transport, TransportLink } from '#src/base/ports/transport.ts';
import { type PeerHello, WIRE_FRAME_BYTES_MAX, WIRE_PROTOCOL_VERSION } from './frames.ts';
import { createPeerLink, type PeerLink } from './peer-link.ts';

export const CLIENT_CERTIFICATE_ORGANIZATION = 'kontiki:clients';
/** The maximum number of concurrent client links. Further links are closed. */
const CLIENT_LINKS_MAX = 256;
/** The maximum number of one client's requests that are served concurrently. Further requests are rejected. */
const CLIENT_REQUESTS_MAX = 4096;
/**
 * How long the link of a client that connects while this node is still reading its disk is held. It is shorter than the
 * time after which the client considers the link dead (`LINK_SILENCE_MAX_MS`).
 */
const START_MS = 4000;
const CONNECT_TIMEOUT_MS = 1500;

export type WireClientRequestHandler = (client: string, payload: unknown) => Promise<unknown>;

export function isClientLink(link: TransportLink): boolean {
  return link.peer.organizations.includes(CLIENT_CERTIFICATE_ORGANIZATION);
}

/** Checks a client's hello. @throws WIRE_PROTOCOL, WIRE_FOREIGN_CLUSTER, WIRE_NAME. */
function admitClient(link: TransportLink, own: PeerHello, other: PeerHello): void {
  const refuse = (code: string, text: string): never => {
    throw new KontikiError(code, text, 'never');
  };
  if (other.protocol !== WIRE_PROTOCOL_VERSION)
    refuse(
      'WIRE_PROTOCOL',
      `client ${other.node} speaks wire protocol ${other.protocol}, not ${WIRE_PROTOCOL_VERSION}`,
    );
  if (other.clusterId !== own.clusterId)
    refuse(
      'WIRE_FOREIGN_CLUSTER',
      `client ${other.node} asks for cluster ${other.clusterId}, this is ${own.clusterId}`,
    );
  if (other.node !== link.peer.commonName)
    refuse('WIRE_NAME', `the certificate of ${link.peer.address} names '${link.peer.commonName}', not '${other.node}'`);
}

export interface ClientLinks {
  on(method: string, handle: WireClientRequestHandler): void;
  adopt(link: TransportLink): void;
  close(reason?: string): void;
}

export function createClientLinks(options: {
  clock: Clock;
  log: Log;
  hello: PeerHello;
  /** Whether the certificate with this fingerprint was revoked. */
  isWithdrawn?: ((fingerprint: string) => boolean) | undefined;
}): ClientLinks {
  const { clock, log, hello, isWithdrawn } = options;
  const handlers = new Map<string, WireClientRequestHandler>();
  const links = new Set<PeerLink>();
  /** The links that connected before the first method was registered. */
  const early = new Map<TransportLink, Timer>();

  /**
   * Accepts a client's link, holding it while this node starts. A rejected client would retry repeatedly, and each
   * attempt is a TLS handshake.
   */
  function adopt(link: TransportLink): void {
    if (links.size + early.size >= CLIENT_LINKS_MAX) {
      link.close(`${CLIENT_LINKS_MAX} clients are connected already`);
      return;
    }
    if (handlers.size > 0) {
      serve(link);
      return;
    }
    early.set(
      link,
      clock.after(START_MS, () => serveEarly(link)),
    );
  }

  function serveEarly(link: TransportLink): void {
    early.get(link)?.cancel();
    if (early.delete(link)) serve(link);
  }

  function serve(link: TransportLink): void {
    const client = link.peer.commonName;
    const peerLink = createPeerLink({
      link,
      clock,
      log,
      hello,
      admit: (other) => admitClient(link, hello, other),
      onMessage: () => undefined, // One-way messages are only for cluster members, so a client's messages are dropped unread.
      onRequest(method, payload) {
        if (isWithdrawn?.(link.peer.fingerprint ?? '') === true) {
          link.close('the certificate of this client was withdrawn');
          return Promise.reject(
            new KontikiError('WIRE_REFUSED', `the certificate of ${client} was withdrawn`, 'never'),
          );
        }
        const handle = handlers.get(method);
        if (!handle) {
          const why = `${hello.node} opens no method '${method}' to clients`;
          return Promise.reject(new KontikiError('WIRE_NO_METHOD', why, handlers.size === 0 ? 'later' : 'never'));
        }
        return handle(client, payload);
      },
      servesMax: CLIENT_REQUESTS_MAX,
      onClose: (_reason, closed) => void links.delete(closed),
    });
    links.add(peerLink);
  }

  return {
    on(method, handle) {
      handlers.set(method, handle);
      // Wait until the end of the turn, because all methods are registered in one turn.
      if (early.size > 0) clock.endOfTurn(() => [...early.keys()].forEach(serveEarly));
    },
    adopt,
    close(reason = 'stopping') {
      for (const timer of early.values()) timer.cancel();
      for (const link of [...links, ...early.keys()]) link.close(reason);
      early.clear();
    },
  };
}

export interface WireClient {
  request(method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  close(): void;
}

/**
 * Connects to a node as a client.
 * @throws NETWORK_*; if the server rejects the hello, its reason is reported as a lost link.
 */
export async function connectWireClient(options: {
  transport: Transport;
  clock: Clock;
  log: Log;
  identity: LinkTlsCredentials;
  clusterId: string;
  /** The common name of the client's certificate. */
  name: string;
  incarnation: string;
  address: string;
  /** The name of the node that is expected at that address. */
  node: string;
}): Promise<WireClient> {
  const { transport, clock, log, identity, clusterId, name, incarnation } = options;
  const link = await transport.connect({
    address: options.address,
    kind: 'peer',
    identity,
    expectedCommonName: options.node,
    frameBytesMax: WIRE_FRAME_BYTES_MAX,
    timeoutMs: CONNECT_TIMEOUT_MS,
  });
  const peerLink = createPeerLink({
    link,
    clock,
    log,
    hello: { protocol: WIRE_PROTOCOL_VERSION, clusterId, node: name, incarnation, version: 'client' },
    admit: () => undefined, // The server's certificate has already identified it.
    onMessage: () => undefined, // Nodes send no requests to clients.
    onRequest: (method) =>
      Promise.reject(new KontikiError('WIRE_NO_METHOD', `clients serve nothing, not ${method}`, 'never')),
    onClose: (reason) => log.debug('disconnected from a node', { node: options.node, reason: errorMessageOf(reason) }),
  });
  return {
    request: (method, payload, timeoutMs) => peerLink.request(method, payload, timeoutMs),
    close: () => peerLink.close('done'),
  };
}

/**
 * Messages, requests and byte streams between nodes. Each pair of nodes has one `peer` link for small messages and
 * separate `bulk` links for streams, so that a snapshot never delays a heartbeat.
 * Owns: links, their handshake, reconnection, batching.
 * Imports: base, ports, msgpackr.
 * Never: what the messages mean.
 * Read next: transport.ts (the public interface), links.ts, admission.ts (which peers may connect), frames.ts (the
 * format).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ByteStream, NodeName, Peers, PeerState } from '#src/base/ports/peers.ts';
import type { LinkTlsCredentials, SharedPortServers } from '#src/base/ports/transport.ts';
import { connectingProcessOf } from './admission.ts';
import type { StreamHandler } from './bulk-link.ts';
import { createBulkStreamEndpoint } from './byte-stream.ts';
import { createClientLinks, type WireClientRequestHandler } from './client-links.ts';
import { type BulkMessage, type PeerHello, WIRE_FRAME_BYTES_MAX, WIRE_PROTOCOL_VERSION } from './frames.ts';
import type { KnownPeer } from './known-peers.ts';
import { closeBulkLink } from './known-peers.ts';
import { PeerLinkSet, type PeerLinkSetOptions, WireHandlerRegistry } from './links.ts';

export type { ConnectingPeerProcess, RelatedClusterProcess } from './admission.ts';
export { LINKS_PER_PEER_MAX } from './links.ts';

export interface WireOptions extends PeerLinkSetOptions {
  clusterId: string;
  /** An id that changes each time the process starts. */
  incarnation: string;
  version: string;
  /** The number of times that a process has started on this data directory. */
  boots?: number;
  /** The run ids of the most recent starts, ending with the current one. See cluster/identity.ts. */
  runs?: readonly string[];
  identity: LinkTlsCredentials;
  /**
   * Whether the client certificate (admission.ts) with this fingerprint has been revoked. If absent, no certificate
   * counts as revoked.
   */
  isWithdrawn?: (fingerprint: string) => boolean;
  listen: { host: string; port: number };
  /** Handles links that arrive on the same port but do not belong to this peer network. */
  sharedPortServers?: SharedPortServers | undefined;
}

export interface Wire extends Peers {
  readonly port: number;
  /** Registers a method that clients (admission.ts) may call. Clients cannot call any other method. */
  onClientRequest(method: string, handle: WireClientRequestHandler): void;
  /** While on, this node also dials the peers that would normally dial it, because they may not know its address. */
  reachOut(on: boolean): void;
  /** Changes the cluster id that new links announce. Open links stay open. */
  belongTo(clusterId: string): void;
  /**
   * Runs `checkAdmission` again for connected peers, which may have been admitted before it could decide, and closes
   * rejected links.
   */
  judgeAgain(): void;
  /** Replaces the certificates that new links present and verify. Open links stay open. */
  renew(identity: LinkTlsCredentials): void;
  /** Closes all links of nodes and clients, so that each has to show its certificate again. */
  reconnect(): void;
  /** Breaks the streams that this node has opened to a peer, as the end of its link would. */
  closeStreamsTo(name: NodeName, reason: string): void;
  close(): Promise<void>;
}

const helloOf = (options: WireOptions): PeerHello => ({
  protocol: WIRE_PROTOCOL_VERSION,
  clusterId: options.clusterId,
  node: options.self,
  incarnation: options.incarnation,
  version: options.version,
  ...(options.boots === undefined ? {} : { boots: options.boots }),
  ...(options.runs === undefined ? {} : { runs: options.runs.join(' ') }),
  clocks: true,
});

function stateOf({ name, address, link, isAgent, heardMs }: KnownPeer, nowMs: number): PeerState {
  const rttMs = link?.rttMs();
  const heardAgoMs = link?.heardAgoMs() ?? (heardMs === undefined ? undefined : nowMs - heardMs);
  const clockAheadMs = link?.clockAheadMs();
  return {
    name,
    address: address ?? '',
    connected: link !== undefined,
    ...(isAgent ? { isAgent } : {}),
    ...(link?.hello === undefined ? {} : { version: link.hello.version }),
    ...(heardAgoMs === undefined ? {} : { heardAgoMs: Math.round(heardAgoMs) }),
    ...(link === undefined || rttMs === undefined ? {} : { rttMs, ...link.late() }),
    ...(clockAheadMs === undefined ? {} : { clockAheadMs }),
  };
}

/** Starts listening and returns the peer network ("wire"), ready for `setAddress`. @throws NETWORK_ADDRESS_IN_USE. */
export async function createWire(given: WireOptions): Promise<Wire> {
  const options = { ...given, log: given.log.scope('wire') };
  const { transport, clock, self, isWithdrawn } = options;
  let { identity } = options;
  const hello = helloOf(options);
  const handlers = new WireHandlerRegistry(self);
  const clients = createClientLinks({ clock, log: options.log, hello, isWithdrawn });
  const links = new PeerLinkSet({ ...options, hello, handlers, clients, shown: () => identity });
  const { peers, dialer } = links;
  const listener = await transport.listen({
    ...options.listen,
    identity,
    frameBytesMax: WIRE_FRAME_BYTES_MAX,
    accept: (link, kind) => links.accept(link, kind),
    sharedPortServers: options.sharedPortServers,
  });
  return {
    self,
    port: listener.port,
    ...createSender({ clock, self, handlers, links }),
    onMessage: (channel, handle) => void handlers.messages.set(channel, handle),
    onRequest: (method, handle) => void handlers.requests.set(method, handle),
    onClientRequest: (method, handle) => clients.on(method, handle),
    onStream: (method, handle) => void handlers.streams.set(method, handle),
    onDisconnect: (handle) => void handlers.disconnects.push(handle),
    reachOut(on) {
      dialer.reachesOut = on;
      if (on) for (const peer of peers.values()) void dialer.dial(peer);
    },
    judgeAgain() {
      for (const { name, link } of [...peers.values()]) {
        if (link?.hello === undefined) continue;
        const caller = connectingProcessOf(link.hello);
        const refusal = options.checkAdmission?.(name, caller);
        if (refusal === undefined) options.onAdmitted?.(name, caller);
        else link.close(refusal);
      }
    },
    belongTo(clusterId) {
      hello.clusterId = clusterId;
    },
    renew(next) {
      identity = next;
      listener.renew(next);
    },
    closeStreamsTo(name, reason) {
      const peer = links.peers.get(name);
      if (peer !== undefined) closeBulkLink(peer, reason);
    },
    reconnect() {
      const reason = 'the trust roots were replaced';
      links.closeLinks(reason);
      clients.close(reason);
    },
    setAddress(name, address) {
      if (name !== self) links.setAddress(name, address);
    },
    states: () => [...peers.values()].map((peer) => stateOf(peer, clock.monotonicMs())),
    async close() {
      links.close();
      clients.close();
      await listener.close();
    },
  };
}

/** The sending side of the peer network. Messages from a node to itself use no link. */
function createSender(options: {
  clock: Clock;
  self: NodeName;
  handlers: WireHandlerRegistry;
  links: PeerLinkSet;
}): Pick<Peers, 'send' | 'request' | 'openStream'> {
  const { clock, self, handlers, links } = options;
  const { peers } = links;
  return {
    send(to, channel, message) {
      if (to === self) clock.soon(() => handlers.message(self, channel, message));
      else peers.get(to)?.link?.send(['m', channel, message]);
    },
    async request(to, method, payload, { timeoutMs }) {
      if (to === self) {
        await new Promise<void>((resolve) => clock.soon(resolve));
        return await handlers.request(self, method, payload);
      }
      const link = peers.get(to)?.link;
      if (!link) throw new KontikiError('WIRE_UNREACHABLE', `${self} has no link to ${to}`, 'later');
      return await link.request(method, payload, timeoutMs);
    },
    async openStream(to, method, header) {
      if (to === self) {
        const handle = handlers.stream(self, method);
        if (!handle) throw new KontikiError('WIRE_REFUSED', `${FIXED_TEXTS.unknownStreamMethod} '${method}'`, 'never');
        return await openLoopbackStream(clock, handle, header);
      }
      const peer = peers.get(to);
      if (!peer) throw new KontikiError('WIRE_UNREACHABLE', `${self} knows no node '${to}'`, 'later');
      return await (await links.bulkTo(peer)).open(method, header);
    },
  };
}

/**
 * Opens a stream from a node to itself. Both ends are in one process, and each message is delivered one event-loop turn
 * later, as over a link. Resolves when the handler first uses its end; rejects if the handler fails before that.
 */
export function openLoopbackStream(clock: Clock, handle: StreamHandler, header: unknown): Promise<ByteStream> {
  const later = (deliver: () => void): void => clock.soon(deliver);
  const near = createBulkStreamEndpoint(
    0,
    (message: BulkMessage) => later(() => far.receive(message)),
    () => undefined,
  );
  const far = createBulkStreamEndpoint(
    0,
    (message: BulkMessage) => later(() => near.receive(message)),
    () => undefined,
  );
  return new Promise((resolve, reject) => {
    let opened = false;
    const open = (): void => {
      opened = true;
      resolve(near);
    };
    const guarded: ByteStream = {
      ...far,
      write: (chunk) => (open(), far.write(chunk)),
      read: () => (open(), far.read()),
      end: () => (open(), far.end()),
    };
    later(() => {
      handle(header, guarded).then(open, (error: unknown) => {
        if (opened) far.cancel(errorMessageOf(error));
        else reject(error instanceof Error ? error : new Error(String(error)));
      });
    });
  });
}

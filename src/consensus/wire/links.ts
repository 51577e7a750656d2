/**
 * This node's accepted and dialed links to other nodes: one `peer` link per pair of nodes, and `bulk` links for
 * streams.
 */
import { backoffMs } from '#src/base/backoff.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { NodeName, Peers } from '#src/base/ports/peers.ts';
import type { LinkKind, LinkTlsCredentials, Transport, TransportLink } from '#src/base/ports/transport.ts';
import { KontikiError, errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import {
  admitPeer,
  type ConnectingPeerProcess,
  connectingProcessOf,
  type PeerAdmissionCheck,
  rejectDuplicatePeerProcess,
  type RelatedClusterProcess,
} from './admission.ts';
import { isAgentLink, isRequestAllowedOnLink, streamHandlerOf } from './agent-links.ts';
import { createBulkLink, type BulkLink, type StreamHandler } from './bulk-link.ts';
import { type ClientLinks, isClientLink } from './client-links.ts';
import { type PeerHello, WIRE_FRAME_BYTES_MAX } from './frames.ts';
import { closeBulkLink, type KnownPeer, KnownPeers } from './known-peers.ts';
import { createPeerLink, type PeerLink } from './peer-link.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';

const CONNECT_TIMEOUT_MS = 1500;
/**
 * The maximum number of links of one kind that a peer may have open to this node. A peer needs only one link, but
 * abandoned links take `LINK_SILENCE_MAX_MS` to close.
 */
export const LINKS_PER_PEER_MAX = 32;

/** The dependencies for creating links, and the rules for admitting peers. */
export interface PeerLinkSetOptions {
  transport: Transport;
  clock: Clock;
  random: Random;
  log: Log;
  self: NodeName;
  /**
   * Returns why a process with a valid certificate must be rejected, such as that its member was removed or it runs on
   * an old copy of a disk.
   */
  checkAdmission?: PeerAdmissionCheck;
  /**
   * Whether to admit a process with a different cluster id, as happens after a restore when an agent of the old cluster
   * and a server of the restored cluster connect. If absent, none is admitted.
   */
  acceptsCluster?: (relative: RelatedClusterProcess) => boolean;
  /** Called when a process has been admitted. */
  onAdmitted?: (name: NodeName, process: ConnectingPeerProcess) => void;
  /**
   * If true, each peer name stands for a group of nodes that its leader represents, and `boots` is that leader's term.
   * A process with a newer term then replaces the connected process, instead of being rejected as a duplicate.
   */
  areGroups?: boolean;
  /** The timeout for opening a peer link. The default is CONNECT_TIMEOUT_MS. */
  dialTimeoutMs?: number;
}

interface LinksOptions extends PeerLinkSetOptions {
  hello: PeerHello;
  handlers: WireHandlerRegistry;
  clients: ClientLinks;
  /** Returns the certificates that this node currently presents. */
  shown: () => LinkTlsCredentials;
}

export class PeerLinkSet {
  readonly peers = new KnownPeers();
  readonly dialer: Dialer;
  readonly #options: LinksOptions;
  /** The bulk links that other nodes have dialed. */
  readonly #accepted = new Map<BulkLink, NodeName>();
  #closed = false;

  constructor(options: LinksOptions) {
    this.#options = options;
    this.dialer = new Dialer({
      ...options,
      connect: (address, name) => this.#connect({ address, kind: 'peer', name }),
      connected: (link) => this.#adopt(link, true),
    });
  }

  /** Accepts a link that another process has dialed. */
  accept(link: TransportLink, kind: LinkKind): void {
    const name = link.peer.commonName;
    if (this.#closed) link.close('stopping');
    else if (isClientLink(link)) {
      if (kind === 'peer') this.#options.clients.adopt(link);
      else link.close('clients open no streams');
    } else if (this.peers.named(name).open[kind] >= LINKS_PER_PEER_MAX) {
      link.close(`${LINKS_PER_PEER_MAX} ${kind} links of ${name} are open already`);
    } else if (kind === 'peer') this.#adopt(link, false);
    else this.#acceptBulk(link);
  }

  #acceptBulk(link: TransportLink): void {
    const peer = this.peers.named(link.peer.commonName);
    const bulk = this.#bulkOf(link, false);
    peer.open.bulk += 1;
    this.#accepted.set(bulk, peer.name);
    bulk.onClose(() => {
      peer.open.bulk -= 1;
      this.#accepted.delete(bulk);
    });
  }

  #adopt(link: TransportLink, isDialed: boolean): void {
    const { clock, log, hello, handlers } = this.#options;
    const { commonName: name } = link.peer;
    const peer = this.peers.named(name);
    peer.open.peer += 1;
    createPeerLink({
      link,
      clock,
      log,
      hello,
      admit: (other, established) => this.#introduced(peer, { link, isDialed, other, established }),
      onMessage(channel, payload) {
        if (!isAgentLink(link)) handlers.message(name, channel, payload);
      },
      onRequest: (method, payload) =>
        isRequestAllowedOnLink(link, method)
          ? handlers.request(name, method, payload)
          : Promise.reject(new KontikiError('WIRE_REFUSED', `agents may not ask for '${method}'`, 'never')),
      onClose: (reason, established) => this.#ended(peer, established, reason),
      isRefusalReported(reason) {
        const isReported = peer.refusedFor === reason;
        peer.refusedFor = reason;
        return isReported;
      },
    });
  }

  /** Handles the peer's hello. Throwing a fault rejects the peer. */
  #introduced(
    peer: KnownPeer,
    {
      link,
      isDialed,
      other,
      established,
    }: { link: TransportLink; isDialed: boolean; other: PeerHello; established: PeerLink },
  ): void {
    const { clock, log, self, hello, checkAdmission, acceptsCluster, onAdmitted, areGroups } = this.#options;
    admitPeer(link, other, { own: hello, checkAdmission, isDialed, acceptsCluster });
    if (this.#closed) throw new KontikiError('WIRE_CLOSED', `${self} is stopping`, 'later');
    // A link of a deleted table entry would answer pings, so the peer would keep it, but nothing here could send on it.
    if (this.peers.get(peer.name) !== peer)
      throw new KontikiError(
        'WIRE_CLOSED',
        `${self} removed the address of ${peer.name} during the handshake`,
        'later',
      );
    rejectDuplicatePeerProcess(peer, other, { log, established, areGroups });
    onAdmitted?.(peer.name, connectingProcessOf(other));
    const current = peer.link;
    if (current && current !== established) current.close('replaced by a newer link of the same process');
    peer.link = established;
    peer.isAgent = isAgentLink(link);
    peer.unheard = 0;
    peer.refusedFor = '';
    peer.sinceMs = clock.monotonicMs();
    log.debug('connected to a peer', { peer: peer.name, address: link.peer.address });
  }

  #ended(peer: KnownPeer, established: PeerLink, reason: string): void {
    const { clock, log, handlers } = this.#options;
    const { name } = peer;
    peer.open.peer -= 1;
    if (established.hello === undefined && peer.link === undefined && !this.#closed) this.dialer.endedUnheard(peer);
    if (peer.link !== established) return;
    peer.link = undefined;
    peer.heardMs = clock.monotonicMs() - established.heardAgoMs();
    if (this.#closed) return;
    const isBrief = this.dialer.noteEnd(peer);
    if (isBrief && peer.loggedReason === reason) log.debug('disconnected from a peer', { peer: name, reason });
    else log.info('disconnected from a peer', { peer: name, reason });
    peer.loggedReason = reason;
    // If the peer stopped responding, its bulk links are dead too, and nothing else would notify the code that is
    // waiting on their streams.
    if (reason.startsWith(FIXED_TEXTS.linkSilent)) this.#dropStreams(peer, reason);
    else this.#probeBulkLinks(peer);
    handlers.disconnected(name, reason);
    this.dialer.dialAgain(peer);
  }

  #dropStreams(peer: KnownPeer, reason: string): void {
    closeBulkLink(peer, reason);
    for (const [link, from] of [...this.#accepted]) if (from === peer.name) link.close(reason);
  }

  /**
   * Pings a peer's bulk links, because a peer machine that restarts before it is noticed as unresponsive has lost those
   * links too. An idle dead link would otherwise stay here forever: the next stream on it would fail, and dead links
   * that the peer had dialed would accumulate up to LINKS_PER_PEER_MAX.
   */
  #probeBulkLinks(peer: KnownPeer): void {
    void peer.bulk?.then(
      (link) => link.probe(),
      () => undefined, // The failure is reported to the callers that are waiting for the link.
    );
    for (const [link, from] of this.#accepted) if (from === peer.name) link.probe();
  }

  #connect({ address, kind, name }: { address: string; kind: LinkKind; name: NodeName }): Promise<TransportLink> {
    const { transport, shown, dialTimeoutMs = CONNECT_TIMEOUT_MS } = this.#options;
    return transport.connect({
      address,
      kind,
      identity: shown(),
      expectedCommonName: name,
      frameBytesMax: WIRE_FRAME_BYTES_MAX,
      timeoutMs: kind === 'peer' ? dialTimeoutMs : CONNECT_TIMEOUT_MS,
    });
  }

  #bulkOf(link: TransportLink, isDialed: boolean): BulkLink {
    const { clock, log, hello, checkAdmission, acceptsCluster, handlers, areGroups } = this.#options;
    const from = link.peer.commonName;
    return createBulkLink({
      link,
      clock,
      hello,
      log,
      admit: (other) => {
        admitPeer(link, other, { own: hello, checkAdmission, isDialed, acceptsCluster });
        rejectDuplicatePeerProcess(this.peers.named(from), other, { log, areGroups });
      },
      handlerOf(method) {
        const name = streamHandlerOf(link, method);
        return name === undefined ? undefined : handlers.stream(from, name);
      },
    });
  }

  /** Returns the bulk link to this peer, opening it when the first stream needs it. @throws WIRE_UNREACHABLE. */
  bulkTo(peer: KnownPeer): Promise<BulkLink> {
    return peer.bulk ?? this.#openBulk(peer);
  }

  async #openBulk(peer: KnownPeer): Promise<BulkLink> {
    const { address, name } = peer;
    if (address === undefined)
      throw new KontikiError('WIRE_UNREACHABLE', `the address of node '${name}' is not known here`, 'later');
    // Later callers share this promise, so it must reject with a WIRE fault rather than the transport's.
    const opening = this.#connect({ address, kind: 'bulk', name }).then(
      (link) => this.#bulkOf(link, true),
      (error: unknown) => {
        throw new KontikiError(
          'WIRE_UNREACHABLE',
          `cannot connect to node ${name}: ${errorMessageOf(error)}`,
          'later',
          error,
        );
      },
    );
    peer.bulk = opening;
    const forget = (): void => {
      if (peer.bulk === opening) peer.bulk = undefined;
    };
    try {
      const bulk = await opening;
      bulk.onClose(forget);
      return bulk;
    } catch (error) {
      forget();
      throw error;
    }
  }

  /** Sets or changes a peer's address. Undefined clears the address and closes the peer's links. */
  setAddress(name: NodeName, address: string | undefined): void {
    const peer = this.peers.named(name);
    if (peer.address === address) return;
    peer.address = address;
    if (address === undefined) {
      closeLinks(peer, 'forgotten');
      this.#dropStreams(peer, 'forgotten');
      this.peers.delete(name);
    } else {
      peer.failures = 0;
      void this.dialer.dial(peer);
    }
  }

  close(): void {
    this.#closed = true;
    this.dialer.stop();
    this.closeLinks('stopping');
  }

  /** Closes the open links. Unless this set is closed, they are dialed again. */
  closeLinks(reason: string): void {
    for (const peer of [...this.peers.values()]) closeLinks(peer, reason);
    for (const bulk of this.#accepted.keys()) bulk.close(reason);
  }
}

function closeLinks(peer: KnownPeer, reason: string): void {
  peer.retry?.cancel();
  peer.link?.close(reason);
  closeBulkLink(peer, reason);
}

const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 1000;
/** A link that closes within this time was rejected by the peer, so the next attempt backs off as after a failure. */
const BRIEF_MS = 1000;
/**
 * A peer whose links close this many times before its hello probably belongs to another cluster. It is dialed less
 * often, since each attempt adds a line to its log.
 */
const UNHEARD_MAX = 5;
const UNHEARD_RETRY_MS = 10_000;

interface DialerOptions {
  clock: Clock;
  random: Random;
  log: Log;
  self: NodeName;
  connect: (address: string, name: NodeName) => Promise<TransportLink>;
  connected: (link: TransportLink) => void;
}

/**
 * Dials the peers, with backoff after failures. Of each pair, the node with the lower name dials, so that the pair has
 * one link.
 */
class Dialer {
  readonly #options: DialerOptions;
  /** If true, this node also dials the peers that would normally dial it, because they may not know its address. */
  reachesOut = false;
  #stopped = false;

  constructor(options: DialerOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#stopped = true;
  }

  async dial(peer: KnownPeer): Promise<void> {
    if (!this.#mayDial(peer) || peer.address === undefined) return;
    peer.dialing = true;
    try {
      this.#options.connected(await this.#options.connect(peer.address, peer.name));
    } catch (error) {
      peer.failures += 1;
      if (peer.loggedReason !== errorMessageOf(error)) {
        // Warn only about certificate errors, which do not fix themselves. A peer that is down is reported elsewhere.
        const level = isKontikiError(error, 'NETWORK_CERTIFICATE') ? 'warn' : 'debug';
        this.#options.log[level]('cannot connect to a peer; retrying', {
          peer: peer.name,
          error: errorMessageOf(error),
        });
      }
      peer.loggedReason = errorMessageOf(error);
      this.#dialIn(peer, this.#backoffOf(peer));
    } finally {
      peer.dialing = false;
    }
  }

  /**
   * Schedules a redial after a link closed before both sides had sent their hello. The link is treated as never
   * established, and the other side does not dial again.
   */
  endedUnheard(peer: KnownPeer): void {
    peer.unheard += 1;
    this.#dialIn(peer, peer.unheard > UNHEARD_MAX ? UNHEARD_RETRY_MS : this.#backoffOf(peer));
  }

  /** Records that the link to a peer has closed. Returns whether it was only briefly open. */
  noteEnd(peer: KnownPeer): boolean {
    const isBrief = this.#options.clock.monotonicMs() - peer.sinceMs < BRIEF_MS;
    peer.failures = isBrief ? peer.failures + 1 : 0;
    return isBrief;
  }

  dialAgain(peer: KnownPeer): void {
    this.#dialIn(peer, this.#backoffOf(peer));
  }

  #mayDial({ name, address, link, dialing }: KnownPeer): boolean {
    return (
      !this.#stopped && address !== undefined && !link && !dialing && (this.reachesOut || this.#options.self < name)
    );
  }

  #backoffOf({ failures }: KnownPeer): number {
    if (failures === 0) return BACKOFF_MIN_MS;
    return backoffMs({ firstMs: 2 * BACKOFF_MIN_MS, maxMs: BACKOFF_MAX_MS }, failures, this.#options.random);
  }

  #dialIn(peer: KnownPeer, delayMs: number): void {
    peer.retry?.cancel();
    peer.retry = this.#options.clock.after(delayMs, () => void this.dial(peer));
  }
}

/** The handlers that this node's components have registered for messages, requests, streams and closed links. */
export class WireHandlerRegistry {
  readonly messages = new Map<string, Parameters<Peers['onMessage']>[1]>();
  readonly requests = new Map<string, Parameters<Peers['onRequest']>[1]>();
  readonly streams = new Map<string, Parameters<Peers['onStream']>[1]>();
  readonly disconnects: Parameters<Peers['onDisconnect']>[0][] = [];
  readonly #self: NodeName;

  constructor(self: NodeName) {
    this.#self = self;
  }

  message(from: NodeName, channel: string, payload: unknown): void {
    this.messages.get(channel)?.(from, payload);
  }

  request(from: NodeName, method: string, payload: unknown): Promise<unknown> {
    const handler = this.requests.get(method);
    if (!handler)
      return Promise.reject(new KontikiError('WIRE_NO_METHOD', `${this.#self} has no method '${method}'`, 'never'));
    return handler(from, payload);
  }

  stream(from: NodeName, method: string): StreamHandler | undefined {
    const handler = this.streams.get(method);
    return handler && ((header, stream) => handler(from, header, stream));
  }

  disconnected(name: NodeName, reason: string): void {
    for (const handle of this.disconnects) handle(name, reason);
  }
}

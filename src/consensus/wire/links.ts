/** The links of this node to others: taken in and dialed, one `peer` link for each pair and `bulk` links for streams. */
import { backoffMs } from '#src/base/backoff.ts';
import type { NodeName, Peers } from '#src/base/ports/peers.ts';
import type { Link, LinkIdentity, LinkKind, Transport } from '#src/base/ports/transport.ts';
import { Fault, messageOf, isFault } from '#src/base/fault.ts';
import { admitPeer, type Caller, callerOf, type Refusal, refuseSecondProcess, type Relative } from './admission.ts';
import { isAgent, mayRequest, streamHandlerOf } from './agent-links.ts';
import { createBulkLink, type BulkLink, type StreamHandler } from './bulk-link.ts';
import { type ClientLinks, isClient } from './client-links.ts';
import { FRAME_BYTES_MAX, type Hello } from './frames.ts';
import { SILENT } from './heartbeat.ts';
import { closeBulk, KnownPeers, type Peer } from './known-peers.ts';
import { createPeerLink, type PeerLink } from './peer-link.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';

const CONNECT_TIMEOUT_MS = 1500;
/** Links of a kind that one peer may have open here: it needs one, and those given up unheard take SILENCE_MAX_MS to go. */
export const LINKS_PER_PEER_MAX = 32;

/** What links are made with, and which peers they admit. */
export interface LinkOptions {
  transport: Transport;
  clock: Clock;
  random: Random;
  log: Log;
  self: NodeName;
  /** Why a process with a valid certificate may not come in: its member was removed, or it runs on an old copy of a disk. */
  refusal?: Refusal;
  /** Whether a process of another cluster may come in: an agent whose cluster was restored, or the server that it finds. Absent: none. */
  isKin?: (relative: Relative) => boolean;
  /** Called when a process has come in. */
  onAdmitted?: (name: NodeName, process: Caller) => void;
  /**
   * A name is that of a group whose leader speaks for it, and `boots` is the leader's term: the process with the newest one takes the place
   * of others, instead of being refused as a second one.
   */
  areGroups?: boolean;
  /** The time that a peer link may take to open; absent: CONNECT_TIMEOUT_MS. */
  dialTimeoutMs?: number;
}

interface LinksOptions extends LinkOptions {
  hello: Hello;
  handlers: Handlers;
  clients: ClientLinks;
  /** The certificates that this node uses now. */
  shown: () => LinkIdentity;
}

export class Links {
  readonly peers = new KnownPeers();
  readonly dialer: Dialer;
  readonly #options: LinksOptions;
  /** Bulk links that others have dialed. */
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

  /** A link that another process has dialed. */
  accept(link: Link, kind: LinkKind): void {
    const name = link.peer.commonName;
    if (this.#closed) link.close('stopping');
    else if (isClient(link)) {
      if (kind === 'peer') this.#options.clients.adopt(link);
      else link.close('clients open no streams');
    } else if (this.peers.named(name).open[kind] >= LINKS_PER_PEER_MAX) {
      link.close(`${LINKS_PER_PEER_MAX} ${kind} links of ${name} are open already`);
    } else if (kind === 'peer') this.#adopt(link, false);
    else this.#acceptBulk(link);
  }

  #acceptBulk(link: Link): void {
    const peer = this.peers.named(link.peer.commonName);
    const bulk = this.#bulkOf(link, false);
    peer.open.bulk += 1;
    this.#accepted.set(bulk, peer.name);
    bulk.onClose(() => {
      peer.open.bulk -= 1;
      this.#accepted.delete(bulk);
    });
  }

  #adopt(link: Link, isDialed: boolean): void {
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
        if (!isAgent(link)) handlers.message(name, channel, payload);
      },
      onRequest: (method, payload) =>
        mayRequest(link, method)
          ? handlers.request(name, method, payload)
          : Promise.reject(new Fault('WIRE_REFUSED', `agents may not ask for '${method}'`, 'never')),
      onClose: (reason, established) => this.#ended(peer, established, reason),
      isRefusalReported(reason) {
        const isReported = peer.refusedFor === reason;
        peer.refusedFor = reason;
        return isReported;
      },
    });
  }

  /** The other side has identified itself. Faults refuse it. */
  #introduced(
    peer: Peer,
    { link, isDialed, other, established }: { link: Link; isDialed: boolean; other: Hello; established: PeerLink },
  ): void {
    const { clock, log, self, hello, refusal, isKin, onAdmitted, areGroups } = this.#options;
    admitPeer(link, other, { own: hello, refusal, isDialed, isKin });
    if (this.#closed) throw new Fault('WIRE_CLOSED', `${self} is stopping`, 'later');
    refuseSecondProcess(peer, other, { log, established, areGroups });
    onAdmitted?.(peer.name, callerOf(other));
    const current = peer.link;
    if (current && current !== established) current.close('replaced by a newer link of the same process');
    peer.link = established;
    peer.isAgent = isAgent(link);
    peer.unheard = 0;
    peer.refusedFor = '';
    peer.sinceMs = clock.monotonicMs();
    log.debug('connected', { peer: peer.name, address: link.peer.address });
  }

  #ended(peer: Peer, established: PeerLink, reason: string): void {
    const { clock, log, handlers } = this.#options;
    const { name } = peer;
    peer.open.peer -= 1;
    if (established.hello === undefined && peer.link === undefined && !this.#closed) this.dialer.endedUnheard(peer);
    if (peer.link !== established) return;
    peer.link = undefined;
    peer.heardMs = clock.monotonicMs() - established.heardAgoMs();
    if (this.#closed) return;
    const isBrief = this.dialer.noteEnd(peer);
    if (isBrief && peer.loggedReason === reason) log.debug('disconnected', { peer: name, reason });
    else log.info('disconnected', { peer: name, reason });
    peer.loggedReason = reason;
    // The connections of streams are as dead, and nothing would notify the parts that wait for a byte.
    if (reason.startsWith(SILENT)) this.#dropStreams(peer, reason);
    else this.#probeBulkLinks(peer);
    handlers.disconnected(name, reason);
    this.dialer.dialAgain(peer);
  }

  #dropStreams(peer: Peer, reason: string): void {
    closeBulk(peer, reason);
    for (const [link, from] of [...this.#accepted]) if (from === peer.name) link.close(reason);
  }

  /**
   * A machine that restarts before its silence is noticed has lost the bulk links, too. An idle one would stay here for ever: the next
   * stream on it would fail, and those that the peer had dialed would add up to LINKS_PER_PEER_MAX.
   */
  #probeBulkLinks(peer: Peer): void {
    void peer.bulk?.then(
      (link) => link.probe(),
      () => undefined, // The callers that wait for the link get the failure.
    );
    for (const [link, from] of this.#accepted) if (from === peer.name) link.probe();
  }

  #connect({ address, kind, name }: { address: string; kind: LinkKind; name: NodeName }): Promise<Link> {
    const { transport, shown, dialTimeoutMs = CONNECT_TIMEOUT_MS } = this.#options;
    return transport.connect({
      address,
      kind,
      identity: shown(),
      expectedCommonName: name,
      frameBytesMax: FRAME_BYTES_MAX,
      timeoutMs: kind === 'peer' ? dialTimeoutMs : CONNECT_TIMEOUT_MS,
    });
  }

  #bulkOf(link: Link, isDialed: boolean): BulkLink {
    const { clock, log, hello, refusal, isKin, handlers, areGroups } = this.#options;
    const from = link.peer.commonName;
    return createBulkLink({
      link,
      clock,
      hello,
      log,
      admit: (other) => {
        admitPeer(link, other, { own: hello, refusal, isDialed, isKin });
        refuseSecondProcess(this.peers.named(from), other, { log, areGroups });
      },
      handlerOf(method) {
        const name = streamHandlerOf(link, method);
        return name === undefined ? undefined : handlers.stream(from, name);
      },
    });
  }

  /** The link for streams to this peer, made when the first stream needs it. Faults: WIRE_UNREACHABLE. */
  bulkTo(peer: Peer): Promise<BulkLink> {
    return peer.bulk ?? this.#openBulk(peer);
  }

  async #openBulk(peer: Peer): Promise<BulkLink> {
    const { address, name } = peer;
    if (address === undefined)
      throw new Fault('WIRE_UNREACHABLE', `the address of node '${name}' is not known here`, 'later');
    // Callers that come meanwhile wait for this promise, so it has to fail with the wire's fault, not the transport's.
    const opening = this.#connect({ address, kind: 'bulk', name }).then(
      (link) => this.#bulkOf(link, true),
      (error: unknown) => {
        throw new Fault('WIRE_UNREACHABLE', `no bulk link to ${name}: ${messageOf(error)}`, 'later', error);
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

  /** Learn or change where a peer is; undefined forgets it and closes its links. */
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
    for (const peer of this.peers.values()) closeLinks(peer, 'stopping');
    for (const bulk of this.#accepted.keys()) bulk.close('stopping');
  }
}

function closeLinks(peer: Peer, reason: string): void {
  peer.retry?.cancel();
  peer.link?.close(reason);
  closeBulk(peer, reason);
}

const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 1000;
/** A link that ends this soon was not wanted over there: the next try waits as after a failure. */
const BRIEF_MS = 1000;
/**
 * A peer whose links end this often before it has introduced itself probably belongs elsewhere. It is dialed less often, since each
 * try is a line in its log.
 */
const UNHEARD_MAX = 5;
const UNHEARD_RETRY_MS = 10_000;

interface DialerOptions {
  clock: Clock;
  random: Random;
  log: Log;
  self: NodeName;
  connect: (address: string, name: NodeName) => Promise<Link>;
  connected: (link: Link) => void;
}

/** Dials the peers: the lower name of a pair dials, so that a pair has one link; a failure is followed by a longer pause. */
class Dialer {
  readonly #options: DialerOptions;
  /** This node dials also the peers that would dial it: they may not know where it is. */
  reachesOut = false;
  #stopped = false;

  constructor(options: DialerOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#stopped = true;
  }

  async dial(peer: Peer): Promise<void> {
    if (!this.#mayDial(peer) || peer.address === undefined) return;
    peer.dialing = true;
    try {
      this.#options.connected(await this.#options.connect(peer.address, peer.name));
    } catch (error) {
      peer.failures += 1;
      if (peer.loggedReason !== messageOf(error)) {
        // A peer that is down says so elsewhere; certificates do not mend themselves.
        const level = isFault(error, 'NETWORK_CERTIFICATE') ? 'warn' : 'debug';
        this.#options.log[level]('cannot connect; trying again', { peer: peer.name, error: messageOf(error) });
      }
      peer.loggedReason = messageOf(error);
      this.#dialIn(peer, this.#backoffOf(peer));
    } finally {
      peer.dialing = false;
    }
  }

  /**
   * A link ended before both sides had introduced themselves. This counts as if it had never been made; the other side does not
   * dial again.
   */
  endedUnheard(peer: Peer): void {
    peer.unheard += 1;
    this.#dialIn(peer, peer.unheard > UNHEARD_MAX ? UNHEARD_RETRY_MS : this.#backoffOf(peer));
  }

  /** The link to a peer ended. Returns whether it had lasted only a moment. */
  noteEnd(peer: Peer): boolean {
    const isBrief = this.#options.clock.monotonicMs() - peer.sinceMs < BRIEF_MS;
    peer.failures = isBrief ? peer.failures + 1 : 0;
    return isBrief;
  }

  dialAgain(peer: Peer): void {
    this.#dialIn(peer, this.#backoffOf(peer));
  }

  #mayDial({ name, address, link, dialing }: Peer): boolean {
    return (
      !this.#stopped && address !== undefined && !link && !dialing && (this.reachesOut || this.#options.self < name)
    );
  }

  #backoffOf({ failures }: Peer): number {
    if (failures === 0) return BACKOFF_MIN_MS;
    return backoffMs({ firstMs: 2 * BACKOFF_MIN_MS, maxMs: BACKOFF_MAX_MS }, failures, this.#options.random);
  }

  #dialIn(peer: Peer, delayMs: number): void {
    peer.retry?.cancel();
    peer.retry = this.#options.clock.after(delayMs, () => void this.dial(peer));
  }
}

/** The handlers that the parts of this node have registered: for messages, requests, streams, and links that end. */
export class Handlers {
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
      return Promise.reject(new Fault('WIRE_NO_METHOD', `${this.#self} has no method '${method}'`, 'never'));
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

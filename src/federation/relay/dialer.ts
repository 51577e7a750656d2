/**
 * Finds a relay of another cluster that accepts a connection. Clusters and their nodes are used round-robin. If one is slow,
 * the next is tried in parallel, so that a cluster without power delays no client.
 */
import { connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { ImportedServiceRelayPort, RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import type { RelayConnection } from './datagrams.ts';
import { encodeRelayHeader, RELAY_REPLY_ACCEPTED, type RelayRequestHeader } from './head.ts';

const CONNECT_MS = 5_000;
/**
 * The delay before the next relay is tried in parallel: two round trips between continents, plus some processing time.
 */
const SLOW_MS = 1_000;
/** For this long, a relay address that did not respond is tried after all other addresses. */
const AVOID_MS = 30_000;
const CONTEXTS_MAX = 200;
/** The TCP keep-alive delay: a machine that lost power does not close its connections. */
const KEEP_ALIVE_MS = 60_000;

interface Candidate {
  address: string;
  authorityPem: string;
  cluster: string;
}

export interface RelayDialerOptions {
  certificatePem: string;
  privateKeyPem: string;
}

export class RelayDialer {
  readonly #options: RelayDialerOptions;
  #turn = 0;
  readonly #avoided = new Set<string>();
  /**
   * Cached TLS sessions, keyed by address and CA. A resumed session needs no certificates, and only a third of the CPU
   * time.
   */
  readonly #sessions = new BoundedCache<string, Buffer>({ bytesMax: 8 * MIB });
  readonly #contexts = new BoundedCache<string, SecureContext>({ bytesMax: 8 * MIB, entriesMax: CONTEXTS_MAX });

  constructor(options: RelayDialerOptions) {
    this.#options = options;
  }

  /**
   * Connects to a relay of a cluster that exports the given imported Service. Returns undefined if no cluster accepts
   * the connection.
   */
  async reach(
    outlet: ImportedServiceRelayPort,
    peers: RelayRoutingTable['peers'],
  ): Promise<RelayConnection | undefined> {
    const { service, servicePort, protocol } = outlet;
    const head: RelayRequestHeader = { service, port: servicePort, ...(protocol && { protocol }) };
    const places = this.#candidates(outlet, peers);
    /** The attempts that have no result yet. */
    const open = new Set<Candidate>();
    return await new Promise((resolve) => {
      let isOver = false;
      let slow: NodeJS.Timeout | undefined;
      const tryNext = (): void => {
        clearTimeout(slow);
        const place = places.shift();
        if (place === undefined) {
          if (open.size === 0) resolve(undefined);
          return;
        }
        open.add(place);
        slow = setTimeout(tryNext, SLOW_MS);
        void this.#dial(place, head, () => !isOver).then((socket) => {
          open.delete(place);
          if (isOver) socket?.destroy();
          else if (socket === undefined) tryNext();
          else {
            isOver = true;
            clearTimeout(slow);
            for (const { address } of open) this.#avoid(address);
            resolve({ socket, cluster: place.cluster });
          }
        });
      };
      tryNext();
    });
  }

  /**
   * The relays in the order in which they are tried: one node of each cluster, then the next node of each, and last
   * those that recently failed to respond.
   */
  #candidates({ clusters }: ImportedServiceRelayPort, peers: RelayRoutingTable['peers']): Candidate[] {
    this.#turn += 1;
    const turn = this.#turn;
    const found = roundRobin(clusters, turn).flatMap((cluster) => {
      const { authorityPem = '', addresses = [] } = peers[cluster] ?? {};
      const ordered = roundRobin(addresses, Math.floor(turn / clusters.length));
      return ordered.map((address, rank) => ({ address, authorityPem, cluster, rank }));
    });
    const order = (one: Candidate & { rank: number }): number =>
      one.rank + (this.#avoided.has(one.address) ? found.length : 0);
    return found.toSorted((a, b) => order(a) - order(b));
  }

  #avoid(address: string): void {
    if (this.#avoided.has(address)) return;
    this.#avoided.add(address);
    setTimeout(() => this.#avoided.delete(address), AVOID_MS).unref();
  }

  /**
   * Returns a TLS context, which is cached since parsing the key and certificates is slow. The first connection uses a
   * post-quantum key exchange. Its secret also protects resumed sessions (RFC 8446 §7.1), so the faster X25519 exchange
   * is enough for them.
   */
  #contextFor(authorityPem: string, isContinued: boolean): SecureContext {
    const name = `${isContinued} ${authorityPem}`;
    const known = this.#contexts.get(name);
    if (known !== undefined) return known;
    const { certificatePem, privateKeyPem } = this.#options;
    const context = createSecureContext({
      cert: certificatePem,
      key: privateKeyPem,
      ca: [authorityPem],
      minVersion: 'TLSv1.3',
      ...(isContinued ? { ecdhCurve: 'X25519' } : {}),
    });
    // The cache entry's size is estimated: OpenSSL's parsed certificates use about four times as much memory as their
    // PEM text.
    this.#contexts.set(name, context, 4 * (name.length + certificatePem.length));
    return context;
  }

  /**
   * Dials one relay. `isWanted` returns false once another attempt has won, so that the Service gets no needless
   * connection.
   */
  async #dial(
    { address, authorityPem }: Candidate,
    head: RelayRequestHeader,
    isWanted: () => boolean,
  ): Promise<TLSSocket | undefined> {
    const colon = address.lastIndexOf(':');
    const known = `${address} ${authorityPem}`;
    const session = this.#sessions.get(known);
    const tcpOptions = { host: address.slice(0, colon), port: Number(address.slice(colon + 1)), allowHalfOpen: true };
    const socket = connect({
      ...tcpOptions,
      ...(session && { session }),
      secureContext: this.#contextFor(authorityPem, session !== undefined),
      // No name check is needed, because this CA signs only for the relays of one cluster.
      checkServerIdentity: () => undefined,
    });
    socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error('timeout')));
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.on('session', (next) => this.#sessions.set(known, next));
    let isReached = false;
    try {
      await new Promise<void>((resolve, reject) => socket.once('secureConnect', resolve).once('error', reject));
      isReached = true;
      if (!isWanted()) throw new Error('too late');
      socket.write(encodeRelayHeader(head));
      const [answer] = await new Promise<Buffer>((resolve, reject) => {
        socket.once('readable', () => resolve((socket.read(1) as Buffer | null) ?? Buffer.alloc(1)));
        socket.once('error', reject);
      });
      if (answer !== RELAY_REPLY_ACCEPTED[0]) throw new Error('refused');
      socket.setTimeout(0);
      // Waits one event-loop turn, because data that arrived with the response is not decrypted yet, and Node drops it
      // if this side ends in the same turn.
      await new Promise((resolve) => setImmediate(resolve));
      return socket;
    } catch {
      if (!isReached) this.#avoid(address);
      socket.destroy();
      return undefined;
    }
  }
}

const roundRobin = <T>(some: readonly T[], turn: number): T[] => {
  const first = turn % Math.max(1, some.length);
  return [...some.slice(first), ...some.slice(0, first)];
};

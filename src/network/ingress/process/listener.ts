/**
 * One listening port of the proxy. It first reads the PROXY header of an agent or a load balancer, if there is one. Then it terminates
 * TLS, or passes the connection through unread if a Gateway listener requires that.
 */
import { randomBytes } from 'node:crypto';
import { type BlockList, createServer, isIPv6, type Server, type Socket } from 'node:net';
import {
  createServer as createSecureServer,
  type SecureContext,
  type SecureContextOptions,
  type Server as SecureServer,
  type TLSSocket,
} from 'node:tls';
import type { MutualTlsSettings } from '#src/network/ingress/route.ts';
import type { ConnectionOrigin, NoteRefusal } from './downstream.ts';
import type { AgentTrust } from './agent-trust.ts';
import type { BalancedEndpoint } from './balance.ts';
import type { LoadedTlsCertificate } from './certificates.ts';
import { clientVerificationOptions, readClientCertificate } from './client-certificates.ts';
import { type ClientQuotas, TOO_MANY_CONNECTIONS } from './client-quotas.ts';
import { readConnectionPreface } from './connection-preface.ts';
import { coarseClock } from './pod-link.ts';
import {
  ALPN_PROTOCOLS,
  TCP_KEEPALIVE,
  TICKET_KEY_MS,
  TLS_HANDSHAKE_MS_MAX,
  tlsContextOptions,
} from './protocol-options.ts';

const CONNECTIONS_MAX = 20_000;
const TICKET_KEY_BYTES = 48;
const EMPTY = Buffer.alloc(0);

export interface ProxyPortOptions {
  isSecure: boolean;
  /** Addresses of load balancers that may begin a connection with a PROXY header. */
  balancers: BlockList;
  agents: AgentTrust;
  /** Whether a port serves Ingresses. Agents forward only to those. */
  isForIngresses: (listenPort: number) => boolean;
  siteAddress: () => string | undefined;
  quotas: ClientQuotas;
  noteRefusal: NoteRefusal;
  hasLegacyCiphers: () => boolean;
  certificateFor: (listenPort: number, name: string) => LoadedTlsCertificate | undefined;
  /** Whether any host requests client certificates. If so, the server name must be known before the TLS handshake. */
  asksAnybody: () => boolean;
  /** Returns the client certificate requirements of a host, if it has any. */
  trustFor: (listenPort: number, name: string) => MutualTlsSettings | undefined;
  askingContext: (ready: LoadedTlsCertificate, trust: MutualTlsSettings) => SecureContext;
  /**
   * Whether a Gateway listener on this port passes connections through unread. With TLS, the ClientHello is read to
   * choose the listener.
   */
  mayPassThrough: (listenPort: number) => boolean;
  /** Chooses a Pod for a client of a UDP port. */
  podFor: (listenPort: number) => BalancedEndpoint | undefined;
  /** Tries to pass the connection through to a Pod. Returns whether it took over the connection. */
  passThrough: (socket: Socket, bytes: Buffer, origin: ConnectionOrigin) => boolean;
  /** Hands a connection to the HTTP layer. `bytes` are those already read from the connection. */
  welcome: (socket: Socket, origin: ConnectionOrigin, bytes?: Buffer) => void;
}

export class ProxyPort {
  readonly server: Server;
  readonly isSecure: boolean;
  readonly #options: ProxyPortOptions;
  #secure: SecureServer | undefined;
  /**
   * A second TLS server for hosts that request client certificates, because a server requests them either from all
   * clients or from none.
   */
  #asking: SecureServer | undefined;
  #shown: LoadedTlsCertificate | undefined;
  #ticketKeySinceMs = coarseClock.nowMs;
  /**
   * The client addresses reported by load balancers in PROXY headers, kept until each client's TLS handshake is over.
   */
  readonly #proxied = new Map<string, ConnectionOrigin>();
  /** The client certificate requirements that apply to each TLS handshake in progress. */
  readonly #asked = new Map<string, MutualTlsSettings>();

  constructor(options: ProxyPortOptions) {
    this.#options = options;
    this.isSecure = options.isSecure;
    this.server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => this.#enter(socket));
    this.server.maxConnections = CONNECTIONS_MAX;
    // A failed accept, for example when file descriptors run out, loses one client and must not crash the proxy.
    this.server.on('error', () => undefined);
    this.server.on('drop', (from) => {
      const why = `the port has ${CONNECTIONS_MAX} connections`;
      options.noteRefusal(originOf(from ?? {}), { status: 503, why });
    });
  }

  get host(): string {
    const address = this.server.address();
    return typeof address === 'object' && address !== null ? address.address : '';
  }

  get port(): number {
    const address = this.server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Updates the default certificate. Call this when the routing table has changed or the port has been opened. */
  refresh(): void {
    if (!this.isSecure) return;
    const plain = this.#options.certificateFor(this.port, '');
    if (plain !== undefined && plain !== this.#shown) this.#show(this.#secured(), plain);
    this.#shown = plain;
    if (this.#asking !== undefined && plain !== undefined) this.#show(this.#asking, plain);
  }

  /** Replaces the key of TLS session tickets when it is due. Called every second. */
  check(nowMs: number): void {
    if (nowMs - this.#ticketKeySinceMs < TICKET_KEY_MS) return;
    this.#ticketKeySinceMs = nowMs;
    this.#secure?.setTicketKeys(randomBytes(TICKET_KEY_BYTES));
  }

  /**
   * Hosts that ask for client certificates resume no sessions: with TLS 1.3 a client could start a session with a host
   * that trusts its certificate and resume it with a host that does not.
   */
  #contextOptions(isAsking: boolean): SecureContextOptions {
    return tlsContextOptions({ legacyCiphers: this.#options.hasLegacyCiphers(), hasTickets: !isAsking });
  }

  /** Sets the certificate for clients that send no server name (SNI). */
  #show(server: SecureServer, { certificatePem, keyPem }: LoadedTlsCertificate): void {
    const trust = server === this.#asking ? this.#options.trustFor(this.port, '') : undefined;
    const ca = trust === undefined ? {} : clientVerificationOptions(trust);
    // This call resets every option that it does not name.
    const options = this.#contextOptions(server === this.#asking);
    server.setSecureContext({ ...options, cert: certificatePem, key: keyPem, ...ca });
  }

  #originOf(socket: Socket): ConnectionOrigin {
    const origin = originOf(socket);
    return origin.localAddress === this.#options.siteAddress() ? { ...origin, isAtSiteAddress: true } : origin;
  }

  #enter(socket: Socket): void {
    const { agents, isForIngresses, mayPassThrough, asksAnybody, trustFor } = this.#options;
    const origin = this.#originOf(socket);
    if (!this.#admit(socket, origin)) return;
    socket.setKeepAlive(TCP_KEEPALIVE);
    const wanted = {
      origin,
      agents: agents.isAgent(origin.address) && isForIngresses(origin.listenPort) ? agents : undefined,
      isBalancer: this.#isBalancer,
      serverName: this.isSecure && (mayPassThrough(origin.listenPort) || asksAnybody()),
    };
    if (wanted.agents === undefined && !this.#isBalancer(origin.address) && !wanted.serverName) {
      this.#goOn(socket, origin);
      return;
    }
    socket.on('error', () => socket.destroy());
    readConnectionPreface(socket, wanted, ({ origin: proxied, serverName, bytes }) => {
      if (proxied.address !== origin.address && !this.#admit(socket, proxied)) return;
      const isKnown = serverName !== undefined;
      if (isKnown && this.#options.passThrough(socket, bytes, { ...proxied, isSecure: true, serverName })) return;
      if (proxied !== origin && this.isSecure) {
        const key = keyOf(socket);
        this.#proxied.set(key, proxied);
        socket.once('close', () => this.#proxied.delete(key));
      }
      const trust = isKnown ? trustFor(origin.listenPort, serverName.toLowerCase()) : undefined;
      if (trust !== undefined) {
        const key = keyOf(socket);
        this.#asked.set(key, trust);
        socket.once('close', () => this.#asked.delete(key));
      }
      this.#goOn(socket, proxied, bytes, trust !== undefined);
    });
  }

  readonly #isBalancer = (address: string): boolean => {
    const { balancers } = this.#options;
    return balancers.rules.length > 0 && balancers.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');
  };

  /** Counts a connection against its client's quota until it closes. Closes it and returns false if the quota is used up. */
  #admit(socket: Socket, origin: ConnectionOrigin): boolean {
    const { quotas, noteRefusal } = this.#options;
    if (quotas.enter(origin.address)) {
      socket.once('close', () => quotas.leave(origin.address));
      return true;
    }
    noteRefusal(origin, { status: 429, why: TOO_MANY_CONNECTIONS });
    socket.destroy();
    return false;
  }

  #goOn(socket: Socket, origin: ConnectionOrigin, bytes?: Buffer, isAsked = false): void {
    if (!this.isSecure) {
      const { mayPassThrough, passThrough, welcome } = this.#options;
      if (!mayPassThrough(origin.listenPort) || !passThrough(socket, bytes ?? EMPTY, origin))
        welcome(socket, origin, bytes);
      return;
    }
    if (bytes !== undefined && bytes.length > 0) socket.unshift(bytes);
    if (isAsked && this.#asking === undefined) {
      this.#asking = this.#createSecured(true);
      this.refresh();
    }
    const server = isAsked ? this.#asking : this.#secured();
    server?.emit('connection', socket);
  }

  #secured(): SecureServer {
    return (this.#secure ??= this.#createSecured(false));
  }

  #createSecured(isAsking: boolean): SecureServer {
    const { certificateFor, welcome, trustFor, askingContext } = this.#options;
    const contextFor = (name: string): SecureContext | undefined => {
      const ready = certificateFor(this.port, name);
      const trust = isAsking ? trustFor(this.port, name) : undefined;
      return ready === undefined || trust === undefined ? ready?.context : askingContext(ready, trust);
    };
    const secure = createSecureServer({
      ...this.#contextOptions(isAsking),
      // The client certificate is evaluated for each request.
      ...(isAsking ? { requestCert: true, rejectUnauthorized: false } : {}),
      ALPNProtocols: ALPN_PROTOCOLS,
      handshakeTimeout: TLS_HANDSHAKE_MS_MAX,
      allowHalfOpen: true,
      SNICallback: (name, done) => done(null, contextFor(name.toLowerCase())),
    });
    secure.on('secureConnection', (socket: TLSSocket & { servername?: string | false }) => {
      const port = socket.localPort ?? 0;
      const name = socket.servername;
      const origin = this.#proxied.get(keyOf(socket)) ?? this.#originOf(socket);
      const serverName = typeof name === 'string' && name !== '' ? { serverName: name.toLowerCase() } : {};
      const trust = this.#asked.get(keyOf(socket));
      const client = trust && { client: readClientCertificate(socket, trust) };
      // If the routing table changed during the handshake, it is unknown which CAs the client certificate was verified
      // against.
      const isOutdated = isAsking && trust !== trustFor(port, serverName.serverName ?? '');
      if (isOutdated || (trust?.isRequired === true && client?.client.verdict !== 'SUCCESS')) socket.destroy();
      else welcome(socket, { ...origin, isSecure: true, ...serverName, ...client });
    });
    secure.on('tlsClientError', (_, socket) => socket.destroy());
    return secure;
  }
}

const keyOf = ({ remoteAddress, remotePort, localPort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localPort}`;

function originOf(socket: Partial<Pick<Socket, 'remoteAddress' | 'localAddress' | 'localPort'>>): ConnectionOrigin {
  const { remoteAddress = '', localAddress = '', localPort: port = 0 } = socket;
  return { address: remoteAddress.replace(/^::ffff:/, ''), port, listenPort: port, localAddress, isSecure: false };
}

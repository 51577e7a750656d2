/**
 * One port at which clients connect. First the PROXY header of a load balancer is read, if there is one. Then TLS is decrypted, or the
 * connection is forwarded unopened if a listener asks for that.
 */
import { constants } from 'node:crypto';
import { type BlockList, createServer, isIPv6, type Server, type Socket } from 'node:net';
import {
  createServer as createSecureServer,
  type SecureContext,
  type Server as SecureServer,
  type TLSSocket,
} from 'node:tls';
import type { ClientTrust } from '#src/network/ingress/route.ts';
import type { Origin } from './downstream.ts';
import type { Endpoint } from './balance.ts';
import type { Ready } from './certificates.ts';
import { knownClient } from './client-certificates.ts';
import { readOpening } from './connection-preface.ts';

const CONNECTIONS_MAX = 20_000;
const HANDSHAKE_MS_MAX = 10_000;
const EMPTY = Buffer.alloc(0);

export interface DoorOptions {
  isSecure: boolean;
  /** Addresses of load balancers that may begin a connection with a PROXY header. */
  balancers: BlockList;
  certificateFor: (door: number, name: string) => Ready | undefined;
  /** Whether any host has its clients asked for a certificate. Then the server name must be known before the handshake. */
  asksAnybody: () => boolean;
  /** What the clients of a host are asked for. */
  trustFor: (door: number, name: string) => ClientTrust | undefined;
  askingContext: (ready: Ready, trust: ClientTrust) => SecureContext;
  /**
   * Whether a listener of this port forwards what it does not read. With TLS, the client's first message is read to choose the listener.
   */
  mayPassThrough: (door: number) => boolean;
  /** Chooses a Pod for a client at a port of UDP. */
  podFor: (door: number) => Endpoint | undefined;
  /** Returns whether it has taken the connection. */
  passThrough: (socket: Socket, bytes: Buffer, origin: Origin) => boolean;
  /** `bytes` were read from the connection already. */
  welcome: (socket: Socket, origin: Origin, bytes?: Buffer) => void;
}

export class Door {
  readonly server: Server;
  readonly isSecure: boolean;
  readonly #options: DoorOptions;
  #secure: SecureServer | undefined;
  /** For hosts whose clients are asked for a certificate: a server asks all of its clients, or none. */
  #asking: SecureServer | undefined;
  #shown: Ready | undefined;
  /** The origins that load balancers named, until the TLS handshake of each client is over. */
  readonly #proxied = new Map<string, Origin>();
  /** What clients were asked for whose handshake is under way. */
  readonly #asked = new Map<string, ClientTrust>();

  constructor(options: DoorOptions) {
    this.#options = options;
    this.isSecure = options.isSecure;
    this.server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => this.#enter(socket));
    this.server.maxConnections = CONNECTIONS_MAX;
  }

  get port(): number {
    const address = this.server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Call this when the table has changed or the port has been opened. */
  refresh(): void {
    if (!this.isSecure) return;
    const plain = this.#options.certificateFor(this.port, '');
    if (plain !== undefined && plain !== this.#shown) this.#show(this.#secured(), plain);
    this.#shown = plain;
    if (this.#asking !== undefined && plain !== undefined) this.#show(this.#asking, plain);
  }

  /** Sets the certificate for clients that name no host. */
  #show(server: SecureServer, { certificatePem, keyPem }: Ready): void {
    const trust = server === this.#asking ? this.#options.trustFor(this.port, '') : undefined;
    const ca = trust === undefined ? {} : { ca: trust.authoritiesPem };
    server.setSecureContext({ cert: certificatePem, key: keyPem, minVersion: 'TLSv1.2', ...ca });
  }

  #enter(socket: Socket): void {
    const { balancers, mayPassThrough, asksAnybody, trustFor } = this.#options;
    const origin: Origin = {
      address: (socket.remoteAddress ?? '').replace(/^::ffff:/, ''),
      port: socket.localPort ?? 0,
      door: socket.localPort ?? 0,
      localAddress: socket.localAddress ?? '',
      isSecure: false,
    };
    const wanted = {
      proxied: balancers.rules.length > 0 && balancers.check(origin.address, isIPv6(origin.address) ? 'ipv6' : 'ipv4'),
      serverName: this.isSecure && (mayPassThrough(origin.door) || asksAnybody()),
    };
    if (!wanted.proxied && !wanted.serverName) {
      this.#goOn(socket, origin);
      return;
    }
    socket.on('error', () => socket.destroy());
    readOpening(socket, wanted, ({ client, serverName, bytes }) => {
      const proxied: Origin = { ...origin, ...client };
      const isKnown = serverName !== undefined;
      if (isKnown && this.#options.passThrough(socket, bytes, { ...proxied, isSecure: true, serverName })) return;
      if (client !== undefined && this.isSecure) {
        const key = keyOf(socket);
        this.#proxied.set(key, proxied);
        socket.once('close', () => this.#proxied.delete(key));
      }
      const trust = isKnown ? trustFor(origin.door, serverName.toLowerCase()) : undefined;
      if (trust !== undefined) {
        const key = keyOf(socket);
        this.#asked.set(key, trust);
        socket.once('close', () => this.#asked.delete(key));
      }
      this.#goOn(socket, proxied, bytes, trust !== undefined);
    });
  }

  #goOn(socket: Socket, origin: Origin, bytes?: Buffer, isAsked = false): void {
    if (!this.isSecure) {
      const { mayPassThrough, passThrough, welcome } = this.#options;
      if (!mayPassThrough(origin.door) || !passThrough(socket, bytes ?? EMPTY, origin)) welcome(socket, origin, bytes);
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
      // Whether a certificate is good enough is decided for each request. A session may not be resumed: with TLS 1.3 a client could take one
      // from a host that trusts its certificate to another one that does not.
      ...(isAsking ? { requestCert: true, rejectUnauthorized: false, secureOptions: constants.SSL_OP_NO_TICKET } : {}),
      ALPNProtocols: ['h2', 'http/1.1'],
      minVersion: 'TLSv1.2',
      handshakeTimeout: HANDSHAKE_MS_MAX,
      allowHalfOpen: true,
      SNICallback: (name, done) => done(null, contextFor(name.toLowerCase())),
    });
    secure.on('secureConnection', (socket: TLSSocket & { servername?: string | false }) => {
      const address = (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
      const port = socket.localPort ?? 0;
      const name = socket.servername;
      const origin = this.#proxied.get(keyOf(socket)) ?? {
        address,
        port,
        door: port,
        localAddress: socket.localAddress ?? '',
      };
      const serverName = typeof name === 'string' && name !== '' ? { serverName: name.toLowerCase() } : {};
      const trust = this.#asked.get(keyOf(socket));
      const client = trust && { client: knownClient(socket, trust) };
      // The table may have changed during the handshake: then it is not known by which authorities the client was checked.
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

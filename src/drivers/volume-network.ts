/** Implements the VolumeNetwork port with mutual TLS between nodes, and with Unix sockets. */
import { chmod, rm } from 'node:fs/promises';
import { createServer as createLocalServer, type Socket } from 'node:net';
import { connect, createServer, type ConnectionOptions, type TLSSocket } from 'node:tls';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { VolumeConnection, VolumeNetwork, VolumePeerAddress } from '#src/base/ports/volume-network.ts';
import { shortenSocketPath } from './plugins/socket-path.ts';
import { requestVolumeContent, serveVolumeContentRequest } from './volume-content-stream.ts';
import { isPeerSignedBy } from './crypto/peer-certificate.ts';

const CONNECT_MS = 5000;
/**
 * The idle timeout of a socket, because a dead machine does not close its connections. The writer notices the failure
 * sooner; this only frees the socket.
 */
const SILENT_MS = 30_000;

/** The TLS protocol name of a connection that carries one content request instead of messages. */
const PIECES = 'kontiki-pieces';

/**
 * The certificate organizations of nodes. Certificates of other organizations belong to clients (src/cluster/pki.ts).
 */
const AGENTS = 'kontiki:agents';
const NODES: ReadonlySet<unknown> = new Set(['kontiki:nodes', AGENTS]);

/** The environment variable with the only address at which the volume process listens. A local cluster sets it. */
export const VOLUME_LISTEN_HOST_ENV = 'KONTIKI_VOLUMES_HOST';

/** Creates the real VolumeNetwork. `protocol` is the ALPN name of the message format. */
export function createVolumeNetwork(protocol: string): VolumeNetwork {
  return {
    async listen(certificates, port, listener) {
      const sockets = new Set<TLSSocket>();
      const accept = (socket: TLSSocket): void => {
        const { subject } = socket.getPeerCertificate();
        const node = nodeIn(subject);
        socket.on('error', () => undefined);
        if (node === undefined) {
          socket.destroy();
          return;
        }
        sockets.add(socket);
        socket.on('close', () => sockets.delete(socket));
        const caller = { node, isAgent: String(subject.O) === AGENTS };
        if (socket.alpnProtocol === PIECES) void serveVolumeContentRequest(socket, listener.contentHandlerFor(caller));
        else listener.linked(caller, linkOf(socket), socket.alpnProtocol === protocol);
      };
      const options = { ...certificates, requestCert: true, rejectUnauthorized: true, minVersion: 'TLSv1.3' } as const;
      const server = createServer({ ...options, ALPNProtocols: [protocol, PIECES] }, accept);
      const host = process.env[VOLUME_LISTEN_HOST_ENV];
      await new Promise<void>((resolve, reject) => server.once('error', reject).listen(port, host, resolve));
      return {
        port: (server.address() as { port: number }).port,
        get connections() {
          return sockets.size;
        },
        renew(renewed) {
          server.setSecureContext({ ...renewed, minVersion: options.minVersion });
          for (const socket of sockets) if (!isPeerSignedBy(socket, renewed.ca)) socket.destroy();
        },
        close() {
          server.close();
          for (const socket of sockets) socket.destroy();
        },
      };
    },

    connect(to, opened) {
      const socket = connect({ ...optionsFor(to), ALPNProtocols: [protocol] });
      const late = setTimeout(() => socket.destroy(), CONNECT_MS);
      socket.on('close', () => clearTimeout(late));
      socket.on('secureConnect', () => {
        clearTimeout(late);
        opened(socket.alpnProtocol === protocol);
      });
      return linkOf(socket);
    },

    async *askContent(to, asked) {
      return yield* requestVolumeContent(await dial(to), asked);
    },

    listenLocally: (path, accept) => listenAt(path, (socket) => accept(new SocketConnection(socket))),
    answerLocally: (path, answerer) => listenAt(path, (socket) => void serveVolumeContentRequest(socket, answerer())),
  };
}

class SocketConnection implements VolumeConnection {
  readonly #socket: Socket;

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('error', () => undefined); // A `close` event follows every error.
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  write(parts: readonly Uint8Array[]): void {
    const socket = this.#socket;
    if (socket.destroyed) return;
    if (parts.length === 1) {
      socket.write(parts[0]!);
      return;
    }
    socket.cork();
    for (const part of parts) socket.write(part);
    socket.uncork();
  }

  close(): void {
    this.#socket.destroy();
  }

  onData(take: (chunk: Buffer) => 'copied' | void): void {
    this.#socket.on('data', (chunk: Buffer) => {
      // A small chunk may be a slice of Node's shared pool.
      if (take(chunk) === 'copied' && chunk.length === chunk.buffer.byteLength) freeBuffer(chunk);
    });
  }

  onClose(handle: () => void): void {
    this.#socket.on('close', handle);
  }
}

function linkOf(socket: TLSSocket): VolumeConnection {
  socket.setNoDelay(true);
  socket.setTimeout(SILENT_MS, () => socket.destroy());
  return new SocketConnection(socket);
}

async function listenAt(path: string, accept: (socket: Socket) => void): Promise<() => void> {
  await rm(path, { force: true });
  const address = await shortenSocketPath(path);
  const server = createLocalServer(accept);
  await new Promise<void>((resolve, reject) => server.once('error', reject).listen(address, resolve));
  await chmod(path, 0o600);
  return () => void server.close();
}

/** Opens a connection for one content request. @throws VOLUME_LINK. */
async function dial(to: VolumePeerAddress): Promise<TLSSocket> {
  const socket = connect({ ...optionsFor(to), ALPNProtocols: [PIECES], timeout: CONNECT_MS });
  try {
    await new Promise<void>((resolve, reject) => {
      socket.once('secureConnect', resolve).once('error', reject);
      socket.once('timeout', () => reject(new Error(`${to.address} does not answer`)));
    });
    if (socket.alpnProtocol !== PIECES) throw new Error('it runs an older release');
  } catch (error) {
    socket.destroy();
    const message = `${to.node} cannot be asked for the content of volumes: ${errorMessageOf(error)}`;
    throw new KontikiError('VOLUME_LINK', message, 'later');
  }
  socket.setTimeout(0);
  return socket;
}

function optionsFor({ node, address, certificates }: VolumePeerAddress): ConnectionOptions {
  const at = address.lastIndexOf(':');
  return {
    ...certificates,
    host: address.slice(0, at).replace(/^\[(.*)\]$/, '$1'),
    port: Number(address.slice(at + 1)),
    minVersion: 'TLSv1.3',
    checkServerIdentity: (_, { subject }) =>
      nodeIn(subject) === node
        ? undefined
        : new KontikiError('VOLUME_PEER', `${address} is node '${String(subject.CN)}', not '${node}'`, 'later'),
  };
}

/**
 * The name of the node with this certificate; undefined if it is not a node certificate. A node that has rejoined is
 * named NAME.2 in its certificate.
 */
function nodeIn(subject: { O?: unknown; CN?: unknown } | undefined): string | undefined {
  return NODES.has(subject?.O) ? String(subject?.CN).split('.', 1)[0] : undefined;
}

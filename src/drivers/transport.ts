/**
 * Implements the Transport port with ws over TLS 1.3 and mutual certificate authentication.
 * WebSocket masking is disabled with an all-zero mask. It protects proxies from browsers, neither of which is on an
 * authenticated link, and it would double the CPU cost of large frames.
 */
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import {
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
  type SecureContextOptions,
  type TLSSocket,
  type TlsOptions,
} from 'node:tls';
import { WebSocket, WebSocketServer, type RawData } from 'ws';
import type {
  LinkKind,
  LinkListener,
  LinkPeer,
  LinkTlsCredentials,
  SharedPortServers,
  Transport,
  TransportLink,
} from '#src/base/ports/transport.ts';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { concatIntoPooledBuffer } from './system/buffers.ts';

const HANDSHAKE_TIMEOUT_MS = 5000;
const LINKS_MAX = 2048;
const DRAIN_ABOVE_BYTES = 1024 * 1024;
/** The interval at which a full buffer is checked; ws has no drain event. */
const DRAIN_POLL_MS = 5;
/** The maximum number of frames that are buffered before a handler is set. */
const WAITING_FRAMES_MAX = 1024;
/** Frames up to this size are sent in one write together with their header. */
const ONE_PIECE_BYTES_MAX = 32 * 1024;
const PATHS: Record<LinkKind, string> = { peer: '/wire/peer', bulk: '/wire/bulk' };
const SIDE_PATH = '/wire/side';

export function createTransport(): Transport {
  return { listen, connect };
}

function peerOf(socket: TLSSocket): LinkPeer {
  const certificate = socket.getPeerCertificate() as Partial<PeerCertificate>;
  const subject = certificate.subject as { CN?: string; O?: string | string[] } | undefined;
  const { fingerprint256 } = certificate;
  const organizations = subject?.O === undefined ? [] : Array.isArray(subject.O) ? subject.O : [subject.O];
  return {
    commonName: subject?.CN ?? '',
    organizations,
    fingerprint: (fingerprint256 ?? '').replaceAll(':', '').toLowerCase(),
    address: `${socket.remoteAddress ?? ''}:${socket.remotePort ?? 0}`,
  };
}

function bytesOf(data: RawData): Uint8Array {
  if (Array.isArray(data)) return Buffer.concat(data);
  return data instanceof ArrayBuffer ? new Uint8Array(data) : data;
}

/**
 * Builds a complete binary WebSocket frame (RFC 6455 §5.2) in one buffer. `ws` writes the header and the payload
 * separately, which roughly doubles the cost in the streams and TLS below. Reading still goes through `ws`: bypassing
 * it saves 2 µs per small frame, which does not show in any GET or write.
 */
function framed(payload: Uint8Array, side: 'client' | 'server'): Buffer {
  const isLong = payload.length > 125;
  const mask = side === 'client' ? 4 : 0;
  const start = 2 + (isLong ? 2 : 0) + mask;
  const frame = Buffer.allocUnsafe(start + payload.length);
  frame[0] = 0x82;
  frame[1] = (mask > 0 ? 0x80 : 0) | (isLong ? 126 : payload.length);
  if (isLong) frame.writeUInt16BE(payload.length, 2);
  // An all-zero mask leaves the payload unchanged; see the file header.
  if (mask > 0) frame.fill(0, start - mask, start);
  frame.set(payload, start);
  return frame;
}

function linkOf(socket: WebSocket, peer: LinkPeer, stream: TLSSocket, side: 'client' | 'server'): TransportLink {
  let handleFrame: ((frame: Uint8Array) => void) | undefined;
  let handleClose: ((reason: string) => void) | undefined;
  let handleDrain: (() => void) | undefined;
  let waiting: Uint8Array[] = [];
  let closedWith: string | undefined;
  let failure = '';
  let polling: NodeJS.Timeout | undefined;

  socket.on('message', (data, isBinary) => {
    if (!isBinary) {
      socket.close(1003, 'frames are binary');
      return;
    }
    const frame = bytesOf(data);
    if (handleFrame) handleFrame(frame);
    else if (waiting.length < WAITING_FRAMES_MAX) waiting.push(frame);
    else socket.close(1008, 'too many frames before the handshake');
  });
  socket.on('error', (error) => (failure = error.message));
  socket.on('close', (code, reason) => {
    clearInterval(polling);
    closedWith =
      reason.length > 0
        ? reason.toString()
        : failure || (code === 1006 ? 'the connection broke' : `closed with code ${code}`);
    handleClose?.(closedWith);
  });

  function watchDrain(): void {
    polling ??= setInterval(() => {
      if (socket.bufferedAmount > 0) return;
      clearInterval(polling);
      polling = undefined;
      handleDrain?.();
    }, DRAIN_POLL_MS);
  }

  return {
    peer,
    send(frame) {
      if (socket.readyState !== WebSocket.OPEN) return;
      // Writing directly to the stream is safe: our frames are neither compressed nor fragmented, so this frame cannot
      // land inside one that `ws` is writing.
      if (frame.length <= ONE_PIECE_BYTES_MAX) stream.write(framed(frame, side));
      else {
        const { chunk, release } = concatIntoPooledBuffer([frame]);
        socket.send(chunk, { binary: true }, release);
      }
      if (socket.bufferedAmount > DRAIN_ABOVE_BYTES) watchDrain();
    },
    bufferedBytes: () => socket.bufferedAmount,
    onFrame(handle) {
      handleFrame = handle;
      const early = waiting;
      waiting = [];
      for (const frame of early) handle(frame);
    },
    onClose(handle) {
      handleClose = handle;
      if (closedWith !== undefined) handle(closedWith);
    },
    onDrain(handle) {
      handleDrain = handle;
    },
    close(reason) {
      // A close frame holds at most 123 bytes of reason (RFC 6455 §5.5).
      if (socket.readyState === WebSocket.OPEN) socket.close(1000, reason.slice(0, 120));
      else socket.terminate();
    },
  };
}

const secureOptions = ({ certificatePem, privateKeyPem, authorityPem }: LinkTlsCredentials): SecureContextOptions => ({
  cert: certificatePem,
  key: privateKeyPem,
  ca: authorityPem,
  minVersion: 'TLSv1.3',
});

/**
 * The cached TLS context for dialling. Parsing the certificates and key takes longer than a refused connection, and a
 * node dials a peer that is down every second.
 */
let dialing: { text: string; context: SecureContext } | undefined;

function dialContextOf(identity: LinkTlsCredentials): SecureContext {
  const text = identity.certificatePem + identity.privateKeyPem + identity.authorityPem;
  if (dialing?.text !== text) dialing = { text, context: createSecureContext(secureOptions(identity)) };
  return dialing.context;
}

const isOfGuests = ({ suffix }: SharedPortServers, serverName: string): boolean => serverName.endsWith(suffix);

function contextOf(sharedPortServers: SharedPortServers): NonNullable<TlsOptions['SNICallback']> {
  return (serverName, done) => {
    if (!isOfGuests(sharedPortServers, serverName)) {
      done(null);
      return;
    }
    sharedPortServers.identityFor(serverName).then(
      (identity) => {
        if (identity === undefined) done(new Error(`there is no server ${serverName}`));
        else done(null, createSecureContext(secureOptions(identity)));
      },
      (error: unknown) => done(error instanceof Error ? error : new Error(errorMessageOf(error))),
    );
  };
}

async function listen(options: Parameters<Transport['listen']>[0]): Promise<LinkListener> {
  const { sharedPortServers } = options;
  const server: Server = createServer({
    ...secureOptions(options.identity),
    ...(sharedPortServers === undefined ? {} : { SNICallback: contextOf(sharedPortServers) }),
    requestCert: true,
    rejectUnauthorized: true,
    handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
  });
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  server.on('request', (_request, response) => response.writeHead(426, { Connection: 'close' }).end());
  const sockets = new WebSocketServer({ noServer: true, perMessageDeflate: false, maxPayload: options.frameBytesMax });
  server.on('upgrade', (request, socket, head) => {
    const kind = (Object.keys(PATHS) as LinkKind[]).find((name) => PATHS[name] === request.url);
    const acceptSide = request.url === SIDE_PATH ? options.acceptSide : undefined;
    if ((kind ?? acceptSide) === undefined || sockets.clients.size >= LINKS_MAX) {
      socket.destroy();
      return;
    }
    const tls = request.socket as TLSSocket;
    // Resumed TLS sessions are rejected, because they reuse a certificate verification result that may come from
    // another server.
    if (tls.isSessionReused()) {
      socket.destroy();
      return;
    }
    tls.setNoDelay(true);
    sockets.handleUpgrade(request, socket, head, (webSocket) => {
      sockets.clients.add(webSocket);
      webSocket.on('close', () => sockets.clients.delete(webSocket));
      const link = linkOf(webSocket, peerOf(tls), tls, 'server');
      const serverName = tls.servername || '';
      if (sharedPortServers !== undefined && isOfGuests(sharedPortServers, serverName)) {
        // Another authority has vouched for a guest's name.
        if (kind === undefined) link.close('side links are for servers');
        else sharedPortServers.accept(link, kind, serverName);
      } else if (kind === undefined) acceptSide?.(link);
      else options.accept(link, kind);
    });
  });
  await new Promise<void>((resolve, reject) => {
    server.once('error', (error: NodeJS.ErrnoException) => {
      const where = `${options.host}:${options.port}`;
      reject(
        error.code === 'EADDRINUSE'
          ? new KontikiError(
              'NETWORK_ADDRESS_IN_USE',
              `peer address ${where} is in use by another process; stop it, or change peer.port`,
              'never',
              error,
            )
          : new KontikiError(
              'NETWORK_LISTEN',
              `cannot listen on peer address ${where}: ${error.message}`,
              'never',
              error,
            ),
      );
    });
    server.listen({ host: options.host, port: options.port, exclusive: true }, () => resolve());
  });
  return {
    port: (server.address() as AddressInfo).port,
    renew: (identity) => server.setSecureContext(secureOptions(identity)),
    async close() {
      for (const socket of sockets.clients) socket.terminate();
      server.closeAllConnections();
      await new Promise<void>((resolve) => void server.close(() => resolve()));
    },
  };
}

function connectError(address: string, error: NodeJS.ErrnoException): KontikiError {
  const code = error.code ?? '';
  if (code === 'ETIMEDOUT' || error.message.includes('timed out'))
    return new KontikiError('NETWORK_TIMEOUT', `${address} did not answer in time`, 'later', error);
  if (code.includes('CERT') || code.includes('SSL') || code.includes('TLS') || code.includes('VERIFY')) {
    const advice = /not yet valid|expired/.test(error.message) ? '; check the clocks of both machines' : '';
    return new KontikiError(
      'NETWORK_CERTIFICATE',
      `${address} and this node do not trust each other's certificates (${errorMessageOf(error)})${advice}`,
      'later',
      error,
    );
  }
  return new KontikiError('NETWORK_UNREACHABLE', `${address}: ${errorMessageOf(error)}`, 'later', error);
}

function connect(options: Parameters<Transport['connect']>[0]): Promise<TransportLink> {
  const { identity, address } = options;
  return new Promise((resolve, reject) => {
    // `ws` passes these options on to `tls.connect`, although its types do not list them all.
    const tlsOptions = { secureContext: dialContextOf(identity), minVersion: 'TLSv1.3' } as const;
    const socket = new WebSocket(`wss://${address}${options.isSide ? SIDE_PATH : PATHS[options.kind]}`, {
      ...tlsOptions,
      ...(options.serverName === undefined ? {} : { servername: options.serverName }),
      // Node names are not host names, so the common name is compared below instead.
      checkServerIdentity: (() => undefined) as unknown as () => boolean,
      handshakeTimeout: options.timeoutMs,
      perMessageDeflate: false,
      maxPayload: options.frameBytesMax,
      generateMask: () => undefined,
    });
    let tls: TLSSocket | undefined;
    socket.on('upgrade', (response) => {
      tls = response.socket as TLSSocket;
      tls.setNoDelay(true);
    });
    const failed = (error: Error): void => reject(connectError(address, error));
    socket.once('error', failed);
    socket.once('open', () => {
      socket.off('error', failed);
      assert(tls !== undefined, 'a WebSocket is open that was never upgraded');
      const peer = peerOf(tls);
      if (options.expectedCommonName !== undefined && peer.commonName !== options.expectedCommonName) {
        socket.on('error', () => undefined); // Errors are ignored, because the socket is being closed for having the wrong name.
        socket.terminate();
        reject(
          new KontikiError(
            'NETWORK_CERTIFICATE',
            `${address} is node '${peer.commonName}', not '${options.expectedCommonName}'`,
            'later',
          ),
        );
        return;
      }
      resolve(linkOf(socket, peer, tls, 'client'));
    });
  });
}

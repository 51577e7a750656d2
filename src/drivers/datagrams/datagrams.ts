/** The Datagrams port over the operating system's sockets. */
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { connect, createServer, isIPv6, type Server, type Socket } from 'node:net';
import type { Datagrams, DatagramServer } from '#src/base/ports/datagrams.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { serveUdpBursts, type UdpPacketServer, type UdpPacketServerOptions } from './udp-bursts.ts';

const TCP_CONNECTIONS_MAX = 256;
const TCP_IDLE_MS = 10_000;
/** The maximum number of unanswered queries on one TCP connection. Reading resumes when some have been answered. */
const TCP_PENDING_MAX = 64;
/**
 * The maximum number of unsent response bytes for one TCP connection. Above it, the client is considered not to be
 * reading.
 */
const TCP_UNREAD_BYTES_MAX = 1024 * 1024;
/** The requested size of the UDP receive buffer, which absorbs bursts of queries. The kernel may grant less. */
const RECEIVE_BYTES = 1024 * 1024;
const PORT_ATTEMPTS_MAX = 10;

type Serve = Parameters<Datagrams['serve']>[0];
type Ask = Parameters<Datagrams['ask']>[0];

export function createSocketDatagrams(): Datagrams {
  return { serve, ask: sendQuery };
}

function listenError(error: NodeJS.ErrnoException, host: string, port: number): KontikiError {
  const where = `${isIPv6(host) ? `[${host}]` : host}:${port}`;
  if (error.code === 'EADDRINUSE')
    return new KontikiError('DATAGRAM_ADDRESS_IN_USE', `${where} is in use by another program`, 'later', error);
  if (error.code === 'EACCES')
    return new KontikiError('DATAGRAM_PERMISSION', `listening on ${where} needs privileges`, 'never', error);
  return new KontikiError('DATAGRAM_ADDRESS', `cannot listen on ${where}: ${error.message}`, 'later', error);
}

/**
 * A synchronous `lookup`, since all hosts are already IP addresses. With the default lookup, each packet would wait for
 * an event-loop turn.
 */
const lookup = (
  host: string,
  _options: unknown,
  callback: (error: null, address: string, family: number) => void,
): void => callback(null, host, host.includes(':') ? 6 : 4);

function udpSocket(host: string, reusePort: boolean): UdpSocket {
  return createSocket({ type: isIPv6(host) ? 'udp6' : 'udp4', reusePort, lookup: lookup as never });
}

/** Serves UDP with Node's own sockets, which every machine has. */
async function servePackets({
  host,
  isShared,
  receiveBytes,
  handle,
  ...options
}: UdpPacketServerOptions): Promise<UdpPacketServer> {
  const udp = udpSocket(host, isShared);
  const port = await new Promise<number>((resolve, reject) => {
    udp.once('error', (error) => reject(listenError(error, host, options.port)));
    udp.bind({ address: host, port: options.port, exclusive: true }, () => resolve(udp.address().port));
  }).catch((error: unknown) => {
    udp.close();
    throw error;
  });
  // An unreachable client is reported as a socket error.
  udp.removeAllListeners('error').on('error', () => undefined);
  try {
    udp.setRecvBufferSize(receiveBytes);
  } catch {
    // The kernel keeps its default buffer size.
  }
  udp.on('message', (message, { address, port: from }) => {
    handle(message, { address, transport: 'udp' }, (reply) => {
      try {
        // The response is sent without a callback, which would cost an extra event-loop turn for each packet.
        udp.send(Uint8Array.from(reply), from, address);
      } catch {
        // The socket was closed while the query was being resolved.
      }
    });
  });
  return { port, close: () => new Promise((resolve) => void udp.close(() => resolve())) };
}

/** For port 0 the kernel chooses a free UDP port, which may be in use for TCP. Another one is then tried. */
async function serve(options: Serve): Promise<DatagramServer> {
  for (let attempt = 1; ; attempt += 1)
    try {
      return await serveUdpAndTcp(options);
    } catch (error) {
      if (options.port !== 0 || !isKontikiError(error, 'DATAGRAM_ADDRESS_IN_USE') || attempt === PORT_ATTEMPTS_MAX)
        throw error;
    }
}

async function serveUdpAndTcp(options: Serve): Promise<DatagramServer> {
  const { host, shared = false } = options;
  const wanted = { ...options, isShared: shared, receiveBytes: RECEIVE_BYTES };
  const udp = serveUdpBursts(wanted) ?? (await servePackets(wanted));
  const { port } = udp;
  const tcp = createServer({ noDelay: true }, (socket) => serveStream(socket, options));
  tcp.maxConnections = TCP_CONNECTIONS_MAX;
  const sockets = new Set<Socket>();
  tcp.on('connection', (socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
  });
  try {
    await listen(tcp, { host, port, reusePort: shared });
  } catch (error) {
    await udp.close();
    throw error;
  }
  return {
    port,
    async close() {
      for (const socket of sockets) socket.destroy();
      await Promise.all([udp.close(), new Promise<void>((resolve) => void tcp.close(() => resolve()))]);
    },
  };
}

const ignore = (): void => undefined;

function listen(server: Server, where: { host: string; port: number; reusePort: boolean }): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', (error) => reject(listenError(error, where.host, where.port)));
    server.listen({ ...where, exclusive: true }, () => {
      server.removeAllListeners('error').on('error', ignore);
      resolve();
    });
  });
}

function serveStream(socket: Socket, { handle }: Serve): void {
  const address = (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
  let pending = 0;
  let isPaused = false;
  socket.setTimeout(TCP_IDLE_MS, () => socket.destroy());
  socket.on('error', () => socket.destroy());
  const read = messagesOf((message) => {
    pending += 1;
    handle(message, { address, transport: 'tcp' }, (reply) => {
      pending -= 1;
      if (socket.writableLength > TCP_UNREAD_BYTES_MAX) socket.destroy();
      else if (socket.writable) socket.write(framed(reply));
      if (isPaused && pending < TCP_PENDING_MAX) socket.resume();
      isPaused &&= pending >= TCP_PENDING_MAX;
    });
    isPaused = pending >= TCP_PENDING_MAX;
    if (isPaused) socket.pause();
  });
  socket.on('data', read);
}

function framed(message: Uint8Array): Buffer {
  const length = Buffer.alloc(2);
  length.writeUInt16BE(message.length);
  return Buffer.concat([length, message]);
}

/** Splits the chunks of a TCP stream into length-prefixed messages of at most 64 KiB. */
function messagesOf(handle: (message: Buffer) => void): (chunk: Buffer) => void {
  let rest = Buffer.alloc(0);
  return (chunk) => {
    let data = rest.length > 0 ? Buffer.concat([rest, chunk]) : chunk;
    while (data.length >= 2 && data.length >= 2 + data.readUInt16BE(0)) {
      const end = 2 + data.readUInt16BE(0);
      handle(data.subarray(2, end));
      data = data.subarray(end);
    }
    rest = Buffer.from(data);
  };
}

function sendQuery(options: Ask): Promise<Uint8Array> {
  const { host, port } = options.target;
  return new Promise((resolve, reject) => {
    const finished = (error: KontikiError | undefined, reply?: Uint8Array): void => {
      clearTimeout(timer);
      end();
      if (error) reject(error);
      else resolve(reply ?? new Uint8Array());
    };
    const unreachable = (error: Error): void =>
      finished(
        new KontikiError('DATAGRAM_UNREACHABLE', `${host}:${port} cannot be reached: ${error.message}`, 'later', error),
      );
    const take = (reply: Uint8Array): void => {
      if (options.accept(reply)) finished(undefined, reply);
    };
    const end =
      options.transport === 'udp' ? queryOverUdp(options, take, unreachable) : queryOverTcp(options, take, unreachable);
    const timer = setTimeout(
      () =>
        finished(
          new KontikiError('DATAGRAM_TIMEOUT', `${host}:${port} gave no answer in ${options.timeoutMs} ms`, 'later'),
        ),
      options.timeoutMs,
    );
  });
}

type Started = (options: Ask, take: (reply: Uint8Array) => void, failed: (error: Error) => void) => () => void;

/**
 * Sends a query over a connected UDP socket, so that the kernel drops packets from other senders and reports when no
 * server is listening.
 */
const queryOverUdp: Started = ({ target, message }, take, failed) => {
  const socket = udpSocket(target.host, false);
  let isOpen = true;
  // Errors are deferred, because some occur before this function has returned the callback that closes the socket.
  const fail = (error: Error): void => queueMicrotask(() => isOpen && failed(error));
  socket.on('error', fail);
  socket.on('message', (reply) => isOpen && take(reply));
  // If there is no route to the target, the error is passed to this callback and not emitted as an event.
  socket.connect(target.port, target.host, (error?: Error) => {
    if (!isOpen) return;
    if (error) fail(error);
    else socket.send(message);
  });
  return () => {
    if (isOpen) socket.close();
    isOpen = false;
  };
};

const queryOverTcp: Started = ({ target, message }, take, failed) => {
  const socket = connect({ ...target, noDelay: true });
  socket.on('error', failed);
  socket.on('close', () => failed(new Error('the connection was closed')));
  socket.on('data', messagesOf(take));
  socket.write(framed(message));
  return () => {
    socket.removeAllListeners('close').removeAllListeners('error').on('error', ignore);
    socket.destroy();
  };
};

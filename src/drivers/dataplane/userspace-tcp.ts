/**
 * The unprivileged TCP proxy: a listener on the address of a Service, and one connection to an endpoint for each
 * client.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Log } from '#src/base/ports/log.ts';
import type { RemotePodDialer, RemotePodStream, ServiceEndpoint } from '#src/base/ports/dataplane.ts';
import { PROXY_TCP_KEEP_ALIVE } from '../host-ports/host-ports.ts';
import { writeWithBackpressure } from '../system/pipes.ts';
import type { ServiceAddress } from './service-address.ts';

const CONNECTIONS_PER_PORT_MAX = 1024;

export interface TcpListener {
  close(): Promise<void>;
}

export interface ServiceTcpProxyOptions {
  log: Log;
  connectTimeoutMs: number;
  /** Returns the transport that reaches Pods on other machines, or undefined if there is none. */
  remotePodDialer: () => RemotePodDialer | undefined;
}

/** A client for which the proxy is trying endpoints. */
interface Attempt {
  client: Socket;
  endpoints: readonly ServiceEndpoint[];
  start: number;
  failures: string[];
}

/** Starts a TCP listener for a Service address. Rejects with the errors of listen(2). */
export async function listenServiceTcp(
  address: ServiceAddress,
  port: number,
  options: ServiceTcpProxyOptions,
): Promise<TcpListener> {
  const { log, connectTimeoutMs, remotePodDialer } = options;
  const sockets = new Set<Socket>();
  const server = createServer({ ...PROXY_TCP_KEEP_ALIVE, pauseOnConnect: true, allowHalfOpen: true });
  server.maxConnections = CONNECTIONS_PER_PORT_MAX;

  function track(socket: Socket): void {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
  }

  /** Each endpoint that refuses the connection is skipped once; if all refuse, the client is refused too. */
  function attempt(to: Attempt): void {
    const { client, endpoints, start, failures } = to;
    const endpoint = endpoints[(start + failures.length) % Math.max(1, endpoints.length)];
    if (!endpoint || failures.length >= endpoints.length) {
      if (failures.length > 0)
        log.debug('failed to connect to any endpoint of a Service', {
          service: address.service.id,
          failures: failures.join('; '),
        });
      client.resetAndDestroy();
      return;
    }
    const next = (error: Error): void => {
      failures.push(`${endpoint.ip}:${endpoint.port} ${error.message}`);
      attempt(to);
    };
    const dialRemotePod = endpoint.away && remotePodDialer();
    if (endpoint.away && dialRemotePod)
      dialRemotePod(endpoint.away, endpoint.port).then((stream) => {
        address.remember(client.remoteAddress, endpoint);
        joinRemoteStream(client, stream);
      }, next);
    else
      dial(endpoint, connectTimeoutMs, next, (upstream) => {
        upstream.on('error', () => client.destroy());
        if (client.destroyed) return void upstream.destroy();
        track(upstream);
        address.remember(client.remoteAddress, endpoint);
        join(client, upstream);
      });
  }

  server.on('connection', (client) => {
    const endpoints = address.endpoints();
    client.on('error', () => client.destroy());
    track(client);
    const start = address.firstOf(endpoints, client.remoteAddress);
    attempt({ client, endpoints, start, failures: [] });
  });
  await listening(server, address.host, port);
  server.on('error', (error) =>
    log.warn('a TCP listener of the userspace Service proxy failed', {
      address: `${address.host}:${port}`,
      error: error.message,
    }),
  );
  return {
    async close() {
      for (const socket of sockets) socket.destroy();
      await new Promise<void>((resolve) => void server.close(() => resolve()));
    },
  };
}

function listening(server: Server, host: string, port: number): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host, port, exclusive: true }, () => {
      server.off('error', reject);
      resolve();
    });
  });
}

/** Connects to an endpoint, then calls either `refused` or `connected`. */
function dial(
  { ip, port }: ServiceEndpoint,
  timeoutMs: number,
  refused: (error: Error) => void,
  connected: (upstream: Socket) => void,
): void {
  const upstream = connect({ host: ip, port, allowHalfOpen: true });
  const failed = (error: Error): void => {
    upstream.destroy();
    refused(error);
  };
  upstream.setTimeout(timeoutMs, () => {
    // After a pause of this process, timers fire before socket events, so read those first.
    setImmediate(() => {
      if (upstream.connecting) upstream.destroy(new Error(`no answer in ${timeoutMs} ms`));
    });
  });
  upstream.once('error', failed);
  upstream.once('connect', () => {
    upstream.setTimeout(0);
    upstream.off('error', failed);
    connected(upstream);
  });
}

function join(client: Socket, upstream: Socket): void {
  client.on('close', () => upstream.destroy());
  upstream.on('close', () => client.destroySoon());
  client.pipe(upstream);
  upstream.pipe(client);
}

/**
 * Proxies a client whose Pod is on another machine, by continuing its connection as a stream over the links between
 * nodes.
 */
function joinRemoteStream(client: Socket, stream: RemotePodStream): void {
  // The client may have disconnected while the Pod was being dialled, and no further event would report that.
  if (client.destroyed) return stream.cancel('the client has gone');
  client.on('close', () => stream.cancel('the client has gone'));
  void (async () => {
    try {
      for await (const chunk of client.iterator({ destroyOnReturn: false })) await stream.write(chunk as Buffer);
      stream.end();
    } catch {
      client.destroy(); // One of the two sides was cut off.
    }
  })();
  void (async () => {
    try {
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
        await writeWithBackpressure(client, chunk);
      client.end();
      // Register the close handler only after the whole response was read. Earlier, it could cut off the unread part.
      stream.onClose(() => client.destroySoon());
    } catch {
      client.resetAndDestroy(); // The link broke. A reset keeps the client from mistaking a partial response for a complete response.
    }
  })();
}

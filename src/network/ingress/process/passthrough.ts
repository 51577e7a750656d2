/**
 * Forwards connections without parsing their content: TLS that the Pod terminates, TLS that the proxy terminates, and
 * plain TCP. The Pod receives the client's bytes unchanged.
 */
import { connect, type Socket } from 'node:net';
import { type SecureContext, TLSSocket } from 'node:tls';
import type { PortRouter } from '#src/network/ingress/port-routing.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';
import { isAtEntrance } from './access/address-ranges.ts';
import type { ConnectionOrigin } from './downstream.ts';
import type { PodBalancer } from './balance.ts';
import type { ProxyForwardOutcome } from './forward-order.ts';
import { TLS_HANDSHAKE_MS_MAX } from './protocol-options.ts';

const TRIES_MAX = 3;
const CONNECT_MS_MAX = 5000;
const IDLE_MS_MAX = 3_600_000;
const EMPTY = Buffer.alloc(0);

/** A connection that was forwarded, for the access log. */
export interface PassthroughLogEntry extends ProxyForwardOutcome {
  /** The protocol of the connection; TLS if absent. */
  protocol?: 'TCP';
  address: string;
  /** The server name that the client asked for; '' if it named none. */
  serverName: string;
  /** The port that the client used. */
  port: number;
  route: IngressRoute | undefined;
  durationMs: number;
}

export interface PassthroughForwarder {
  /** Takes over the connection if it belongs to a passthrough listener, and returns whether it did. */
  take(
    socket: Socket,
    bytes: Buffer,
    origin: ConnectionOrigin,
    by: { places: PortRouter; balancer: PodBalancer; isForIngresses: boolean },
  ): boolean;
  /** Whether any passthrough connection is open. */
  readonly isBusy: boolean;
}

/** Creates the forwarder for passthrough connections. `note` is called when a connection has closed. */
export function createPassthroughForwarder(
  note: (passed: PassthroughLogEntry) => void,
  contextToOpen: (listenPort: number, name: string) => SecureContext | undefined,
): PassthroughForwarder {
  const open = new Set<Socket>();
  return {
    get isBusy() {
      return open.size > 0;
    },
    take(socket, bytes, origin, { places, balancer, isForIngresses }) {
      const found = places.findClosed(origin, isForIngresses, (entrance) => isAtEntrance(entrance, origin));
      if (found === undefined) return false;
      const { route, listener } = found;
      const { address, serverName = '' } = origin;
      const beganMs = performance.now();
      const done = (outcome: ProxyForwardOutcome): void => {
        open.delete(socket);
        const durationMs = performance.now() - beganMs;
        const at = { address, serverName, port: listener?.publicPort ?? origin.port };
        note({ ...outcome, ...at, route, durationMs, ...(listener?.protocol === 'tcp' ? { protocol: 'TCP' } : {}) });
      };
      open.add(socket);
      if (route !== undefined && listener?.isOpened === true) {
        const opened = openedFrom(socket, bytes, contextToOpen(origin.listenPort, serverName));
        passThrough(opened, EMPTY, { route, balancer, done });
      } else if (route !== undefined) passThrough(socket, bytes, { route, balancer, done });
      else {
        done({ status: 404, pool: '', endpoint: '', bytesIn: 0, bytesOut: 0, why: 'no route is for this name' });
        socket.destroy();
      }
      return true;
    },
  };
}

/** Terminates TLS on the connection. `bytes` are those already read from it. */
function openedFrom(socket: Socket, bytes: Buffer, secureContext: SecureContext | undefined): TLSSocket {
  socket.unshift(bytes);
  const opened = new TLSSocket(socket, {
    isServer: true,
    ...(secureContext === undefined ? {} : { secureContext }),
    // The application protocol is up to the client and the Pod, so the client's first ALPN choice is accepted.
    ALPNCallback: ({ protocols }) => protocols[0],
  });
  const late = setTimeout(() => opened.destroy(), TLS_HANDSHAKE_MS_MAX);
  opened.once('secure', () => clearTimeout(late));
  opened.once('close', () => {
    clearTimeout(late);
    socket.destroy();
  });
  return opened;
}

/**
 * Pipes a client connection to a Pod, or closes it if there is no Pod. `bytes` are those already read from the client.
 * `done` is called once, at the end.
 */
function passThrough(
  client: Socket,
  bytes: Buffer,
  {
    route,
    balancer,
    done,
  }: { route: IngressRoute; balancer: PodBalancer; done: (outcome: ProxyForwardOutcome) => void },
): void {
  const tried: string[] = [];
  const outcome: ProxyForwardOutcome = {
    status: 503,
    pool: '',
    endpoint: '',
    bytesIn: 0,
    bytesOut: 0,
    why: 'no Pod is ready',
  };
  let taker: Socket | undefined;
  client.on('error', () => client.destroy());
  client.once('close', () => {
    done({ ...outcome, bytesIn: taker?.bytesWritten ?? 0, bytesOut: taker?.bytesRead ?? 0 });
  });

  function next(): void {
    const choice = tried.length < TRIES_MAX ? balancer.choose(route, [], tried) : undefined;
    if (choice === undefined || choice === 'broken' || client.destroyed) {
      if (choice === 'broken') Object.assign(outcome, { status: 500, why: 'the route leads nowhere' });
      else if (tried.length > 0) Object.assign(outcome, { status: 502, why: 'no Pod took the connection' });
      client.destroy();
      return;
    }
    const { host, port, name } = choice.endpoint;
    tried.push(name);
    Object.assign(outcome, { pool: choice.pool.name, endpoint: name });
    const pod = connect({ host, port, allowHalfOpen: true, noDelay: true });
    pod.setTimeout(CONNECT_MS_MAX, () => pod.destroy());
    const leave = (): void => void pod.destroy();
    client.once('close', leave);
    pod.on('error', () => pod.destroy());
    pod.once('close', () => {
      client.off('close', leave);
      if (!client.destroyed) balancer.missed(choice.endpoint);
      next();
    });
    pod.once('connect', () => {
      balancer.met(choice.endpoint);
      taker = pod;
      outcome.status = 200;
      delete outcome.why;
      pod.removeAllListeners('close');
      // A slow client still gets what the Pod has sent before it closed the connection.
      pod.once('close', (hadError) => (hadError ? client.destroy() : client.destroySoon()));
      for (const socket of [pod, client]) socket.setTimeout(IDLE_MS_MAX, () => socket.destroy());
      if (bytes.length > 0) pod.write(bytes);
      client.pipe(pod);
      pod.pipe(client);
    });
  }
  next();
}

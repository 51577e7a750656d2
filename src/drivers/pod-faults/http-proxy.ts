/** The proxy that answers, delays or aborts a Pod's HTTP requests, and passes on all else. It runs in interceptor.ts. */
import { once } from 'node:events';
import { createServer as createHttpServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { counted } from '#src/base/counted.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { HttpInterception, PodFaultOutcome } from '#src/base/ports/pod-fault-tools.ts';
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { addressMatchesOf } from './drop-rules.ts';
import type { FaultProxy } from './intercept.ts';
import { closeIdleConnections } from './pod-sockets.ts';

const CONNECTIONS_MAX = 10_000;
const SWEEP_MS = 200;
/** At the end, open requests get this long. It is above the longest delay. */
const DRAIN = { ms: 22_000, pollMs: 20 };

export async function startHttpFaultProxy(fault: HttpInterception): Promise<FaultProxy> {
  const proxy = new HttpFaultProxy(fault);
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => proxy.accept(socket));
  server.maxConnections = CONNECTIONS_MAX;
  await once(server.listen(0), 'listening');
  void proxy.sweepOlderConnections();
  // Connection tracking may be new in this namespace, and would then redirect an older connection in mid-stream.
  const redirect = `tcp dport ${fault.port} tcp flags & (syn | ack) == syn redirect to :${(server.address() as AddressInfo).port}`;
  return {
    rules: (fault.only ? addressMatchesOf('saddr', fault.only) : ['']).map(
      (from) => `iifname != "lo" ${from}${redirect}`,
    ),
    close: () => proxy.close(),
  };
}

class HttpFaultProxy {
  readonly #fault: HttpInterception;
  readonly #http = createHttpServer({ keepAliveTimeout: 0, requireHostHeader: false });
  readonly #sockets = new Set<Socket>();
  readonly #open = new Set<ServerResponse>();
  #count = 0;
  #isOver = false;
  /** What the fault has not reached. */
  readonly #missed: { older?: string | undefined; foreign?: string } = {};

  constructor(fault: HttpInterception) {
    this.#fault = fault;
    this.#http.on('request', (asked, answer) => this.#serve(asked, answer));
    this.#http.on('upgrade', ({ method, url, rawHeaders, socket }: IncomingMessage, _stream, rest: Buffer) => {
      const fields = rawHeaders.map((text, at) => text + (at % 2 === 0 ? ': ' : '\r\n')).join('');
      this.#tunnel(socket, Buffer.concat([Buffer.from(`${method} ${url} HTTP/1.1\r\n${fields}\r\n`, 'latin1'), rest]));
    });
  }

  accept(socket: Socket): void {
    this.#sockets.add(socket);
    const drop = (): void => void socket.destroy();
    socket
      .on('error', drop)
      .on('end', drop)
      .on('close', () => this.#sockets.delete(socket));
    socket.once('data', (first: Buffer) => {
      socket.off('end', drop);
      if (!/^[A-Z]+ (\/|http:)/.test(first.toString('latin1', 0, 32))) return this.#tunnel(socket, first);
      socket.pause().unshift(first);
      this.#http.emit('connection', socket);
      socket.resume();
    });
  }

  /** A client that keeps its connection would otherwise never meet the fault. */
  async sweepOlderConnections(): Promise<void> {
    for (let isClear = false; !isClear && !this.#isOver; await sleep(SWEEP_MS)) {
      // Only a connection to the proxy proves that the rules are in force, and that no further one can bypass it.
      const isDiverted = this.#count > 0 || this.#sockets.size > 0;
      this.#missed.older = await closeIdleConnections(this.#fault.port!, this.#fault.only).then(
        (open) => (open === 0 ? undefined : counted(open, 'older connection')),
        (error: unknown) => `older connections (${errorMessageOf(error)})`,
      );
      isClear = isDiverted && this.#missed.older === undefined;
    }
  }

  async close(): Promise<PodFaultOutcome> {
    this.#isOver = true;
    const missed = Object.values(this.#missed).filter(Boolean).join(' and ');
    const endMs = performance.now() + DRAIN.ms;
    do await sleep(DRAIN.pollMs);
    while (this.#open.size > 0 && performance.now() < endMs);
    return { count: this.#count, ...(missed !== '' && { remark: `did not reach ${missed}` }) };
  }

  #serve(asked: IncomingMessage, answer: ServerResponse): void {
    const { action, method = asked.method, path = '*', share, status, body, byMs, jitterMs } = this.#fault;
    this.#open.add(answer.on('close', () => this.#open.delete(answer)));
    const isMeant = asked.method === method && matchesAnyWildcard([path], asked.url!.split('?')[0]!);
    if (this.#isOver || !isMeant || Math.random() >= share) return this.#forward(asked, answer);
    this.#count += 1;
    if (action === 'http-abort') asked.socket.resetAndDestroy();
    else if (action === 'http-status') answer.writeHead(status).end(body);
    else setTimeout(() => this.#forward(asked, answer), Math.max(0, byMs + jitterMs * (2 * Math.random() - 1)));
  }

  #forward(asked: IncomingMessage, answer: ServerResponse): void {
    const { socket, method, url: path, rawHeaders: headers } = asked;
    if (socket.destroyed) return;
    const createConnection = (): Socket => this.#connectFor(socket);
    const onward = request({ createConnection, method, path, headers }, (got) => {
      if (this.#isOver) got.rawHeaders.push('Connection', 'close');
      answer.writeHead(got.statusCode!, got.statusMessage, got.rawHeaders);
      pipeline(got, answer, () => onward.destroy());
    });
    answer.on('close', () => onward.destroy());
    asked.pipe(onward).on('error', () => answer.headersSent || socket.destroy());
  }

  #tunnel(socket: Socket, first: Buffer): void {
    this.#missed.foreign = 'traffic other than plain HTTP/1';
    const onward = this.#connectFor(socket);
    onward.write(first);
    pipeline(socket, onward, socket, () => onward.destroy());
  }

  #connectFor({ localAddress }: Socket): Socket {
    return connect({ host: localAddress, port: this.#fault.port!, noDelay: true });
  }
}

/**
 * The program of crowd.long.test.ts, which runs it in namespaces of its own: a real proxy process, a Pod, an ordinary
 * visitor, and a bounded crowd of slow, stalled and vanishing clients. It prints a CrowdReport.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectSecurely } from 'node:tls';
import { diffToRoutingTable, emptyKeyedRoutingTable } from '#src/network/ingress/parts.ts';
import { change, startKontiki } from '#test/bench/ingress-contenders.ts';
import { memoryMb } from '#test/bench/load.ts';
import { certificate, HOST, poolOf, portOf, routeOf } from '#test/support/ingress-proxy.ts';

export interface CrowdReport {
  /** The proxy's memory at the end of each minute. */
  memoryMb: number[];
  /** The most descriptors that the proxy had open, and those that it kept after the crowd, beyond its idle number. */
  descriptors: { most: number; left: number };
  /** For each address of the crowd, how many connections it was then allowed. */
  allowed: number[];
  visitor: { served: number; failed: number };
  slowReaders: { whole: number; cut: number };
}

const QUOTA = 100;
const WAVE_MS = 10_000;
/** A client of the crowd never closes before this, which is longer than any deadline of the proxy. */
const LIFE_MS = 180_000;
const SLOW_BYTES = 400_000;
const [directory = '', minutes = ''] = process.argv.slice(2);

const ip = (command: string): void => void execFileSync('ip', command.split(' '));
ip('link set lo up');
for (const name of ['wmem', 'rmem']) writeFileSync(`/proc/sys/net/ipv4/tcp_${name}`, '4096 65536 65536');

const BODY = Buffer.alloc(2_000_000, 'x');
const backend = createServer((request, response) => {
  request.resume().on('end', () => response.end(BODY.subarray(0, Number(request.url?.slice(1)))));
});
backend.on('upgrade', (_, socket: Socket) => {
  socket.on('error', () => undefined).on('end', () => socket.end());
  socket.resume().write('HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n');
});
await once(backend.listen(0, HOST), 'listening');
const proxy = await startKontiki({ directory }, { connectionsPerClient: QUOTA });
const table = {
  certificates: [await certificate('x.example', '')],
  pools: { pods: poolOf([portOf(backend)]) },
  routes: [routeOf('/', 'pods')],
};
await change(proxy, diffToRoutingTable(table, emptyKeyedRoutingTable()));

const asking = (bytes: number, more = ''): string => `GET /${bytes} HTTP/1.1\r\nHost: x\r\n${more}\r\n`;

function dial(localAddress: string, port = proxy.http): Socket {
  const socket = connect({ host: HOST, port, localAddress, allowHalfOpen: true }).on('error', () => undefined);
  setTimeout(() => socket.destroy(), LIFE_MS);
  return socket;
}

function dialHttp2(address: string, initialWindowSize: number) {
  const socket = dial(address, proxy.https);
  const createConnection = () => connectSecurely({ socket, rejectUnauthorized: false, ALPNProtocols: ['h2'] });
  const session = connectHttp2('https://x.example', { createConnection, settings: { initialWindowSize } });
  session.on('error', () => undefined);
  return (headers: Record<string, string>) => session.request(headers).on('error', () => undefined);
}

const report: CrowdReport = {
  memoryMb: [],
  descriptors: { most: 0, left: 0 },
  allowed: [],
  visitor: { served: 0, failed: 0 },
  slowReaders: { whole: 0, cut: 0 },
};

async function readSlowly(address: string): Promise<void> {
  const socket = dial(address);
  socket.write(asking(SLOW_BYTES, 'Connection: close\r\n'));
  let bytes = 0;
  try {
    for await (const part of socket as AsyncIterable<Buffer>) {
      bytes += part.length;
      await sleep(5000);
    }
  } catch {
    // A reset counts as a cut response below.
  }
  report.slowReaders[bytes > SLOW_BYTES ? 'whole' : 'cut'] += 1;
}

let vanished = 0;

/** Opens a WebSocket and then loses its address, as a phone does. */
async function vanish(): Promise<void> {
  vanished += 1;
  const address = `10.9.${vanished >> 8}.${vanished & 255}`;
  ip(`address add ${address}/32 dev lo`);
  const socket = dial(address);
  socket.write(asking(0, 'Connection: upgrade\r\nUpgrade: websocket\r\n'));
  await once(socket, 'data');
  ip(`address del ${address}/32 dev lo`);
}

/** What each address of the crowd does once in a wave. */
const HABITS: ((address: string) => unknown)[] = [
  readSlowly,
  vanish,
  (address) => dial(address).write(asking(BODY.length)),
  (address) => dial(address).write(asking(30_000).repeat(500)),
  (address) => dial(address).write('GET / HTTP/1.1\r\nHo'),
  (address) => dial(address).write('POST /1 HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nhalf'),
  (address) => dial(address, proxy.https),
  (address) => dialHttp2(address, 0)({ ':path': `/${BODY.length}` }),
  (address) => dialHttp2(address, 65_535)({ ':path': '/1' }).resume(),
  (address) => dialHttp2(address, 65_535)({ ':method': 'POST', 'content-length': '5000000' }).resume(),
  // Greedy clients, which go on after their quota is used up.
  (address) => Array.from({ length: 10 }, () => dial(address).write(asking(BODY.length))),
  (address) => {
    const request = dialHttp2(address, 0);
    for (let i = 0; i < 20; i += 1) request({ ':path': `/${BODY.length}` });
  },
];
const addressOf = (habit: number): string => `127.0.1.${habit + 1}`;

async function visit(): Promise<void> {
  const text = await fetch(`http://${HOST}:${proxy.http}/50000`, { signal: AbortSignal.timeout(5000) }).then(
    (response) => response.text(),
    () => '',
  );
  report.visitor[text.length === 50_000 ? 'served' : 'failed'] += 1;
}

const descriptors = (): number => readdirSync(`/proc/${proxy.pid}/fd`).length;
const idle = descriptors();
const visits = setInterval(() => void visit().catch(() => (report.visitor.failed += 1)), 200);
for (let minute = 0; minute < Number(minutes); minute += 1) {
  for (let ms = 0; ms < 60_000; ms += WAVE_MS) {
    for (const [habit, act] of HABITS.entries()) for (let i = 0; i < 3; i += 1) act(addressOf(habit));
    await sleep(WAVE_MS);
    report.descriptors.most = Math.max(report.descriptors.most, descriptors() - idle);
  }
  report.memoryMb.push(memoryMb(proxy.pid));
}
clearInterval(visits);

// The last clients are still there, and the proxy has to get rid of them by itself.
for (let ms = 2 * WAVE_MS; ms < LIFE_MS && descriptors() > idle; ms += 1000) await sleep(1000);
report.descriptors.left = descriptors() - idle;
for (const habit of HABITS.keys()) {
  const sockets = Array.from({ length: QUOTA + 1 }, () => dial(addressOf(habit)));
  const answers = sockets.map(async (socket) => {
    socket.write(asking(1));
    return await new Promise((resolve) => {
      for (const event of ['data', 'end', 'close']) socket.once(event, () => resolve(event));
    });
  });
  report.allowed.push((await Promise.all(answers)).filter((event) => event === 'data').length);
  for (const socket of sockets) socket.destroy();
}
process.stdout.write(JSON.stringify(report), () => process.exit());

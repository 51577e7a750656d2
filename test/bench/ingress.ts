/**
 * `npm run bench -- ingress` measures GETs of a page through the ingress proxy, compared with nginx, Traefik and HAProxy where
 * they are installed, each with one thread. The main result is the CPU time per request relative to nginx in the same
 * run. Each round starts fresh proxies, which take turns (turns.ts). A last table shows
 * the cost of a route change. It prints results and asserts nothing.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect, createServer, type AddressInfo } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import {
  FLOOR,
  HOST,
  NAME,
  startAll,
  startBesideLastRelease,
  type Contender,
  type World,
} from './ingress-contenders.ts';
import { ingressChanges } from './ingress-changes.ts';
import { exactCpuSeconds, median, memoryMb, row, titles } from './load.ts';
import { estimateRatio, formatRatio } from './ratios.ts';
import { type RequestCost, shortenLoad, takeTurns } from './turns.ts';

/** The requests in flight: one on each HTTP/1.1 connection, and `STREAMS` on each HTTP/2 connection. */
const IN_FLIGHT = 32;
const STREAMS = 4;
/** After the warm-up, V8 has compiled the proxy. */
const TURNS = { clients: IN_FLIGHT, turns: 8, warmUpTurns: 15 };
const ROUNDS = 4;
const END = Buffer.from('END');
const SIZES = { '1 KB': 1024, '1 MB': 1024 ** 2 };
const PAGES = Object.fromEntries(
  Object.entries(SIZES).map(([name, bytes]) => [name, Buffer.from(END.toString().padStart(bytes, 'x'))]),
);

interface Load {
  size: keyof typeof SIZES;
  protocol: 'HTTP' | 'HTTPS' | 'HTTP/2';
  routes: 1 | 10_000;
  /** The number of requests in a turn. */
  count: number;
}

const LOADS: Load[] = [
  { size: '1 KB', protocol: 'HTTP', routes: 1, count: 1000 },
  { size: '1 KB', protocol: 'HTTPS', routes: 1, count: 1000 },
  { size: '1 KB', protocol: 'HTTP/2', routes: 1, count: 1000 },
  { size: '1 MB', protocol: 'HTTP', routes: 1, count: 32 },
  { size: '1 MB', protocol: 'HTTPS', routes: 1, count: 32 },
  { size: '1 MB', protocol: 'HTTP/2', routes: 1, count: 32 },
  { size: '1 KB', protocol: 'HTTP', routes: 10_000, count: 1000 },
];

export async function ingressBench({ quick, only }: { quick: boolean; only?: string | undefined }): Promise<void> {
  const page = createServer((socket) => {
    socket.setNoDelay(true);
    socket.on('error', () => socket.destroy());
    socket.on('data', (request: Buffer) => {
      const body = PAGES[request.includes('size=MB') ? '1 MB' : '1 KB'] ?? END;
      const date = new Date().toUTCString();
      // Most servers send the head and a small body together.
      socket.cork();
      socket.write(
        `HTTP/1.1 200 OK\r\nDate: ${date}\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\n\r\n`,
      );
      socket.write(body);
      socket.uncork();
    });
  }).listen(0, HOST);
  await once(page, 'listening');
  const { port } = page.address() as AddressInfo;
  const loads = LOADS.filter(({ size, protocol }) => only !== 'tls' || (size === '1 KB' && protocol !== 'HTTP'));
  if (only === 'release') {
    await comparePages(
      port,
      LOADS.filter(({ size, routes }) => size === '1 KB' && routes === 1),
      quick,
      startBesideLastRelease,
    );
    page.close();
    return;
  }
  if (only !== 'changes') await comparePages(port, loads, quick);
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-ingress-'));
  if (only !== 'tls') await ingressChanges(port, directory, quick);
  rmSync(directory, { recursive: true, force: true });
  page.close();
}

/** What one round has measured for one page, by the name of the contender. */
type RoundCosts = Map<string, RequestCost>;

const titleOf = ({ size, protocol, routes }: Load): string =>
  `${size}, ${protocol}${routes === 1 ? '' : `, ${routes.toLocaleString('en-US')} routes`}`;

async function comparePages(port: number, loads: readonly Load[], quick: boolean, start = startAll): Promise<void> {
  const signed = await certificate();
  titles(['Page', 'Proxy', 'Requests/s', 'CPU µs a request', 'MB before', 'MB after']);
  const costs = new Map(loads.map((load): [Load, RoundCosts[]] => [load, []]));
  for (let round = 0; round < (quick ? 1 : ROUNDS); round += 1)
    for (const routes of new Set(loads.map((one) => one.routes))) {
      const directory = mkdtempSync(join(tmpdir(), 'kt-bench-ingress-'));
      const paths = routes === 1 ? [] : Array.from({ length: routes }, (_, i) => `/shop-${i}`);
      let contenders: Contender[] = [];
      try {
        contenders = await start({ ...signed, directory, paths, page: port });
        for (const load of loads.filter((one) => one.routes === routes))
          costs.get(load)!.push(await compare(contenders, load, quick));
      } finally {
        for (const contender of contenders) await stop(contender);
        rmSync(directory, { recursive: true, force: true });
      }
    }
  printRatios(costs, 'Elapsed µs a request', ({ perSecond }) => 1e6 / perSecond);
  printRatios(costs, 'CPU µs a request', ({ cpuMs }) => cpuMs * 1000);
}

function printRatios(
  costs: ReadonlyMap<Load, RoundCosts[]>,
  title: string,
  figureOf: (cost: RequestCost) => number,
): void {
  const names = [...new Set(costs.values().flatMap(([first]) => first!.keys()))];
  const peers = names.filter((name) => name !== 'Kontiki' && name !== FLOOR);
  console.log();
  titles([title, ...names, ...peers.map((name) => `Times as good as ${name}`)]);
  for (const [load, rounds] of costs) {
    const figuresOf = (name: string): number[] => rounds.map((round) => figureOf(round.get(name)!));
    const own = figuresOf('Kontiki');
    const ratiosTo = (name: string): number[] => figuresOf(name).map((figure, at) => figure / own[at]!);
    row([
      titleOf(load),
      ...names.map((name) => (rounds[0]!.has(name) ? median(figuresOf(name)).toFixed(0) : '')),
      ...peers.map((name) => (rounds[0]!.has(name) ? formatRatio(estimateRatio(ratiosTo(name))) : '')),
    ]);
  }
  console.log();
}

async function stop({ child, channel }: Contender): Promise<void> {
  // Kontiki's proxy exits when its node disconnects, and saves its compile cache then.
  if (channel === undefined) child.kill('SIGKILL');
  else channel.disconnect();
  await once(child, 'exit');
}

async function certificate(): Promise<Pick<World, 'certificatePem' | 'keyPem'>> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'bench', validityDays: 1 });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const spec = { publicKeyPem, commonName: NAME, dnsNames: [NAME], usages: ['server' as const], validityDays: 1 };
  return { certificatePem: await crypto.issueCertificate(authority, spec), keyPem: privateKeyPem };
}

/** Measures a page on each contender, and prints a line for each. */
async function compare(contenders: readonly Contender[], load: Load, quick: boolean): Promise<RoundCosts> {
  const sides = contenders
    .filter(({ name }) => name !== FLOOR || (load.protocol !== 'HTTP' && load.size === '1 KB'))
    .map((contender) => ({ ...contender, beforeMb: memoryMb(contender.pid), lanes: openLanes(contender, load) }));
  let asked = 0;
  const nextTarget = (): string => `/shop-${(asked += 1) % load.routes}/cart?id=${asked}&size=${load.size.slice(2)}`;
  const turns = { ...TURNS, requests: load.count };
  const costs = await takeTurns(
    sides.map(({ lanes, pid }) => ({
      send: ({ client }) => lanes[client]!.get(nextTarget()),
      cpuSeconds: () => exactCpuSeconds(pid),
    })),
    quick ? shortenLoad(turns) : turns,
  );
  for (const [at, { name, pid, lanes, beforeMb }] of sides.entries()) {
    for (const lane of lanes) lane.close();
    row([titleOf(load), name, costs[at]!.perSecond, costs[at]!.cpuMs * 1000, beforeMb, memoryMb(pid)]);
  }
  return new Map(sides.map(({ name }, at) => [name, costs[at]!]));
}

/** Carries one request at a time. Its connection lasts for all turns, so that no turn measures handshakes. */
interface Lane {
  get(target: string): Promise<void>;
  close(): void;
}

const FIELDS = { 'user-agent': 'bench', accept: '*/*', 'accept-encoding': 'gzip' };
const FIELD_LINES = Object.entries(FIELDS)
  .map(([name, value]) => `${name}: ${value}\r\n`)
  .join('');
const UNVERIFIED = { servername: NAME, rejectUnauthorized: false };

function openLanes(contender: Contender, { protocol }: Load): Lane[] {
  if (protocol !== 'HTTP/2') return Array.from({ length: IN_FLIGHT }, () => http1Lane(contender, protocol === 'HTTPS'));
  return Array.from({ length: IN_FLIGHT / STREAMS }, () => http2Lane(contender)).flatMap((lane) =>
    Array.from({ length: STREAMS }, () => lane),
  );
}

function http1Lane({ name, http, https }: Contender, isSecure: boolean): Lane {
  const socket = isSecure ? connectSecurely({ host: HOST, port: https, ...UNVERIFIED }) : connect(http, HOST);
  let waiting = Promise.withResolvers<void>();
  socket.setNoDelay(true);
  socket.on('data', (part: Buffer) => part.subarray(-END.length).equals(END) && waiting.resolve());
  socket.on('error', (error) => waiting.reject(error));
  socket.on('end', () => waiting.reject(new Error(`${name} closed a connection`)));
  return {
    get(target) {
      waiting = Promise.withResolvers();
      socket.write(`GET ${target} HTTP/1.1\r\nHost: ${NAME}\r\n${FIELD_LINES}\r\n`);
      return waiting.promise;
    },
    close: () => socket.destroy(),
  };
}

function http2Lane({ name, https }: Contender): Lane {
  // The windows are those of Chromium.
  const settings = { initialWindowSize: 6 * 1024 ** 2 };
  const session = connectHttp2(`https://${HOST}:${https}`, { ...UNVERIFIED, settings });
  session.on('connect', () => session.setLocalWindowSize(15 * 1024 ** 2));
  return {
    get: (target) =>
      new Promise((resolve, reject) => {
        const stream = session.request({ ':path': target, ':authority': NAME, ...FIELDS });
        stream.on(
          'response',
          ({ ':status': status }) => status === 200 || reject(new Error(`${name} answered ${status}`)),
        );
        stream.on('error', reject).on('end', resolve).resume();
      }),
    close: () => session.destroy(),
  };
}

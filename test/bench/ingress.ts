/**
 * `npm run bench -- ingress` measures GETs of a page through the ingress proxy, compared with nginx, Traefik and HAProxy where
 * they are installed, each with one thread. The main result is the CPU time per request relative to nginx in the same
 * run. The proxies alternate in short rounds, so that background load affects all of them equally. A last table shows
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

/** The requests in flight: one on each HTTP/1.1 connection, and `STREAMS` on each HTTP/2 connection. */
const IN_FLIGHT = 32;
const STREAMS = 4;
/** The number of warm-up requests after which V8 has compiled the proxy. */
const WARM_REQUESTS = { '1 KB': 15_000, '1 MB': 100 };
/** The number of rounds per proxy. Their median is reported. */
const ROUNDS = { quick: 5, whole: 15 };
const END = Buffer.from('END');
const SIZES = { '1 KB': 1024, '1 MB': 1024 ** 2 };
const PAGES = Object.fromEntries(
  Object.entries(SIZES).map(([name, bytes]) => [name, Buffer.from(END.toString().padStart(bytes, 'x'))]),
);

interface Load {
  size: keyof typeof SIZES;
  protocol: 'HTTP' | 'HTTPS' | 'HTTP/2';
  routes: 1 | 10_000;
  /** The number of requests in a round. */
  count: number;
}

const LOADS: Load[] = [
  { size: '1 KB', protocol: 'HTTP', routes: 1, count: 2000 },
  { size: '1 KB', protocol: 'HTTPS', routes: 1, count: 2000 },
  { size: '1 KB', protocol: 'HTTP/2', routes: 1, count: 2000 },
  { size: '1 MB', protocol: 'HTTP', routes: 1, count: 60 },
  { size: '1 MB', protocol: 'HTTPS', routes: 1, count: 60 },
  { size: '1 MB', protocol: 'HTTP/2', routes: 1, count: 60 },
  { size: '1 KB', protocol: 'HTTP', routes: 10_000, count: 2000 },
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

async function comparePages(port: number, loads: readonly Load[], quick: boolean, start = startAll): Promise<void> {
  const signed = await certificate();
  titles([
    'Page',
    'Routes',
    'Proxy',
    'Requests/s',
    'CPU µs a request',
    '% of the rate of nginx',
    'MB before',
    'MB after',
  ]);
  const costs = new Map<string, Map<string, number>>();
  for (const routes of new Set(loads.map((one) => one.routes))) {
    const directory = mkdtempSync(join(tmpdir(), 'kt-bench-ingress-'));
    const paths = routes === 1 ? [] : Array.from({ length: routes }, (_, i) => `/shop-${i}`);
    let contenders: Contender[] = [];
    try {
      contenders = await start({ ...signed, directory, paths, page: port });
      for (const load of loads.filter((one) => one.routes === routes))
        costs.set(
          `${load.size}, ${load.protocol}${routes === 1 ? '' : `, ${routes.toLocaleString('en-US')} routes`}`,
          await compare(contenders, load, quick ? ROUNDS.quick : ROUNDS.whole),
        );
    } finally {
      for (const contender of contenders) await stop(contender);
      rmSync(directory, { recursive: true, force: true });
    }
  }
  printRatios(costs);
}

/** `costs` has, for each page, the CPU µs of a request through each contender. */
function printRatios(costs: ReadonlyMap<string, ReadonlyMap<string, number>>): void {
  const names = [...new Set(costs.values().flatMap((cost) => cost.keys()))];
  const peers = names.filter((name) => name !== 'Kontiki' && name !== FLOOR);
  console.log();
  titles(['CPU µs a request', ...names, ...peers.map((name) => `Times as good as ${name}`)]);
  for (const [page, cost] of costs)
    row([
      page,
      ...names.map((name) => cost.get(name)?.toFixed(0) ?? ''),
      ...peers.map((name) => (cost.get(name) ?? NaN) / cost.get('Kontiki')!),
    ]);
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

/** Prints a line for each contender, and returns its CPU µs for a request. */
async function compare(contenders: readonly Contender[], load: Load, rounds: number): Promise<Map<string, number>> {
  const measured = [];
  for (const contender of contenders) {
    if (contender.name === FLOOR && (load.protocol === 'HTTP' || load.size !== '1 KB')) continue;
    const before = memoryMb(contender.pid);
    const lanes = openLanes(contender, load);
    await ask(lanes, load, WARM_REQUESTS[load.size]);
    measured.push({ contender, lanes, before, seconds: [] as number[], cpu: [] as number[] });
  }
  for (let round = 0; round < rounds; round += 1)
    for (const { contender, lanes, seconds, cpu } of measured) {
      const used = exactCpuSeconds(contender.pid);
      const began = performance.now();
      await ask(lanes, load, load.count);
      seconds.push((performance.now() - began) / 1000);
      cpu.push(exactCpuSeconds(contender.pid) - used);
    }
  for (const lane of measured.flatMap(({ lanes }) => lanes)) lane.close();
  const page = `${load.size}, ${load.protocol}`;
  const usual = measured.find(({ contender }) => contender.name === 'nginx');
  for (const { contender, before, seconds, cpu } of measured) {
    const { name, pid } = contender;
    const share = usual === undefined ? '' : (100 * median(usual.cpu)) / median(cpu);
    const cells = [load.count / median(seconds), (1e6 * median(cpu)) / load.count, share, before, memoryMb(pid)];
    row([page, String(load.routes), name, ...cells]);
  }
  return new Map(measured.map(({ contender, cpu }) => [contender.name, (1e6 * median(cpu)) / load.count]));
}

/** Carries one request at a time. Its connection lasts for all rounds, so that no round measures handshakes. */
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

async function ask(lanes: readonly Lane[], { size, routes }: Load, count: number): Promise<void> {
  let asked = 0;
  const drive = async (lane: Lane): Promise<void> => {
    while (asked < count) {
      asked += 1;
      await lane.get(`/shop-${asked % routes}/cart?id=${asked}&size=${size.slice(2)}`);
    }
  };
  await Promise.all(lanes.map(drive));
}

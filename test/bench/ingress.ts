/**
 * `npm run bench -- ingress` measures GETs of a page through the ingress proxy, compared with nginx and HAProxy where
 * they are installed, each with one thread. The main result is the CPU time per request relative to nginx in the same
 * run. The proxies alternate in short rounds, so that background load affects all of them equally. A second table shows
 * the cost of a route change. It prints results and asserts nothing.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { HOST, NAME, startAll, type Contender, type World } from './ingress-contenders.ts';
import { ingressChanges } from './ingress-changes.ts';
import { exactCpuSeconds, median, memoryMb, row, titles } from './load.ts';

const CONNECTIONS = 32;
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
  isSecure: boolean;
  routes: 1 | 10_000;
  /** The number of requests in a round. */
  count: number;
}

const LOADS: Load[] = [
  { size: '1 KB', isSecure: false, routes: 1, count: 2000 },
  { size: '1 KB', isSecure: true, routes: 1, count: 1000 },
  { size: '1 MB', isSecure: false, routes: 1, count: 60 },
  { size: '1 MB', isSecure: true, routes: 1, count: 60 },
  { size: '1 KB', isSecure: false, routes: 10_000, count: 2000 },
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
  if (only !== 'changes') await comparePages(port, quick);
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-ingress-'));
  await ingressChanges(port, directory, quick);
  rmSync(directory, { recursive: true, force: true });
  page.close();
}

async function comparePages(port: number, quick: boolean): Promise<void> {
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
  for (const routes of [1, 10_000] as const) {
    const directory = mkdtempSync(join(tmpdir(), 'kt-bench-ingress-'));
    const paths = routes === 1 ? [] : Array.from({ length: routes }, (_, i) => `/shop-${i}`);
    let contenders: Contender[] = [];
    try {
      contenders = await startAll({ ...signed, directory, paths, page: port });
      for (const load of LOADS.filter((one) => one.routes === routes))
        await compare(contenders, load, quick ? ROUNDS.quick : ROUNDS.whole);
    } finally {
      for (const contender of contenders) await stop(contender);
      rmSync(directory, { recursive: true, force: true });
    }
  }
}

async function stop({ child }: Contender): Promise<void> {
  // Kontiki's proxy exits when its node disconnects, and saves its compile cache then.
  if (child.connected) child.disconnect();
  else child.kill('SIGKILL');
  await once(child, 'exit');
}

async function certificate(): Promise<Pick<World, 'certificatePem' | 'keyPem'>> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'bench', validityDays: 1 });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const spec = { publicKeyPem, commonName: NAME, dnsNames: [NAME], usages: ['server' as const], validityDays: 1 };
  return { certificatePem: await crypto.issueCertificate(authority, spec), keyPem: privateKeyPem };
}

async function compare(contenders: readonly Contender[], load: Load, rounds: number): Promise<void> {
  const measured = [];
  for (const contender of contenders) {
    const before = memoryMb(contender.pid);
    await ask(contender, load, WARM_REQUESTS[load.size]);
    measured.push({ contender, before, seconds: [] as number[], cpu: [] as number[] });
  }
  for (let round = 0; round < rounds; round += 1)
    for (const { contender, seconds, cpu } of measured) {
      const used = exactCpuSeconds(contender.pid);
      const began = performance.now();
      await ask(contender, load, load.count);
      seconds.push((performance.now() - began) / 1000);
      cpu.push(exactCpuSeconds(contender.pid) - used);
    }
  const page = `${load.size}, ${load.isSecure ? 'HTTPS' : 'HTTP'}`;
  const usual = measured.find(({ contender }) => contender.name === 'nginx');
  for (const { contender, before, seconds, cpu } of measured) {
    const { name, pid } = contender;
    const share = usual === undefined ? '' : (100 * median(usual.cpu)) / median(cpu);
    const cells = [load.count / median(seconds), (1e6 * median(cpu)) / load.count, share, before, memoryMb(pid)];
    row([page, String(load.routes), name, ...cells]);
  }
}

/** Sends `count` requests, with one in flight per connection. */
async function ask({ http, https }: Contender, { size, isSecure, routes }: Load, count: number): Promise<void> {
  let asked = 0;
  const request = (): string =>
    `GET /shop-${asked % routes}/cart?id=${asked}&size=${size.slice(2)} HTTP/1.1\r\nHost: ${NAME}\r\nUser-Agent: bench\r\n` +
    'Accept: */*\r\nAccept-Encoding: gzip\r\n\r\n';
  const one = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const socket = isSecure
        ? connectSecurely({ host: HOST, port: https, servername: NAME, rejectUnauthorized: false })
        : connect(http, HOST);
      socket.setNoDelay(true);
      const next = (): void => {
        asked += 1;
        if (asked > count) socket.destroy();
        else socket.write(request());
      };
      socket.on(isSecure ? 'secureConnect' : 'connect', next);
      socket.on('data', (part: Buffer) => {
        if (part.subarray(-END.length).equals(END)) next();
      });
      socket.on('error', reject);
      socket.on('close', () => resolve());
    });
  await Promise.all(Array.from({ length: CONNECTIONS }, one));
}

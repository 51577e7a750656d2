/**
 * `npm run bench -- dns-records` measures how long Chromium takes for a page whose name has three A records, of which the first
 * is dead. Each case runs in network and mount namespaces of its own, with a DNS server and plain web servers.
 */
import { execFile, execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { decode, encode, RECURSION_AVAILABLE } from 'dns-packet';
import { findProgram } from '#src/drivers/system/commands.ts';
import { CHROMIUM, launchBrowser } from '#test/support/dashboard.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { row, titles } from './load.ts';

const ADDRESSES = ['192.0.2.1', '192.0.2.2', '192.0.2.3'];
const PAGE_MS_MAX = 180_000;

/** `verdict` is what nftables does with packets to the first address. */
const CASES: Record<string, { verdict: string; hasVisited?: true }> = {
  answers: { verdict: 'accept' },
  'refuses connections': { verdict: 'reject with tcp reset' },
  'is reported unreachable by a router': { verdict: 'reject with icmp type host-unreachable' },
  'is silent': { verdict: 'drop' },
  'falls silent between two pages': { verdict: 'drop', hasVisited: true },
};

export async function dnsRecordsBench(): Promise<void> {
  if (!canMakeNetns() || CHROMIUM === undefined) throw new Error('this benchmark needs root and Chromium');
  const folder = mkdtempSync(join(tmpdir(), 'kt-dns-records-'));
  const resolvers = join(folder, 'resolv.conf');
  writeFileSync(resolvers, 'nameserver 127.0.0.1\n');
  const script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"';
  const run = async (name: string): Promise<string[]> => {
    const args = ['--net', '--mount', 'sh', '-c', script, resolvers, process.execPath, import.meta.filename, name];
    return [name, ...(JSON.parse((await promisify(execFile)('unshare', args)).stdout) as string[])];
  };
  try {
    titles(['The first address', 'The page takes', 'Chromium']);
    for (const cells of await Promise.all(Object.keys(CASES).map(run))) row(cells);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

async function serveSite(): Promise<void> {
  const links = [
    'link set lo up',
    'link add site type veth peer name peer',
    'link set site addrgenmode none',
    'link set peer addrgenmode none',
    'link set site up',
    'link set peer up',
  ];
  const input = [...links, ...ADDRESSES.map((address) => `address add ${address}/32 dev site`)].join('\n');
  execFileSync(findProgram('ip')!, ['-batch', '-'], { input });
  const dns = createSocket('udp4', (query, from) => {
    const { id = 0, questions = [] } = decode(query);
    const answers = questions.flatMap(({ type, name }) =>
      type === 'A' ? ADDRESSES.map((data) => ({ type, name, ttl: 300, data })) : [],
    );
    dns.send(encode({ type: 'response', id, flags: RECURSION_AVAILABLE, questions, answers }), from.port, from.address);
  });
  await once(dns.bind(53, '127.0.0.1'), 'listening');
  await once(
    createServer({ keepAliveTimeout: PAGE_MS_MAX }, ({ socket }, response) => response.end(socket.localAddress)).listen(
      80,
      '0.0.0.0',
    ),
    'listening',
  );
}

async function measure({ verdict, hasVisited }: (typeof CASES)[string]): Promise<string[]> {
  await serveSite();
  await using browser = await launchBrowser('--no-proxy-server');
  const page = await browser.newPage();
  // The warm-up uses another name unless the case wants an open connection.
  const first = await (await page.goto(`http://${hasVisited === true ? 'shop' : 'other'}.example/`))?.text();
  if (first !== ADDRESSES[0]) throw new Error(`Chromium has asked ${first}, and not the first address`);
  const rule = `type filter hook input priority 0; ip daddr ${first} tcp dport 80 ${verdict}`;
  execFileSync(findProgram('nft')!, [`table ip dead { chain input { ${rule}; }; }`]);
  const beganMs = performance.now();
  const failure = await page.goto('http://shop.example/next', { timeout: PAGE_MS_MAX }).then(
    () => '',
    (error: unknown) => `, ${/ERR_\w+/.exec(String(error))?.[0] ?? 'and is still loading'}`,
  );
  return [`${((performance.now() - beganMs) / 1000).toFixed(1)} s${failure}`, browser.version()];
}

if (import.meta.main) {
  console.log(JSON.stringify(await measure(CASES[process.argv[2]!]!)));
  process.exit(0);
}

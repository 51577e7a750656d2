/** Tests of HTTP and DNS service discovery. The servers are in this process, and the clock is advanced manually. */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { decode, encode, type Answer } from 'dns-packet';
import { createClusterNameResolver } from '#src/telemetry/scrape/cluster-names.ts';
import { createScrapeTargetDiscoverer } from '#src/telemetry/scrape/discovery.ts';
import { createMetricsPageFetcher } from '#src/telemetry/scrape/fetch-page.ts';
import type { ScrapeJob } from '#src/telemetry/scrape/job.ts';
import type { TargetDiscoveryConfig } from '#src/telemetry/scrape/resolve-names.ts';
import { SCRAPE_LIMITS } from '#src/telemetry/scrape/target.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const JOB: ScrapeJob = {
  pool: 'scrapeConfig/shop/x',
  common: { job: 'x' },
  targetRelabelings: [],
  relabelings: [],
  intervalMs: 10_000,
  timeoutMs: 5000,
  honorLabels: false,
  honorTimestamps: true,
  limits: SCRAPE_LIMITS,
};

/** Starts a DNS server that serves the given records. */
async function nameServer(t: ExecutionContext, records: Record<string, Answer[]>): Promise<string> {
  const socket = createSocket('udp4');
  socket.on('message', (message, from) => {
    const { id, questions = [] } = decode(message);
    const [asked] = questions;
    const answers = records[`${asked?.type} ${asked?.name}`];
    const answer = encode({ id, type: 'response', flags: answers ? 0 : 3, questions, answers: answers ?? [] });
    socket.send(answer, from.port, from.address);
  });
  await new Promise<void>((resolve) => socket.bind(0, '127.0.0.1', resolve));
  t.teardown(() => socket.close());
  return `127.0.0.1:${socket.address().port}`;
}

async function lab(t: ExecutionContext, records: Record<string, Answer[]> = {}) {
  const server = await nameServer(t, records);
  const names = createClusterNameResolver(() => Promise.resolve(server));
  const fetcher = createMetricsPageFetcher({ isForbidden: () => false, lookup: names.lookup });
  const hand = byHand();
  let changes = Promise.withResolvers<void>();
  const discoverer = createScrapeTargetDiscoverer({
    clock: hand.clock,
    log: memoryLog(),
    fetcher,
    names,
    changed: () => changes.resolve(),
  });
  t.teardown(() => {
    discoverer.stop();
    fetcher.close();
  });
  return {
    hand,
    discoverer,
    fetcher,
    /** Runs `act` and waits until the discovered targets change. */
    async change(act: () => void) {
      changes = Promise.withResolvers<void>();
      act();
      await changes.promise;
      return discoverer.targets().map(({ url, labels }) => [url, labels['instance']]);
    },
  };
}

test('HTTP discovery polls its server, and keeps the last targets while the server fails', async (t) => {
  const answer = { status: 200, body: '' };
  const server = createServer((request, response) => {
    t.is(request.headers.accept, 'application/json');
    response.writeHead(answer.status).end(answer.body);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/list`;
  const source: TargetDiscoveryConfig = { type: 'http', url, refreshMs: 5000, job: JOB };
  const c = await lab(t);
  answer.body = '[{"targets": ["a.example:1", "http://b"], "labels": {"team": "a"}}]';
  t.deepEqual(await c.change(() => c.discoverer.use([source])), [['http://a.example:1/metrics', 'a.example:1']]);
  t.deepEqual(c.discoverer.targets()[0]?.outside, {}, 'the address is checked when it is asked');
  t.regex(c.discoverer.dropped()[0]?.why ?? '', /^http:\/\/b: .* it must be HOST:PORT/);
  answer.body = '{}';
  t.is((await c.change(() => c.hand.move(5000))).length, 1);
  t.regex(c.discoverer.dropped().at(-1)?.why ?? '', /^httpSDConfigs, 127.*: it must answer with a list such as/);
  t.like(c.discoverer.unanswered(), [{ pool: 'scrapeConfig/shop/x', mistake: 'value' }]);
  answer.body = '[]';
  t.deepEqual(await c.change(() => c.hand.move(5000)), []);
});

test("DNS discovery resolves SRV and A records, using the cluster's DNS server for cluster names", async (t) => {
  const c = await lab(t, {
    'SRV _m._tcp.db.shop.svc.cluster.local': [
      { type: 'SRV', name: 'x', data: { target: 'db-0.db.shop.svc.cluster.local', port: 9187 } },
    ],
    'A db.shop.svc.cluster.local': [{ type: 'A', name: 'x', data: '10.1.0.9' }],
  });
  const common = { type: 'dns', refreshMs: 5000, job: JOB } as const;
  const srv: TargetDiscoveryConfig = {
    ...common,
    names: ['_m._tcp.db.shop.svc.cluster.local'],
    record: 'SRV',
    port: 0,
  };
  const found = await c.change(() => c.discoverer.use([srv]));
  t.deepEqual(found, [['http://db-0.db.shop.svc.cluster.local:9187/metrics', 'db-0.db.shop.svc.cluster.local:9187']]);
  const a: TargetDiscoveryConfig = { ...common, names: ['db.shop.svc'], record: 'A', port: 80 };
  t.deepEqual(await c.change(() => c.discoverer.use([a])), [['http://10.1.0.9:80/metrics', '10.1.0.9:80']]);
  const none: TargetDiscoveryConfig = { ...common, names: ['none.shop.svc'], record: 'A', port: 80 };
  t.deepEqual(await c.change(() => c.discoverer.use([none])), []);
  t.regex(c.discoverer.dropped()[0]?.why ?? '', /^dnsSDConfigs, none.shop.svc: .*ENOTFOUND/);
});

test("a scrape resolves a Pod's DNS name, but never to an address of the node itself", async (t) => {
  const web = createServer((_request, response) => response.end('up 1\n'));
  await new Promise<void>((resolve) => web.listen(0, '127.0.0.1', resolve));
  t.teardown(() => web.close());
  const server = await nameServer(t, {
    'A web-0.web.shop.svc.cluster.local': [{ type: 'A', name: 'x', data: '127.0.0.1' }],
  });
  const { lookup } = createClusterNameResolver(() => Promise.resolve(server));
  const url = `http://web-0.web.shop.svc:${(web.address() as AddressInfo).port}/metrics`;
  const target = { url, outside: {}, timeoutMs: 5000, limits: SCRAPE_LIMITS };
  const open = createMetricsPageFetcher({ isForbidden: () => false, lookup });
  const guarded = createMetricsPageFetcher({ lookup });
  t.teardown(() => {
    open.close();
    guarded.close();
  });
  t.is((await open.fetch(target)).text, 'up 1\n');
  await t.throwsAsync(guarded.fetch(target), { message: /has only addresses of the node itself/ });
});

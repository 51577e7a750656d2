/** Tests of scraping servers in this process, with a manually advanced clock. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import { createMetricsPageFetcher } from '#src/telemetry/scrape/fetch-page.ts';
import { createScraper } from '#src/telemetry/scrape/scraper.ts';
import { SCRAPE_LIMITS, type ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import { STALE_MARKER, type MetricSample } from '#src/telemetry/series/series.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { drained } from '#test/support/virtual.ts';

interface Answer {
  status?: number;
  headers?: Record<string, string>;
  body?: string | Buffer;
}

async function lab(t: ExecutionContext, changes: Partial<ScrapeTarget> = {}) {
  const page: { now: Answer } = { now: {} };
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(request.url ?? '');
    response.writeHead(page.now.status ?? 200, page.now.headers);
    response.end(page.now.body ?? '');
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const fetcher = createMetricsPageFetcher();
  t.teardown(() => {
    fetcher.close();
    server.close();
  });
  const hand = byHand();
  const stored = Promise.withResolvers<void>();
  const waits = [stored];
  const rows: { atMs: number; name: string; labels: Record<string, string>; value: number | 'stale' }[] = [];
  const append = (atMs: number, samples: Iterable<MetricSample>): void => {
    for (const { labels, value } of samples) {
      const { __name__: name = '', ...others } = labels;
      rows.push({ atMs, name, labels: others, value: value === STALE_MARKER ? 'stale' : value });
    }
    waits.shift()?.resolve();
  };
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/metrics`;
  const target: ScrapeTarget = {
    pool: 'test',
    url,
    labels: { job: 'web', instance: 'a:80' },
    intervalMs: 10_000,
    timeoutMs: 5000,
    honorLabels: false,
    honorTimestamps: true,
    relabelings: [],
    limits: SCRAPE_LIMITS,
    ...changes,
  };
  const scraper = createScraper({ clock: hand.clock, store: { append }, fetcher });
  scraper.use([target]);
  t.teardown(() => scraper.stop());
  return {
    rows,
    scraper,
    target,
    asked,
    /** Runs one scrape of this page and returns the resulting samples. */
    async scrape(answer: Answer) {
      page.now = answer;
      rows.length = 0;
      const wait = Promise.withResolvers<void>();
      waits.length = 0;
      waits.push(wait);
      hand.move(10_000);
      await wait.promise;
      await drained();
      return Object.fromEntries(rows.map(({ name, value }) => [name, value]));
    },
  };
}

test("scraped samples get their target's labels, a vanished series is marked stale, and each scrape reports `up`", async (t) => {
  const c = await lab(t);
  const first = await c.scrape({ body: 'a{job="own",x="1"} 1\nb 2\n' });
  t.like(first, { a: 1, b: 2, up: 1, scrape_samples_scraped: 2 });
  t.deepEqual(c.rows[0]?.labels, { job: 'web', instance: 'a:80', exported_job: 'own', x: '1' });
  t.like(await c.scrape({ body: 'a{job="own",x="1"} 3\n' }), { a: 3, b: 'stale', up: 1 });
  t.like(await c.scrape({ status: 503 }), { a: 'stale', up: 0, scrape_samples_scraped: 0 });
  t.like(c.scraper.states()[0], { health: 'down', lastError: 'it answered 503 Service Unavailable' });
  t.deepEqual(Object.keys(await c.scrape({ status: 503 })).length, 4, 'what has ended is not ended again');
  await c.scrape({ body: 'a 1\n' });
  c.rows.length = 0;
  c.scraper.use([]);
  t.true(c.rows.length === 5 && c.rows.every(({ value }) => value === 'stale'));
});

test('a scraped label that clashes with a target label gets an exported_ name, and bucket bounds are normalized', async (t) => {
  const c = await lab(t);
  await c.scrape({ body: '# TYPE h histogram\nh_bucket{le="1",job="a",exported_job="b"} 1\n' });
  t.deepEqual(c.rows[0]?.labels, {
    le: '1.0',
    job: 'web',
    exported_job: 'b',
    exported_exported_job: 'a',
    instance: 'a:80',
  });
});

test("a scrape accepts gzipped pages and keeps the samples' own timestamps", async (t) => {
  const c = await lab(t);
  const body = gzipSync('a 1 5000\nb 2\n');
  t.like(await c.scrape({ body, headers: { 'content-encoding': 'gzip' } }), { a: 1 });
  t.is(c.rows.find(({ name }) => name === 'a')?.atMs, 5000);
});

test('metric relabelings drop and rewrite scraped samples', async (t) => {
  const common = { separator: ';', modulus: 0, replacement: '$1', targetLabel: '' };
  const c = await lab(t, {
    honorLabels: true,
    relabelings: [
      { ...common, action: 'drop', sourceLabels: ['__name__'], regex: 'go_.*' },
      {
        ...common,
        action: 'replace',
        sourceLabels: ['path', 'job'],
        regex: '/(.*);(.*)',
        targetLabel: 'at',
        replacement: '${2}-$1',
      },
      { ...common, action: 'labeldrop', sourceLabels: [], regex: 'path|instance' },
    ],
  });
  await c.scrape({ body: 'go_threads 1\na{job="own",path="/x"} 1\n' });
  t.deepEqual(
    c.rows.filter(({ name }) => !/^(up|scrape)/.test(name)),
    [{ ...c.rows[0]!, name: 'a', labels: { job: 'own', at: 'own-x' } }],
  );
});

const limited = (limits: Partial<typeof SCRAPE_LIMITS>) => ({ limits: { ...SCRAPE_LIMITS, ...limits } });
for (const [what, changes, body, want] of [
  ['too many bytes', limited({ bodyBytesMax: 10 }), 'a_long_name 1\n', /more than 10 bytes \(bodySizeLimit\)/],
  ['too many samples', limited({ samplesMax: 1 }), 'a 1\nb 1\n', /more than 1 samples \(sampleLimit\)/],
  ['too many labels', limited({ labelsMax: 3 }), 'a{b="c"} 1\n', /more labels than 3 \(labelLimit\)/],
  ['a long value', limited({ labelValueLengthMax: 10 }), 'a{b="01234567890"} 1\n', /labelValueLengthLimit/],
  ['no metrics', {}, '<html>', /line 1/],
] as const)
  test(`a scraped page with ${what} is rejected entirely`, async (t) => {
    const c = await lab(t, changes);
    const found = await c.scrape({ body });
    t.is(found['up'], 0);
    t.is(Object.keys(found).length, 4, 'nothing of it is stored');
    t.regex(c.scraper.states()[0]?.lastError ?? '', want);
  });

test('a scrape does not follow redirects', async (t) => {
  const c = await lab(t);
  t.like(await c.scrape({ status: 302, headers: { location: '/other' } }), { up: 0 });
  t.deepEqual(c.asked, ['/metrics']);
});

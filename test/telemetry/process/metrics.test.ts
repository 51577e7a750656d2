/** Tests of the telemetry process's metrics subsystem, with the messages that its node sends. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { SCRAPE_LIMITS, type ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import { createMetricsSubsystem } from '#src/telemetry/process/metrics.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

function lab(t: ExecutionContext) {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-metrics-'));
  const log = memoryLog();
  const open = (figures?: object) =>
    createMetricsSubsystem({
      directory,
      nodeName: 'n1',
      version: 'v1',
      settings: { maxSizeMb: 16, maxAgeHours: 1 },
      clock: byHand().clock,
      log,
      askNode: () => Promise.reject(new Error('there is no node')),
      askPart: () => (figures ? Promise.resolve(figures) : Promise.reject(new Error('there is no other part'))),
      askOthers: () => Promise.resolve({ answers: [], away: [] }),
    });
  t.teardown(() => rmSync(directory, { recursive: true }));
  return { directory, log, open };
}

test('queued remote write samples are kept until valid settings no longer name their receiver', (t) => {
  const { directory, open } = lab(t);
  const queue = join(directory, 'remote-write', '0123456789abcdef');
  mkdirSync(queue, { recursive: true });
  writeFileSync(join(queue, '000000000001.snappy'), 'samples');
  const part = open();
  t.teardown(() => part.close());
  // The node has no valid settings yet.
  part.questions['metrics.use']?.({ targets: [], dropped: [] });
  t.true(existsSync(queue));
  part.questions['metrics.use']?.({ targets: [], dropped: [], settings: {} });
  t.false(existsSync(queue));
});

test('the credentials of scrape targets are never shown, logged or stored', async (t) => {
  const { directory, log, open } = lab(t);
  const part = open();
  const target: ScrapeTarget = {
    pool: 'podMonitor/shop/web/0',
    url: 'https://127.0.0.1:1/metrics',
    labels: { job: 'web' },
    intervalMs: 5000,
    timeoutMs: 1000,
    honorLabels: false,
    honorTimestamps: true,
    relabelings: [],
    limits: SCRAPE_LIMITS,
    access: { authorization: 'Bearer geheim', key: 'geheim', isVerified: true },
  };
  part.questions['metrics.use']?.({ targets: [target], dropped: [], settings: {} });
  const shown = new TextDecoder().decode((await part.questions['metrics.targets']?.(null)) as Uint8Array);
  t.true(shown.includes('podMonitor/shop/web/0'));
  await part.close();
  const stored = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name), 'latin1'));
  t.true(stored.length > 0);
  for (const text of [shown, JSON.stringify(log.lines), ...stored]) t.false(text.includes('geheim'));
});

test("telemetry receivers and gaps in container logs are reported as metrics, and a receiver's label contains no secret", async (t) => {
  const { open } = lab(t);
  const run = { namespace: 'shop', pod: 'web', podUid: 'u', container: 'c', attempt: 0 };
  const waiting = { what: 'logs', receiver: 'loki.example:3100', waiting: 7, sent: 5, dropped: 1, isFailing: true };
  const part = open({ receivers: [waiting, waiting], gaps: [{ run, count: 3 }] });
  t.teardown(() => part.close());
  const settings = { alerts: [{ webhook: 'https://chat.example/hooks/geheim' }] };
  part.questions['metrics.use']?.({ targets: [], dropped: [], settings, rules: [] });
  const ask = async (
    query: string,
  ): Promise<{ result: { metric: Record<string, string>; value: [number, string] }[] }> => {
    const question = { path: 'query', params: [['query', query]] };
    const answer = (await part.questions['metrics.api']?.(question)) as { body: Buffer } | undefined;
    return (JSON.parse(String(answer?.body)) as { data: never }).data;
  };
  let found = await ask('{__name__=~"kontiki_(receiver|log).*"}');
  while (found.result.length < 9) {
    await new Promise((resolve) => setImmediate(resolve));
    found = await ask('{__name__=~"kontiki_(receiver|log).*"}');
  }
  const values = found.result.map(({ metric, value }) => [
    `${metric['__name__']} ${metric['receiver'] ?? metric['pod']}`,
    Number(value[1]),
  ]);
  t.deepEqual(Object.fromEntries(values), {
    'kontiki_log_gaps_total web': 3,
    'kontiki_receiver_waiting loki.example:3100': 14,
    'kontiki_receiver_sent_total loki.example:3100': 10,
    'kontiki_receiver_dropped_total loki.example:3100': 2,
    'kontiki_receiver_failing loki.example:3100': 2,
    'kontiki_receiver_waiting chat.example': 0,
    'kontiki_receiver_sent_total chat.example': 0,
    'kontiki_receiver_dropped_total chat.example': 0,
    'kontiki_receiver_failing chat.example': 0,
  });
  t.false(JSON.stringify(found).includes('geheim'));
});

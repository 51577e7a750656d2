/**
 * Tests of alerts sent through a real Alertmanager (Debian: prometheus-alertmanager), which notifies a webhook of this
 * test.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { createAlertNotifier } from '#src/telemetry/notify/notify.ts';
import type { Alert } from '#src/telemetry/rules/alerts.ts';
import { freePort } from '#test/support/free-port.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';

const PROGRAM = 'prometheus-alertmanager';
const START_MS_MAX = 30_000;
const isThere = findProgram(PROGRAM) !== undefined;

interface Told {
  status: string;
  alerts: { status: string; labels: Record<string, string>; annotations: Record<string, string> }[];
}

const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

/** Starts an Alertmanager that notifies `webhook`. Without `cluster`, it runs standalone. */
async function startAlertmanager(
  t: ExecutionContext,
  webhook: string,
  cluster: readonly string[] = ['--cluster.listen-address='],
): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'kt-alertmanager-'));
  const config = join(directory, 'config.yaml');
  const route = { receiver: 'test', group_wait: '0s', group_interval: '1s' };
  const receivers = [{ name: 'test', webhook_configs: [{ url: webhook }] }];
  writeFileSync(config, JSON.stringify({ route, receivers }));
  const address = await freeAddress();
  const child = spawn(
    PROGRAM,
    [
      ...[`--config.file=${config}`, `--storage.path=${join(directory, 'data')}`],
      ...[`--web.listen-address=${address}`, ...cluster],
    ],
    { stdio: 'ignore' },
  );
  const exited = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  t.teardown(async () => {
    child.kill('SIGKILL');
    await exited;
    rmSync(directory, { recursive: true, force: true });
  });
  for (const deadline = performance.now() + START_MS_MAX; performance.now() < deadline; await sleep(50)) {
    const ready = await fetch(`http://${address}/-/ready`).catch(() => undefined); // The fetch fails while Alertmanager is not listening yet.
    if (ready?.status === 200) return `http://${address}`;
  }
  throw new Error('Alertmanager did not start');
}

/** Starts a webhook that records the notifications it receives. */
async function startWebhook(t: ExecutionContext): Promise<{ url: string; told: Told[]; next: () => Promise<Told> }> {
  const told: Told[] = [];
  let read = 0;
  let wake = (): void => undefined;
  const server = createServer((request, response) => {
    const parts: Buffer[] = [];
    request.on('data', (part: Buffer) => parts.push(part));
    request.on('end', () => {
      told.push(JSON.parse(Buffer.concat(parts).toString()) as Told);
      response.end();
      wake();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
  });
  return {
    told,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async next() {
      while (told.length <= read) await new Promise<void>((resolve) => (wake = resolve));
      return told[read++]!;
    },
  };
}

const firing = (nowMs: number): Alert => ({
  labels: { alertname: 'DiskIsNearlyFull', node: 'n1' },
  annotations: { summary: '5 % are free' },
  value: 1,
  state: 'firing',
  activeAtMs: nowMs - 5000,
  firedAtMs: nowMs - 5000,
});

needs(PROGRAM, isThere)('a real Alertmanager forwards firing and resolved alerts to its webhook', async (t) => {
  const webhook = await startWebhook(t);
  const url = await startAlertmanager(t, webhook.url);
  const clock = createClock();
  const log = memoryLog();
  const notifier = createAlertNotifier({ clock, log });
  t.teardown(() => notifier.stop());
  notifier.use([{ alertmanager: url }], { cluster: 'shop' });
  const alert = firing(clock.wallMs());
  notifier.update([alert]);
  const first = await webhook.next();
  t.is(first.status, 'firing');
  t.like(first.alerts[0], {
    labels: { alertname: 'DiskIsNearlyFull', cluster: 'shop', node: 'n1' },
    annotations: { summary: '5 % are free' },
  });
  notifier.update([{ ...alert, state: 'resolved', resolvedAtMs: clock.wallMs() }]);
  t.is((await webhook.next()).status, 'resolved');
  t.deepEqual(log.lines, []);
});

/**
 * The interval at which alerts are resent, shortened from the product's one minute. Without a resend, Alertmanager then
 * treats an alert as resolved after two seconds.
 */
const RESEND_MS = 500;
const LONG_MS = 8000;

needs(PROGRAM, isThere)(
  'a cluster of three Alertmanagers never reports a still firing alert as resolved',
  async (t) => {
    const webhook = await startWebhook(t);
    const peers = await Promise.all([0, 1, 2].map(() => freeAddress()));
    const others = ['--cluster.peer-timeout=300ms', '--cluster.gossip-interval=50ms', '--cluster.settle-timeout=2s'];
    const urls = await Promise.all(
      peers.map((own) =>
        startAlertmanager(t, webhook.url, [
          ...[`--cluster.listen-address=${own}`, `--cluster.advertise-address=${own}`, ...others],
          ...peers.filter((peer) => peer !== own).map((peer) => `--cluster.peer=${peer}`),
        ]),
      ),
    );
    const clock = createClock();
    const notifier = createAlertNotifier({ clock, log: memoryLog(), resendMs: RESEND_MS });
    t.teardown(() => notifier.stop());
    notifier.use(
      urls.map((alertmanager) => ({ alertmanager })),
      {},
    );
    const alert = firing(clock.wallMs());
    notifier.update([alert]);
    t.is((await webhook.next()).status, 'firing');
    const untilMs = clock.monotonicMs() + LONG_MS;
    while (clock.monotonicMs() < untilMs) {
      for (const url of urls) {
        const known = (await (await fetch(`${url}/api/v2/alerts`)).json()) as unknown[];
        if (clock.monotonicMs() > untilMs - LONG_MS / 2) t.is(known.length, 1, `${url} knows the alert`);
      }
      await sleep(RESEND_MS);
    }
    t.deepEqual([...new Set(webhook.told.map(({ status }) => status))], ['firing']);
    notifier.update([{ ...alert, state: 'resolved', resolvedAtMs: clock.wallMs() }]);
    let last = await webhook.next();
    while (last.status === 'firing') last = await webhook.next();
    t.is(last.status, 'resolved');
  },
);

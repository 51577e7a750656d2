/** Tests of alert notifications. The receivers are servers in this process, and the clock is advanced manually. */
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { createAlertNotifier } from '#src/telemetry/notify/notify.ts';
import type { AlertReceiverSettings } from '#src/telemetry/settings-object.ts';
import type { Alert } from '#src/telemetry/rules/alerts.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { mailServer } from './smtp.ts';

const MINUTE = 60_000;

async function webServer(t: ExecutionContext): Promise<{
  url: string;
  next: () => Promise<{ path: string; body: unknown }>;
  fail: (count: number) => void;
  count: () => number;
}> {
  const got: { path: string; body: unknown }[] = [];
  let wake = (): void => undefined;
  let failures = 0;
  let read = 0;
  const server: Server = createServer((request, response) => {
    let text = '';
    request.on('data', (chunk: Buffer) => (text += chunk.toString()));
    request.on('end', () => {
      got.push({ path: request.url ?? '', body: JSON.parse(text) });
      response.writeHead(failures > 0 ? 500 : 200);
      failures -= 1;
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
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    fail: (count) => void (failures = count),
    count: () => got.length,
    async next() {
      while (got.length <= read) await new Promise<void>((resolve) => (wake = resolve));
      read += 1;
      return got[read - 1]!;
    },
  };
}

const alert = (state: Alert['state'], changes: Partial<Alert> = {}): Alert => ({
  labels: { alertname: 'DiskFull', severity: 'page', node: 'n1' },
  annotations: { summary: 'no room' },
  value: 1,
  state,
  activeAtMs: 0,
  firedAtMs: 0,
  ...changes,
});

function lab(t: ExecutionContext, receivers: AlertReceiverSettings[]) {
  const hand = byHand();
  const log = memoryLog();
  const notifier = createAlertNotifier({ clock: hand.clock, log });
  notifier.use(receivers, { cluster: 'shop' });
  t.teardown(() => notifier.stop());
  return { hand, log, notifier };
}

const settled = (log: ReturnType<typeof memoryLog>, count: number) =>
  new Promise<void>((resolve) => {
    const look = (): void => void (log.lines.length >= count ? resolve() : setImmediate(look));
    look();
  });

test('a webhook is notified once when an alert fires, again after a failed delivery, and when the alert resolves', async (t) => {
  const server = await webServer(t);
  const { hand, log, notifier } = lab(t, [{ webhook: `${server.url}/hook`, match: { severity: 'page' } }]);
  notifier.update([alert('firing', { labels: { alertname: 'Other', severity: 'low' } })]);
  hand.move(MINUTE);
  t.is(server.count(), 0, 'only alerts that match');
  server.fail(1);
  notifier.update([alert('firing')]);
  hand.move(10_000);
  await server.next();
  await settled(log, 1);
  hand.move(MINUTE);
  const { path, body } = await server.next();
  await settled(log, 2);
  t.is(path, '/hook');
  t.like(body, { version: '4', status: 'firing', commonLabels: { alertname: 'DiskFull', cluster: 'shop' } });
  notifier.update([alert('firing')]);
  hand.move(MINUTE);
  t.is(server.count(), 2, 'no news');
  notifier.update([alert('resolved', { resolvedAtMs: 5 * MINUTE })]);
  hand.move(10_000);
  t.like((await server.next()).body, { status: 'resolved' });
});

test('a slow alert receiver gets no second notification while the first is in flight', async (t) => {
  const hand = byHand();
  const log = memoryLog();
  const answers: PromiseWithResolvers<void>[] = [];
  const sendMail = (): Promise<void> => {
    answers.push(Promise.withResolvers<void>());
    return answers.at(-1)!.promise;
  };
  const notifier = createAlertNotifier({ clock: hand.clock, log, sendMail });
  t.teardown(() => notifier.stop());
  notifier.use([{ mail: ['ops@example.org'], from: 'kontiki@example.org', server: 'smtp://127.0.0.1' }], {});
  notifier.update([alert('firing')]);
  hand.move(10_000);
  notifier.update([alert('firing')]);
  hand.move(MINUTE);
  t.is(answers.length, 1);
  answers[0]?.reject(new Error('no answer'));
  await settled(log, 1);
  notifier.update([alert('firing')]);
  hand.move(MINUTE);
  t.is(answers.length, 2, 'one repetition');
});

test('an alert that an earlier evaluator has already notified is not notified again', async (t) => {
  const server = await webServer(t);
  const { hand, notifier, log } = lab(t, [{ webhook: server.url }]);
  notifier.update([alert('firing', { wasFiring: true })]);
  hand.move(MINUTE);
  t.deepEqual(log.lines, []);
  notifier.update([alert('firing', { wasFiring: true }), alert('firing', { labels: { alertname: 'New' } })]);
  hand.move(10_000);
  await server.next();
  t.is(server.count(), 1);
});

test('the resolution of an alert that an earlier evaluator notified is sent once', async (t) => {
  const server = await webServer(t);
  const { hand, notifier } = lab(t, [{ webhook: server.url }]);
  const ended = [alert('resolved', { wasFiring: true })];
  notifier.update(ended);
  hand.move(10_000);
  t.like((await server.next()).body, { status: 'resolved' });
  for (let minute = 0; minute < 3; minute++) {
    notifier.update(ended);
    hand.move(MINUTE);
  }
  t.is(server.count(), 1);
});

test('alerts are sent to an Alertmanager every minute, even between evaluations, and at once when they change', async (t) => {
  const server = await webServer(t);
  const { hand, notifier } = lab(t, [{ alertmanager: `${server.url}/am/` }]);
  const answered = async (sent: number): Promise<void> => {
    while (notifier.states()[0]?.sent !== sent) await new Promise((resolve) => setImmediate(resolve));
    hand.move(0);
  };
  hand.move(2 * MINUTE);
  notifier.update([alert('firing')]);
  const { path, body } = await server.next();
  t.is(path, '/am/api/v2/alerts');
  t.deepEqual(body, [
    {
      labels: { alertname: 'DiskFull', severity: 'page', node: 'n1', cluster: 'shop' },
      annotations: { summary: 'no room' },
      startsAt: '1970-01-01T00:00:00.000Z',
      endsAt: '1970-01-01T00:06:00.000Z',
    },
  ]);
  await answered(1);
  notifier.update([alert('firing')]);
  t.is(server.count(), 1);
  hand.move(MINUTE);
  t.like(((await server.next()).body as object[])[0], { endsAt: '1970-01-01T00:07:00.000Z' });
  await answered(2);
  notifier.update([alert('resolved', { resolvedAtMs: MINUTE })]);
  t.like(((await server.next()).body as object[])[0], { endsAt: '1970-01-01T00:01:00.000Z' });
  await answered(3);
  t.is(server.count(), 3);
  server.fail(1);
  hand.move(MINUTE);
  await server.next();
  while (!notifier.states()[0]?.isFailing) await new Promise((resolve) => setImmediate(resolve));
  t.like(notifier.states()[0], { what: 'alerts', waiting: 1, sent: 3, isFailing: true });
  notifier.update([]);
  t.like(notifier.states()[0], { waiting: 0, isFailing: false }, 'there is nothing to tell');
  notifier.update([alert('resolved', { resolvedAtMs: MINUTE })]);
  hand.move(15_000);
  await server.next();
  await answered(4);
  t.like(notifier.states()[0], { waiting: 0, isFailing: false });
});

test('an alert is mailed to all recipients, and its labels cannot inject mail headers', async (t) => {
  const { port, mail } = await mailServer(t);
  const to = ['ops@example.org', 'night@example.org'];
  const { hand, notifier } = lab(t, [{ mail: to, from: 'kontiki@example.org', server: `smtp://127.0.0.1:${port}` }]);
  notifier.update([alert('firing', { labels: { alertname: 'Disk\r\nBcc: x@example.org' } })]);
  hand.move(10_000);
  const text = await mail;
  t.regex(text, /RCPT TO:<ops@example.org>/);
  t.regex(text, /RCPT TO:<night@example.org>/);
  t.regex(text, /^Subject: \[1 firing in shop\] Disk Bcc: x@example.org$/m);
  t.regex(text, /no room/);
});

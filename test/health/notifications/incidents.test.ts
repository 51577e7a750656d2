import test from 'ava';
import { type Finding, IncidentTracker } from '#src/health/notifications/incidents.ts';
import { verdictFieldsOf } from '#src/health/why/site-verdict.ts';

const outage = (state: string, cause: string): Finding => ({
  key: 'shop down',
  text: { labels: { alertname: state }, summary: `Deployment web/shop: ${state}`, cause },
  affects: [],
  sinceMs: 0,
  delays: 0,
  type: 'outage',
});

function textsAfter(...surveys: Finding[]): Finding['text'][] {
  const tracker = new IncidentTracker();
  for (const finding of surveys) tracker.take({ findings: [finding], unknown: [], nowMs: 0, elapsedMs: 1, delayMs: 1 });
  return tracker.incidents().map(({ text }) => text);
}

test('an open outage names its new cause, under the labels that its receivers know', (t) => {
  const crash = outage('CrashLoop', 'exited with 1');
  t.deepEqual(textsAfter(outage('NoImage', 'no such tag'), crash, crash), [
    { labels: { alertname: 'NoImage' }, summary: 'Deployment web/shop: CrashLoop', cause: 'exited with 1' },
  ]);
});

test('an outage keeps its cause if another shows only for a moment, as between a repair and the next visit', (t) => {
  const first = outage('NoPods', 'a wrong selector');
  const echo = outage('BrokenPage', 'the last visit got 503');
  t.deepEqual(textsAfter(first, echo, first, echo), [first.text]);
});

test('an open outage keeps its text while only the details of its cause change', (t) => {
  const first = outage('CrashLoop', '3 restarts');
  t.deepEqual(textsAfter(first, outage('CrashLoop', '4 restarts')), [first.text]);
});

test('a reminder no longer says that the sites still work when a survey does not', (t) => {
  const later: Finding = { ...outage('Silent', 'no heartbeat'), type: 'node' };
  t.deepEqual(textsAfter({ ...later, text: { ...later.text, visitors: 'All sites still work.' } }, later), [
    later.text,
  ]);
});

test('an outage that ends while an address of its site is dead does not count as working again', (t) => {
  const tracker = new IncidentTracker();
  const standingOf = () => ({
    is: verdictFieldsOf({ entrance: 'doubtful', visitors: 'none', visits: 'page' }).standing,
  });
  for (const findings of [[outage('CrashLoop', 'exited with 1')], [], []])
    tracker.take({ findings, unknown: [], standingOf, nowMs: 0, elapsedMs: 1, delayMs: 1 });
  t.like(tracker.incidents(), [{ endedMs: 0, isSeenUp: undefined }]);
});

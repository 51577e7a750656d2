import { readFileSync } from 'node:fs';
import test from 'ava';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { drawTimeline, listTimeline, type RunTimeline, type TimelineRequest } from '#src/lab/timeline.ts';
import { reportPageOf } from './reports.ts';

const outcomes = ['ok', 'lost', 'lost', 'failed', 'failed', 'failed', 'ok'] as const;
const timeline: RunTimeline = {
  durationMs: 7000,
  requests: outcomes.map((outcome, at) => ({ atMs: at * 1000, latencyMs: 100, outcome })),
  faults: [{ fromMs: 2500, toMs: 4500, label: 'isolate db' }],
  marks: [{ atMs: 5500, lane: 'restarts', label: 'db restarts' }],
};

test('the list of a timeline has faults, marks and streaks of bad requests in the order of time', (t) => {
  t.deepEqual(listTimeline(timeline), [
    { atMs: 1000, text: '2 writes are acknowledged, and later lost' },
    { atMs: 2500, text: '⚡ isolate db for 2.0 s' },
    { atMs: 3000, text: '3 requests fail in 2.1 s' },
    { atMs: 5500, text: 'db restarts' },
  ]);
});

test('the drawing of a timeline names its faults and has a row for each kind of mark', (t) => {
  const texts = drawTimeline(timeline).shapes.flatMap((shape) => (shape.type === 'text' ? shape.text : []));
  for (const text of ['isolate db', 'errors', 'lost writes', 'restarts']) t.true(texts.includes(text), text);
});

test('a drawing stays small and within its frame, with no request and with 200,000', (t) => {
  for (const length of [0, 200_000]) {
    const requests = Array.from({ length }, (_, at): TimelineRequest => ({
      atMs: at / 25,
      latencyMs: at % 999,
      outcome: 'ok',
    }));
    const { shapes, width, height } = drawTimeline({ ...timeline, requests });
    t.true(shapes.length < 500);
    const points = shapes.flatMap((shape) => ('at' in shape ? [shape.at] : []));
    t.true(points.every(([x, y]) => x >= 0 && x <= width && y >= 0 && y <= height));
  }
});

test('the report of stored results draws their timeline', (t) => {
  const stored = readFileSync(new URL('../fixtures/results-with-timeline.json', import.meta.url), 'utf8');
  const report = reportPageOf(JSON.parse(stored) as ExperimentResults);
  t.regex(report, /<text[^>]*>pause n1</);
});

test('an Event that repeats is listed once for each fault, and faults that are close together all have a label', (t) => {
  const marks = [1000, 1100, 3000].map((atMs) => ({ atMs, lane: 'Events', label: 'Unhealthy' }));
  t.deepEqual(
    listTimeline({ ...timeline, requests: [], marks }).map(({ text }) => text),
    ['Unhealthy (2 times)', '⚡ isolate db for 2.0 s', 'Unhealthy'],
  );
  const faults = ['isolate', 'full-disk', 'power'].map((label, at) => ({ fromMs: 50 * at, toMs: 50 * at, label }));
  const texts = drawTimeline({ ...timeline, faults }).shapes.flatMap((one) => (one.type === 'text' ? one.text : []));
  for (const { label } of faults) t.true(texts.includes(label), label);
});

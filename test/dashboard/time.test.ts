/** Tests of the dashboard's Time page: which revisions can still be read, and how objects have changed since then. */
import test from 'ava';
import { listRecentRevisions } from '#src/dashboard/recent-revisions.ts';
import { comparePastAndCurrentRows, type PastTableRow } from '#src/page/time/compare.ts';

const clock = { wallMs: () => 1_000_000, monotonicMs: () => 50_000 } as never;

test('the Time page lists moments with wall-clock times, and omits compacted revisions', (t) => {
  const moments = () => [10, 20, 30].map((revision, at) => ({ revision, atMs: 40_000 + at * 1_000 }));
  const now = listRecentRevisions({ clock, moments, compactedRevision: () => 20 });
  t.deepEqual(now, {
    nowMs: 1_000_000,
    moments: [
      { atMs: 991_000, revision: 20 },
      { atMs: 992_000, revision: 30 },
    ],
  });
});

test('the Time page thins out a long history to 600 moments and keeps the newest', (t) => {
  const all = Array.from({ length: 3600 }, (_, at) => ({ revision: at + 1, atMs: at }));
  const { moments } = listRecentRevisions({ clock, moments: () => all, compactedRevision: () => 0 });
  t.is(moments.length, 600);
  t.is(moments.at(-1)?.revision, 3600);
});

const row = (name: string, uid: string, version = '1'): PastTableRow => ({
  namespace: 'shop',
  name,
  uid,
  version,
  createdMs: 0,
  cells: [name],
});

test('comparePastAndCurrentRows lists changed objects first, and shows an object re-created under its name as both gone and new', (t) => {
  const then = [row('same', 'a'), row('web', 'b'), row('db', 'c'), row('job', 'd')];
  const now = [row('same', 'a'), row('web', 'b', '2'), row('db', 'e')];
  t.deepEqual(
    comparePastAndCurrentRows(then, now).map(({ name, uid, since }) => [name, uid, since]),
    [
      ['db', 'c', 'gone'],
      ['job', 'd', 'gone'],
      ['db', 'e', 'new'],
      ['web', 'b', 'changed'],
      ['same', 'a', 'same'],
    ],
  );
});

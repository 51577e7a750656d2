/** Tests what is no evidence of a slow disk. test/node/leader/machine-monitor.test.ts follows the evidence to the verdict. */
import test from 'ava';
import { CopySyncMeter } from '#src/volumes/process/copies/sync-meter.ts';
import { SlowDiskObserver } from '#src/volumes/records/slow-disks.ts';

/** Returns the report of a copy after one sync. */
function synced(tookMs: number, busyMs = 0) {
  let share = 0;
  const meter = new CopySyncMeter({ monotonicMs: () => share * tookMs, busyMs: () => share * busyMs }, () => undefined);
  const end = meter.begin();
  share = 1;
  end();
  return { pace: meter.pace };
}

for (const [title, a, b, state, isSlow] of [
  ['beside a fast one is evidence', synced(5), synced(900), 'whole', true],
  ['whose process was busy is none', synced(5), synced(900, 850), 'whole', false],
  ['whose peer was as slow, but busy, is none', synced(900, 850), synced(900), 'whole', false],
  ['that is being filled is none', synced(5), synced(900), 'behind', false],
  ['whose peer runs an earlier release is none', {}, synced(900), 'whole', false],
] as const)
  test(`a slow volume copy ${title}`, (t) => {
    const copies = [{ node: 'a', state: 'whole' } as const, { node: 'b', state }];
    const reports = new Map(Object.entries({ a, b }).map(([node, v]) => [node, { freeBytes: 0, states: { v } }]));
    const observer = new SlowDiskObserver();
    observer.observe([{ id: 'v', bytes: 1, wanted: 2, generation: 1, snapshots: [], copies }], reports, 0);
    t.deepEqual([...observer.runs.keys()], isSlow ? ['b'] : []);
  });

/** The state of a copy on b, and the number of its last slow window; 0 if it has had none. */
type Copy = [state: 'whole' | 'behind', window: number];

/** Observes the volumes at these seconds, and returns the run of b after the last. */
function runAfter(observations: Record<number, Record<string, Copy>>) {
  const observer = new SlowDiskObserver();
  for (const [second, volumes] of Object.entries(observations)) {
    const entries = Object.entries(volumes);
    const records = entries.map(([id, [state]]) => {
      const copies = [{ node: 'a', state: 'whole' } as const, { node: 'b', state }];
      return { id, bytes: 1, wanted: 2, generation: 1, snapshots: [], copies };
    });
    const reportOf = (slowMs: number) => {
      const states = entries.map(([id, [, window]]) => {
        const ms = window === 0 ? 0 : slowMs;
        return [id, { pace: { window, medianMs: ms, diskMs: ms } }] as const;
      });
      return { freeBytes: 0, states: Object.fromEntries(states) };
    };
    observer.observe(records, new Map(Object.entries({ a: reportOf(0), b: reportOf(3000) })), 1000 * Number(second));
  }
  return observer.runs.get('b');
}

test('a copy that its slow disk has made fall behind does not excuse that disk', (t) => {
  const run = runAfter({
    0: { db: ['whole', 0], files: ['whole', 1] },
    4: { db: ['behind', 0], files: ['whole', 2] },
    8: { db: ['behind', 1], files: ['whole', 3] },
    18: { db: ['behind', 2], files: ['whole', 4] },
    22: { db: ['behind', 3], files: ['whole', 4] },
  });
  // Only copies that are in sync count as measurements.
  t.deepEqual(run, { sinceMs: 0, lastMs: 18_000, count: 4 });
});

test('the resync of a copy that fell behind for another cause excuses its disk', (t) => {
  const run = runAfter({
    0: { db: ['whole', 0], files: ['whole', 0] },
    10: { db: ['behind', 0], files: ['whole', 0] },
    20: { db: ['behind', 1], files: ['whole', 1] },
  });
  t.is(run, undefined);
});

test('a copy that has caught up is judged anew when it falls behind again', (t) => {
  const run = runAfter({
    0: { db: ['whole', 1], files: ['whole', 0] },
    4: { db: ['behind', 2], files: ['whole', 0] },
    20: { db: ['whole', 2], files: ['whole', 0] },
    30: { db: ['behind', 2], files: ['whole', 0] },
    40: { db: ['behind', 3], files: ['whole', 1] },
  });
  t.is(run, undefined);
});

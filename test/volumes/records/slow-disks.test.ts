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

/** Tests of the pace at which a copy is scrubbed. */
import test from 'ava';
import { SCRUB_STEP_MS, ScrubSchedule } from '#src/volumes/process/checksums/scrub.ts';

const DAY_MS = 86_400_000;

for (const [regions, restartMs] of [
  [3, Infinity],
  [300 * 1024, Infinity],
  [200 * 1024, DAY_MS],
] as const)
  test(`the scrub reads all of ${regions} regions within a week${restartMs < Infinity ? ' despite daily restarts' : ''}`, (t) => {
    const marks = new Float64Array(regions + 1).fill(1, 1);
    const seen = new Set<number>();
    let schedule = new ScrubSchedule();
    let most = 0;
    for (let ms = SCRUB_STEP_MS; ms <= 7 * DAY_MS && seen.size < regions; ms += SCRUB_STEP_MS) {
      // A restart takes ten minutes.
      if (ms % restartMs === 0) {
        schedule = new ScrubSchedule();
        ms += 600_000;
      }
      const due = schedule.due(marks, 1e12 + ms);
      for (const region of due) seen.add(region);
      most = Math.max(most, due.length);
    }
    t.deepEqual([seen.size, seen.has(0)], [regions, false]);
    t.true(most <= 12, `${most} regions in one step`);
  });

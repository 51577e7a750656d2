/** Schedules of application experiments: their seeds, faults that overlap, and shrinking. */
import test from 'ava';
import { formatScheduleAsYaml, scheduleApplicationFaults } from '#src/lab/application/schedule.ts';
import { formatShrunkSchedule, shrinkApplicationSchedule } from '#src/lab/application/shrink.ts';
import { MODEL_FILE, type ModelStore, playModel, readModelExperiment } from '#test/support/application-model.ts';

const withFaults = (faults: string): string =>
  MODEL_FILE.replace(/faults: .*/, `faults: [${faults}]`).replace('outage: 10s', '');

test('a seed repeats the schedule, which has each fault as often as the file says', (t) => {
  const experiment = readModelExperiment(withFaults('{ power: a=b, times: 3 }, { kill: pod/a, times: 4 }'));
  const schedule = scheduleApplicationFaults(experiment, 7);
  t.deepEqual(scheduleApplicationFaults(experiment, 7), schedule);
  t.notDeepEqual(scheduleApplicationFaults(experiment, 8), schedule);
  t.is(
    schedule
      .map(({ entry }) => entry.request.kind.charAt(0))
      .toSorted()
      .join(''),
    'kkkkppp',
  );
});

const NESTED = withFaults(`{ pause: app=many, pods: one, for: 4s, times: 4,
  meanwhile: { power: other, inRecovery: { kill: same } } }`);

test('a fault begins during another on another Pod, and one in the recovery of the same Pod', async (t) => {
  const { injected, verdict } = await playModel({}, NESTED);
  t.regex(verdict.reasons[0]!, /^0 of \d+ acknowledged writes lost in 12 faults/);
  for (let at = 0; at < 12; at += 3) {
    const [pause, power, kill] = injected.slice(at);
    t.like(power, { kind: 'power', during: ['pause'] });
    t.not(power!.target, pause!.target);
    t.like(kill, { kind: 'kill', target: power!.target, isInRecovery: true });
  }
});

test('a fault that came too late to overlap is no evidence', async (t) => {
  const file = withFaults('{ pause: app=db, for: 1s, meanwhile: { kill: same } }');
  const { verdict } = await playModel({ injectMs: 2000 }, file);
  t.like(verdict, { outcome: 'not-judged', reasons: ['kill of app=db began only when the fault around it had ended'] });
});

test('a schedule that is written down plays the same with any seed', (t) => {
  const lines = formatScheduleAsYaml(scheduleApplicationFaults(readModelExperiment(NESTED), 3));
  const again = readModelExperiment(MODEL_FILE.replace(/faults: .*/, lines.join('\n')));
  t.deepEqual(formatScheduleAsYaml(scheduleApplicationFaults(again, 4)), lines);
});

async function shrink(file: string, store: ModelStore, runs: number): Promise<string[]> {
  const { experiment, run } = await playModel(store, file);
  const play = async (smaller: Parameters<typeof playModel>[2]) => (await playModel(store, file, smaller)).run;
  const failure = { schedule: scheduleApplicationFaults(experiment, 1), run };
  return formatShrunkSchedule(
    await shrinkApplicationSchedule(experiment, failure, { runs, play, signal: { aborted: false } }),
  );
}

test('shrinking leaves the two faults whose overlap loses a write, and shortens them', async (t) => {
  const file = `order: listed${withFaults(`{ kill: app=db, times: 2 },
    { pause: app=many, for: 4s, meanwhile: [{ isolate: same, for: 1s }, { power: same }] }, { kill: app=db }`)}`;
  const hit: ModelStore['hit'] = (stored, _, { kind, during }) =>
    void (kind === 'power' && during.includes('pause') && stored.shift());
  const [headline, , , ...faults] = await shrink(file, { hit }, 1);
  t.is(headline, 'shrunk to 2 of 5 faults; this schedule failed in the same way in 1 of 1 run:');
  t.regex(
    faults.join('\n'),
    /^ +- \{ pause: app=many, for: 1000ms, after: \d+ms, meanwhile: \[ \{ power: same, [^{]*$/,
  );
});

test('shrinking takes a fault out of the one around it, and tells the share of runs that fail', async (t) => {
  let cuts = 0;
  const hit: ModelStore['hit'] = (stored, _, { kind }) =>
    void (kind === 'power' && (cuts += 1) % 2 === 1 && stored.shift());
  const lines = await shrink(withFaults('{ pause: app=db, for: 1s, meanwhile: { power: same } }'), { hit }, 4);
  t.is(lines[0], 'shrunk to 1 of 2 faults; this schedule failed in the same way in 2 of 4 runs:');
  t.regex(lines[3]!, /- \{ power: app=db, after/);
});

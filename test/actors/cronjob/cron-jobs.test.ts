/** Tests CronJobs against the real registry, in virtual time. */
import test from 'ava';
import { planCronJob } from '#actors/cronjob/cron-jobs.ts';
import { SCHEDULED_AT_ANNOTATION } from '#actors/cronjob/job.ts';
import { nextCronTime } from '#src/api/cron-times.ts';
import { parseCron } from '#src/api/cron.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { CronJob, CronJobSpec, Job } from '#src/api/objects/jobs.ts';
import { CRON_JOBS, EVENTS, JOBS } from '#src/api/resources.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };
const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } };

async function running(spec: Partial<CronJobSpec>): Promise<ControlPlane> {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await plane.pass(500);
  const jobTemplate = { metadata: { labels: { made: 'yes' } }, spec: { template } };
  const cronJob: CronJob = {
    apiVersion: 'batch/v1',
    kind: 'CronJob',
    metadata: { name: 'nightly', ...place },
    spec: { schedule: '*/10 * * * *', jobTemplate, ...spec },
  };
  await plane.run(plane.admin.create(CRON_JOBS, cronJob));
  // Advances the clock to just after the next scheduled time.
  const tenMs = 600_000;
  await plane.pass(tenMs - (plane.clock.wallMs() % tenMs) + 2_000);
  return plane;
}
const jobsOf = async (plane: ControlPlane) =>
  (await plane.run(plane.admin.list<Job>(JOBS, place))).items.toSorted((a, b) =>
    (a.metadata.name ?? '') < (b.metadata.name ?? '') ? -1 : 1,
  );
const statusOf = async (plane: ControlPlane) =>
  (await plane.run(plane.admin.get<CronJob>(CRON_JOBS, 'nightly', place))).status;
const reasons = async (plane: ControlPlane) =>
  (await plane.run(plane.admin.list<KubeObject & { reason?: string }>(EVENTS, place))).items.map(
    ({ reason }) => reason,
  );

async function end(plane: ControlPlane, job: Job | undefined, type: 'Complete' | 'Failed'): Promise<void> {
  const now = formatTime(plane.clock.wallMs());
  const before = type === 'Complete' ? 'SuccessCriteriaMet' : 'FailureTarget';
  const conditions = [before, type].map((one) => ({ type: one, status: 'True', lastTransitionTime: now }));
  const status = {
    conditions,
    active: 0,
    ready: 0,
    startTime: now,
    ...(type === 'Complete' ? { completionTime: now } : {}),
  };
  const options = { ...place, subresource: 'status' };
  const body = { status: { ...status, active: null } };
  await plane.run(plane.admin.patch(JOBS, job?.metadata.name ?? '', { type: 'merge', body }, options));
  await plane.pass(1_000);
}

test('a CronJob creates a Job at each scheduled time, named after that time, and tracks it in its status', async (t) => {
  const plane = await running({});
  const [first, ...more] = await jobsOf(plane);
  t.deepEqual(more, []);
  const dueMs = Math.floor(plane.clock.wallMs() / 600_000) * 600_000;
  t.is(first?.metadata.name, `nightly-${dueMs / 60_000}`);
  t.like(first?.metadata, { labels: { made: 'yes' }, ownerReferences: [{ kind: 'CronJob', name: 'nightly' }] });
  t.like(await statusOf(plane), { active: [{ name: first?.metadata.name }], lastScheduleTime: formatTime(dueMs) });
  await end(plane, first, 'Complete');
  const status = await statusOf(plane);
  t.is(status?.active, undefined);
  t.truthy(status?.lastSuccessfulTime);
  await plane.pass(600_000);
  t.is((await jobsOf(plane)).length, 2);
  t.true((await reasons(plane)).includes('SawCompletedJob'));
});

test('a CronJob keeps three succeeded Jobs and one failed Job by default', async (t) => {
  const plane = await running({});
  for (const type of ['Complete', 'Failed', 'Complete', 'Complete', 'Failed', 'Complete'] as const) {
    await end(plane, (await jobsOf(plane)).at(-1), type);
    await plane.pass(600_000);
  }
  const jobs = await jobsOf(plane);
  const ends = jobs.map(({ status }) => status?.conditions?.at(-1)?.type ?? 'running');
  t.deepEqual(ends, ['Complete', 'Complete', 'Failed', 'Complete', 'running']);
});

for (const [concurrencyPolicy, want] of [
  ['Allow', [0, 1]],
  ['Forbid', [0]],
  ['Replace', [1]],
] as const) {
  test(`a CronJob that is due while its last Job still runs follows concurrencyPolicy ${concurrencyPolicy}`, async (t) => {
    const plane = await running({ concurrencyPolicy });
    const [first] = await jobsOf(plane);
    const firstAt = Number(first?.metadata.name?.split('-').at(-1));
    await plane.pass(600_000);
    const times = (await jobsOf(plane)).map(
      ({ metadata }) => (Number(metadata.name?.split('-').at(-1)) - firstAt) / 10,
    );
    t.deepEqual(times, [...want]);
    t.is(
      (await reasons(plane)).filter((reason) => reason === 'JobAlreadyActive').length,
      want.length === 1 && want[0] === 0 ? 1 : 0,
    );
  });
}

test('a CronJob runs the latest missed time unless startingDeadlineSeconds has passed, and runs nothing while suspended', async (t) => {
  for (const [startingDeadlineSeconds, want] of [
    [undefined, 2],
    [60, 1],
  ] as const) {
    const plane = await running(startingDeadlineSeconds === undefined ? {} : { startingDeadlineSeconds });
    plane.controllers.stop();
    await plane.pass(35 * 60_000);
    plane.controllers.start(2);
    plane.replica.setTerm(2);
    await plane.pass(2_000);
    t.is((await jobsOf(plane)).length, want);
    await plane.run(
      plane.admin.patch(CRON_JOBS, 'nightly', { type: 'merge', body: { spec: { suspend: true } } }, place),
    );
    await plane.pass(30 * 60_000);
    t.is((await jobsOf(plane)).length, want);
  }
});

test('a CronJob that was due while the machine slept runs within a minute of waking', async (t) => {
  const plane = await running({ schedule: '0 3 * * *' });
  t.deepEqual(await jobsOf(plane), []);
  // Timers stop while a machine sleeps, but the wall clock keeps running.
  plane.clock.jumpWall(24 * 3_600_000);
  await plane.pass(61_000);
  t.is((await jobsOf(plane)).length, 1);
});

const times: [string, string, string, string | undefined][] = [
  ['*/20 3 * * *', 'UTC', '2026-01-01T03:20:00Z', '2026-01-01T03:40:00Z'],
  ['0 0 31 * *', 'UTC', '2026-01-31T00:00:00Z', '2026-03-31T00:00:00Z'],
  ['0 0 13 * 5', 'UTC', '2026-01-01T00:00:00Z', '2026-01-02T00:00:00Z'],
  ['0 0 30 2 *', 'UTC', '2026-01-01T00:00:00Z', undefined],
  ['0 0 29 2 *', 'UTC', '2026-01-01T00:00:00Z', '2028-02-29T00:00:00Z'],
  ['@every 90s', 'UTC', '2026-01-01T00:00:10Z', '2026-01-01T00:01:40Z'],
  ['30 9 * * *', 'Asia/Kolkata', '2026-01-01T00:00:00Z', '2026-01-01T04:00:00Z'],
  ['0 9 * * 1', 'America/New_York', '2026-03-06T15:00:00Z', '2026-03-09T13:00:00Z'],
  // Daylight saving changes in Berlin: 02:30 is skipped in March and occurs twice in October.
  ['30 2 * * *', 'Europe/Berlin', '2026-03-28T12:00:00Z', '2026-03-30T00:30:00Z'],
  ['30 2 * * *', 'Europe/Berlin', '2026-10-25T00:30:00Z', '2026-10-25T01:30:00Z'],
  ['0 0 * * *', 'America/Santiago', '2026-09-05T12:00:00Z', '2026-09-07T03:00:00Z'],
];
for (const [schedule, zone, after, want] of times) {
  test(`nextCronTime finds the next run of ${schedule} in ${zone} after ${after}`, (t) => {
    const next = nextCronTime(parseCron(schedule), Date.parse(after), zone);
    t.is(next === undefined ? undefined : formatTime(next), want);
  });
}

test('a CronJob finds the latest of thousands of missed times without computing each one', (t) => {
  const nowMs = Date.parse('2026-07-01T12:30:00Z');
  const metadata = { name: 'nightly', ...place, uid: 'u', creationTimestamp: '2026-01-01T00:00:00Z' };
  const { prototype } = Temporal.Instant;
  const toZoned = Reflect.get(prototype, 'toZonedDateTimeISO') as typeof prototype.toZonedDateTimeISO;
  let looks = 0;
  prototype.toZonedDateTimeISO = function (...given) {
    looks += 1;
    return toZoned.apply(this, given);
  };
  t.teardown(() => (prototype.toZonedDateTimeISO = toZoned));
  for (const [schedule, newest] of [
    ['0 * * * *', '2026-07-01T14:00:00+02:00'],
    ['*/7 9-17 * * 1-5', '2026-07-01T14:28:00+02:00'],
    ['30 3 * * *', '2026-07-01T03:30:00+02:00'],
    ['59 23 28-31 3 *', '2026-03-31T23:59:00+02:00'],
    ['@every 7h', '2026-07-01T12:00:00+02:00'],
  ] as const) {
    const spec = { schedule, timeZone: 'Europe/Berlin', jobTemplate: { spec: { template } } };
    const { intents } = planCronJob({ cronJob: { metadata, spec }, jobs: [], isTaken: () => false }, { nowMs });
    const [intent] = intents;
    const made = intent?.kind === 'createJob' ? intent.job.metadata.annotations?.[SCHEDULED_AT_ANNOTATION] : undefined;
    t.is(made, newest, schedule);
  }
  t.true(looks > 0 && looks < 5_000, `${looks} times were looked at`);
});

test("a Job's scheduled-time annotation uses the CronJob's time zone, and lastScheduleTime uses UTC", (t) => {
  const nowMs = Date.parse('2026-01-01T12:00:30Z');
  for (const [timeZone, at] of [
    [undefined, '2026-01-01T12:00:00Z'],
    ['Europe/London', '2026-01-01T12:00:00Z'],
    ['Asia/Kathmandu', '2026-01-01T17:45:00+05:45'],
    ['America/St_Johns', '2026-01-01T08:30:00-03:30'],
  ] as const) {
    const metadata = { name: 'a', ...place, uid: 'u', creationTimestamp: '2026-01-01T11:59:30Z' };
    const spec = { schedule: '* * * * *', jobTemplate: { spec: { template } }, ...(timeZone && { timeZone }) };
    const [intent] = planCronJob({ cronJob: { metadata, spec }, jobs: [], isTaken: () => false }, { nowMs }).intents;
    if (intent?.kind !== 'createJob') return t.fail();
    t.is(intent.job.metadata.annotations?.[SCHEDULED_AT_ANNOTATION], at);
    const { status } = planCronJob({ cronJob: { metadata, spec }, jobs: [intent.job], isTaken: () => true }, { nowMs });
    t.is((status as { lastScheduleTime?: string }).lastScheduleTime, '2026-01-01T12:00:00Z');
  }
});

test('nextCronTime matches time zone names case-insensitively', (t) => {
  const times = ['Pacific/Apia', 'pacific/apia', 'PACIFIC/Apia'].map((zone) =>
    nextCronTime(parseCron('0 3 * * *'), 0, zone),
  );
  t.deepEqual([...new Set(times)], [Date.parse('1970-01-01T14:00:00Z')]);
});

test('a CronJob skips a scheduled time whose Job name is taken by an unrelated Job, without retrying', async (t) => {
  const plane = await running({ suspend: true });
  const minutes = Math.floor(plane.clock.wallMs() / 600_000) * 10;
  const theirs = { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: `nightly-${minutes}`, ...place } };
  await plane.run(plane.admin.create(JOBS, { ...theirs, spec: { suspend: true, template } } as Job));
  const body = { spec: { suspend: false } };
  await plane.run(plane.admin.patch(CRON_JOBS, 'nightly', { type: 'merge', body }, place));
  await plane.pass(2_000);
  const actor = plane.controllers.viewActor({ kind: 'CronJob', name: 'nightly', ...place });
  t.is(actor?.state, 'waiting');
  await plane.pass(600_000);
  t.is((await jobsOf(plane)).length, 2);
});

test('a CronJob resumes with a warning after the clock was 20 days ahead, and prunes the Job from the future first', async (t) => {
  const aheadMs = 20 * 86_400_000;
  const plane = await running({ successfulJobsHistoryLimit: 2 });
  await end(plane, (await jobsOf(plane))[0], 'Complete');
  plane.clock.jumpWall(aheadMs);
  await plane.pass(61_000);
  const [first, ahead] = await jobsOf(plane);
  await end(plane, ahead, 'Complete');
  plane.clock.jumpWall(-aheadMs);
  await plane.pass(120_000);
  t.is((await jobsOf(plane)).length, 2, 'no run is repeated');
  t.true((await reasons(plane)).includes('TimeInFuture'));

  await plane.pass(480_000);
  const next = (await jobsOf(plane))[1];
  t.not(next?.metadata.name, ahead?.metadata.name);
  await end(plane, next, 'Complete');
  t.deepEqual(
    (await jobsOf(plane)).map(({ metadata }) => metadata.name),
    [first?.metadata.name, next?.metadata.name],
  );
});

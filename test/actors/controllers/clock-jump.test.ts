/**
 * Tests the controllers that delete objects by age, while the wall clock jumps forward and back. For CronJobs, see
 * ../cronjob/cron-jobs.test.ts.
 */
import test from 'ava';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { countAvailablePods } from '#src/api/pod-state.ts';
import { EVENTS, JOBS, type ResourceRef } from '#src/api/resources.ts';
import { found } from '#src/client/client.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const AHEAD_MS = 20 * 86_400_000;
const KEPT_MS = 600_000;
const place = { namespace: 'default' };

const SUBJECTS: [what: string, resource: ResourceRef, create: (plane: ControlPlane) => Promise<unknown>][] = [
  [
    'an Event',
    EVENTS,
    ({ admin, clock }) => {
      const involvedObject = { kind: 'Pod', name: 'web', ...place };
      const event = { metadata: { name: 'it' }, involvedObject, lastTimestamp: formatTime(clock.wallMs()) };
      return admin.create(EVENTS, { apiVersion: 'v1', kind: 'Event', ...event }, place);
    },
  ],
  [
    'a finished Job',
    JOBS,
    async ({ admin, clock }) => {
      const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } };
      const spec = { template, managedBy: 'example.com/test', ttlSecondsAfterFinished: KEPT_MS / 1000 };
      await admin.create(
        JOBS,
        { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'it' }, spec } as KubeObject,
        place,
      );
      const now = formatTime(clock.wallMs());
      const conditions = ['FailureTarget', 'Failed'].map((type) => ({ type, status: 'True', lastTransitionTime: now }));
      const body = { status: { conditions, startTime: now } };
      await admin.patch(JOBS, 'it', { type: 'merge', body }, { ...place, subresource: 'status' });
    },
  ],
];

for (const [what, resource, create] of SUBJECTS)
  test(`${what} is not deleted while the wall clock is ahead for some minutes, and is deleted on time afterwards`, async (t) => {
    const plane = await controlPlane({ eventTtlMs: KEPT_MS });
    plane.controllers.start(1);
    await plane.pass(2 * KEPT_MS);
    await plane.run(create(plane));
    const exists = async (): Promise<boolean> =>
      (await plane.run(found(plane.admin.get(resource, 'it', place)))) !== undefined;
    plane.clock.jumpWall(AHEAD_MS);
    await plane.pass(KEPT_MS / 2);
    t.true(await exists());
    plane.clock.jumpWall(-AHEAD_MS);
    await plane.pass(2 * KEPT_MS);
    t.false(await exists());
  });

test('Events expire again after the wall clock was ahead for longer than the Event TTL', async (t) => {
  const plane = await controlPlane({ eventTtlMs: KEPT_MS });
  plane.controllers.start(1);
  plane.clock.jumpWall(AHEAD_MS);
  await plane.pass(2 * KEPT_MS);
  plane.clock.jumpWall(-AHEAD_MS);
  await plane.run(SUBJECTS[0]![2](plane));
  await plane.pass(2 * KEPT_MS);
  t.is(await plane.run(found(plane.admin.get(EVENTS, 'it', place))), undefined);
});

test('a Pod that became ready while the clock was ahead does not hold up a rollout', (t) => {
  const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: formatTime(AHEAD_MS) }];
  const pod: Pod = { metadata: {}, status: { phase: 'Running', conditions } };
  t.is(countAvailablePods([pod], 30, 0).available, 1);
});

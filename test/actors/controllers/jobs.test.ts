/** Tests Jobs against the real registry, in virtual time. Each test decides how the Job's Pods exit. */
import test from 'ava';
import { UNCOUNTED_PODS_MAX } from '#actors/job/accounting.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Job, JobSpec } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { EVENTS, JOBS, PODS } from '#src/api/resources.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };

class Lab {
  readonly plane: ControlPlane;

  constructor(plane: ControlPlane) {
    this.plane = plane;
  }

  async create(spec: Partial<JobSpec> = {}, restartPolicy = 'Never'): Promise<void> {
    const template = { spec: { restartPolicy, containers: [{ name: 'c', image: 'i' }] } };
    const job: Job = {
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: { name: 'j', ...place },
      spec: { template, ...spec },
    };
    await this.plane.run(this.plane.admin.create(JOBS, job));
    await this.plane.pass(1_000);
  }

  async job(): Promise<Job> {
    return await this.plane.run(this.plane.admin.get<Job>(JOBS, 'j', place));
  }

  /** Returns the Pods sorted by name, which orders the Pods of an indexed Job by index. */
  async pods(): Promise<Pod[]> {
    const { items } = await this.plane.run(this.plane.admin.list<Pod>(PODS, place));
    return items.toSorted((a, b) => ((a.metadata.name ?? '') < (b.metadata.name ?? '') ? -1 : 1));
  }

  async running(): Promise<Pod[]> {
    return (await this.pods()).filter(({ status, metadata }) => {
      return status?.phase !== 'Succeeded' && status?.phase !== 'Failed' && metadata.deletionTimestamp === undefined;
    });
  }

  async end(pod: Pod | undefined, exitCode: number): Promise<void> {
    const finishedAt = formatTime(this.plane.clock.wallMs());
    const terminated = { exitCode, finishedAt };
    const status = {
      phase: exitCode === 0 ? 'Succeeded' : 'Failed',
      containerStatuses: [
        { name: 'c', image: 'i', imageID: 'i', ready: false, restartCount: 0, state: { terminated } },
      ],
    };
    const name = pod?.metadata.name ?? '';
    await this.plane.run(
      this.plane.admin.patch(PODS, name, { type: 'merge', body: { status } }, { ...place, subresource: 'status' }),
    );
    await this.plane.pass(1_000);
  }

  async patch(body: object): Promise<void> {
    await this.plane.run(this.plane.admin.patch(JOBS, 'j', { type: 'merge', body }, place));
    await this.plane.pass(1_000);
  }

  async events(): Promise<string[]> {
    const { items } = await this.plane.run(this.plane.admin.list<KubeObject & { reason?: string }>(EVENTS, place));
    return items.map(({ reason }) => reason ?? '');
  }
}

async function lab(): Promise<Lab> {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await plane.pass(500);
  return new Lab(plane);
}

const conditions = (job: Job) =>
  Object.fromEntries(
    (job.status?.conditions ?? []).map(({ type, status, reason }) => [type, [status, reason].join(' ')]),
  );

test('a Job runs its Pod to completion, counts it once and becomes Complete', async (t) => {
  const l = await lab();
  await l.create();
  const [pod] = await l.pods();
  t.regex(pod?.metadata.name ?? '', /^j-[a-z0-9]{5}$/);
  t.deepEqual(pod?.metadata.finalizers, ['batch.kubernetes.io/job-tracking']);
  t.like((await l.job()).status, { active: 1, ready: 1, terminating: 0, uncountedTerminatedPods: {} });
  await l.end(pod, 0);
  await l.plane.pass(2_000);
  const done = await l.job();
  t.deepEqual(conditions(done), {
    SuccessCriteriaMet: 'True CompletionsReached',
    Complete: 'True CompletionsReached',
  });
  t.like(done.status, { succeeded: 1, ready: 0, terminating: 0, uncountedTerminatedPods: {} });
  t.is(done.status?.active, undefined);
  t.truthy(done.status?.completionTime);
  t.truthy(done.status?.startTime);
  const [left] = await l.pods();
  t.deepEqual(left?.metadata.finalizers ?? [], []);
  t.deepEqual((await l.events()).toSorted(), ['Completed', 'SuccessfulCreate']);
  t.deepEqual(l.plane.controllers.listActors(), []);
});

test('a Job never runs more Pods at once than parallelism, nor more in total than completions', async (t) => {
  const l = await lab();
  await l.create({ completions: 5, parallelism: 2 });
  for (let done = 0; done < 5; done += 1) {
    const running = await l.running();
    t.is(running.length, Math.min(2, 5 - done));
    await l.end(running[0], 0);
  }
  await l.plane.pass(2_000);
  t.is((await l.pods()).length, 5);
  t.like((await l.job()).status, { succeeded: 5 });
  t.is(conditions(await l.job())['Complete'], 'True CompletionsReached');
});

test('a Job doubles the backoff after each failed Pod, and fails when backoffLimit is exceeded', async (t) => {
  const l = await lab();
  await l.create({ backoffLimit: 2 });
  for (const waitMs of [10_000, 20_000]) {
    await l.end((await l.running())[0], 1);
    await l.plane.pass(waitMs - 3_000);
    t.is((await l.running()).length, 0, `within ${waitMs} ms`);
    await l.plane.pass(4_000);
    t.is((await l.running()).length, 1);
  }
  await l.end((await l.running())[0], 1);
  await l.plane.pass(2_000);
  const failed = await l.job();
  t.deepEqual(conditions(failed), {
    FailureTarget: 'True BackoffLimitExceeded',
    Failed: 'True BackoffLimitExceeded',
  });
  t.like(failed.status, { failed: 3 });
  t.is(failed.status?.completionTime, undefined);
  t.true((await l.events()).includes('BackoffLimitExceeded'));
});

test("activeDeadlineSeconds terminates a Job's Pods, and ttlSecondsAfterFinished deletes the Job with its Pods", async (t) => {
  const l = await lab();
  await l.create({ activeDeadlineSeconds: 30, ttlSecondsAfterFinished: 60, parallelism: 2, completions: 4 });
  await l.plane.pass(20_000);
  t.is((await l.running()).length, 2);
  await l.plane.pass(15_000);
  t.is(conditions(await l.job())['Failed'], 'True DeadlineExceeded');
  t.like((await l.job()).status, { failed: 2 });
  await l.plane.pass(50_000);
  t.is((await l.job()).metadata.deletionTimestamp, undefined);
  await l.plane.pass(20_000);
  await t.throwsAsync(l.job(), { message: /not found/ });
  t.deepEqual(await l.pods(), []);
});

test('a Job with another managedBy gets no Pods, but is still deleted after ttlSecondsAfterFinished', async (t) => {
  const l = await lab();
  await l.create({ managedBy: 'example.com/other', ttlSecondsAfterFinished: 60 });
  t.deepEqual([(await l.pods()).length, (await l.job()).status ?? {}], [0, {}]);
  const at = formatTime(l.plane.clock.wallMs());
  const conditions = ['SuccessCriteriaMet', 'Complete'].map((type) => ({
    type,
    status: 'True',
    lastTransitionTime: at,
  }));
  const patch = { type: 'merge' as const, body: { status: { conditions, startTime: at, completionTime: at } } };
  await l.plane.run(l.plane.admin.patch(JOBS, 'j', patch, { ...place, subresource: 'status' }));
  await l.plane.pass(50_000);
  t.is((await l.job()).metadata.deletionTimestamp, undefined);
  await l.plane.pass(20_000);
  await t.throwsAsync(l.job(), { message: /not found/ });
});

test('a suspended Job has no Pods and does not count the terminated ones as failed; resuming it starts new Pods', async (t) => {
  const l = await lab();
  await l.create({ suspend: true, parallelism: 2, completions: 2 });
  t.is((await l.pods()).length, 0);
  t.deepEqual(conditions(await l.job()), { Suspended: 'True JobSuspended' });
  t.is((await l.job()).status?.startTime, undefined);
  await l.patch({ spec: { suspend: false } });
  t.is((await l.running()).length, 2);
  t.deepEqual(conditions(await l.job()), { Suspended: 'False JobResumed' });
  await l.patch({ spec: { suspend: true } });
  await l.plane.pass(3_000);
  t.is((await l.pods()).length, 0);
  t.is((await l.job()).status?.failed, undefined);
  t.is((await l.job()).status?.startTime, undefined);
  await l.patch({ spec: { template: { spec: { nodeSelector: { disk: 'ssd' } } } } });
  await l.patch({ spec: { suspend: false } });
  t.is((await l.running()).length, 2, 'without waiting: nothing failed');
  t.deepEqual((await l.pods())[0]?.spec?.nodeSelector, { disk: 'ssd' });
  const events = await l.events();
  t.true(events.includes('Suspended') && events.includes('Resumed') && events.includes('SuccessfulDelete'));
});

test('an indexed Job runs each index once, passes the index to its Pod, and retries a failed index', async (t) => {
  const l = await lab();
  await l.create({ completionMode: 'Indexed', completions: 4, parallelism: 3 });
  const pods = await l.pods();
  t.deepEqual(
    pods.map(({ metadata }) => metadata.annotations?.['batch.kubernetes.io/job-completion-index']),
    ['0', '1', '2'],
  );
  t.regex(pods[1]?.metadata.name ?? '', /^j-1-[a-z0-9]{5}$/);
  t.is(pods[1]?.spec?.hostname, 'j-1');
  t.is(pods[1]?.spec?.containers[0]?.env?.[0]?.name, 'JOB_COMPLETION_INDEX');
  await l.end(pods[0], 0);
  await l.end(pods[2], 0);
  t.like((await l.job()).status, { completedIndexes: '0,2', succeeded: 2 });
  await l.end(pods[1], 1);
  await l.plane.pass(12_000);
  const again = await l.running();
  t.deepEqual(
    again.map(({ spec }) => spec?.hostname),
    ['j-1', 'j-3'],
  );
  for (const pod of again) await l.end(pod, 0);
  await l.plane.pass(2_000);
  t.like((await l.job()).status, { completedIndexes: '0-3', succeeded: 4, failed: 1 });
  t.is(conditions(await l.job())['Complete'], 'True CompletionsReached');
});

test("backoffLimitPerIndex fails only the index that exceeded it, and the Job's other indexes continue", async (t) => {
  const l = await lab();
  await l.create({ completionMode: 'Indexed', completions: 2, parallelism: 2, backoffLimitPerIndex: 1 });
  const [zero, one] = await l.running();
  await l.end(zero, 1);
  await l.plane.pass(12_000);
  const next = (await l.running()).find(({ spec }) => spec?.hostname === 'j-0');
  t.is(next?.metadata.annotations?.['batch.kubernetes.io/job-index-failure-count'], '1');
  await l.end(next, 1);
  await l.plane.pass(60_000);
  t.deepEqual(
    (await l.running()).map(({ spec }) => spec?.hostname),
    ['j-1'],
  );
  t.like((await l.job()).status, { failedIndexes: '0', failed: 2 });
  await l.end(one, 0);
  await l.plane.pass(2_000);
  t.deepEqual(conditions(await l.job()), { FailureTarget: 'True FailedIndexes', Failed: 'True FailedIndexes' });
});

test("the first matching rule of a Job's podFailurePolicy or successPolicy decides the outcome", async (t) => {
  const l = await lab();
  const rules = [
    { action: 'Ignore', onExitCodes: { operator: 'In', values: [3] } },
    { action: 'FailJob', onExitCodes: { operator: 'In', values: [42] } },
  ];
  await l.create({ backoffLimit: 0, podFailurePolicy: { rules } });
  await l.end((await l.running())[0], 3);
  await l.plane.pass(12_000);
  t.is((await l.running()).length, 1, 'ignored, so it is tried again');
  await l.end((await l.running())[0], 42);
  await l.plane.pass(2_000);
  const failed = (await l.job()).status?.conditions?.find(({ type }) => type === 'Failed');
  t.is(failed?.reason, 'PodFailurePolicy');
  t.regex(
    failed?.message ?? '',
    /^Container c for pod default\/j-\w+ failed with exit code 42 matching FailJob rule at index 1$/,
  );

  const m = await lab();
  const successPolicy = { rules: [{ succeededIndexes: '0-1', succeededCount: 1 }] };
  await m.create({ completionMode: 'Indexed', completions: 3, parallelism: 3, successPolicy });
  await m.end((await m.running())[1], 0);
  await m.plane.pass(3_000);
  t.deepEqual(conditions(await m.job()), { SuccessCriteriaMet: 'True SuccessPolicy', Complete: 'True SuccessPolicy' });
  t.like((await m.job()).status, { succeeded: 1, completedIndexes: '1' });
});

test('a Job counts no Pod twice and creates no extra Pod when the leader changes at any moment', async (t) => {
  const l = await lab();
  await l.create({ completions: 6, parallelism: 3 });
  let term = 1;
  for (let done = 0; done < 6; done += 1) {
    const [pod] = await l.running();
    l.plane.controllers.stop();
    await l.end(pod, 0);
    l.plane.controllers.start((term += 1));
    l.plane.replica.setTerm(term);
    // The leader is stopped in the middle of its reconcile.
    await l.plane.pass(250 + done * 13);
    l.plane.controllers.stop();
    l.plane.controllers.start((term += 1));
    l.plane.replica.setTerm(term);
    await l.plane.pass(1_500);
  }
  await l.plane.pass(2_000);
  t.like((await l.job()).status, { succeeded: 6, uncountedTerminatedPods: {} });
  t.is((await l.pods()).length, 6);
});

test('deleting a Job leaves no Pod stuck on its finalizer, and orphaned Pods keep running', async (t) => {
  const l = await lab();
  await l.create({ parallelism: 3, completions: 3 });
  await l.plane.run(l.plane.admin.delete(JOBS, 'j', { ...place, propagationPolicy: 'Background' }));
  await l.plane.pass(3_000);
  t.deepEqual(await l.pods(), []);
  await l.create();
  await l.plane.run(l.plane.admin.delete(JOBS, 'j', { ...place, propagationPolicy: 'Orphan' }));
  await l.plane.pass(3_000);
  const [pod] = await l.pods();
  t.deepEqual([pod?.metadata.ownerReferences ?? [], pod?.metadata.finalizers ?? []], [[], []]);
});

test('a Job counts hundreds of Pods that finish together once each, in batches; a Namespace is deleted with its Jobs', async (t) => {
  const l = await lab();
  const { admin, run, pass, replica } = l.plane;
  // This is more Pods than the controller counts in one batch.
  const many = UNCOUNTED_PODS_MAX + 20;
  const before = replica.counts.proposed;
  await l.create({ completions: many, parallelism: many });
  await pass(1_000);
  const pods = await l.running();
  t.is(pods.length, many);
  const made = replica.counts.proposed - before;
  // The test's fake kubelet writes one status per Pod.
  t.true(made < many + 200, `${made} proposals`);
  const body = { status: { phase: 'Succeeded' } };
  const writes = pods.map(({ metadata }) => {
    const patch = { type: 'merge' as const, body };
    return {
      verb: 'patch' as const,
      resource: PODS,
      ...place,
      name: metadata.name ?? '',
      patch,
      subresource: 'status',
    };
  });
  await run(admin.batch(writes));
  await pass(3_000);
  t.like((await l.job()).status, { succeeded: many, uncountedTerminatedPods: {} });
  t.is(conditions(await l.job())['Complete'], 'True CompletionsReached');

  const namespaces = { group: '', version: 'v1', resource: 'namespaces' };
  await run(admin.create(namespaces, { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'batch' } }));
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } };
  const job: Job = { metadata: { name: 'k', namespace: 'batch' }, spec: { parallelism: 3, template } };
  await run(admin.create(JOBS, job, { namespace: 'batch' }));
  await pass(1_000);
  await run(admin.delete(namespaces, 'batch'));
  await pass(15_000);
  await t.throwsAsync(run(admin.get(namespaces, 'batch')), { message: /not found/ });
});

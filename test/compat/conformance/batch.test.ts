/** Repeats the checks of Kubernetes' conformance tests for Jobs, CronJobs and StatefulSets. */
import test, { type ExecutionContext } from 'ava';
import { isConditionTrue } from '#src/api/object.ts';
import type { CronJob, Job, JobSpec } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { CRON_JOBS, JOBS, PODS, STATEFUL_SETS } from '#src/api/resources.ts';
import { made, running, type Plane } from './loops.ts';
import { CRON_ROWS, JOB_ROWS, STATEFUL_ROWS } from './rows-batch.ts';
import type { Row } from './table.ts';

const namespace = 'default';
const INDEX = 'batch.kubernetes.io/job-completion-index';

const conformance = ({ name }: Row, body: (t: ExecutionContext, plane: Plane) => Promise<void>): void =>
  test(name, async (t) => await body(t, await running()));

async function job(plane: Plane, spec: Partial<JobSpec>, restartPolicy = 'Never'): Promise<void> {
  const template = { spec: { restartPolicy, containers: [{ name: 'c', image: 'i' }] } };
  await made(plane, JOBS, { metadata: { name: 'foo', namespace }, spec: { template, ...spec } });
}
const read = async (plane: Plane): Promise<Job> => await plane.read<Job>(JOBS, 'foo');
const has = async (plane: Plane, type: string): Promise<boolean> =>
  isConditionTrue((await read(plane)).status?.conditions, type);

const isActive = ({ status, metadata }: Pod): boolean =>
  status?.phase !== 'Succeeded' && status?.phase !== 'Failed' && metadata.deletionTimestamp === undefined;
const active = async (plane: Plane): Promise<Pod[]> => (await plane.pods()).filter(isActive);
const indexOf = ({ metadata }: Pod): number => Number(metadata.annotations?.[INDEX]);

async function end(plane: Plane, pod: Pod | undefined, exitCode: number): Promise<void> {
  const state = {
    terminated: { exitCode, finishedAt: new Date(plane.clock.wallMs()).toISOString().slice(0, 19) + 'Z' },
  };
  const containerStatuses = [{ name: 'c', image: 'i', imageID: 'i', ready: false, restartCount: 0, state }];
  const body = { status: { phase: exitCode === 0 ? 'Succeeded' : 'Failed', containerStatuses } };
  const place = { namespace, subresource: 'status' };
  await plane.run(plane.admin.patch(PODS, pod?.metadata.name ?? '', { type: 'merge', body }, place));
}

/** Ends each Pod with the exit code that `codeOf` gives for its index, until no Pod is running. */
async function endAll(plane: Plane, codeOf: (index: number) => number | undefined): Promise<number> {
  let ended = 0;
  for (let round = 0; round < 12; round += 1) {
    for (const pod of await active(plane)) {
      const code = codeOf(indexOf(pod));
      if (code === undefined) continue;
      await end(plane, pod, code);
      ended += 1;
    }
    await plane.pass(15_000);
  }
  return ended;
}

conformance(JOB_ROWS.adopt, async (t, plane) => {
  await job(plane, { parallelism: 2, completions: 2 });
  const [first, second] = await active(plane);
  const name = first?.metadata.name ?? '';
  const orphan = await plane.change<Pod>(PODS, name, { metadata: { ownerReferences: null } });
  t.is(orphan.metadata.ownerReferences?.[0]?.name, 'foo', 'taken back');
  const freed = await plane.change<Pod>(PODS, second?.metadata.name ?? '', { metadata: { labels: null } });
  t.is(freed.metadata.ownerReferences, undefined);
});

conformance(JOB_ROWS.ignore, async (t, plane) => {
  const rules = [{ action: 'Ignore', onPodConditions: [{ type: 'DisruptionTarget', status: 'True' }] }];
  await job(plane, { backoffLimit: 0, podFailurePolicy: { rules } as never });
  const [pod] = await active(plane);
  const body = { status: { conditions: [{ type: 'DisruptionTarget', status: 'True' }] } };
  const place = { namespace, subresource: 'status' };
  await plane.run(plane.admin.patch(PODS, pod?.metadata.name ?? '', { type: 'strategic', body }, place));
  await end(plane, pod, 1);
  await plane.pass(30_000);
  t.false(await has(plane, 'Failed'));
  const [next] = await active(plane);
  t.truthy(next);
  await end(plane, next, 0);
  await plane.pass(5_000);
  t.true(await has(plane, 'Complete'));
});

conformance(JOB_ROWS.exitCode, async (t, plane) => {
  const rules = [{ action: 'FailJob', onExitCodes: { containerName: 'c', operator: 'In', values: [1] } }];
  await job(plane, { backoffLimit: 6, parallelism: 2, completions: 4, podFailurePolicy: { rules } as never });
  await end(plane, (await active(plane))[0], 1);
  await plane.pass(5_000);
  t.true(await has(plane, 'Failed'));
  t.deepEqual(await active(plane), []);
});

conformance(JOB_ROWS.status, async (t, plane) => {
  await job(plane, { parallelism: 2, completions: 4 });
  const patched = await plane.change<Job>(JOBS, 'foo', { metadata: { annotations: { patched: 'yes' } } }, 'status');
  t.is(patched.metadata.annotations?.['patched'], 'yes');
  const conditions = [{ type: 'Mine', status: 'True', reason: 'E2E', message: 'Set from an e2e test' }];
  const updated = { ...patched, status: { ...patched.status, conditions } } as Job;
  await plane.run(plane.admin.update(JOBS, updated, { subresource: 'status' }));
  await plane.pass(1_000);
  t.true(await has(plane, 'Mine'));
});

conformance(JOB_ROWS.indexed, async (t, plane) => {
  await job(plane, { completionMode: 'Indexed', parallelism: 2, completions: 2 });
  const pods = (await active(plane)).toSorted((a, b) => indexOf(a) - indexOf(b));
  t.deepEqual(pods.map(indexOf), [0, 1]);
  for (const [index, { metadata, spec }] of pods.entries()) {
    t.is(metadata.labels?.[INDEX], String(index));
    t.is(spec?.hostname, `foo-${index}`);
    t.true(spec?.containers[0]?.env?.some(({ name }) => name === 'JOB_COMPLETION_INDEX'));
  }
  await endAll(plane, () => 0);
  t.like((await read(plane)).status, { succeeded: 2, completedIndexes: '0,1' });
});

conformance(JOB_ROWS.remove, async (t, plane) => {
  await job(plane, { parallelism: 2, completions: 4 });
  t.is((await active(plane)).length, 2);
  await plane.run(plane.admin.delete(JOBS, 'foo', { namespace, propagationPolicy: 'Background' }));
  await plane.pass(5_000);
  t.deepEqual(await plane.pods(), []);
});

const indexed = { completionMode: 'Indexed', parallelism: 4, completions: 4 };

conformance(JOB_ROWS.perIndex, async (t, plane) => {
  await job(plane, { ...indexed, backoffLimitPerIndex: 1 });
  t.is(await endAll(plane, (index) => index % 2), 6);
  const { status } = await read(plane);
  t.like(status, { completedIndexes: '0,2', failedIndexes: '1,3', succeeded: 2, failed: 4 });
  t.true(await has(plane, 'Failed'));
});

conformance(JOB_ROWS.failIndex, async (t, plane) => {
  const rules = [{ action: 'FailIndex', onExitCodes: { operator: 'In', values: [1] } }];
  await job(plane, { ...indexed, backoffLimitPerIndex: 1, podFailurePolicy: { rules } as never });
  t.is(await endAll(plane, (index) => index % 2), 4);
  t.like((await read(plane)).status, { completedIndexes: '0,2', failedIndexes: '1,3', failed: 2 });
});

conformance(JOB_ROWS.restarts, async (t, plane) => {
  await job(plane, { parallelism: 1, completions: 1 }, 'OnFailure');
  const [pod] = await active(plane);
  const containerStatuses = [{ name: 'c', image: 'i', imageID: 'i', ready: true, restartCount: 2 }];
  await plane.change(PODS, pod?.metadata.name ?? '', { status: { containerStatuses } }, 'status');
  await end(plane, pod, 0);
  await plane.pass(5_000);
  const { status } = await read(plane);
  t.deepEqual([status?.succeeded, status?.failed], [1, undefined]);
  t.true(await has(plane, 'Complete'));
});

conformance(JOB_ROWS.maxFailed, async (t, plane) => {
  await job(plane, { ...indexed, backoffLimitPerIndex: 0, maxFailedIndexes: 1 });
  await endAll(plane, (index) => (index < 2 ? 1 : undefined));
  t.true(await has(plane, 'Failed'));
  t.deepEqual(await active(plane), []);
  t.is(
    (await read(plane)).status?.conditions?.find(({ type }) => type === 'Failed')?.reason,
    'MaxFailedIndexesExceeded',
  );
});

for (const [row, rule, codeOf, reason] of [
  [JOB_ROWS.successAll, { succeededIndexes: '0-3' }, () => 0, 'SuccessPolicy'],
  [JOB_ROWS.successCount, { succeededCount: 1 }, (index: number) => (index === 2 ? 0 : undefined), 'SuccessPolicy'],
  [
    JOB_ROWS.successIndexes,
    { succeededIndexes: '0' },
    (index: number) => (index === 0 ? 0 : undefined),
    'SuccessPolicy',
  ],
] as const) {
  conformance(row, async (t, plane) => {
    await job(plane, { ...indexed, successPolicy: { rules: [rule] } });
    await endAll(plane, codeOf);
    t.true(await has(plane, 'Complete'));
    const met = (await read(plane)).status?.conditions?.find(({ type }) => type === 'SuccessCriteriaMet');
    t.is(met?.reason, reason);
    t.deepEqual(await active(plane), []);
  });
}

async function cron(plane: Plane, spec: object): Promise<Job[]> {
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } };
  const jobTemplate = { spec: { template } };
  await made(plane, CRON_JOBS, {
    metadata: { name: 'cron', namespace },
    spec: { schedule: '*/1 * * * *', jobTemplate, ...spec },
  });
  await plane.pass(180_000);
  return (await plane.run(plane.admin.list<Job>(JOBS, { namespace }))).items;
}

conformance(CRON_ROWS.suspended, async (t, plane) => {
  t.deepEqual(await cron(plane, { suspend: true }), []);
});
conformance(CRON_ROWS.allow, async (t, plane) => {
  t.true((await cron(plane, {})).length >= 2);
});
conformance(CRON_ROWS.forbid, async (t, plane) => {
  t.is((await cron(plane, { concurrencyPolicy: 'Forbid' })).length, 1);
});
conformance(CRON_ROWS.replace, async (t, plane) => {
  const [first, ...others] = await cron(plane, { concurrencyPolicy: 'Replace' });
  t.deepEqual(others, []);
  await plane.pass(60_000);
  const { status } = await plane.read<CronJob>(CRON_JOBS, 'cron');
  t.is(status?.active?.length, 1);
  t.not(status?.active?.[0]?.uid, first?.metadata.uid);
});

const labels = { app: 'ss' };
const statefulSet = (spec: object): object => ({
  metadata: { name: 'ss', namespace },
  spec: {
    replicas: 3,
    serviceName: 'test',
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: { nodeName: 'n', containers: [{ name: 'c', image: 'one' }] } },
    ...spec,
  },
});
const withImage = (image: string) => ({ template: { spec: { containers: [{ name: 'c', image }] } } });
const named = async (plane: Plane): Promise<string[]> =>
  (await plane.pods()).map(({ metadata, spec }) => `${metadata.name} ${spec?.containers[0]?.image}`).toSorted();
const update = async (plane: Plane, spec: object): Promise<StatefulSet> => {
  const set = await plane.change<StatefulSet>(STATEFUL_SETS, 'ss', { spec });
  await plane.pass(5_000);
  return set;
};

conformance(STATEFUL_ROWS.burst, async (t, plane) => {
  plane.kubelet.accepts = ({ metadata }) => metadata.deletionTimestamp !== undefined;
  await made(plane, STATEFUL_SETS, statefulSet({ podManagementPolicy: 'Parallel' }));
  t.is((await plane.pods()).length, 3);
  await update(plane, { replicas: 0 });
  t.deepEqual(await plane.pods(), []);
});

conformance(STATEFUL_ROWS.ordered, async (t, plane) => {
  const breakOne = async (name: string, status: string): Promise<void> => {
    await plane.change(PODS, name, { status: { conditions: [{ type: 'Ready', status }] } }, 'status');
  };
  await made(plane, STATEFUL_SETS, statefulSet({ replicas: 1 }));
  await breakOne('ss-0', 'False');
  await update(plane, { replicas: 3 });
  t.deepEqual(await named(plane), ['ss-0 one']);
  await breakOne('ss-0', 'True');
  t.is((await plane.pods()).length, 3);
  const all = ['ss-0', 'ss-1', 'ss-2'];
  for (const name of all) await breakOne(name, 'False');
  await update(plane, { replicas: 0 });
  t.is((await plane.pods()).length, 3);
  // Each Pod is deleted only after those with higher ordinals are gone.
  for (const name of all.toReversed()) {
    await breakOne(name, 'True').catch(() => undefined);
    await plane.pass(2_000);
  }
  t.deepEqual(await plane.pods(), []);
});

conformance(STATEFUL_ROWS.recreate, async (t, plane) => {
  await made(plane, STATEFUL_SETS, statefulSet({ replicas: 1 }));
  const [before] = await plane.pods();
  await plane.change(PODS, 'ss-0', { status: { phase: 'Failed' } }, 'status');
  const [after] = await plane.pods();
  t.is(after?.metadata.name, 'ss-0');
  t.not(after?.metadata.uid, before?.metadata.uid);
});

conformance(STATEFUL_ROWS.canary, async (t, plane) => {
  const partition = (at: number) => ({ updateStrategy: { type: 'RollingUpdate', rollingUpdate: { partition: at } } });
  await made(plane, STATEFUL_SETS, statefulSet(partition(3)));
  await update(plane, withImage('two'));
  t.deepEqual(await named(plane), ['ss-0 one', 'ss-1 one', 'ss-2 one']);
  await update(plane, partition(2));
  t.deepEqual(await named(plane), ['ss-0 one', 'ss-1 one', 'ss-2 two']);
  for (const name of ['ss-0', 'ss-2']) await plane.run(plane.admin.delete(PODS, name, { namespace }));
  await plane.pass(5_000);
  t.deepEqual(await named(plane), ['ss-0 one', 'ss-1 one', 'ss-2 two']);
  await update(plane, partition(0));
  t.deepEqual(await named(plane), ['ss-0 two', 'ss-1 two', 'ss-2 two']);
});

conformance(STATEFUL_ROWS.rolling, async (t, plane) => {
  await made(plane, STATEFUL_SETS, statefulSet({}));
  const revisions = async () => {
    const { status } = await plane.read<StatefulSet>(STATEFUL_SETS, 'ss');
    return [status?.currentRevision, status?.updateRevision];
  };
  const [first] = await revisions();
  await update(plane, withImage('two'));
  t.deepEqual(await named(plane), ['ss-0 two', 'ss-1 two', 'ss-2 two']);
  const [second, updated] = await revisions();
  t.is(second, updated);
  t.not(second, first);
  await update(plane, withImage('one'));
  t.deepEqual(await named(plane), ['ss-0 one', 'ss-1 one', 'ss-2 one']);
  t.deepEqual(await revisions(), [first, first]);
});

conformance(STATEFUL_ROWS.status, async (t, plane) => {
  await made(plane, STATEFUL_SETS, statefulSet({ replicas: 1 }));
  const mine = (type: string) => [{ type, status: 'True', reason: 'E2E', message: 'Set from e2e test' }];
  const set = await plane.read<StatefulSet>(STATEFUL_SETS, 'ss');
  const status = { ...set.status, conditions: mine('StatusUpdate') } as StatefulSet['status'];
  await plane.run(plane.admin.update(STATEFUL_SETS, { ...set, status } as StatefulSet, { subresource: 'status' }));
  await plane.pass(2_000);
  t.like((await plane.read<StatefulSet>(STATEFUL_SETS, 'ss')).status?.conditions, mine('StatusUpdate'));
  const patch = { status: { conditions: mine('StatusPatched') } };
  t.like(
    (await plane.change<StatefulSet>(STATEFUL_SETS, 'ss', patch, 'status')).status?.conditions,
    mine('StatusPatched'),
  );
});

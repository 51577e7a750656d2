/** Tests that a restore deletes nothing that admission would keep it, or its undo, from creating again. */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { findRestoreObstacles, type RestorabilityCheck } from '#src/backups/check/restorable.ts';
import { computeBackupCoverage } from '#src/backups/coverage.ts';
import { recordedList } from '#src/backups/record.ts';
import { restorableObjectsOf } from '#src/backups/restore/namespace.ts';
import { listUnreadyWorkloads, measureReadiness } from '#src/backups/restore/readiness.ts';
import {
  planRestore,
  planRestoreUndo,
  type PreparedRestore,
  type RestoreOptions,
} from '#src/backups/restore/restore.ts';
import { type Backup, claimText, dying, podSpecText, RestoreWorld, workloadText } from './restore-world.ts';

const QUOTA =
  '{ apiVersion: v1, kind: ResourceQuota, metadata: { name: room }, spec: { hard: { requests.storage: 1Mi } } }';
const RANGE =
  '{ apiVersion: v1, kind: LimitRange, metadata: { name: small }, spec: { limits: [{ type: PersistentVolumeClaim, max: { storage: 1Mi } }] } }';
const mapText = (name: string): string => `{ apiVersion: v1, kind: ConfigMap, metadata: { name: ${name} } }`;

/** A namespace with the claim `data`. `later` is applied after the claim, and before the backup. */
async function backedUp(...later: string[]): Promise<{ world: RestoreWorld; saved: Backup }> {
  const world = await RestoreWorld.create();
  for (const text of [claimText('data', 'replicated'), ...later]) {
    await world.apply(text);
    await world.plane.pass(5000);
  }
  await world.write('monday');
  const saved = await world.backUp();
  await world.write('friday');
  return { world, saved };
}

const localOf = ({ plane }: RestoreWorld) => ({ client: plane.admin, clock: plane.clock, to: 'shop' });
const plan = (world: RestoreWorld, saved: Backup, more: Partial<RestoreOptions> = {}): Promise<PreparedRestore> =>
  world.plane.run(planRestore({ ...localOf(world), ...saved, uuid: world.uuid, ...more }));
const contentOf = async (world: RestoreWorld): Promise<string | undefined> =>
  world.content.get(await world.volumeOf('data'));

async function run({ plane }: RestoreWorld, restore: PreparedRestore): Promise<string[]> {
  const troubles = await plane.run(restore.run(() => undefined));
  await plane.pass(8000);
  return troubles;
}

for (const [limit, text] of Object.entries({ ResourceQuota: QUOTA, LimitRange: RANGE }))
  test(`a claim that exceeds a later ${limit} is restored in place, and the restore is undone`, async (t) => {
    const { world, saved } = await backedUp(text);
    t.deepEqual(await run(world, await plan(world, saved)), []);
    t.is(await contentOf(world), 'data monday');
    t.deepEqual(await run(world, await world.plane.run(planRestoreUndo(localOf(world)))), []);
    t.is(await contentOf(world), 'data friday');
  });

test('a quota counts a restored claim, and refuses the copy of a claim before its volume is filled', async (t) => {
  const { world, saved } = await backedUp(QUOTA);
  // This fixture has no keeper of quotas, so the status is set here, and the counter begins at zero.
  const body = { status: { hard: { 'requests.storage': '1Mi' } } };
  const at = { namespace: 'shop', subresource: 'status' };
  await world.plane.run(world.plane.admin.patch(world.kind('ResourceQuota'), 'room', { type: 'merge', body }, at));
  await run(world, await plan(world, saved));
  await t.throwsAsync(plan(world, saved, { claim: { name: 'data', as: 'old' } }), {
    code: 'RESTORE_REFUSED',
    message: /refuses creating PersistentVolumeClaim old: .*exceeded quota: room, .*used: requests.storage=1Gi/,
  });
});

for (const [operation, resource, action] of [
  ['CREATE', 'persistentvolumeclaims', 'creating PersistentVolumeClaim data'],
  ['DELETE', 'persistentvolumeclaims', 'deleting PersistentVolumeClaim data'],
  ['CREATE', 'persistentvolumes', 'creating the volume of data'],
  ['CREATE', 'configmaps', "creating today's ConfigMap newer again, as an undo of this restore would"],
] as const)
  test(`a restore writes nothing if a policy refuses ${action}`, async (t) => {
    const { world, saved } = await backedUp();
    await world.apply(mapText('newer'));
    await world.forbid(operation, resource);
    const client = dying(world.plane.admin);
    await t.throwsAsync(plan(world, saved, { client }), {
      code: 'RESTORE_REFUSED',
      message: new RegExp(`refuses ${action}: .*not here.*changes nothing`),
    });
    t.deepEqual(client.writes, []);
  });

test('a policy that appears after the plan stops the restore before its first deletion', async (t) => {
  const { world, saved } = await backedUp();
  const restore = await plan(world, saved);
  await world.forbid('CREATE', 'persistentvolumeclaims');
  await t.throwsAsync(run(world, restore), { code: 'RESTORE_REFUSED' });
  t.is(await contentOf(world), 'data friday');
});

test('the plan names a refused object that replaces nothing, and the rest is restored', async (t) => {
  const { world, saved } = await backedUp(mapText('gone'));
  await world.delete('ConfigMap', 'gone');
  await world.forbid('CREATE', 'configmaps');
  const restore = await plan(world, saved);
  t.regex(restore.plan.notes.join('\n'), /^the cluster refuses creating ConfigMap gone: .*not here/);
  t.regex((await run(world, restore)).join('\n'), /^ConfigMap gone: .*not here/);
  t.is(await contentOf(world), 'data monday');
});

test('a Pod is not refused for lack of a ServiceAccount that the same restore brings back', async (t) => {
  const { world, saved } = await backedUp(
    '{ apiVersion: v1, kind: ServiceAccount, metadata: { name: app } }',
    `{ apiVersion: v1, kind: Pod, metadata: { name: db }, spec: ${podSpecText(['data'], 'serviceAccountName: app')} }`,
  );
  await world.delete('ServiceAccount', 'app');
  await world.delete('Pod', 'db');
  await world.plane.pass(40_000);
  t.deepEqual((await plan(world, saved)).plan.notes, []);
});

test('an undo whose claim cannot be created keeps the volume held, and backups report the claim', async (t) => {
  const { world, saved } = await backedUp();
  await run(world, await plan(world, saved));
  const { admin } = world.plane;
  const create: typeof admin.create = (resource, object, options) =>
    resource.resource === 'persistentvolumeclaims' && options?.dryRun !== true
      ? Promise.reject(new Error('the webhook has stopped'))
      : admin.create(resource, object, options);
  const undo = await world.plane.run(planRestoreUndo({ ...localOf(world), client: { ...admin, create } }));
  t.deepEqual(await run(world, undo), ['PersistentVolumeClaim data: the webhook has stopped']);
  const { unrestored = [] } = computeBackupCoverage(
    await world.list<PersistentVolumeClaim>('PersistentVolumeClaim'),
    await world.list<PersistentVolume>('PersistentVolume'),
  );
  t.like(unrestored, [{ claim: 'shop/data' }]);
  t.deepEqual(await run(world, await world.plane.run(planRestoreUndo(localOf(world)))), []);
  t.is(await contentOf(world), 'data friday');
});

/** Plans the restore of a backup as the writer does after each one. It must write nothing. */
async function obstaclesOf(
  world: RestoreWorld,
  { backup, volumes, readNamespaces }: Backup & Partial<Pick<RestorabilityCheck, 'readNamespaces'>>,
  freeBytes = 2 ** 40,
): Promise<string> {
  const client = dying(world.plane.admin);
  const obstacles = await world.plane.run(
    findRestoreObstacles({
      client,
      clock: world.plane.clock,
      uuid: world.uuid,
      volumes,
      readNamespaces: readNamespaces ?? (() => ReadableStream.from([backup])),
      room: () => Promise.resolve([{ node: 'n1', freeBytes }]),
    }),
  );
  return [...obstacles, ...client.writes].join('\n');
}

test('a backup has no obstacle under a full quota, and has one if the nodes have no room for all its volumes', async (t) => {
  const { world, saved } = await backedUp(claimText('log', 'replicated'), QUOTA);
  t.is(await obstaclesOf(world, saved), '');
  t.is(
    await obstaclesOf(world, saved, 1.5 * 2 ** 30),
    'shop: a new volume for log: no node has room for 1.0 GiB: n1 has 0.5 GiB',
  );
});

for (const [resource, title] of [
  ['persistentvolumeclaims', 'PersistentVolumeClaim data'],
  ['configmaps', 'ConfigMap old'],
] as const)
  test(`a policy that would refuse the ${title} is the one obstacle of a backup`, async (t) => {
    const { world, saved } = await backedUp(mapText('old'));
    await world.forbid('CREATE', resource);
    t.regex(await obstaclesOf(world, saved), new RegExp(`^shop: .*refuses creating ${title}: .*not here.*$`));
  });

test('a volume that waits for a claim that does not exist is an obstacle, and one that was released is not', async (t) => {
  const { world } = await backedUp();
  const volume = await world.volumeOf('data');
  await world.patch('PersistentVolume', volume, { spec: { persistentVolumeReclaimPolicy: 'Retain' } });
  await world.delete('PersistentVolumeClaim', 'data');
  await world.plane.pass(5000);
  t.is(await obstaclesOf(world, await world.backUp()), '');
  await world.patch('PersistentVolume', volume, { spec: { claimRef: { uid: null } } });
  t.regex(await obstaclesOf(world, await world.backUp()), /^shop: the volume \S+ has no claim; create data/);
});

test('an obstacle is reported although a later namespace cannot be checked, and without one the check fails', async (t) => {
  const { world, saved } = await backedUp();
  async function* readNamespaces(): AsyncGenerator<Backup['backup']> {
    yield saved.backup;
    await Promise.reject(new Error('the share has gone'));
  }
  t.regex(await obstaclesOf(world, { ...saved, readNamespaces }, 0), /^shop: a new volume for data: .*\n.*has gone$/);
  await t.throwsAsync(obstaclesOf(world, { ...saved, readNamespaces }), { message: 'the share has gone' });
});

test('a restore that has lost its Lease deletes no filled volume, since its successor may have resumed it', async (t) => {
  const { world, saved } = await backedUp();
  let filled = '';
  const fill: typeof saved.volumes.fill = async (id, to) => {
    await saved.volumes.fill(id, to);
    filled = to.id;
    await world.plane.admin.delete(world.kind('Lease'), 'restore.shop', { namespace: 'kube-system' });
  };
  const restore = await plan(world, saved, { volumes: { ...saved.volumes, fill } });
  await t.throwsAsync(run(world, restore), { code: 'RESTORE_REPLACED' });
  t.is(world.content.get(filled), 'data monday');
});

test("the API's own Service and endpoints are not restored, and those of that name in another namespace are", async (t) => {
  const world = await RestoreWorld.create();
  const labels = { 'kubernetes.io/service-name': 'kubernetes' };
  const objectsIn = (namespace: string) =>
    ['Service', 'Endpoints', 'EndpointSlice'].map((kind) => ({
      kind: world.kind(kind),
      object: { metadata: { name: 'kubernetes', namespace, labels } },
    }));
  t.deepEqual(restorableObjectsOf(objectsIn('default'), 'default'), []);
  t.is(restorableObjectsOf(objectsIn('shop'), 'shop').length, 3);
});

test('refused Pods are only a note once their workload is scaled to zero', async (t) => {
  const { world, saved } = await backedUp(workloadText('Deployment', 'db', podSpecText(['data'])));
  await world.forbid('CREATE', 'pods');
  await t.throwsAsync(plan(world, saved), { code: 'RESTORE_REFUSED' });
  await world.patch('Deployment', 'db', { spec: { replicas: 0 } });
  await world.plane.pass(5000);
  t.regex((await plan(world, saved)).plan.notes.join(), /^the cluster refuses the Pods of Deployment db: .*not here$/);
});

test('the Pods of a DaemonSet and of a Job are an obstacle only if a rule refuses them', async (t) => {
  const { world, saved } = await backedUp(
    workloadText('DaemonSet', 'logs', podSpecText([])),
    `{ apiVersion: batch/v1, kind: Job, metadata: { name: mail }, spec: { template: { spec: ${podSpecText([], 'restartPolicy: Never')} } } }`,
  );
  t.is(await obstaclesOf(world, saved), '');
  await world.forbid('CREATE', 'pods');
  t.regex(await obstaclesOf(world, saved), /Pods of DaemonSet logs: .*\n.*Pods of Job mail: /);
});

test('a Pod on a silent machine stops a plan only if its volume cannot be fenced', async (t) => {
  const { world, saved } = await backedUp(workloadText('Deployment', 'db', podSpecText(['data'])));
  await world.apply('{ apiVersion: v1, kind: Node, metadata: { name: n2 } }');
  const body = { status: { conditions: [{ type: 'Ready', status: 'Unknown' }] } };
  await world.plane.run(
    world.plane.admin.patch(world.kind('Node'), 'n1', { type: 'merge', body }, { subresource: 'status' }),
  );
  await t.notThrowsAsync(plan(world, saved, { wholeCopies: () => ['n1', 'n2'] }));
  await t.throwsAsync(plan(world, saved, { wholeCopies: () => ['n1'] }), {
    message: /Pod db-.*'kubectl delete node n1'/,
  });
});

test('the plan names the refused Pods of a CronJob, unless it is suspended', async (t) => {
  const job = `{ spec: { template: { spec: ${podSpecText([], 'restartPolicy: Never')} } } }`;
  const cronJob = (name: string, suspend: boolean): string =>
    `{ apiVersion: batch/v1, kind: CronJob, metadata: { name: ${name} }, spec: { schedule: '0 3 2 2 *', suspend: ${suspend}, jobTemplate: ${job} } }`;
  const { world, saved } = await backedUp(cronJob('mail', false), cronJob('paused', true));
  t.deepEqual((await plan(world, saved)).plan.notes, []);
  await world.forbid('CREATE', 'pods');
  t.regex(
    (await plan(world, saved)).plan.notes.join('\n'),
    /^the cluster refuses the Pods of CronJob mail: .*not here$/,
  );
});

test('the plan for a new namespace says that nothing in it was tried', async (t) => {
  const { world, saved } = await backedUp();
  t.regex((await plan(world, saved, { to: 'then' })).plan.notes.join(), /^then does not exist yet, .* not tried/);
});

const DATABASE = workloadText('Deployment', 'db', podSpecText(['data']));

for (const [operation, resource, unless, action] of [
  ['UPDATE', 'deployments', 'object.spec.replicas > 0', 'stopping Deployment db'],
  ['UPDATE', 'deployments', 'object.spec.replicas == 0', 'starting Deployment db'],
  ['DELETE', 'pods', 'false', 'deleting Pod db-'],
  ['UPDATE', 'persistentvolumes', 'object.spec.claimRef == oldObject.spec.claimRef', 'changing PersistentVolume'],
] as const)
  test(`a policy that refuses ${action} is an obstacle, and stops the plan`, async (t) => {
    const { world, saved } = await backedUp(DATABASE);
    await world.forbid(operation, resource, unless);
    const message = new RegExp(`refuses ${action}.*not here`);
    t.regex(await obstaclesOf(world, saved), message);
    await t.throwsAsync(plan(world, saved), { message });
  });

test("a workload is not stopped if a policy refuses both the backup's number of Pods and today's", async (t) => {
  const { world, saved } = await backedUp(DATABASE);
  await world.patch('Deployment', 'db', { spec: { replicas: 2 } });
  await world.forbid('UPDATE', 'deployments', 'object.spec.replicas == 0');
  await t.throwsAsync(plan(world, saved), { message: /refuses starting Deployment db/ });
});

for (const [kind, use] of Object.entries({
  ServiceAccount: 'serviceAccountName: app',
  Secret: 'initContainers: [{ name: i, image: app, envFrom: [{ secretRef: { name: app } }] }]',
}))
  test(`a backup that lacks a running Pod's ${kind} is restored only once that Pod is stopped`, async (t) => {
    const text = `{ apiVersion: v1, kind: ${kind}, metadata: { name: app } }`;
    const { world, saved } = await backedUp(text, workloadText('Deployment', 'db', podSpecText(['data'], use)));
    t.is(await obstaclesOf(world, saved), '');
    await world.delete(kind, 'app');
    t.regex((await plan(world, saved)).plan.notes.join(), /after an undo of this restore/);
    const lacking = await world.backUp();
    const message = new RegExp(`Deployment db: .*there is no ${kind}/app .*scale Deployment db to 0`);
    t.regex(await obstaclesOf(world, lacking), message);
    await world.apply(text);
    await t.throwsAsync(plan(world, lacking), { message });
    await t.notThrowsAsync(plan(world, lacking, { keepsNew: true }));
    await world.patch('Deployment', 'db', { spec: { replicas: 0 } });
    await world.write('sunday');
    await world.plane.pass(5000);
    t.deepEqual(await run(world, await plan(world, lacking)), []);
    await world.apply(text);
    await world.plane.pass(70_000);
    t.is(await contentOf(world), 'data friday');
    t.like(await world.list('Pod'), [{ status: { phase: 'Running' } }]);
  });

test('the plan says that a policy was not tried with the parameter that it restores', async (t) => {
  const { world, saved } = await backedUp(mapText('allowed'));
  await world.forbid('CREATE', 'pods', 'true');
  await world.patch('ValidatingAdmissionPolicy', 'rule', {
    spec: { paramKind: { apiVersion: 'v1', kind: 'ConfigMap' } },
  });
  const paramRef = { name: 'allowed', parameterNotFoundAction: 'Deny' };
  await world.patch('ValidatingAdmissionPolicyBinding', 'rule', { spec: { paramRef } });
  t.deepEqual((await plan(world, saved)).plan.notes, []);
  await world.patch('ConfigMap', 'allowed', { data: { image: 'app' } });
  t.regex((await plan(world, saved)).plan.notes.join(), /changes ConfigMap allowed, which the policy rule reads/);
});

for (const [server, resource, more, isObstacle] of [
  ['db', 'persistentvolumeclaims', '', true],
  ['web', 'persistentvolumeclaims', '', false],
  ['db', 'secrets', '', false],
  ['db', 'persistentvolumeclaims', 'failurePolicy: Ignore', false],
  ['db', 'persistentvolumeclaims', 'namespaceSelector: { matchLabels: { other: one } }', false],
] as const)
  test(`a webhook of ${server} for ${resource} (${more}) is ${isObstacle ? 'an' : 'no'} obstacle to stopping db`, async (t) => {
    const { world, saved } = await backedUp(
      DATABASE,
      workloadText('Deployment', 'web', podSpecText([])),
      `{ apiVersion: v1, kind: Service, metadata: { name: hook }, spec: { selector: { app: ${server} }, ports: [{ port: 443 }] } }`,
    );
    await world.apply(`{ apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: { name: hook },
      webhooks: [{ name: hook.example.com, sideEffects: None, admissionReviewVersions: [v1], clientConfig: { service: { namespace: shop, name: hook } },
      rules: [{ apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [${resource}] }], ${more} }] }`);
    // Nothing serves webhooks in this fixture, so the dry runs may add obstacles of their own.
    t.is((await obstaclesOf(world, saved)).includes('which the restore stops'), isObstacle);
  });

test('a long list of obstacles names the first ones, and counts the rest', (t) => {
  const text = recordedList(
    Array.from({ length: 7 }, (_, at) => `ns${at}: ${'x'.repeat(400)}`),
    '\n',
  )!;
  t.regex(text, /^(ns\d: x+…\n){5}and 2 more$/);
  t.true(text.length <= 1000);
});

const NEWER_IMAGE = { spec: { template: { spec: { containers: [{ name: 'c', image: 'app:2' }] } } } };

for (const kind of ['Deployment', 'StatefulSet', 'DaemonSet'])
  test(`the old Pods of a ${kind} do not make its restored template ready, and an undo replaces the stuck ones`, async (t) => {
    const { world, saved } = await backedUp(workloadText(kind, 'web', podSpecText([])));
    const { plane } = world;
    const unready = () => plane.run(listUnreadyWorkloads(plane.admin, 'shop'));
    await world.patch(kind, 'web', NEWER_IMAGE);
    await plane.pass(8000);
    t.deepEqual(await unready(), []);
    const { accepts } = plane.kubelet;
    plane.kubelet.accepts = (pod) =>
      accepts(pod) && (pod.spec?.containers[0]?.image === 'app:2' || pod.metadata.deletionTimestamp !== undefined);
    await plane.run((await plan(world, saved)).run(() => undefined));
    for (const afterMs of [0, 8000]) {
      await plane.pass(afterMs);
      t.deepEqual(await unready(), [`${kind} web: 0 of 1 Pods are ready`]);
    }
    t.deepEqual(await run(world, await plane.run(planRestoreUndo(localOf(world)))), []);
    t.deepEqual(await unready(), []);
  });

test('a refused template stops a restore if its rollout begins with a deletion', async (t) => {
  const strategy = 'strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } }';
  const { world, saved } = await backedUp(workloadText('Deployment', 'web', podSpecText([]), strategy));
  await world.patch('Deployment', 'web', NEWER_IMAGE);
  await world.plane.pass(8000);
  await world.forbid('CREATE', 'pods');
  await t.throwsAsync(plan(world, saved), { message: /refuses the Pods of Deployment web/ });
});

test("the claim of a Pod's ephemeral volume is tried with the Pod", async (t) => {
  const claim =
    '{ spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }';
  const spec = `{ containers: [{ name: c, image: app }], volumes: [{ name: tmp, ephemeral: { volumeClaimTemplate: ${claim} } }] }`;
  const { world, saved } = await backedUp(workloadText('Deployment', 'web', spec));
  t.is(await obstaclesOf(world, saved), '');
  await world.forbid('CREATE', 'persistentvolumeclaims', 'object.metadata.name == "data"');
  t.regex(await obstaclesOf(world, saved), /Pods of Deployment web: .*not here/);
});

test('a PriorityClass that the restore brings back is also there for its undo', async (t) => {
  const { world, saved } = await backedUp(
    '{ apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: { name: high }, value: 100 }',
    workloadText('Deployment', 'db', podSpecText(['data'], 'priorityClassName: high')),
  );
  await world.delete('PriorityClass', 'high');
  await t.notThrowsAsync(plan(world, saved));
});

test('a refusal of the ServiceAccount default counts only if somebody has changed it', async (t) => {
  const { world, saved } = await backedUp();
  await world.forbid('CREATE', 'serviceaccounts');
  t.is(await obstaclesOf(world, saved), '');
  t.deepEqual(await run(world, await plan(world, saved, { to: 'then' })), []);
  await world.patch('ServiceAccount', 'default', { imagePullSecrets: [{ name: 'login' }] });
  t.regex(await obstaclesOf(world, await world.backUp()), /creating ServiceAccount default/);
});

test('the plan names a paused Deployment, variables that stay, and a rollout without room', async (t) => {
  const spec = '{ containers: [{ name: c, image: app, envFrom: [{ configMapRef: { name: mode } }] }] }';
  const { world, saved } = await backedUp(
    mapText('mode'),
    workloadText('Deployment', 'web', podSpecText([])),
    workloadText('Deployment', 'api', spec),
    workloadText('Deployment', 'held', podSpecText([]), 'paused: true, replicas: 0'),
  );
  await world.patch('ConfigMap', 'mode', { data: { mode: 'bad' } });
  for (const name of ['web', 'held']) await world.patch('Deployment', name, NEWER_IMAGE);
  await world.plane.pass(8000);
  await world.apply(QUOTA.replace('requests.storage: 1Mi', "pods: '2'"));
  t.regex(
    (await plan(world, saved, { keepsNew: true })).plan.notes.join('\n'),
    /Deployment web: exceeded quota.*\nDeployment held is paused.*\nDeployment api keeps .* ConfigMap mode/,
  );
});

test("a ReplicaSet is waited for, but not a paused Deployment's next template or a Pod that had ended", async (t) => {
  const { world } = await backedUp(workloadText('Deployment', 'web', podSpecText([])));
  const { plane } = world;
  await world.patch('Deployment', 'web', { spec: { ...NEWER_IMAGE.spec, paused: true } });
  plane.kubelet.readyAfterMs = undefined;
  await world.apply(workloadText('ReplicaSet', 'bare', podSpecText([])));
  await world.apply(`{ apiVersion: v1, kind: Pod, metadata: { name: old }, spec: ${podSpecText([])} }`);
  await plane.pass(5000);
  const ended = new Set((await world.list('Pod')).map(({ metadata }) => metadata?.uid));
  t.deepEqual((await plane.run(measureReadiness(plane.admin, 'shop', ended))).unready, [
    'ReplicaSet bare: 0 of 1 Pods are ready',
  ]);
});

test("a restore replaces a StatefulSet's broken Pod above its partition", async (t) => {
  const canary = 'replicas: 2, updateStrategy: { rollingUpdate: { partition: 1 } }';
  const { world, saved } = await backedUp(workloadText('StatefulSet', 'web', podSpecText([]), canary));
  const { plane } = world;
  const { accepts } = plane.kubelet;
  plane.kubelet.accepts = (pod) =>
    accepts(pod) && (pod.spec?.containers[0]?.image === 'app:1' || pod.metadata.deletionTimestamp !== undefined);
  await world.patch('StatefulSet', 'web', NEWER_IMAGE);
  await plane.pass(8000);
  t.deepEqual(await plane.run(listUnreadyWorkloads(plane.admin, 'shop')), ['StatefulSet web: 1 of 2 Pods are ready']);
  await run(world, await plan(world, saved));
  t.deepEqual(await plane.run(listUnreadyWorkloads(plane.admin, 'shop')), []);
});

for (const [kind, strategy] of Object.entries({
  DaemonSet: 'type: OnDelete',
  StatefulSet: 'rollingUpdate: { partition: 1 }',
}))
  test(`a ${kind} with ${strategy} starts the template of its data, in a restore and in its undo`, async (t) => {
    const { world, saved } = await backedUp(
      workloadText(kind, 'db', podSpecText(['data']), `updateStrategy: { ${strategy} }`),
    );
    await world.patch(kind, 'db', {
      spec: { ...NEWER_IMAGE.spec, updateStrategy: { type: 'RollingUpdate', rollingUpdate: null } },
    });
    await world.plane.pass(8000);
    const state = async () => [
      await contentOf(world),
      ...(await world.list<Pod>('Pod')).map(({ spec }) => spec?.containers[0]?.image),
    ];
    t.deepEqual(await state(), ['data friday', 'app:2']);
    t.regex((await plan(world, saved, { keepsVolumes: true })).plan.notes.join(), /db keep today's template/);
    const restore = await plan(world, saved);
    t.regex(restore.plan.notes.join(), /db start with its template/);
    t.deepEqual(await run(world, restore), []);
    t.deepEqual(await state(), ['data monday', 'app:1']);
    t.deepEqual(await run(world, await world.plane.run(planRestoreUndo(localOf(world)))), []);
    t.deepEqual(await state(), ['data friday', 'app:2']);
  });

/** Tests restoring one namespace from a backup, with its objects in a form and order that the cluster accepts. */
import test, { type ExecutionContext } from 'ava';
import { parseAllDocuments } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';
import { findKindByName } from '#src/api/kinds.ts';
import { generateBackupChunks, openBackup } from '#src/backups/format/backup.ts';
import {
  planRestore,
  readNamespaceBackup,
  type RestorePlan,
  type RestoreOptions,
} from '#src/backups/restore/restore.ts';
import type { BackupVolumeReader } from '#src/backups/restore/restore-executor.ts';
import { nextRehearsalNamespace, rehearseRestore } from '#src/backups/check/rehearsals.ts';
import type { RestoreService } from '#src/backups/restore/restores.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng } from '#src/sim/random.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const SHOP = `
apiVersion: v1
kind: Namespace
metadata: { name: shop, labels: { team: sales } }
---
apiVersion: v1
kind: Secret
metadata: { name: password, namespace: shop }
stringData: { password: open-sesame }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: web, namespace: shop }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: web, namespace: shop }
subjects: [{ kind: ServiceAccount, name: web, namespace: shop }]
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
spec: { type: NodePort, selector: { app: web }, ports: [{ port: 80 }] }
---
apiVersion: v1
kind: Service
metadata: { name: chosen, namespace: shop }
spec: { type: NodePort, selector: { app: web }, ports: [{ port: 80, nodePort: 30080 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: shop }
spec:
  replicas: 2
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec: { serviceAccountName: web, containers: [{ name: c, image: web:1 }] }
---
apiVersion: batch/v1
kind: Job
metadata: { name: import, namespace: shop }
spec:
  template: { spec: { restartPolicy: Never, containers: [{ name: c, image: import:1 }] } }
`;
const KEY = 'ab'.repeat(32);
const NO_VOLUMES: BackupVolumeReader = {
  find: () => Promise.resolve(undefined),
  fill: () => Promise.reject(new Error('there is nothing to fill')),
  drop: () => Promise.resolve(),
};

async function applied(plane: ControlPlane, text: string): Promise<void> {
  for (const document of parseAllDocuments(text)) {
    const object = document.toJS() as KubeObject;
    const kind = findKindByName(object.apiVersion!, object.kind!)!;
    await plane.run(
      plane.admin.create(kind, object, object.metadata?.namespace ? { namespace: object.metadata.namespace } : {}),
    );
  }
}

async function backedUp({ replica }: ControlPlane): Promise<Parameters<typeof openBackup>[0]> {
  const facts = { clusterId: 'c', node: 'n1', takenAtMs: 0, term: 1, voters: ['n1'], keys: { clusterKey: KEY } };
  const chunks: Uint8Array[] = [];
  for await (const chunk of generateBackupChunks(replica.store, facts, () => Promise.resolve()))
    chunks.push(chunk.slice());
  const bytes = Buffer.concat(chunks);
  return { size: bytes.length, read: (offset, length) => Promise.resolve(bytes.subarray(offset, offset + length)) };
}

async function restored(
  plane: ControlPlane,
  source: Parameters<typeof openBackup>[0],
  more: Partial<RestoreOptions> = {},
): Promise<{ plan: RestorePlan; troubles: string[]; steps: string[] }> {
  const crypto = createSimCrypto({ clock: plane.clock, prng: createPrng(1) });
  const backup = await readNamespaceBackup(await openBackup(source), { name: 'shop', crypto, clusterKey: KEY });
  const { admin: client, clock } = plane;
  let count = 0;
  const uuid = (): string => `id-${(count += 1)}`;
  const options = { client, clock, uuid, backup, to: 'shop', volumes: NO_VOLUMES, ...more };
  const restore = await plane.run(planRestore(options));
  const steps: string[] = [];
  const troubles = await plane.run(restore.run((step) => void steps.push(step)));
  await plane.pass(5000);
  return { plan: restore.plan, troubles, steps };
}

const shown = ({ changes }: RestorePlan): string[] =>
  changes.map(({ type, title, fields = [] }) => [type, title, ...fields].join(' | '));
const get = async <T = Record<string, unknown>>(
  plane: ControlPlane,
  apiVersion: string,
  kind: string,
  name: string,
  namespace = 'shop',
): Promise<T> => (await plane.run(plane.admin.get(findKindByName(apiVersion, kind)!, name, { namespace }))) as T;
type Pods = { items: { metadata: { name: string; ownerReferences: { uid: string }[] }; status: { phase: string } }[] };
const pods = async (plane: ControlPlane, namespace = 'shop'): Promise<Pods['items']> =>
  ((await plane.run(plane.admin.list(findKindByName('v1', 'Pod')!, { namespace }))) as unknown as Pods).items;

async function begun(t: ExecutionContext): Promise<{ plane: ControlPlane; source: Parameters<typeof openBackup>[0] }> {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await applied(plane, SHOP);
  await plane.pass(10_000);
  t.is((await pods(plane)).length, 3);
  return { plane, source: await backedUp(plane) };
}

const ALL = [
  'added | ServiceAccount default',
  'added | ServiceAccount web',
  'added | Secret password',
  'added | RoleBinding web',
  'added | Service chosen',
  'added | Service web',
  'added | Deployment web',
  'added | Job import',
];

test('restoring a deleted namespace brings back every object that users created', async (t) => {
  const { plane, source } = await begun(t);
  await plane.run(plane.admin.delete(findKindByName('v1', 'Namespace')!, 'shop'));
  await plane.pass(30_000);
  await t.throwsAsync(get(plane, 'apps/v1', 'Deployment', 'web'), { message: /not found/ });
  const { plan, troubles } = await restored(plane, source);
  t.deepEqual(troubles, []);
  t.deepEqual(shown(plan), ALL);
  t.deepEqual((await get<{ data: object }>(plane, 'v1', 'Secret', 'password')).data, { password: btoa('open-sesame') });
  t.like(await plane.run(plane.admin.get(findKindByName('v1', 'Namespace')!, 'shop')), {
    metadata: { labels: { team: 'sales' } },
  });
  t.is((await pods(plane)).length, 3);
  const again = await restored(plane, source);
  t.deepEqual([shown(again.plan), again.troubles], [[], []], 'there is nothing more to do');
});

test('a restore in place brings back only the object that was deleted, and says so', async (t) => {
  const { plane, source } = await begun(t);
  await plane.run(plane.admin.delete(findKindByName('v1', 'Secret')!, 'password', { namespace: 'shop' }));
  const { plan, steps } = await restored(plane, source);
  t.deepEqual(shown(plan), ['added | Secret password']);
  t.true(steps.includes('brings back 1 object'), steps.join('; '));
});

test('a namespace restored under another name gets new node ports, and RoleBindings that refer to the new namespace', async (t) => {
  const { plane, source } = await begun(t);
  const { plan, troubles, steps } = await restored(plane, source, { to: 'shop-2' });
  t.deepEqual([shown(plan), troubles], [ALL, []]);
  t.true(steps.includes('Service chosen gets a new node port: the old one is in use'), steps.join('; '));
  t.like(await get(plane, 'rbac.authorization.k8s.io/v1', 'RoleBinding', 'web', 'shop-2'), {
    subjects: [{ kind: 'ServiceAccount', name: 'web', namespace: 'shop-2' }],
  });
  t.deepEqual([(await pods(plane)).length, (await pods(plane, 'shop-2')).length], [3, 3]);
});

test('an in-place restore changes only the objects that differ, and deletes those created after the backup', async (t) => {
  const { plane, source } = await begun(t);
  const { admin } = plane;
  const namespace = { namespace: 'shop' };
  const deployments = findKindByName('apps/v1', 'Deployment')!;
  const before = await get<{ metadata: { uid: string } }>(plane, 'apps/v1', 'Deployment', 'web');
  const body = { spec: { replicas: 5, template: { spec: { containers: [{ name: 'c', image: 'web:2' }] } } } };
  await plane.run(admin.patch(deployments, 'web', { type: 'strategic', body }, namespace));
  const password = { data: { password: btoa('changed') } };
  await plane.run(
    admin.patch(findKindByName('v1', 'Secret')!, 'password', { type: 'merge', body: password }, namespace),
  );
  await plane.run(admin.delete(findKindByName('v1', 'ServiceAccount')!, 'web', namespace));
  await applied(plane, 'apiVersion: v1\nkind: ConfigMap\nmetadata: { name: late, namespace: shop }\n');
  await plane.pass(10_000);
  const { plan, troubles } = await restored(plane, source);
  t.deepEqual(troubles, []);
  t.deepEqual(shown(plan), [
    'added | ServiceAccount web',
    'changed | Secret password | data.password is another',
    'changed | Deployment web | spec.replicas: 5 → 2 | spec.template.spec.containers[c].image: web:2 → web:1',
    'removed | ConfigMap late',
  ]);
  const after = await get<{ metadata: { uid: string }; spec: { replicas: number } }>(
    plane,
    'apps/v1',
    'Deployment',
    'web',
  );
  t.is(after.metadata.uid, before.metadata.uid, 'it is the same object');
  t.is(after.spec.replicas, 2);
  await t.throwsAsync(get(plane, 'v1', 'ConfigMap', 'late'), { message: /not found/ });
});

const DATABASE = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: replicated }
provisioner: replicated.kontiki
---
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: old }
spec:
  capacity: { storage: 1Gi }
  accessModes: [ReadWriteOnce]
  storageClassName: replicated
  persistentVolumeReclaimPolicy: Retain
  claimRef: { namespace: shop, name: data-db-0 }
  csi: { driver: replicated.kontiki, volumeHandle: pvc-old }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  serviceName: db
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec: { containers: [{ name: c, image: db:1 }] }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 1Gi } } }
`;

const used = async (t: ExecutionContext, mode: string, shared: boolean): Promise<void> => {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await applied(plane, DATABASE.replaceAll('ReadWriteOnce', mode));
  await plane.pass(10_000);
  const claimOf = async () =>
    await get<{ spec: { volumeName: string }; status: { phase: string } }>(
      plane,
      'v1',
      'PersistentVolumeClaim',
      'data-db-0',
    );
  t.like(await claimOf(), { spec: { volumeName: 'old' }, status: { phase: 'Bound' } });
  const filled: [string, string, boolean][] = [];
  const volumes: BackupVolumeReader = {
    find: (id) =>
      Promise.resolve(id === 'pvc-old' ? { cutAt: '2026-01-01T00:00:00Z', bytes: 2 ** 30, usedBytes: 5 } : undefined),
    fill: (id, to) => Promise.resolve(void filled.push([id, to.id, to.shared])),
    drop: () => Promise.resolve(),
  };
  const source = await backedUp(plane);
  const owner = await get<KubeObject>(plane, 'apps/v1', 'StatefulSet', 'db');
  const { plan, troubles } = await restored(plane, source, { volumes });
  const { metadata } = await get<KubeObject>(plane, 'apps/v1', 'StatefulSet', 'db');
  t.is(metadata?.uid, owner.metadata?.uid, 'its deletion would delete the claims that it owns');
  t.deepEqual(troubles, []);
  t.deepEqual(plan.stopped, ['StatefulSet db']);
  t.deepEqual(filled, [['pvc-old', 'pvc-id-1', shared]]);
  t.like(await claimOf(), { spec: { volumeName: 'pvc-id-1' }, status: { phase: 'Bound' } });
  t.is((await pods(plane)).length, 1);

  const failing = { ...volumes, fill: () => Promise.reject(new Error('no room')) };
  const again = restored(plane, source, { volumes: failing, uuid: () => 'again' });
  await t.throwsAsync(again, { message: 'no room' });
  const left = await get<KubeObject>(plane, 'v1', 'PersistentVolume', 'pvc-again');
  t.truthy(left.metadata?.deletionTimestamp, 'it waits only for its driver, which this cluster does not have');
  t.like(await claimOf(), { spec: { volumeName: 'pvc-id-1' }, status: { phase: 'Bound' } }, 'nothing was touched');
};
for (const [mode, shared] of [
  ['ReadWriteOnce', false],
  ['ReadWriteMany', true],
] as const)
  test(`a restore gives a claim in use (${mode}) the backup's volume, and restarts its Pod`, used, mode, shared);

const LOUD = `
apiVersion: batch/v1
kind: CronJob
metadata: { name: mail, namespace: shop }
spec:
  schedule: '* * * * *'
  jobTemplate: { spec: { template: { spec: { restartPolicy: Never, containers: [{ name: c, image: mail:1 }] } } } }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: web, namespace: shop }
spec: { defaultBackend: { service: { name: web, port: { number: 80 } } } }
---
apiVersion: v1
kind: Service
metadata: { name: outside, namespace: shop }
spec: { type: LoadBalancer, selector: { app: web }, ports: [{ port: 80 }] }
`;

test('a namespace that was being deleted during the backup is refused, and not restored empty', async (t) => {
  const { plane } = await begun(t);
  plane.controllers.stop();
  await plane.run(plane.admin.delete(findKindByName('v1', 'Namespace')!, 'shop', {}));
  await t.throwsAsync(restored(plane, await backedUp(plane)), {
    code: 'RESTORE_NO_NAMESPACE',
    message: /was being deleted/,
  });
});

test('a restore rehearsal creates an isolated copy of a namespace, waits for its Pods to be ready, and deletes it', async (t) => {
  const { plane } = await begun(t);
  await applied(plane, LOUD);
  const source = await backedUp(plane);
  const crypto = createSimCrypto({ clock: plane.clock, prng: createPrng(1) });
  const { admin: client, clock } = plane;
  const seen = new Set<string>();
  const restores: Pick<RestoreService, 'open'> = {
    async open({ namespace, to = namespace }, more) {
      const backup = await readNamespaceBackup(await openBackup(source), { name: namespace, crypto, clusterKey: KEY });
      const restore = await planRestore({ client, clock, uuid: () => 'id', backup, to, volumes: NO_VOLUMES, ...more });
      const look = async (): Promise<void> => {
        for (const name of ['Service', 'CronJob', 'Ingress', 'Job', 'Pod', 'NetworkPolicy']) {
          const kind = [...client.kinds()].find((one) => one.kind === name && one.custom === undefined)!;
          for (const object of (await client.list(kind, { namespace: to })).items) {
            const { type = '', priority = '' } = (object as { spec?: { type?: string; priority?: number } }).spec ?? {};
            seen.add(
              name === 'Pod' ? `Pod with priority ${priority}` : `${name} ${object.metadata?.name} ${type}`.trim(),
            );
          }
        }
      };
      return {
        backup: 'it',
        restore: {
          plan: restore.plan,
          async run(say) {
            const troubles = await restore.run(say);
            await new Promise<void>((resolve) => clock.after(1500, resolve));
            await look();
            return troubles;
          },
        },
      };
    },
  };
  t.is(await plane.run(nextRehearsalNamespace(client, true)), 'shop');
  const dataplane = (mode: 'sim' | 'userspace') => ({
    capabilities: () => Promise.resolve({ mode, limits: [], ipv6: false }),
  });
  const given = { client, clock, restores };
  t.like(await plane.run(rehearseRestore('shop', { ...given, dataplane: dataplane('userspace') })), {
    isGood: false,
    why: 'not tried: it needs NetworkPolicies to isolate the restored Pods, and this node does not enforce them',
  });
  const result = await plane.run(rehearseRestore('shop', { ...given, dataplane: dataplane('sim') }));
  t.like(result, { namespace: 'shop', isGood: true, why: undefined });
  t.deepEqual(
    [...seen],
    [
      'Service chosen ClusterIP',
      'Service outside ClusterIP',
      'Service web ClusterIP',
      'Pod with priority -1000000',
      'NetworkPolicy rehearsal',
    ],
  );
  await t.throwsAsync(plane.run(client.get(findKindByName('v1', 'Namespace')!, 'kontiki-rehearsal')), {
    message: /not found/,
  });
});

test('a restore brings back a custom resource that validation would now reject, such as one with an integer above 2^63', async (t) => {
  const { plane } = await begun(t);
  const { admin, run } = plane;
  const DEFINITIONS = findKindByName('apiextensions.k8s.io/v1', 'CustomResourceDefinition')!;
  const BOATS = { group: 'example.com', version: 'v1', resource: 'boats' };
  const versionsWith = (type: string) => {
    const openAPIV3Schema = { type: 'object', properties: { weight: { type } } };
    return [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }];
  };
  const names = { plural: 'boats', kind: 'Boat' };
  const spec = { group: BOATS.group, scope: 'Namespaced', names, versions: versionsWith('number') };
  await run(admin.create(DEFINITIONS, { metadata: { name: 'boats.example.com' }, spec }));
  await plane.pass(1000);
  const boat = { metadata: { name: 'heavy', namespace: 'shop' }, weight: 1e20 };
  await run(admin.create(BOATS, boat));
  const stricter = { type: 'merge', body: { spec: { versions: versionsWith('integer') } } } as const;
  await run(admin.patch(DEFINITIONS, 'boats.example.com', stricter));
  await plane.pass(1000);
  const source = await backedUp(plane);
  await run(admin.delete(BOATS, 'heavy', { namespace: 'shop' }));
  await t.throwsAsync(run(admin.create(BOATS, boat)), { message: /must be of type integer/ });

  t.deepEqual((await restored(plane, source)).troubles, []);
  const label = { type: 'merge', body: { metadata: { labels: { a: 'b' } } } } as const;
  t.like(await run(admin.patch(BOATS, 'heavy', label, { namespace: 'shop' })), { weight: 1e20 });
});

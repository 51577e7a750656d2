/**
 * Checks that a Pod's data is captured in a CSI driver's snapshot, and appears in a claim created from that snapshot.
 */
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { serveDriver, TestDriver } from '#test/support/csi-driver.ts';
import { eventually, type Lab } from '#test/support/lab.ts';
import { logOf, make } from './reads.ts';

const DRIVER = 'snap.example.com';
const CLASSES = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: snap-disks }
provisioner: ${DRIVER}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: { name: snaps, annotations: { snapshot.storage.kubernetes.io/is-default-class: 'true' } }
driver: ${DRIVER}
deletionPolicy: Delete
`;
const claimAndPod = (name: string, source: string, command: string): string => `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: ${name} }
spec:
  storageClassName: snap-disks
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
  ${source}
---
apiVersion: v1
kind: Pod
metadata: { name: ${name} }
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: c
      image: host
      command: [sh, -c, '${command}; cat $KONTIKI_VOLUME_DATA/log; exec sleep 1000']
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: ${name} } }]
`;
const SNAPSHOT = `
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: { name: snap }
spec: { source: { persistentVolumeClaimName: snap-source } }
`;

export async function snapshots(t: ExecutionContext, lab: Lab): Promise<void> {
  const driver = new TestDriver(DRIVER);
  const served = await serveDriver(driver, join(lab.data, 'n1/kubelet'));
  t.teardown(() => served.stop());
  const apply = async (yaml: string): Promise<void> => {
    const { code, stderr } = await lab.apply(yaml);
    t.is(code, 0, stderr);
  };
  const shows = (name: string, text: string) =>
    eventually(`${name} shows ${text}`, 120_000, async () => (await logOf(lab, name)) === `${text}\n`);
  await apply(CLASSES);
  await make(lab, claimAndPod('snap-source', '', 'echo monday > $KONTIKI_VOLUME_DATA/log'));
  await shows('snap-source', 'monday');
  await apply(SNAPSHOT);
  const ready = ['get', 'vs', 'snap', '-o', 'jsonpath={.status.readyToUse} {.status.restoreSize}'];
  await eventually('the snapshot is ready', 60_000, async () => (await lab.kubectl(...ready)).stdout === 'true 1Gi');
  await lab.kubectl('exec', 'snap-source', '--', 'sh', '-c', 'echo tuesday > $KONTIKI_VOLUME_DATA/log');
  const source = 'dataSource: { apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: snap }';
  await make(lab, claimAndPod('snap-restored', source, 'true'));
  await shows('snap-restored', 'monday');
  await lab.kubectl('delete', 'vs', 'snap');
  await lab.kubectl('delete', 'pod,pvc', 'snap-source', 'snap-restored');
  await eventually('the driver has nothing left', 120_000, () =>
    Promise.resolve(driver.snapshots.size + driver.volumes.size === 0),
  );
}

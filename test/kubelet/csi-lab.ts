/** Test fixture: the kubelet fixture extended with CSI drivers that follow the CSI protocol. */
import type { ExecutionContext } from 'ava';
import { volumeAttachmentName } from '#src/api/csi-volumes.ts';
import type { KubeObject } from '#src/api/object.ts';
import { PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { memoryPlugins, TestDriver } from '#test/support/csi-driver.ts';
import { app, bench } from './bench.ts';

const place = { namespace: 'default' };

export async function csiLab(t: ExecutionContext, driverName = 'disk.example.com', wrap?: Parameters<typeof bench>[3]) {
  const driver = new TestDriver(driverName);
  const slow = new TestDriver('slow.example.com');
  // A driver with an invalid name. The API would reject the name, and with it the whole CSINode.
  const nonsense = new TestDriver('no name');
  const b = await bench(t, undefined, undefined, wrap, memoryPlugins([nonsense, driver, slow]));
  return {
    ...b,
    bench: b,
    driver,
    slow,
    /** Creates a claim with its PersistentVolume, attached to the node. */
    async addVolume(name: string, of: TestDriver = driver, more: object = {}, like = {}) {
      of.volumes.set(name, 1);
      const common = { accessModes: ['ReadWriteOnce'], storageClassName: '', ...like };
      const requests = { storage: '1Gi' };
      const { metadata } = await b.run(
        b.admin.create(VOLUME_CLAIMS, {
          apiVersion: 'v1',
          metadata: { name, ...place },
          spec: { ...common, volumeName: name, resources: { requests } },
        } as KubeObject),
      );
      const body = { status: { phase: 'Bound', capacity: requests } };
      await b.run(b.admin.patch(VOLUME_CLAIMS, name, { type: 'merge', body }, { ...place, subresource: 'status' }));
      const csi = { driver: of.name, volumeHandle: name, ...more };
      const claimRef = { ...place, name, uid: metadata?.uid ?? '' };
      const spec = { ...common, capacity: requests, claimRef, csi };
      await b.run(b.admin.create(PERSISTENT_VOLUMES, { apiVersion: 'v1', metadata: { name }, spec } as KubeObject));
      const attachment = volumeAttachmentName({ driver: of.name, handle: name, node: 'n1' });
      await b.run(
        b.admin.create(VOLUME_ATTACHMENTS, {
          apiVersion: 'storage.k8s.io/v1',
          metadata: { name: attachment },
          spec: { attacher: of.name, nodeName: 'n1', source: { persistentVolumeName: name } },
        } as KubeObject),
      );
      const attached = { status: { attached: true, attachmentMetadata: { device: 'sdx' } } };
      await b.run(
        b.admin.patch(VOLUME_ATTACHMENTS, attachment, { type: 'merge', body: attached }, { subresource: 'status' }),
      );
    },
    addPod: (name: string, claimName: string) =>
      b.create(
        {
          containers: [{ ...app(), volumeMounts: [{ name: 'v', mountPath: '/data' }] }],
          volumes: [{ name: 'v', persistentVolumeClaim: { claimName } }],
        },
        name,
      ),
  };
}

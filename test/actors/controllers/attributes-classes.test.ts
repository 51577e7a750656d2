import test from 'ava';
import { VOLUME_ATTRIBUTES_CLASSES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

test('a deleted VolumeAttributesClass remains while a PersistentVolumeClaim refers to it', async (t) => {
  const { admin, run, pass, controllers } = await controlPlane();
  controllers.start(1);
  const names = async () =>
    (await run(admin.list(VOLUME_ATTRIBUTES_CLASSES))).items.map(({ metadata }) => metadata?.name);
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, storageClassName: '' };
  const claim = { metadata: { name: 'a', namespace: 'default' }, spec: { ...spec, volumeAttributesClassName: 'used' } };
  await run(admin.create(VOLUME_CLAIMS, claim));
  for (const name of ['used', 'unused']) {
    const made = { metadata: { name }, driverName: 'example.com/disks', parameters: { iops: '1' } };
    await run(admin.create(VOLUME_ATTRIBUTES_CLASSES, made));
    await run(admin.delete(VOLUME_ATTRIBUTES_CLASSES, name));
  }
  await pass(2000);
  t.deepEqual(await names(), ['used']);
  await run(admin.delete(VOLUME_CLAIMS, 'a', { namespace: 'default' }));
  await pass(2000);
  t.deepEqual(await names(), []);
});

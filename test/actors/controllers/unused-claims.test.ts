import test from 'ava';
import { findCondition } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { PERSISTENT_VOLUMES, PODS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

test('a bound claim is Unused until a Pod names it, and again from the time at which that Pod ends', async (t) => {
  const { admin, run, pass, controllers, kubelet, clock } = await controlPlane();
  kubelet.accepts = () => false;
  controllers.start(1);
  const namespace = 'default';
  const accessModes = ['ReadWriteOnce'];
  const size = { storage: '1Gi' };
  const volume = { metadata: { name: 'v' }, spec: { accessModes, capacity: size, hostPath: { path: '/v' } } };
  const claim = {
    metadata: { namespace, name: 'c' },
    spec: { accessModes, resources: { requests: size }, storageClassName: '' },
  };
  await run(admin.create(PERSISTENT_VOLUMES, volume));
  await run(admin.create(VOLUME_CLAIMS, claim));
  const unused = async () => {
    await pass(5000);
    const { status } = await run(admin.get<PersistentVolumeClaim>(VOLUME_CLAIMS, 'c', { namespace }));
    return findCondition(status?.conditions, 'Unused');
  };
  t.like(await unused(), { status: 'True', reason: 'NoPodsUsingPVC' });
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'c' } }];
  await run(
    admin.create<Pod>(PODS, {
      metadata: { namespace, name: 'p' },
      spec: { containers: [{ name: 'c', image: 'i' }], volumes },
    }),
  );
  t.like(await unused(), { status: 'False', reason: 'PodUsingPVC' });
  const endedMs = clock.wallMs();
  await run(
    admin.patch(
      PODS,
      'p',
      { type: 'merge', body: { status: { phase: 'Failed' } } },
      { namespace, subresource: 'status' },
    ),
  );
  const last = await unused();
  t.is(last?.status, 'True');
  t.true(Math.abs(Date.parse(last?.lastTransitionTime ?? '') - endedMs) < 2000);
});

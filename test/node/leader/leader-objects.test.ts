/** Tests, on a full node in virtual time, that the objects which a cluster needs come back when they are deleted. */
import test from 'ava';
import type { Service } from '#src/api/objects/service.ts';
import { Stage } from '#test/cluster/stage.ts';

test('the Services kube-dns and kubernetes and the default namespaces are recreated, the Services at their addresses', async (t) => {
  const stage = new Stage({ seed: 1, nodes: 1 });
  await stage.cluster.up();
  await stage.pass(5000);
  for (const path of ['kube-system/services/kube-dns', 'default/services/kubernetes', 'kube-node-lease']) {
    const call = async (method: string) =>
      (await stage.call('n1', method, `/api/v1/namespaces/${path}`)).body as Service;
    const before = await call('GET');
    await call('DELETE');
    await stage.pass(path.includes('services') ? 1000 : 30_000);
    const after = await call('GET');
    t.is(after.kind, before.kind, path);
    t.not(after.metadata.uid, before.metadata.uid, path);
    t.is(after.spec?.clusterIP, before.spec?.clusterIP, path);
  }
});

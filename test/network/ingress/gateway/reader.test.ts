/** Tests of the Secret reader, whose individual GET requests can race with the watch that reports changes. */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { SECRETS } from '#src/api/resources.ts';
import { createReferencedObjectReader } from '#src/network/ingress/gateway/reader.ts';
import { controlPlane } from '#test/support/control-plane.ts';

test('the Secret reader reads a Secret again if it was created while the first read was in flight', async (t) => {
  const { admin, run } = await controlPlane();
  const secret = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'tls', namespace: 'default' } };
  let overtake = async (): Promise<void> => {
    overtake = () => Promise.resolve();
    await admin.create<KubeObject>(SECRETS, secret);
    t.true(reader.forget('default/tls'));
  };
  const get: typeof admin.get = async (...asked) => {
    try {
      return await admin.get(...asked);
    } finally {
      await overtake();
    }
  };
  const reader = createReferencedObjectReader<Secret>({ ...admin, get }, SECRETS);
  await run(reader.read(['default/tls']));
  t.is(reader.get('default', 'tls'), undefined);
  await run(reader.read(['default/tls']));
  t.is(reader.get('default', 'tls')?.metadata.name, 'tls');
});

test('a Secret that cannot be decrypted is treated as missing until it can be, and does not block other Secrets', async (t) => {
  const { admin, run } = await controlPlane();
  for (const name of ['lost', 'tls'])
    await run(
      admin.create<KubeObject>(SECRETS, { apiVersion: 'v1', kind: 'Secret', metadata: { name, namespace: 'default' } }),
    );
  let isLost = true;
  const get: typeof admin.get = (resource, name, ...more) =>
    isLost && name === 'lost'
      ? Promise.reject(new ApiError(500, 'InternalError', 'it is encrypted and cannot be read'))
      : admin.get(resource, name, ...more);
  const reader = createReferencedObjectReader<Secret>({ ...admin, get }, SECRETS);
  const wanted = ['default/lost', 'default/tls'];
  await run(reader.read(wanted));
  t.is(reader.get('default', 'lost'), undefined);
  t.is(reader.get('default', 'tls')?.metadata.name, 'tls');
  isLost = false;
  await run(reader.read(wanted));
  t.is(reader.get('default', 'lost')?.metadata.name, 'lost');
});

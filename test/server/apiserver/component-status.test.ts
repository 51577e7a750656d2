import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const URL = '/api/v1/componentstatuses';

test('ComponentStatus is computed on request, supports label selectors, warns of its deprecation and cannot be written', async (t) => {
  const f = await serverFixture();
  const list = await f.ask({ url: URL });
  const { items, kind } = list.json as { kind: string; items: { metadata: { name: string }; conditions: object[] }[] };
  t.is(kind, 'ComponentStatusList');
  t.deepEqual(
    items.map(({ metadata }) => metadata.name),
    ['controller-manager', 'etcd-0', 'scheduler'],
  );
  t.deepEqual(items[1]?.conditions, [{ type: 'Healthy', status: 'True', message: 'ok' }]);
  t.regex(String(list.headers['warning']), /v1 ComponentStatus is deprecated in v1\.19\+/);
  t.is((await f.ask({ url: `${URL}/etcd-0` })).status, 200);
  t.is((await f.ask({ url: `${URL}/none` })).status, 404);
  t.deepEqual(((await f.ask({ url: `${URL}?labelSelector=a%3Db` })).json as { items: unknown[] }).items, []);
  t.is((await f.ask({ method: 'DELETE', url: `${URL}/etcd-0` })).status, 405);
  const table = await f.ask({ url: URL, headers: { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' } });
  const { rows } = table.json as { rows: { cells: unknown[] }[] };
  t.deepEqual(rows[2]?.cells, ['scheduler', 'Healthy', 'ok', '']);
});

test('ComponentStatus reports unhealthy with the reason when no quorum confirms reads', async (t) => {
  const f = await serverFixture();
  f.replica.reader.confirm = async () =>
    await Promise.reject(new KontikiError('REPLICA_NOT_CONFIRMED', 'no quorum answers', 'later'));
  const { items } = (await f.ask({ url: URL })).json as {
    items: { conditions: { status: string; message: string }[] }[];
  };
  t.true(
    items.every(({ conditions }) => conditions[0]?.status === 'False' && conditions[0].message === 'no quorum answers'),
  );
});

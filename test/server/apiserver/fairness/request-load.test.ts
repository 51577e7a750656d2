/** Tests of which user is reported as the main source of an API server's load. */
import test from 'ava';
import { REQUEST_LOAD_WINDOW_MS, RequestLoadTracker } from '#src/server/apiserver/fairness/request-load.ts';
import { requestInfoOf } from '#src/server/apiserver/request-info.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const MAPS = '/api/v1/namespaces/shop/configmaps';

function counted() {
  const time = { nowMs: 0 };
  const load = new RequestLoadTracker({ monotonicMs: () => time.nowMs });
  const note = (user: string, method: string, url: string): void =>
    load.note(user, requestInfoOf({ method, url }, parseRequestTarget(url)), 0);
  return { time, load, note };
}

test('a client in a hot loop is reported with its account, its object and a command to find its Pods, until the loop ends', (t) => {
  const { time, load, note } = counted();
  for (let at = 0; at < 1000; at += 1) {
    note('system:serviceaccount:shop:operator', 'PATCH', `${MAPS}/${at % 5 === 0 ? `other-${at}` : 'state'}`);
    note(`user-${at % 10}`, 'GET', MAPS);
  }
  const text =
    'the largest API load comes from user system:serviceaccount:shop:operator (patch configmaps/state in namespace shop); ' +
    "its Pods: 'kubectl get pods -n shop --field-selector spec.serviceAccountName=operator'";
  t.is(load.culprit(), text);
  time.nowMs += REQUEST_LOAD_WINDOW_MS;
  t.is(load.culprit(), text);
  time.nowMs += REQUEST_LOAD_WINDOW_MS;
  t.is(load.culprit(), undefined);
});

test('the report of the largest API load names the user and resource, but no object, if the user patches many objects', (t) => {
  const { load, note } = counted();
  for (let at = 0; at < 1000; at += 1) note('jane', 'PATCH', `${MAPS}/m${at % 50}`);
  t.is(load.culprit(), 'the largest API load comes from user jane (patch configmaps in namespace shop)');
});

test('no user is reported when many users share the API load', (t) => {
  const { load, note } = counted();
  for (let at = 0; at < 10_000; at += 1) note(`user-${at % 10}`, 'GET', MAPS);
  t.is(load.culprit(), undefined);
});

test('a few lists of large objects count as more API load than many small requests', async (t) => {
  const f = await serverFixture();
  const url = '/api/v1/namespaces/default/configmaps';
  await f.ask({ method: 'POST', url, body: { metadata: { name: 'large' }, data: { a: 'x'.repeat(1_000_000) } } });
  const client = { commonName: 'lister', organizations: ['system:masters'] };
  for (let at = 0; at < 20; at += 1) await f.ask({ url, client });
  for (let at = 0; at < 100; at += 1) await f.ask({ url: '/api/v1/namespaces/default' });
  t.is(f.server.gate.culprit(), 'the largest API load comes from user lister (list configmaps in namespace default)');
});

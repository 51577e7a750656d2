/** What a node makes of IngressClasses: routes, statuses and Events. */
import test from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { factsOf } from '#test/support/gateways.ts';
import { CONFIG_MAPS, INGRESSES, ingressLab, SECRETS } from '#test/support/ingress-lab.ts';
import { ingressAt, ingressClass } from '#test/support/ingress-objects.ts';

const CLASSES = { ...INGRESSES, resource: 'ingressclasses' };

test('a private class warns until it is tied, and the status then shows only where it answers', async (t) => {
  const c = await ingressLab();
  await c.addNode('n1', '192.0.2.1', 1);
  await c.addNode('n2', '198.51.100.2');
  await c.create(CLASSES, ingressClass('internal'));
  await c.create(INGRESSES, ingressAt('default/a', 'a.example/', {}, { className: 'internal' }));
  const addresses = async (): Promise<unknown> => {
    await c.pass(3000);
    return (await c.run(c.admin.get<Ingress>(INGRESSES, 'a', { namespace: 'default' }))).status?.loadBalancer?.ingress;
  };
  t.deepEqual(await addresses(), [{ ip: '192.0.2.1' }, { ip: '198.51.100.2' }]);
  t.regex((await c.events('PublicClass')).join(), /^IngressClass internal is public: /);
  const annotations = { 'kontiki/listen-addresses': '192.0.2.0/24' };
  await c.run(c.admin.patch(CLASSES, 'internal', { type: 'merge', body: { metadata: { annotations } } }));
  t.deepEqual(await addresses(), [{ ip: '192.0.2.1' }]);
});

test('an Ingress follows the Secret and the ConfigMap that its class names in another namespace', async (t) => {
  const c = await ingressLab();
  await c.addNode('n1', '192.0.2.1', 1);
  await c.create(
    CLASSES,
    ingressClass('staff', {
      'auth-type': 'basic',
      'auth-secret': 'kube-system/users',
      'custom-headers': 'kube-system/headers',
    }),
  );
  await c.create(INGRESSES, ingressAt('default/a', 'a.example/', {}, { className: 'staff' }));
  await c.pass(3000);
  t.is(c.routesAt('n1')[0]?.handling.closed, 'auth-secret');
  await c.create(SECRETS, {
    metadata: { namespace: 'kube-system', name: 'users' },
    data: { auth: btoa('ann:{PLAIN}a') },
  });
  await c.create(CONFIG_MAPS, { metadata: { namespace: 'kube-system', name: 'headers' }, data: { A: '1' } });
  await c.pass(3000);
  t.like(c.routesAt('n1')[0]?.handling, {
    closed: undefined,
    ofClass: { basic: { users: { ann: '{PLAIN}a' } } },
    responseHeaders: { set: [{ name: 'A', value: '1' }] },
  });
});

test('a class can reserve the hosts of all its Ingresses', (t) => {
  const ingresses = [ingressAt('a/a', 'a.example/'), ingressAt('b/b', 'a.example/login')];
  const { table } = buildRoutingTable({
    ...factsOf({}),
    ingresses,
    classes: [ingressClass('kontiki', { 'kontiki/exclusive-hosts': 'true' })],
  });
  t.deepEqual(new Set(table.routes.map(({ from }) => from.name)), new Set(['a']));
});

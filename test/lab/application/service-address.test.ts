import test from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Service } from '#src/api/objects/service.ts';
import { findVisitedObject } from '#src/lab/real/application/service-address.ts';

const serviceOf = (name: string, spec: object, namespace = 'default') =>
  ({
    metadata: { name, namespace },
    spec: { ports: [{ name: 'http', port: 8080, targetPort: 9090 }], ...spec },
  }) as Service;
const pathTo = (path: string, name: string) => ({
  path,
  pathType: 'Prefix',
  backend: { service: { name, port: { name: 'http' } } },
});
const services = [
  serviceOf('web', { clusterIP: '10.0.0.1' }),
  serviceOf('api', { clusterIP: 'None' }),
  serviceOf('cart', { clusterIP: '10.0.0.2' }, 'shop'),
  serviceOf('outside', { type: 'ExternalName' }),
];
const rules = [{ host: 'shop.example', http: { paths: [pathTo('/', 'web'), pathTo('/api', 'api')] } }];
const ingresses = [{ metadata: { namespace: 'default' }, spec: { rules } } as Ingress];

for (const [url, address, port] of [
  ['http://web/', '10.0.0.1', 8080],
  ['http://cart:8080/', '10.0.0.2', 8080],
  ['http://cart.shop.svc.cluster.local/', '10.0.0.2', 8080],
  ['http://api/', 'api.default.svc.cluster.local.', 9090],
] as const)
  test(`the visitors of ${url} connect to ${address}`, (t) => {
    t.deepEqual(findVisitedObject(url, { services, ingresses }), {
      service: { address, ports: { 'http:': port }, hosts: [] },
    });
  });

test("the visitors of an Ingress's host go through that Ingress", (t) => {
  t.deepEqual(findVisitedObject('https://shop.example/api/v1', { services, ingresses }), {
    ingresses,
    hosts: ['shop.example'],
  });
});

test('an Ingress without a host takes the visitors of any name', (t) => {
  const open = [{ metadata: {}, spec: { rules: [{ http: rules[0]!.http }] } } as Ingress];
  t.deepEqual(findVisitedObject('http://localhost/', { services, ingresses: open }), { ingresses: open, hosts: [] });
});

for (const host of ['web:81', 'localhost:8080', 'other.example', 'outside'])
  test(`${host} gets no visitors, and the error lists the Services and Ingresses`, (t) => {
    t.is(
      findVisitedObject(`http://${host}/`, { services, ingresses }),
      `no Service or Ingress has ${host}; there are http://web:8080, http://api:8080, http://cart.shop:8080, http://shop.example`,
    );
  });

test('a Service that the URL expects in another namespace gets the way to install it there', (t) => {
  t.regex(
    findVisitedObject('http://web.shop/', { services, ingresses }) as string,
    /^no Service .* kustomization that has 'namespace: shop'$/,
  );
});

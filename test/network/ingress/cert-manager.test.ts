/**
 * Tests of cert-manager's HTTP-01 challenges. For each challenge it creates an Ingress, a Service and a Pod, in the
 * form used here (pkg/issuer/acme/http/ingress.go and service.go). That Ingress must take precedence over the
 * application's Ingress that the certificate is for.
 */
import { once } from 'node:events';
import { createServer, request, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { createIngressProxy } from '#src/network/ingress/process/proxy.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { INGRESSES, ingressLab } from '#test/support/ingress-lab.ts';

const HOST = '127.0.0.1';
const TOKEN = 'LoqXcYV8q5ONbJQxbmR7SCTNo3tiAXDfowyjxAjEuX0';
const PATH = `/.well-known/acme-challenge/${TOKEN}`;
const namespace = 'default';

const labels = {
  'acme.cert-manager.io/http-domain': '1325276842',
  'acme.cert-manager.io/http-token': '1066181263',
  'acme.cert-manager.io/http01-solver': 'true',
};
const owner = {
  apiVersion: 'acme.cert-manager.io/v1',
  kind: 'Challenge',
  name: 'shop-tls-1-2-3',
  uid: 'c',
  controller: true,
};

const solver = (pathType: string, more: { class?: string; ingressClassName?: string }): Ingress => ({
  metadata: {
    name: 'cm-acme-http-solver-x7kq2',
    namespace,
    uid: 's',
    labels,
    creationTimestamp: '2026-02-01T00:00:00Z',
    annotations: {
      'nginx.ingress.kubernetes.io/whitelist-source-range': '0.0.0.0/0,::/0',
      ...(more.class === undefined ? {} : { 'kubernetes.io/ingress.class': more.class }),
    },
    ownerReferences: [{ ...owner, blockOwnerDeletion: true }],
  },
  spec: {
    ...(more.ingressClassName === undefined ? {} : { ingressClassName: more.ingressClassName }),
    rules: [
      {
        host: 'shop.example',
        http: {
          paths: [
            {
              path: PATH,
              pathType,
              backend: { service: { name: 'cm-acme-http-solver-9vq5l', port: { number: 8089 } } },
            },
          ],
        },
      },
    ],
  },
});

/**
 * An Ingress with everything that could block a certificate authority: TLS only, a login, and a pattern longer than the
 * challenge's path.
 */
const shop: Ingress = {
  metadata: {
    name: 'shop',
    namespace,
    uid: 'shop',
    creationTimestamp: '2026-01-01T00:00:00Z',
    annotations: {
      'nginx.ingress.kubernetes.io/force-ssl-redirect': 'true',
      'nginx.ingress.kubernetes.io/use-regex': 'true',
      'nginx.ingress.kubernetes.io/auth-type': 'basic',
    },
  },
  spec: {
    tls: [{ hosts: ['shop.example'], secretName: 'shop-tls' }],
    rules: [
      {
        host: 'shop.example',
        http: {
          paths: ['/', `/(${'[a-z0-9._-]+|'.repeat(9)}.*)/.*`].map((path) => ({
            path,
            pathType: 'ImplementationSpecific',
            backend: { service: { name: 'shop', port: { number: 80 } } },
          })),
        },
      },
    ],
  },
};

const CASES: [title: string, solver: Ingress][] = [
  ['Exact, as today, with ingressClassName', solver('Exact', { ingressClassName: 'kontiki' })],
  ['ImplementationSpecific, with the class as an annotation', solver('ImplementationSpecific', { class: 'kontiki' })],
  ['without any class', solver('ImplementationSpecific', {})],
];

for (const [title, ingress] of CASES)
  test(`a cert-manager challenge is served without TLS: ${title}`, async (t) => {
    const pod = createServer(({ url }, response) => response.end(`${url} is proved`)).listen(0, HOST);
    await once(pod, 'listening');
    t.teardown(() => void pod.close());
    const { port } = pod.address() as AddressInfo;
    const service = (_: string, name: string): Service | undefined =>
      name === 'shop'
        ? undefined
        : {
            metadata: { name, namespace, labels, annotations: { 'auth.istio.io/8089': 'NONE' } },
            spec: { type: 'NodePort', selector: labels, ports: [{ name: 'http', port: 8089, targetPort: 8089 }] },
          };
    const slices = (_: string, name: string): EndpointSlice[] => [
      {
        metadata: { name },
        addressType: 'IPv4',
        ports: [{ name: 'http', port }],
        endpoints: [{ addresses: [HOST], conditions: { ready: true } }],
      },
    ];
    const { table, reports } = buildRoutingTable({
      ingresses: [shop, ingress],
      classes: [],
      service,
      slices,
      secret: () => undefined,
    });
    t.deepEqual(reports.find((one) => one.ingress === ingress)?.problems, []);
    const proxy = createIngressProxy(
      () => undefined,
      () => undefined,
    );
    const { http } = await proxy.listenOn({ http: 0, https: 0 }, HOST);
    t.teardown(() => proxy.take({ type: 'end' }));
    await proxy.take({ type: 'table', table });
    const ask = async (path: string): Promise<[number, string]> => {
      const sent = request({ host: HOST, port: http, path, headers: { host: 'shop.example' } }).end();
      const [answer] = (await once(sent, 'response')) as [IncomingMessage];
      return [answer.statusCode ?? 0, Buffer.concat(await answer.toArray()).toString()];
    };
    t.deepEqual(await ask(PATH), [200, `${PATH} is proved`]);
    t.not((await ask('/'))[0], 200);
  });

test("cert-manager's solver Ingress gets the proxy's address in its status, which cert-manager's self-check needs", async (t) => {
  const c = await ingressLab();
  const node = await c.addNode('n1', '192.0.2.1');
  node.lead(1);
  const { metadata, spec } = solver('Exact', { class: 'kontiki' });
  const { name, labels: marks, annotations } = metadata;
  const made = { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', spec };
  await c.create(INGRESSES, { ...made, metadata: { name, namespace, labels: marks, annotations } });
  await c.pass(5000);
  const { status } = await c.run(c.admin.get<Ingress>(INGRESSES, name ?? '', { namespace }));
  t.deepEqual(status, { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } });
});

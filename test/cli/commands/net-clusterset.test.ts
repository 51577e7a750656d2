/**
 * Tests `kontiki net why` for clusterset.local names: the path through the relays into other clusters, and what blocks
 * it there.
 */
import test from 'ava';
import { importedServiceName, relayEndpointSliceName, SOURCE_CLUSTER_LABEL } from '#src/api/clusterset.ts';
import type { EndpointSlice, Service, ServiceSpec } from '#src/api/objects/service.ts';
import { explainClustersetFlow } from '#src/cli/commands/diagnosis/net-clusterset.ts';
import type { RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import {
  serveFederationTraces,
  parseTracedServicePort,
  type TracedServicePort,
} from '#src/node/federation/federation-reach.ts';
import type { NetworkFlowInputs, NetworkFlowVerdict } from '#src/network/explain-flow.ts';
import type { Client } from '#src/client/client.ts';
import type { Federation } from '#src/federation/federation.ts';

const namespace = 'shop';
const service = (name: string, spec: ServiceSpec): Service => ({ metadata: { name, namespace }, spec });
const slice = (of: string, ip: string, more: Partial<EndpointSlice> = {}, source?: string): EndpointSlice => ({
  metadata: {
    name: `${of}-x`,
    namespace,
    ...more.metadata,
    labels: { 'kubernetes.io/service-name': of, ...(source && { [SOURCE_CLUSTER_LABEL]: source }) },
  },
  addressType: 'IPv4',
  endpoints: [{ addresses: [ip], ...more.endpoints?.[0] }],
  ports: more.ports ?? [{ name: '', port: 21_000, protocol: 'TCP' }],
});
const node = (name: string, address: string) => ({
  metadata: { name, annotations: { 'kontiki/relay': `${address}:8443` } },
  spec: { podCIDR: '10.64.0.0/24' },
  status: { addresses: [{ type: 'InternalIP', address }], conditions: [{ type: 'Ready', status: 'True' }] },
});
const pod = (name: string, podIP: string, on: string) => ({
  metadata: { name, namespace, uid: name, labels: { app: name } },
  spec: { nodeName: on, containers: [] },
  status: { podIP, phase: 'Running' },
});

/** The client's cluster. `web` is reached through its relays, and `db` is headless. */
const here: NetworkFlowInputs = {
  pods: [pod('client', '10.64.0.2', 'a1')],
  nodes: [node('a1', '192.0.2.1')],
  services: [
    service(importedServiceName('web'), { clusterIP: '10.65.0.9', ports: [{ port: 80, protocol: 'TCP' }] }),
    service(importedServiceName('db'), { clusterIP: 'None', ports: [{ port: 5432, protocol: 'TCP' }] }),
    service('db-berlin-db-0', { clusterIP: '10.65.0.10', ports: [{ port: 5432, protocol: 'TCP' }] }),
  ],
  slices: [
    slice(
      importedServiceName('web'),
      '192.0.2.1',
      { metadata: { name: relayEndpointSliceName(importedServiceName('web')) } },
      'berlin',
    ),
    slice('db-berlin-db-0', '192.0.2.1', { metadata: { name: relayEndpointSliceName('db-berlin-db-0') } }, 'berlin'),
    slice(
      importedServiceName('db'),
      '10.65.0.10',
      { endpoints: [{ addresses: ['10.65.0.10'], hostname: 'db-0' }], ports: [{ port: 5432, protocol: 'TCP' }] },
      'berlin',
    ),
  ],
  policies: [],
  namespaces: [{ metadata: { name: namespace } }],
};

/** The remote cluster, which uses the same address ranges. */
const there: NetworkFlowInputs = {
  pods: [pod('web', '10.64.0.2', 'b1')],
  nodes: [node('b1', '198.51.100.1')],
  services: [service('web', { clusterIP: '10.65.0.3', ports: [{ port: 80, protocol: 'TCP' }] })],
  slices: [
    slice('web', '10.64.0.2', {
      endpoints: [
        { addresses: ['10.64.0.2'], nodeName: 'b1', targetRef: { kind: 'Pod', name: 'web', namespace, uid: 'web' } },
      ],
      ports: [{ name: '', port: 8080, protocol: 'TCP' }],
    }),
  ],
  policies: [],
  namespaces: [{ metadata: { name: namespace } }],
};

interface World {
  facts?: NetworkFlowInputs;
  exported?: RelayRoutingTable['exported'];
  relays?: string[];
}

/**
 * Returns a function that calls the API route on which the leader of `here` describes its relays. The leader of `there`
 * answers the route's queries.
 */
function reachOf({
  facts = there,
  exported,
  relays = ['198.51.100.1:8443'],
}: World): (path: string) => Promise<unknown> {
  const lists: Record<string, unknown> = { ...facts, endpointslices: facts.slices, networkpolicies: facts.policies };
  const client = {
    list: async ({ resource }: { resource: string }) => await Promise.resolve({ items: lists[resource] }),
  } as unknown as Client;
  let answer: (from: string, body: unknown) => Promise<unknown> = async () => await Promise.resolve(undefined);
  const federation = {
    onAsk: (_path: string, handle: typeof answer) => (answer = handle),
    ask: async (_cluster: string, _path: string, body: unknown) => await answer('amsterdam', body),
  } as unknown as Federation;
  const outlet = (name: string, servicePort: number) => ({
    port: 21_000,
    service: name,
    servicePort,
    clusters: ['berlin'],
  });
  const table: RelayRoutingTable = {
    peers: { berlin: { authorityPem: '', addresses: relays } },
    outlets: [outlet('shop/web', 80), outlet('shop/db/db-0', 5432)],
    exported: exported ?? { 'shop/web': { ip: '10.65.0.3', ports: [80] } },
  };
  const reach = serveFederationTraces(federation, { client, table: () => table });
  return async (path) =>
    await reach(parseTracedServicePort(Object.fromEntries(new URL(path, 'http://x').searchParams)));
}

const ask = async (to: string, world: World = {}, facts = here): Promise<NetworkFlowVerdict> =>
  await explainClustersetFlow(reachOf(world), facts, { from: { namespace, name: 'client' }, to });

const NAME = 'web.shop.svc.clusterset.local';

test('`kontiki net why` traces a connection through the relays to the Pod in the other cluster', async (t) => {
  const { passes, steps, decides } = await ask(NAME);
  t.true(passes, decides);
  t.regex(steps.join('\n'), /relay 192\.0\.2\.1:21000[^]*cluster berlin, by its relays 198\.51\.100\.1:8443/);
  t.regex(
    steps.join('\n'),
    /Service shop\/web: 10\.65\.0\.3:80, 1 of 1 endpoints ready[^]*Pod shop\/web 10\.64\.0\.2:8080/,
  );
});

test('`kontiki net why` names what blocks a cross-cluster connection, and in which cluster', async (t) => {
  const closed = [{ metadata: { name: 'closed', namespace }, spec: { podSelector: {}, policyTypes: ['Ingress'] } }];
  const facts = {
    ...there,
    nodes: [...there.nodes, node('b2', '198.51.100.2')].toReversed(),
    policies: closed,
  } as NetworkFlowInputs;
  t.like(await ask(NAME, { facts }), {
    passes: false,
    decides: 'cluster berlin: NetworkPolicy shop/closed has no rule for it (ingress of web)',
  });
  t.regex(
    (await ask(NAME, { exported: {} })).decides,
    /^cluster berlin: its relays know no exported Service shop\/web$/,
  );
  t.regex((await ask(NAME, { relays: [] })).decides, /no node of cluster berlin accepts connections/);
  const egress = [{ metadata: { name: 'e', namespace }, spec: { podSelector: {}, policyTypes: ['Egress'] } }];
  t.regex(
    (await ask(NAME, {}, { ...here, policies: egress } as NetworkFlowInputs)).decides,
    /shop\/e has no rule for it .egress of client/,
  );
  t.regex((await ask('other.shop.svc.clusterset.local')).decides, /no cluster exports a Service shop\/other/);
});

test("`kontiki net why` traces a remote headless Service's endpoint both by its own name and by the Service's name", async (t) => {
  const pods = [pod('db-0', '10.64.0.7', 'b1')];
  const world = { facts: { ...there, pods }, exported: { 'shop/db/db-0': { ip: '10.64.0.7', ports: [5432] } } };
  for (const name of ['db.shop.svc.clusterset.local', 'db-0.berlin.db.shop.svc.clusterset.local']) {
    const { passes, steps, decides } = await ask(name, world);
    t.true(passes, decides);
    t.regex(steps.join('\n'), /db-0\.berlin: 10\.65\.0\.10[^]*Pod shop\/db-0 10\.64\.0\.7:5432/);
  }
  t.regex((await ask('db-1.berlin.db.shop.svc.clusterset.local', world)).decides, /no ready endpoint has the name/);
});

test('parseTracedServicePort rejects a query without a valid Service and port with FEDERATION_REQUEST', (t) => {
  const bad: Partial<Record<keyof TracedServicePort, string>>[] = [
    {},
    { service: 'web', port: '80' },
    { service: 'a/b', port: 'x' },
  ];
  for (const one of bad) t.throws(() => parseTracedServicePort(one), { code: 'FEDERATION_REQUEST' });
});

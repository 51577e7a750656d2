/** Tests of which endpoints a Service's clients get, depending on the fields of the Service and its EndpointSlices. */
import test from 'ava';
import type { Endpoint, EndpointSlice, Service, ServiceSpec, ServiceStatus } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import { createRemotePodServicePortsBuilder, createServiceRulesBuilder } from '#src/network/service-rules.ts';
import { computeServiceRules, remotePodsAsServicePorts } from '#test/support/service-rules.ts';
import { createPrng } from '#src/sim/random.ts';
import { runToCompletion } from '#src/base/slices.ts';

const HOST = [
  { name: 'n1', podCidr: '10.1.0.0/24', zone: 'z' },
  { name: 'n2', podCidr: '10.1.1.0/24', zone: 'z' },
];

const ready = { ready: true, serving: true, terminating: false };
const ending = { ready: false, serving: true, terminating: true };
const gone = { ready: false, serving: false, terminating: true };

/** Builds the rules of one Service. Endpoint i has the address 10.1.0.i. */
function rules(
  spec: ServiceSpec,
  endpoints: Omit<Endpoint, 'addresses'>[],
  status: ServiceStatus = {},
  protocol = 'TCP',
): DataplaneServicePort | undefined {
  const service: Service = {
    metadata: { namespace: 'default', name: 'web' },
    spec: { clusterIP: '10.2.0.9', ports: [{ port: 80 }], ...spec },
    status,
  };
  const slice: EndpointSlice = {
    metadata: { namespace: 'default', name: 'web-1', labels: { [SERVICE_NAME_LABEL]: 'web' } },
    addressType: 'IPv4',
    ports: [{ name: '', port: 8080, protocol }],
    endpoints: endpoints.map((endpoint, i) => ({ addresses: [`10.1.0.${i}`], ...endpoint })),
  };
  return computeServiceRules([service], [slice], HOST)[0];
}

const ips = (endpoints: { ip: string }[] | undefined): string[] | undefined => endpoints?.map(({ ip }) => ip);

test('terminating endpoints that are still serving get traffic only while no endpoint is ready', (t) => {
  t.deepEqual(ips(rules({}, [{ conditions: ending }, { conditions: gone }])?.endpoints), ['10.1.0.0']);
  t.deepEqual(ips(rules({}, [{ conditions: ending }, { conditions: ready }])?.endpoints), ['10.1.0.1']);
  t.deepEqual(ips(rules({}, [{ conditions: gone }])?.endpoints), []);
  const unsaid = { ready: false, terminating: true };
  t.deepEqual(ips(rules({}, [{ conditions: unsaid }])?.endpoints), ['10.1.0.0'], 'who does not say otherwise serves');
});

test('existing UDP flows stay on a terminating endpoint until it stops serving, as TCP connections do', (t) => {
  const kept = (protocol: string, ...endpoints: Omit<Endpoint, 'addresses'>[]): string[] | undefined =>
    ips(rules({ ports: [{ port: 80, protocol }] }, endpoints, {}, protocol)?.kept);
  t.deepEqual(kept('UDP', { conditions: ending }, { conditions: ready }, { conditions: gone }), ['10.1.0.0']);
  t.is(kept('TCP', { conditions: ending }, { conditions: ready }), undefined);
  t.is(kept('UDP', { conditions: ready }), undefined);
  t.is(kept('UDP', { conditions: ending }), undefined, 'it gets new ones, too');
});

test('topology hints restrict traffic to nearby endpoints only if every endpoint has a hint and one is nearby', (t) => {
  const near = (...endpoints: Omit<Endpoint, 'addresses'>[]): string[] | undefined =>
    ips(rules({}, endpoints)?.endpoints);
  const zone = (name: string): Omit<Endpoint, 'addresses'> => ({ hints: { forZones: [{ name }] } });
  const node = (name: string): Omit<Endpoint, 'addresses'> => ({
    hints: { forNodes: [{ name }], forZones: [{ name: 'z' }] },
  });
  t.deepEqual(near(zone('y'), zone('z')), ['10.1.0.1']);
  t.deepEqual(near(zone('x'), zone('y')), ['10.1.0.0', '10.1.0.1']);
  t.deepEqual(near(zone('z'), {}), ['10.1.0.0', '10.1.0.1']);
  t.deepEqual(near(node('n9'), node('n2')), ['10.1.0.1']);
  t.deepEqual(near(node('n8'), node('n9')), ['10.1.0.0', '10.1.0.1']);
});

test('an endpoint that appears in two EndpointSlices is used once, and is ready if either slice says so', (t) => {
  const service: Service = {
    metadata: { namespace: 'default', name: 'web' },
    spec: { clusterIP: '10.2.0.9', ports: [{ port: 80 }] },
  };
  const slice = (name: string, conditions: Endpoint['conditions']): EndpointSlice => ({
    metadata: { namespace: 'default', name, labels: { [SERVICE_NAME_LABEL]: 'web' } },
    addressType: 'IPv4',
    ports: [{ name: '', port: 8080, protocol: 'TCP' }],
    endpoints: ['10.1.0.2', '10.1.0.1'].map((ip) => ({ addresses: [ip], conditions })),
  });
  for (const slices of [
    [slice('a', ending), slice('b', ready)],
    [slice('a', ready), slice('b', ending)],
  ])
    t.deepEqual(ips(computeServiceRules([service], slices, HOST)[0]?.endpoints), ['10.1.0.1', '10.1.0.2']);
});

test('an endpoint without conditions is ready', (t) => {
  t.deepEqual(ips(rules({}, [{}])?.endpoints), ['10.1.0.0']);
});

test("internalTrafficPolicy Local routes each node's Pods to that node's endpoints, including terminating ones", (t) => {
  const spec = { internalTrafficPolicy: 'Local' };
  const found = rules(spec, [
    { conditions: ready, nodeName: 'n1' },
    { conditions: ending, nodeName: 'n2' },
    { conditions: ready, nodeName: 'elsewhere' },
  ]);
  t.deepEqual(ips(found?.endpoints), ['10.1.0.0', '10.1.0.2']);
  t.deepEqual(ips(found?.internal?.host), ['10.1.0.0']);
  t.deepEqual(
    found?.internal?.pods.map(({ podCidr, endpoints }) => [podCidr, ips(endpoints)]),
    [
      ['10.1.0.0/24', ['10.1.0.0']],
      ['10.1.1.0/24', ['10.1.0.1']],
    ],
  );
  t.is(found?.outside, undefined);
});

test('externalTrafficPolicy Local routes external clients only to the endpoints on this host', (t) => {
  const spec = { type: 'NodePort', externalTrafficPolicy: 'Local' };
  const found = rules(spec, [
    { conditions: ready, nodeName: 'n2' },
    { conditions: ready, nodeName: 'elsewhere' },
  ]);
  t.deepEqual(ips(found?.outside), ['10.1.0.0']);
  t.is(found?.internal, undefined);
});

test("a Service's external addresses are its externalIPs and its load balancer IPs with ipMode VIP", (t) => {
  const spec = {
    externalIPs: ['192.0.2.1', '2001:db8::1', '127.0.0.1'],
    loadBalancerSourceRanges: ['10.0.0.0/8', '10.3.0.0/16'],
  };
  const ingress = [{ ip: '192.0.2.2', ipMode: 'VIP' }, { ip: '192.0.2.3', ipMode: 'Proxy' }, { hostname: 'lb' }];
  const found = rules(spec, [], { loadBalancer: { ingress } });
  t.deepEqual(found?.externalIps, ['192.0.2.1', '192.0.2.2']);
  // Nested source ranges are merged, because the kernel accepts only one of them.
  t.deepEqual(found?.restricted, { ips: ['192.0.2.2'], ranges: ['10.0.0.0/8'] });
  const ofIpv6 = { loadBalancerSourceRanges: ['2001:db8::/32'] };
  t.is(rules(ofIpv6, [], { loadBalancer: { ingress } })?.restricted, undefined, 'it says nothing of IPv4');
});

test('incrementally updated Service rules equal rules built from scratch, and unchanged rules keep their identity', (t) => {
  const random = createPrng(5);
  const follow = createServiceRulesBuilder();
  const services = new Map<string, Service>();
  const slices = new Map<string, EndpointSlice>();
  for (let step = 0; step < 300; step += 1) {
    const name = `s${random.below(6)}`;
    const labels = { [SERVICE_NAME_LABEL]: name };
    const key = random.chance(0.1) ? 'of any' : `${name}-${random.below(2)}`;
    if (random.chance(0.1)) services.delete(name);
    if (random.chance(0.1)) slices.delete(key);
    if (random.chance(0.5))
      services.set(name, {
        metadata: { namespace: 'd', name },
        spec: { clusterIP: '10.2.0.1', ports: [{ port: step }] },
      });
    else
      slices.set(key, {
        metadata: { namespace: 'd', name: key, labels },
        addressType: 'IPv4',
        ports: [{ name: '', port: 80, protocol: 'TCP' }],
        endpoints: [{ addresses: [`10.1.0.${random.below(250)}`], nodeName: random.chance(0.5) ? 'n1' : 'n9' }],
      });
    const all = [[...services.values()], [...slices.values()], random.chance(0.05) ? HOST.slice(1) : HOST] as const;
    // Sometimes abandon an update midway; the next update must start over.
    if (random.chance(0.1)) follow.steps(...all).next();
    const now = follow(...all);
    t.deepEqual(now, createServiceRulesBuilder()(...all), `step ${step}`);
    if (step % 10 === 0)
      t.deepEqual(
        follow(...all).map((one, i) => one === now[i]),
        now.map(() => true),
      );
  }
});

test('podPorts follows changes to the Pods of other machines, and reuses the entries of unchanged slices', (t) => {
  const slice = (name: string, ...pods: string[]): EndpointSlice => ({
    metadata: { namespace: 'd', name },
    addressType: 'IPv4',
    ports: [{ name: '', port: 80, protocol: 'TCP' }],
    endpoints: pods.map((pod) => ({
      addresses: [`127.3.0.${pod}`],
      nodeName: 'n9',
      targetRef: { kind: 'Pod', namespace: 'd', name: pod, uid: pod },
    })),
  });
  const follow = createRemotePodServicePortsBuilder();
  const at = (slices: EndpointSlice[], host = HOST): DataplaneServicePort[] =>
    runToCompletion(follow.steps(slices, host));
  const first = slice('a', '1', '2');
  const second = slice('b', '2', '3');
  const before = at([first, second]);
  t.deepEqual(
    before.map(({ id }) => id),
    ['d/1:80', 'd/2:80', 'd/3:80'],
  );
  const next = slice('b', '4');
  const now = at([first, next]);
  t.deepEqual(now, remotePodsAsServicePorts([first, next], HOST));
  t.is(now[0], before[0]);
  t.deepEqual(at([first, next], [{ name: 'n9', podCidr: '10.1.9.0/24', zone: 'z' }]), [], 'they are of this host');
});

test('deleting one EndpointSlice while another is added keeps the endpoints of a third', (t) => {
  const service: Service = {
    metadata: { namespace: 'd', name: 's' },
    spec: { clusterIP: '10.2.0.1', ports: [{ port: 80 }] },
  };
  const slice = (i: number): EndpointSlice => ({
    metadata: { namespace: 'd', name: `s-${i}`, labels: { [SERVICE_NAME_LABEL]: 's' } },
    addressType: 'IPv4',
    ports: [{ name: '', port: 80, protocol: 'TCP' }],
    endpoints: [{ addresses: [`10.1.0.${i}`] }],
  });
  const first = slice(1);
  const second = slice(2);
  const third = slice(3);
  const follow = createServiceRulesBuilder();
  follow([service], [first, second]);
  t.deepEqual(ips(follow([service], [second, third])[0]?.endpoints), ['10.1.0.2', '10.1.0.3']);
});

test('a Service with the service-proxy-name label gets no rules', (t) => {
  const service = (labels: Record<string, string>): Service => ({
    metadata: { namespace: 'd', name: 's', labels },
    spec: { clusterIP: '10.2.0.1', ports: [{ port: 80 }] },
  });
  const follow = createServiceRulesBuilder();
  t.is(follow([service({})], []).length, 1);
  t.is(follow([service({ 'service.kubernetes.io/service-proxy-name': 'mine' })], []).length, 0);
  t.is(follow([service({})], []).length, 1);
});

test('invalid addresses and ports are skipped, because the kernel would reject the rules of all Services', (t) => {
  const service: Service = {
    metadata: { namespace: 'd', name: 's' },
    spec: { clusterIP: '10.2.0.1', ports: [{ port: 80 }], externalIPs: ['nonsense'] },
    status: { loadBalancer: { ingress: [{ ip: '1.2.3.4 }; flush ruleset' }, { ip: '192.0.2.1' }] } },
  };
  const slice = (name: string, port: number, ...addresses: string[]): EndpointSlice => ({
    metadata: { namespace: 'd', name, labels: { [SERVICE_NAME_LABEL]: 's' } },
    addressType: 'IPv4',
    ports: [{ name: '', port, protocol: 'TCP' }],
    endpoints: addresses.map((address) => ({ addresses: [address] })),
  });
  const [rule] = computeServiceRules([service], [slice('a', 99_999, '10.1.0.1'), slice('b', 80, 'x', '10.1.0.2')]);
  t.deepEqual(ips(rule?.endpoints), ['10.1.0.2']);
  t.deepEqual(rule?.externalIps, ['192.0.2.1']);
});

test('IPv6 Service addresses are canonicalized, so that two spellings cannot create duplicate entries', (t) => {
  const spec = {
    clusterIPs: ['10.2.0.1', 'FD00::0:A'],
    ports: [{ port: 80 }],
    externalIPs: ['2001:DB8:0::1', '2001:db8::1'],
  };
  const found = computeServiceRules([{ metadata: { namespace: 'd', name: 's' }, spec }], []).find(
    ({ family }) => family === 6,
  );
  t.deepEqual([found?.clusterIps, found?.externalIps], [['fd00::a'], ['2001:db8::1']]);
});

test("ClientIP session affinity uses the Service's timeoutSeconds", (t) => {
  const sessionAffinityConfig = { clientIP: { timeoutSeconds: 60 } };
  t.is(rules({ sessionAffinity: 'ClientIP', sessionAffinityConfig }, [])?.affinitySeconds, 60);
  t.is(rules({ sessionAffinity: 'None' }, [])?.affinitySeconds, undefined);
});

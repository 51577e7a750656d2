/** Which endpoints the clients of a Service get, by its fields and those of its slices. */
import test from 'ava';
import type { Endpoint, EndpointSlice, Service, ServiceSpec, ServiceStatus } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { ServicePort } from '#src/base/ports/dataplane.ts';
import { createPodPorts, createRules, podPorts, serviceRules } from '#src/network/service-rules.ts';
import { createPrng } from '#src/lab/sim/random.ts';
import { atOnce } from '#src/base/slices.ts';

const HOST = [
  { name: 'n1', podCidr: '10.1.0.0/24', zone: 'z' },
  { name: 'n2', podCidr: '10.1.1.0/24', zone: 'z' },
];

const ready = { ready: true, serving: true, terminating: false };
const ending = { ready: false, serving: true, terminating: true };
const gone = { ready: false, serving: false, terminating: true };

/** Endpoint i has the address 10.1.0.i. */
function rules(
  spec: ServiceSpec,
  endpoints: Omit<Endpoint, 'addresses'>[],
  status: ServiceStatus = {},
  protocol = 'TCP',
): ServicePort | undefined {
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
  return serviceRules([service], [slice], HOST)[0];
}

const ips = (endpoints: { ip: string }[] | undefined): string[] | undefined => endpoints?.map(({ ip }) => ip);

test('ending Pods that serve get traffic while no other is ready', (t) => {
  t.deepEqual(ips(rules({}, [{ conditions: ending }, { conditions: gone }])?.endpoints), ['10.1.0.0']);
  t.deepEqual(ips(rules({}, [{ conditions: ending }, { conditions: ready }])?.endpoints), ['10.1.0.1']);
  t.deepEqual(ips(rules({}, [{ conditions: gone }])?.endpoints), []);
  const unsaid = { ready: false, terminating: true };
  t.deepEqual(ips(rules({}, [{ conditions: unsaid }])?.endpoints), ['10.1.0.0'], 'who does not say otherwise serves');
});

test('who talks to an ending Pod by UDP stays there until it serves no more, as by TCP', (t) => {
  const kept = (protocol: string, ...endpoints: Omit<Endpoint, 'addresses'>[]): string[] | undefined =>
    ips(rules({ ports: [{ port: 80, protocol }] }, endpoints, {}, protocol)?.kept);
  t.deepEqual(kept('UDP', { conditions: ending }, { conditions: ready }, { conditions: gone }), ['10.1.0.0']);
  t.is(kept('TCP', { conditions: ending }, { conditions: ready }), undefined);
  t.is(kept('UDP', { conditions: ready }), undefined);
  t.is(kept('UDP', { conditions: ending }), undefined, 'it gets new ones, too');
});

test('hints keep traffic near while every endpoint has one and one is near', (t) => {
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

test('an endpoint that is in two slices, as while it moves, is led to once, and is ready if one says so', (t) => {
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
    t.deepEqual(ips(serviceRules([service], slices, HOST)[0]?.endpoints), ['10.1.0.1', '10.1.0.2']);
});

test('an endpoint without conditions is ready', (t) => {
  t.deepEqual(ips(rules({}, [{}])?.endpoints), ['10.1.0.0']);
});

test('internalTrafficPolicy Local: for the Pods of each node its own endpoints, ending ones too', (t) => {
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

test('externalTrafficPolicy Local: for clients outside the endpoints of this host', (t) => {
  const spec = { type: 'NodePort', externalTrafficPolicy: 'Local' };
  const found = rules(spec, [
    { conditions: ready, nodeName: 'n2' },
    { conditions: ready, nodeName: 'elsewhere' },
  ]);
  t.deepEqual(ips(found?.outside), ['10.1.0.0']);
  t.is(found?.internal, undefined);
});

test('external addresses: those of the user and of a balancer that keeps them', (t) => {
  const spec = {
    externalIPs: ['192.0.2.1', '2001:db8::1', '127.0.0.1'],
    loadBalancerSourceRanges: ['10.0.0.0/8', '10.3.0.0/16'],
  };
  const ingress = [{ ip: '192.0.2.2', ipMode: 'VIP' }, { ip: '192.0.2.3', ipMode: 'Proxy' }, { hostname: 'lb' }];
  const found = rules(spec, [], { loadBalancer: { ingress } });
  t.deepEqual(found?.externalIps, ['192.0.2.1', '192.0.2.2']);
  // Of ranges inside of each other the kernel takes one.
  t.deepEqual(found?.restricted, { ips: ['192.0.2.2'], ranges: ['10.0.0.0/8'] });
  const ofIpv6 = { loadBalancerSourceRanges: ['2001:db8::/32'] };
  t.is(rules(ofIpv6, [], { loadBalancer: { ingress } })?.restricted, undefined, 'it says nothing of IPv4');
});

test('rules that follow changes are those that are made at once, and what has not changed is the same object', (t) => {
  const random = createPrng(5);
  const follow = createRules();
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
    // Whoever is interrupted begins anew.
    if (random.chance(0.1)) follow.steps(...all).next();
    const now = follow(...all);
    t.deepEqual(now, createRules()(...all), `step ${step}`);
    if (step % 10 === 0)
      t.deepEqual(
        follow(...all).map((one, i) => one === now[i]),
        now.map(() => true),
      );
  }
});

test('ports of Pods on other machines follow changes, and what has not changed is not looked into again', (t) => {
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
  const follow = createPodPorts();
  const at = (slices: EndpointSlice[], host = HOST): ServicePort[] => atOnce(follow.steps(slices, host));
  const first = slice('a', '1', '2');
  const second = slice('b', '2', '3');
  const before = at([first, second]);
  t.deepEqual(
    before.map(({ id }) => id),
    ['d/1:80', 'd/2:80', 'd/3:80'],
  );
  const next = slice('b', '4');
  const now = at([first, next]);
  t.deepEqual(now, podPorts([first, next], HOST));
  t.is(now[0], before[0]);
  t.deepEqual(at([first, next], [{ name: 'n9', podCidr: '10.1.9.0/24', zone: 'z' }]), [], 'they are of this host');
});

test('a slice that goes while another one comes takes no endpoints of a third with it', (t) => {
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
  const follow = createRules();
  follow([service], [first, second]);
  t.deepEqual(ips(follow([service], [second, third])[0]?.endpoints), ['10.1.0.2', '10.1.0.3']);
});

test('a Service that names another proxy is left to that one', (t) => {
  const service = (labels: Record<string, string>): Service => ({
    metadata: { namespace: 'd', name: 's', labels },
    spec: { clusterIP: '10.2.0.1', ports: [{ port: 80 }] },
  });
  const follow = createRules();
  t.is(follow([service({})], []).length, 1);
  t.is(follow([service({ 'service.kubernetes.io/service-proxy-name': 'mine' })], []).length, 0);
  t.is(follow([service({})], []).length, 1);
});

test('what is no address or port is passed over: the kernel takes the rules of all Services or of none', (t) => {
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
  const [rule] = serviceRules([service], [slice('a', 99_999, '10.1.0.1'), slice('b', 80, 'x', '10.1.0.2')]);
  t.deepEqual(ips(rule?.endpoints), ['10.1.0.2']);
  t.deepEqual(rule?.externalIps, ['192.0.2.1']);
});

test('an address of IPv6 has one spelling, or two Services with it would be two entries for one key', (t) => {
  const spec = {
    clusterIPs: ['10.2.0.1', 'FD00::0:A'],
    ports: [{ port: 80 }],
    externalIPs: ['2001:DB8:0::1', '2001:db8::1'],
  };
  const found = serviceRules([{ metadata: { namespace: 'd', name: 's' }, spec }], []).find(
    ({ family }) => family === 6,
  );
  t.deepEqual([found?.clusterIps, found?.externalIps], [['fd00::a'], ['2001:db8::1']]);
});

test('affinity has the time that the Service gives', (t) => {
  const sessionAffinityConfig = { clientIP: { timeoutSeconds: 60 } };
  t.is(rules({ sessionAffinity: 'ClientIP', sessionAffinityConfig }, [])?.affinitySeconds, 60);
  t.is(rules({ sessionAffinity: 'None' }, [])?.affinitySeconds, undefined);
});

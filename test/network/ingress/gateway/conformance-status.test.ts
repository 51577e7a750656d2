/**
 * Tests of the object statuses that the Gateway API conformance tests check, for the features that the GatewayClass
 * claims. Each title starts with the name of the conformance test. More status tests are in table.test.ts; tests that
 * send requests are in conformance.integration.test.ts.
 */
import test from 'ava';
import { pooledGatewayAddressing } from '#src/network/ingress/gateway/addresses.ts';
import type { BackendTlsPolicy, Gateway, GatewayListener } from '#src/network/ingress/gateway/objects.ts';
import {
  buildGatewayClassStatus,
  buildGatewayStatus,
  buildRouteStatus,
  buildTlsPolicyStatus,
} from '#src/network/ingress/gateway/status.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { factsOf, gateway, grant, httpRoute, service, tlsPolicy, type Objects } from '#test/support/gateways.ts';

const NOW = '2027-01-01T00:00:00Z';
const GROUP = 'gateway.networking.k8s.io';
const PEM = (what: string): string => `-----BEGIN ${what}-----\nMAAA\n-----END ${what}-----\n`;
const CERTIFICATE = { 'tls.crt': PEM('CERTIFICATE'), 'tls.key': PEM('PRIVATE KEY') };

type Conditions = { type: string; status: string; reason: string; observedGeneration?: number }[];
const find = (conditions: Conditions | undefined, type: string): string => {
  const found = conditions?.find((one) => one.type === type);
  return `${found?.status} ${found?.reason}`;
};
const statusOf = (objects: Objects): NonNullable<Gateway['status']> => {
  const [state] = buildGatewayRoutingTable(factsOf(objects)).gateways;
  return buildGatewayStatus(state!, { addresses: [] }, NOW);
};

type Reference = NonNullable<NonNullable<GatewayListener['tls']>['certificateRefs']>[number];
const SECRET = { group: '', kind: 'Secret' };
const FROM_WEB = { group: GROUP, kind: 'Gateway', namespace: 'web' };
const CERTIFICATES: [title: string, reference: Reference, want: string, more?: Objects][] = [
  ['GatewayInvalidTLSConfiguration: no such Secret', { name: 'none' }, 'False InvalidCertificateRef'],
  ['GatewayInvalidTLSConfiguration: group', { name: 'tls', group: 'wrong.example' }, 'False InvalidCertificateRef'],
  ['GatewayInvalidTLSConfiguration: kind', { name: 'tls', kind: 'ConfigMap' }, 'False InvalidCertificateRef'],
  ['GatewayInvalidTLSConfiguration: content', { name: 'text' }, 'False InvalidCertificateRef'],
  ['GatewaySecretMissingReferenceGrant', { name: 'tls', namespace: 'safe' }, 'False RefNotPermitted'],
  [
    'GatewaySecretInvalidReferenceGrant',
    { name: 'tls', namespace: 'safe' },
    'False RefNotPermitted',
    { grants: [grant('safe', FROM_WEB, { ...SECRET, name: 'other' }), grant('web', FROM_WEB, SECRET)] },
  ],
  [
    'GatewaySecretReferenceGrantAllInNamespace',
    { name: 'tls', namespace: 'safe' },
    'True ResolvedRefs',
    { grants: [grant('safe', FROM_WEB, SECRET)] },
  ],
  [
    'GatewaySecretReferenceGrantSpecific',
    { name: 'tls', namespace: 'safe' },
    'True ResolvedRefs',
    { grants: [grant('safe', FROM_WEB, { ...SECRET, name: 'tls' })] },
  ],
];
for (const [title, reference, want, more] of CERTIFICATES)
  test(title, (t) => {
    const secrets = { 'web/tls': CERTIFICATE, 'safe/tls': CERTIFICATE, 'web/text': { 'tls.crt': 'a', 'tls.key': 'b' } };
    const one = gateway('gate', { port: 443, protocol: 'HTTPS', tls: { certificateRefs: [reference] } });
    const [listener] = statusOf({ secrets, gateways: [one], ...more }).listeners ?? [];
    t.is(find(listener?.conditions, 'ResolvedRefs'), want);
    t.is(find(listener?.conditions, 'Programmed'), want.startsWith('True') ? 'True Programmed' : 'False Invalid');
    t.deepEqual(
      listener?.supportedKinds.map(({ kind }) => kind),
      ['HTTPRoute', 'GRPCRoute'],
    );
  });

const web = { name: 'web', port: 80 };
const services = [service('web')];

test('GatewayModifyListeners: an added listener gets a status and routes, and a removed listener leaves the status', (t) => {
  const one = gateway('gate', {});
  const objects = { services, gateways: [one], routes: [httpRoute('r', { rules: [{ backendRefs: [web] }] })] };
  const names = (): unknown[] =>
    (one.status = statusOf(objects)).listeners?.map(({ name, attachedRoutes }) => [name, attachedRoutes]) ?? [];
  t.deepEqual(names(), [['l0', 1]]);
  one.spec.listeners.push({ name: 'more', port: 8080, protocol: 'HTTP' });
  t.deepEqual(names(), [
    ['l0', 1],
    ['more', 1],
  ]);
  one.spec.listeners.shift();
  t.deepEqual(names(), [['more', 1]]);
});

test('GatewayWithAttachedRoutesWithPort8080: a route with a sectionName counts at that listener only', (t) => {
  const gateways = [gateway('gate', { name: 'http' }, { name: 'http-8080', port: 8080 })];
  const to = (sectionName: string) => ({
    parentRefs: [{ name: 'gate', sectionName }],
    rules: [{ backendRefs: [web] }],
  });
  const routes = [httpRoute('a', to('http')), httpRoute('b', to('http-8080')), httpRoute('c', to('http-8080'))];
  t.deepEqual(
    statusOf({ gateways, routes, services }).listeners?.map(({ attachedRoutes }) => attachedRoutes),
    [1, 2],
  );
});

test('GatewayInvalidTLSBackendConfiguration: an invalid client certificate reference is reported, and the Gateway is still accepted', (t) => {
  const one = gateway('gate');
  one.spec.tls = { backend: { clientCertificateRef: { name: 'none' } } };
  const { conditions } = statusOf({ gateways: [one] });
  t.is(find(conditions, 'ResolvedRefs'), 'False InvalidClientCertificateRef');
  t.is(find(conditions, 'Accepted'), 'True Accepted');
});

test('GatewayClass-, Gateway-, HTTPRoute- and BackendTLSPolicyObservedGenerationBump: all conditions have the new generation', (t) => {
  const policy = tlsPolicy('policy', 'web', { wellKnownCACertificates: 'System' });
  const objects = {
    services,
    gateways: [gateway('gate')],
    policies: [policy],
    routes: [httpRoute('r', { rules: [{ backendRefs: [web] }] })],
  };
  const one = { metadata: { name: 'kontiki', generation: 1 }, spec: { controllerName: 'kontiki/gateway' } };
  const all = (): Conditions => {
    const table = buildGatewayRoutingTable(factsOf(objects));
    const { conditions = [], listeners = [] } = buildGatewayStatus(table.gateways[0]!, { addresses: [] }, NOW);
    return [
      ...(buildGatewayClassStatus(one, { features: [], bundle: 'v1.6.1', now: NOW }).conditions ?? []),
      ...conditions,
      ...listeners.flatMap((listener) => listener.conditions),
      ...buildRouteStatus(objects.routes[0]!, table.routes[0], NOW).flatMap((parent) => parent.conditions),
      ...buildTlsPolicyStatus(table.policies[0]!, NOW).flatMap((ancestor) => ancestor.conditions),
    ];
  };
  t.is(all().length, 2 + 3 + 4 + 2 + 2);
  t.true(all().every(({ observedGeneration }) => observedGeneration === 1));
  for (const { metadata } of [one, objects.gateways[0]!, objects.routes[0]!, policy]) metadata.generation = 2;
  t.true(all().every(({ observedGeneration }) => observedGeneration === 2));
});

const CA = { group: '', kind: 'ConfigMap', name: 'ca' };
const POLICIES: [title: string, validation: object, accepted: string, resolved: string][] = [
  ['BackendTLSPolicy', { caCertificateRefs: [CA] }, 'True Accepted', 'True ResolvedRefs'],
  [
    'BackendTLSPolicyInvalidCACertificateRef',
    { caCertificateRefs: [{ ...CA, name: 'none' }] },
    'False NoValidCACertificate',
    'False InvalidCACertificateRef',
  ],
  [
    'BackendTLSPolicyInvalidKind',
    { caCertificateRefs: [{ ...CA, kind: 'Secret' }] },
    'False NoValidCACertificate',
    'False InvalidKind',
  ],
];
for (const [title, validation, accepted, resolved] of POLICIES)
  test(title, (t) => {
    const { policies } = buildGatewayRoutingTable(
      factsOf({
        services,
        configMaps: { 'web/ca': { 'ca.crt': PEM('CERTIFICATE') } },
        policies: [tlsPolicy('policy', 'web', validation)],
        routes: [httpRoute('r', { rules: [{ backendRefs: [web] }] })],
      }),
    );
    const [ancestor] = buildTlsPolicyStatus(policies[0]!, NOW);
    t.is(find(ancestor?.conditions, 'Accepted'), accepted);
    t.is(find(ancestor?.conditions, 'ResolvedRefs'), resolved);
  });

test('BackendTLSPolicyConflictResolution: a policy for one port does not conflict with one for the whole Service', (t) => {
  const policy = (name: string, sectionName?: string): BackendTlsPolicy => {
    const one = tlsPolicy(name, 'web', { wellKnownCACertificates: 'System', hostname: `${name}.example` });
    one.spec.targetRefs = one.spec.targetRefs.map((target) => ({ ...target, ...(sectionName && { sectionName }) }));
    return one;
  };
  const named = service('web');
  named.spec!.ports = [
    { name: 'one', port: 80 },
    { name: 'two', port: 81 },
  ];
  const { policies, part } = buildGatewayRoutingTable(
    factsOf({
      services: [named],
      policies: [policy('whole'), policy('port', 'one'), policy('late', 'one')],
      routes: [httpRoute('r', { rules: [{ backendRefs: [web, { name: 'web', port: 81 }] }] })],
    }),
  );
  t.deepEqual(
    policies.map((one) => find(buildTlsPolicyStatus(one, NOW)[0]?.conditions, 'Accepted')),
    ['True Accepted', 'True Accepted', 'False Conflicted'],
  );
  t.deepEqual(
    part.routes[0]?.backends.map(({ pool }) => part.pools[pool]?.trust?.serverName),
    ['port.example', 'whole.example'],
  );
});

const ADDRESSES: [title: string, wanted: { type?: string; value?: string }[], given: string, want: string][] = [
  ['GatewayOptionalAddressValue', [{ type: 'IPAddress' }], '198.51.100.10', '198.51.100.10'],
  ['GatewayStaticAddresses', [{ value: '198.51.100.12' }], '198.51.100.12', '198.51.100.12'],
  [
    'GatewayStaticAddresses: one that cannot be had beside one that can',
    [{ value: '198.51.100.12' }, { value: '203.0.113.1' }],
    '198.51.100.12',
    '198.51.100.12 AddressNotUsable',
  ],
];
for (const [title, addresses, ip, want] of ADDRESSES)
  test(title, (t) => {
    const one = gateway('gate');
    one.spec.addresses = addresses;
    const own = { ...service('gate-gateway'), status: { loadBalancer: { ingress: [{ ip }] } } };
    const found = pooledGatewayAddressing(one, own, ['198.51.100.10-198.51.100.20']);
    t.is(
      [...found.addresses.map(({ value }) => value), ...(found.problem ? [found.problem.reason] : [])].join(' '),
      want,
    );
  });

test('HTTPRouteServiceTypes: a headless Service and a Service with manual EndpointSlices both work as backends', (t) => {
  const headless = service('headless', { pods: [3000, 3001] });
  headless.spec = { ...headless.spec, clusterIP: 'None' };
  const manual = service('manual', { pods: [3002] });
  delete manual.spec!.selector;
  const backendRefs = ['headless', 'manual'].map((name) => ({ name, port: 80 }));
  const { part } = buildGatewayRoutingTable(
    factsOf({ services: [headless, manual], routes: [httpRoute('r', { rules: [{ backendRefs }] })] }),
  );
  t.deepEqual(
    part.routes[0]?.backends.map(({ pool }) => part.pools[pool]?.endpoints.map(({ port }) => port)),
    [[3000, 3001], [3002]],
  );
});

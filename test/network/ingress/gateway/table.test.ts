/**
 * Tests of the routing table built from Gateways and routes: the statuses they get, and which routes win. The titles
 * follow the Gateway API reference.
 */
import test from 'ava';
import type {
  Gateway,
  GatewayListener,
  GatewayObjectReference,
  HttpRoute,
  RouteRule,
} from '#src/network/ingress/gateway/objects.ts';
import {
  buildGatewayStatus,
  buildListenerSetStatus,
  buildRouteStatus,
  buildTlsPolicyStatus,
} from '#src/network/ingress/gateway/status.ts';
import { buildGatewayRoutingTable, type GatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import {
  factsOf,
  gateway,
  grant,
  grpcRoute,
  httpRoute,
  listenerSet,
  service,
  tlsPolicy,
  tlsRoute,
  type Objects,
} from '#test/support/gateways.ts';

const NOW = '2027-01-01T00:00:00Z';
const GROUP = 'gateway.networking.k8s.io';
const PEM = (what: string): string => `-----BEGIN ${what}-----\nMAAA\n-----END ${what}-----\n`;
const CERTIFICATE = { 'tls.crt': PEM('CERTIFICATE'), 'tls.key': PEM('PRIVATE KEY') };

type Conditions = { type: string; status: string; reason: string }[];
/**
 * Formats conditions briefly, as in `Accepted+ ResolvedRefs-InvalidKind`. A condition in its normal state is printed
 * without its reason.
 */
const brief = (conditions: Conditions): string =>
  conditions
    .filter(({ type, status }) => type !== 'Conflicted' || status === 'True')
    .map(({ type, status, reason }) =>
      status === 'True' && type === reason ? type : `${type}${status === 'True' ? '+' : '-'}${reason}`,
    )
    .join(' ');

const status = (table: GatewayRoutingTable, i = 0): NonNullable<Gateway['status']> =>
  buildGatewayStatus(table.gateways[i]!, { addresses: [{ type: 'IPAddress', value: '192.0.2.1' }] }, NOW);
const listeners = (objects: Objects, i = 0): string[] =>
  (status(buildGatewayRoutingTable(factsOf(objects)), i).listeners ?? []).map(
    ({ name, conditions, attachedRoutes, supportedKinds }) =>
      `${name} ${attachedRoutes} ${supportedKinds.map(({ kind }) => kind).join(',')}: ${brief(conditions)}`,
  );
const parents = (objects: Objects, i = 0): string[] => {
  const route = objects.routes?.[i] as HttpRoute;
  const state = buildGatewayRoutingTable(factsOf(objects)).routes.find((one) => one.route === route);
  return buildRouteStatus(route, state, NOW).map(({ conditions }) => brief(conditions));
};

const ALL = 'Accepted Programmed ResolvedRefs';
const BOTH = 'HTTPRoute,GRPCRoute';
const https = (more: Partial<GatewayListener> = {}): Partial<GatewayListener> => ({
  port: 443,
  protocol: 'HTTPS',
  tls: { certificateRefs: [{ name: 'tls' }] },
  ...more,
});

const LISTENERS: [
  title: string,
  given: Partial<GatewayListener>[],
  want: string[],
  gateway?: string,
  more?: Objects,
][] = [
  ['a plain HTTP listener', [{}], [`l0 0 ${BOTH}: ${ALL}`], ALL],
  [
    'an unknown protocol beside a good one',
    [{ protocol: 'example.com/x' }, { port: 81 }],
    ['l0 0 : Accepted-UnsupportedProtocol Programmed-Invalid ResolvedRefs', `l1 0 ${BOTH}: ${ALL}`],
    'Accepted+ListenersNotValid Programmed ResolvedRefs',
  ],
  [
    'only an unknown protocol',
    [{ protocol: 'SCTP' }],
    ['l0 0 : Accepted-UnsupportedProtocol Programmed-Invalid ResolvedRefs'],
    'Accepted-ListenersNotValid Programmed-Invalid ResolvedRefs',
  ],
  [
    'TCP and UDP on the same port number do not conflict',
    [
      { port: 53, protocol: 'TCP' },
      { port: 53, protocol: 'UDP' },
    ],
    [`l0 0 TCPRoute: ${ALL}`, `l1 0 UDPRoute: ${ALL}`],
    ALL,
  ],
  [
    'TLS termination needs a certificate',
    [https({ protocol: 'TLS' }), https({ protocol: 'TLS', port: 444, tls: { certificateRefs: [{ name: 'none' }] } })],
    [`l0 0 TLSRoute: ${ALL}`, 'l1 0 TLSRoute: Accepted Programmed-Invalid ResolvedRefs-InvalidCertificateRef'],
    undefined,
    { secrets: { 'web/tls': CERTIFICATE } },
  ],
  [
    'a kind of route that the protocol does not have',
    [{ allowedRoutes: { kinds: [{ kind: 'TCPRoute' }, { kind: 'HTTPRoute' }] } }],
    ['l0 0 HTTPRoute: Accepted Programmed ResolvedRefs-InvalidRouteKinds'],
    'Accepted Programmed ResolvedRefs-ListenersNotResolved',
  ],
  [
    'HTTPS without tls',
    [{ port: 443, protocol: 'HTTPS' }],
    [`l0 0 ${BOTH}: Accepted Programmed-Invalid ResolvedRefs-InvalidCertificateRef`],
    'Accepted Programmed-Invalid ResolvedRefs-ListenersNotResolved',
  ],
  ['HTTPS', [https()], [`l0 0 ${BOTH}: ${ALL}`], ALL, { secrets: { 'web/tls': CERTIFICATE } }],
  [
    'an invalid certificate',
    [https()],
    [`l0 0 ${BOTH}: Accepted Programmed-Invalid ResolvedRefs-InvalidCertificateRef`],
    undefined,
    { secrets: { 'web/tls': { 'tls.crt': 'Hello world', 'tls.key': 'Hello world' } } },
  ],
  [
    'a certificate of another namespace without grant',
    [https({ tls: { certificateRefs: [{ name: 'tls', namespace: 'safe' }] } })],
    [`l0 0 ${BOTH}: Accepted Programmed-Invalid ResolvedRefs-RefNotPermitted`],
    undefined,
    {
      secrets: { 'safe/tls': CERTIFICATE },
      grants: [grant('safe', { group: GROUP, kind: 'Gateway', namespace: 'other' }, { group: '', kind: 'Secret' })],
    },
  ],
  [
    'a certificate of another namespace with a grant',
    [https({ tls: { certificateRefs: [{ name: 'tls', namespace: 'safe' }] } })],
    [`l0 0 ${BOTH}: ${ALL}`],
    undefined,
    {
      secrets: { 'safe/tls': CERTIFICATE },
      grants: [
        grant('safe', { group: GROUP, kind: 'Gateway', namespace: 'web' }, { group: '', kind: 'Secret', name: 'tls' }),
      ],
    },
  ],
  [
    'HTTP and HTTPS on one port are both refused',
    [{ port: 443 }, https(), { port: 80 }],
    [
      `l0 0 : Accepted-ProtocolConflict Programmed-ProtocolConflict ResolvedRefs Conflicted+ProtocolConflict`,
      `l1 0 : Accepted-ProtocolConflict Programmed-ProtocolConflict ResolvedRefs Conflicted+ProtocolConflict`,
      `l2 0 ${BOTH}: ${ALL}`,
    ],
    'Accepted+ListenersNotValid Programmed ResolvedRefs',
    { secrets: { 'web/tls': CERTIFICATE } },
  ],
  [
    'certificates whose hosts overlap',
    [https({ hostname: 'a.example' }), https({ hostname: '*.example' }), https({ hostname: 'b.other' })],
    [
      `l0 0 ${BOTH}: ${ALL} OverlappingTLSConfig+OverlappingHostnames`,
      `l1 0 ${BOTH}: ${ALL} OverlappingTLSConfig+OverlappingHostnames`,
      `l2 0 ${BOTH}: ${ALL}`,
    ],
    undefined,
    { secrets: { 'web/tls': CERTIFICATE } },
  ],
  ['TLS passthrough', [{ port: 443, protocol: 'TLS', tls: { mode: 'Passthrough' } }], [`l0 0 TLSRoute: ${ALL}`]],
  [
    'a port that no proxy can open',
    [{ port: 9000 }],
    [`l0 0 : Accepted-PortUnavailable Programmed-Invalid ResolvedRefs`],
    'Accepted-ListenersNotValid Programmed-Invalid ResolvedRefs',
    { place: { problemOf: () => 'another program is using it' } },
  ],
  [
    'a port that is not known yet',
    [{}],
    [`l0 0 ${BOTH}: Accepted Programmed-Pending ResolvedRefs`],
    undefined,
    { place: { proxyPort: () => undefined } },
  ],
];
for (const [title, given, want, ofGateway, more] of LISTENERS)
  test(`a Gateway's listeners get the expected status: ${title}`, (t) => {
    const objects = { ...more, gateways: [gateway('gate', ...given)] };
    t.deepEqual(listeners(objects), want);
    if (ofGateway !== undefined)
      t.is(brief(status(buildGatewayRoutingTable(factsOf(objects))).conditions ?? []), ofGateway);
  });

test("when Gateways share an address, the older one keeps a host and the newer one's listener gets PortUnavailable", (t) => {
  const gateways = [gateway('old'), gateway('new', {}, { hostname: 'a.example' })];
  t.deepEqual(listeners({ gateways: gateways.toReversed() }, 0), [
    `l0 0 : Accepted-PortUnavailable Programmed-Invalid ResolvedRefs`,
    `l1 0 ${BOTH}: ${ALL}`,
  ]);
  t.deepEqual(listeners({ gateways, place: { isShared: false } }, 1), [`l0 0 ${BOTH}: ${ALL}`, `l1 0 ${BOTH}: ${ALL}`]);
});

test("a Gateway's client CA comes from a ConfigMap with certificates, and applies to all ports without a perPort override", (t) => {
  const validation: { caCertificateRefs: GatewayObjectReference[] } = { caCertificateRefs: [{ name: 'clients' }] };
  const secured = gateway('gate', https(), https({ port: 444 }));
  secured.spec.tls = { frontend: { default: { validation }, perPort: [{ port: 444, tls: {} }] } };
  const objects: Objects = { gateways: [secured], secrets: { 'web/tls': CERTIFICATE } };
  const refused = 'Accepted-NoValidCACertificate Programmed-Invalid ResolvedRefs';
  const fine = `l1 0 ${BOTH}: ${ALL}`;
  t.deepEqual(listeners(objects), [`l0 0 : ${refused}-InvalidCACertificateRef`, fine]);
  const configMaps = { 'web/clients': { 'ca.crt': CERTIFICATE['tls.crt'] } };
  t.deepEqual(listeners({ ...objects, configMaps }), [`l0 0 ${BOTH}: ${ALL}`, fine]);
  const trusts = (): unknown[] =>
    buildGatewayRoutingTable(factsOf({ ...objects, configMaps })).part.clientTrusts.map(({ id, isRequired }) => [
      id,
      isRequired,
    ]);
  t.deepEqual(trusts(), [['web/gate/l0', true]]);
  Object.assign(validation, { mode: 'AllowInsecureFallback' });
  t.deepEqual(trusts(), [['web/gate/l0', undefined]]);
  t.regex(
    brief(status(buildGatewayRoutingTable(factsOf({ ...objects, configMaps }))).conditions ?? []),
    /Mode\+ConfigurationChanged/,
  );
  for (const [reference, reason] of [
    [{ name: 'clients', kind: 'Secret' }, 'InvalidCACertificateKind'],
    [{ name: 'clients', namespace: 'other' }, 'RefNotPermitted'],
  ] as const) {
    validation.caCertificateRefs = [reference];
    t.deepEqual(listeners({ ...objects, configMaps })[0], `l0 0 : ${refused}-${reason}`);
  }
});

test('a Gateway accepts ListenerSets only if it allows them, and its own listeners take precedence, then the older set', (t) => {
  const gate = gateway('gate', { hostname: 'a.example' });
  const objects: Objects = {
    gateways: [gate],
    secrets: { 'shop/tls': CERTIFICATE },
    listenerSets: [
      listenerSet(
        'old',
        'shop',
        { hostname: 'b.example' },
        { hostname: 'a.example' },
        https({ hostname: 'c.example' }),
      ),
      listenerSet('new', 'shop', { hostname: 'b.example' }),
    ],
    routes: [
      httpRoute('r', { namespace: 'shop', parentRefs: [{ kind: 'ListenerSet', name: 'old' }], ...to(web) }),
      httpRoute('own', to(web)),
    ],
  };
  const sets = (): string[][] =>
    buildGatewayRoutingTable(factsOf(objects)).gateways[0]!.sets.map((state) => {
      const { conditions = [], listeners: all = [] } = buildListenerSetStatus(state, undefined, NOW);
      return [brief(conditions), ...all.map((one) => `${one.name} ${one.attachedRoutes}: ${brief(one.conditions)}`)];
    });
  t.deepEqual(sets(), [['Accepted-NotAllowed Programmed-NotAllowed'], ['Accepted-NotAllowed Programmed-NotAllowed']]);
  t.deepEqual(parents(objects), ['Accepted-NoMatchingParent ResolvedRefs-BackendNotFound']);
  gate.spec.allowedListeners = { namespaces: { from: 'Selector', selector: { matchLabels: { shop: 'yes' } } } };
  objects.namespaceLabels = { shop: { shop: 'yes' } };
  const conflict = 'Accepted-HostnameConflict Programmed-HostnameConflict ResolvedRefs Conflicted+HostnameConflict';
  t.deepEqual(sets(), [
    ['Accepted Programmed', `s0 1: ${ALL}`, `s1 1: ${conflict}`, `s2 1: ${ALL}`],
    ['Accepted-ListenersNotValid Programmed-ListenersNotValid', `s0 0: ${conflict}`],
  ]);
  const table = buildGatewayRoutingTable(factsOf(objects));
  t.is(status(table).attachedListenerSets, 1);
  t.deepEqual(table.part.listeners.map(({ id }) => id).toSorted(), [
    'web/gate/l0',
    'web/gate/shop/old/s0',
    'web/gate/shop/old/s2',
  ]);
  t.deepEqual(table.part.routes.map(({ from, host }) => `${from.name} ${host}`).toSorted(), [
    'own a.example',
    'r b.example',
    'r c.example',
  ]);
});

test('a ListenerSet whose only listener has no usable certificate is not accepted', (t) => {
  const gate = gateway('gate');
  gate.spec.allowedListeners = { namespaces: { from: 'All' } };
  const table = buildGatewayRoutingTable(
    factsOf({ gateways: [gate], listenerSets: [listenerSet('set', 'shop', https({ hostname: 'c.example' }))] }),
  );
  const { conditions = [] } = buildListenerSetStatus(table.gateways[0]!.sets[0]!, undefined, NOW);
  t.is(brief(conditions), 'Accepted-ListenersNotValid Programmed-ListenersNotValid');
  t.is(conditions[0]?.message, 'Secret shop/tls does not exist');
});

test('a Gateway with an unsupported parametersRef or a hostname address is not accepted', (t) => {
  const conditions = (spec: Partial<Gateway['spec']>): string => {
    const one = gateway('gate');
    Object.assign(one.spec, spec);
    const table = buildGatewayRoutingTable(factsOf({ gateways: [one] }));
    t.is(table.part.listeners.length, 0);
    return brief(status(table).conditions ?? []);
  };
  const parametersRef = { group: '', kind: 'ConfigMap', name: 'x' };
  t.is(conditions({ infrastructure: { parametersRef } }), 'Accepted-InvalidParameters Programmed-Invalid ResolvedRefs');
  t.is(
    conditions({ addresses: [{ type: 'Hostname', value: 'a' }] }),
    'Accepted-UnsupportedAddress Programmed-Invalid ResolvedRefs',
  );
});

const web = { name: 'web', port: 80 };
const to = (...backendRefs: RouteRule<never>['backendRefs'] & object): { rules: RouteRule<never>[] } => ({
  rules: [{ backendRefs }],
});
const OK = 'Accepted ResolvedRefs';

const PARENTS: [title: string, objects: Objects, want: string[]][] = [
  ['a Service', { routes: [httpRoute('r', to(web))] }, [OK]],
  [
    'no such listener',
    { routes: [httpRoute('r', { ...to(web), parentRefs: [{ name: 'gate', sectionName: 'x' }] })] },
    ['Accepted-NoMatchingParent ResolvedRefs'],
  ],
  [
    'section and port that do not agree',
    { routes: [httpRoute('r', { ...to(web), parentRefs: [{ name: 'gate', sectionName: 'l0', port: 81 }] })] },
    ['Accepted-NoMatchingParent ResolvedRefs'],
  ],
  [
    'a Gateway of another controller',
    { routes: [httpRoute('r', { ...to(web), parentRefs: [{ name: 'theirs' }] })] },
    [],
  ],
  [
    'another namespace',
    {
      routes: [
        httpRoute('r', {
          ...to({ ...web, namespace: 'web' }),
          namespace: 'b',
          parentRefs: [{ name: 'gate', namespace: 'web' }],
        }),
      ],
    },
    ['Accepted-NotAllowedByListeners ResolvedRefs-RefNotPermitted'],
  ],
  [
    'a kind that the listener does not take',
    { routes: [tlsRoute('r', to(web))] },
    ['Accepted-NotAllowedByListeners ResolvedRefs'],
  ],
  [
    'other hosts',
    {
      gateways: [gateway('gate', { hostname: '*.a.example' })],
      routes: [httpRoute('r', { ...to(web), hostnames: ['a.example', 'b.example'] })],
    },
    ['Accepted-NoMatchingListenerHostname ResolvedRefs'],
  ],
  [
    'a backend of an unknown kind',
    { routes: [httpRoute('r', to({ ...web, kind: 'Bucket', group: 'x.example' }))] },
    ['Accepted ResolvedRefs-InvalidKind'],
  ],
  [
    'a Service that is not there',
    { routes: [httpRoute('r', to({ ...web, name: 'nobody' }))] },
    ['Accepted ResolvedRefs-BackendNotFound'],
  ],
  [
    'a Service that wants TLS, without a policy for it',
    { routes: [httpRoute('r', to({ ...web, name: 'secure' }))] },
    ['Accepted ResolvedRefs-UnsupportedProtocol'],
  ],
  [
    'a filter that is not there, in its only rule',
    {
      routes: [
        httpRoute('r', {
          rules: [{ filters: [{ type: 'ExtensionRef', extensionRef: { group: 'x', kind: 'Y', name: 'z' } }] }],
        }),
      ],
    },
    ['Accepted-UnsupportedValue ResolvedRefs'],
  ],
  [
    'a filter that is not there, in one of two rules',
    {
      routes: [
        httpRoute('r', {
          rules: [
            { filters: [{ type: 'ExtensionRef', extensionRef: { group: 'x', kind: 'Y', name: 'z' } }] },
            ...to(web).rules,
          ],
        }),
      ],
    },
    ['Accepted ResolvedRefs PartiallyInvalid+UnsupportedValue'],
  ],
  [
    'a filter of an unknown type, in one of two rules',
    { routes: [httpRoute('r', { rules: [{ filters: [{ type: 'Login' }] }, ...to(web).rules] })] },
    ['Accepted-UnsupportedValue ResolvedRefs'],
  ],
];
for (const [title, objects, want] of PARENTS)
  test(`a route gets the expected parent status: ${title}`, (t) => {
    const services = [service('web'), service('secure', { appProtocol: 'kubernetes.io/wss' })];
    t.deepEqual(parents({ services, ...objects }), want);
  });

for (const type of ['Login', 'RequestRedirect'])
  test(`a rule with a filter of type ${type} that cannot be read keeps its place, and leads to no Pod`, (t) => {
    const closed = { matches: [{ path: { value: '/admin' } }], filters: [{ type }], backendRefs: [web] };
    const routes = [httpRoute('r', { rules: [...to(web).rules, closed] })];
    const { part } = buildGatewayRoutingTable(factsOf({ routes, services: [service('web')] }));
    t.deepEqual(
      part.routes.map(({ path, backends }) => `${path.value}/ ${backends.length}`),
      ['/admin/ 0', '/ 1'],
    );
  });

test('attachedRoutes counts accepted routes only, also those of a listener that is not served', (t) => {
  const gateways = [gateway('gate', { hostname: 'a.example' }, https())];
  const routes = [httpRoute('one', to(web)), httpRoute('two', { ...to(web), hostnames: ['b.example'] })];
  t.deepEqual(listeners({ gateways, routes, services: [service('web')] }), [
    `l0 1 ${BOTH}: ${ALL}`,
    `l1 2 ${BOTH}: Accepted Programmed-Invalid ResolvedRefs-InvalidCertificateRef`,
  ]);
});

test('buildRouteStatus keeps the entries of other controllers and drops our entry for a parent that is no longer referenced', (t) => {
  const route = httpRoute('r', { ...to(web), parentRefs: [{ name: 'theirs' }] });
  const entry = (controllerName: string) => ({ parentRef: { name: 'gate' }, controllerName, conditions: [] });
  route.status = { parents: [entry('kontiki/gateway'), entry('x.example/other')] };
  t.deepEqual(buildRouteStatus(route, undefined, NOW), [entry('x.example/other')]);
});

test('a Gateway condition keeps its lastTransitionTime while its status is unchanged, and updates observedGeneration', (t) => {
  const one = gateway('gate');
  const first = status(buildGatewayRoutingTable(factsOf({ gateways: [one] })));
  one.status = {
    ...first,
    conditions: first.conditions!.map((condition) => ({ ...condition, lastTransitionTime: '2026-01-01T00:00:00Z' })),
  };
  one.metadata.generation = 2;
  const [accepted] = status(buildGatewayRoutingTable(factsOf({ gateways: [one] }))).conditions ?? [];
  t.like(accepted, { observedGeneration: 2, lastTransitionTime: '2026-01-01T00:00:00Z' });
});

test('HTTPRoute precedence is exact path, longer prefix, method, more headers, more query parameters, older route, first rule', (t) => {
  const value = (name: string) => ({ name, value: 'x' });
  const rules: [name: string, match: object][] = [
    ['all', {}],
    ['query', { queryParams: [value('a')] }],
    ['headers', { headers: [value('a'), value('b')] }],
    ['method', { method: 'GET' }],
    ['long', { path: { value: '/long' } }],
    ['longer', { path: { value: '/long/er' } }],
    ['exact', { path: { type: 'Exact', value: '/a' } }],
  ];
  const routes = [
    ...rules.map(([name, match]) => httpRoute(name, { rules: [{ matches: [match], backendRefs: [web] }] })),
    httpRoute('younger', to(web)),
  ];
  const { part } = buildGatewayRoutingTable(factsOf({ routes: routes.toReversed(), services: [service('web')] }));
  t.deepEqual(
    part.routes.map(({ from }) => from.name),
    ['exact', 'longer', 'long', 'method', 'headers', 'query', 'all', 'younger'],
  );
});

test('GRPCRoute precedence is longest service, then longest method, then headers', (t) => {
  const rules: [name: string, method?: object, headers?: object[]][] = [
    ['all'],
    ['headers', undefined, [{ name: 'a', value: 'b' }]],
    ['method', { method: 'Say' }],
    ['service', { service: 'a.B' }],
    ['long service', { service: 'long.a.B' }],
    ['both', { service: 'a.B', method: 'Say' }],
  ];
  const routes = rules.map(([name, method, headers]) =>
    grpcRoute(name, {
      rules: [{ matches: [{ ...(method && { method }), ...(headers && { headers }) } as object], backendRefs: [web] }],
    }),
  );
  const { part } = buildGatewayRoutingTable(factsOf({ routes, services: [service('web')] }));
  t.deepEqual(
    part.routes.map(({ from }) => from.name),
    ['both', 'long service', 'service', 'method', 'headers', 'all'],
  );
  t.true(part.routes.every(({ backends }) => part.pools[backends[0]?.pool ?? '']?.protocol === 'h2c'));
});

test("a route serves only those of its hostnames that intersect with the listener's hostname", (t) => {
  const gateways = [gateway('gate', { hostname: 'very.specific.example' }, { hostname: '*.wild.example' })];
  const hostnames = ['*.specific.example', 'a.wild.example', 'wild.example', '*.b.wild.example'];
  const { part } = buildGatewayRoutingTable(
    factsOf({ gateways, routes: [httpRoute('r', { ...to(web), hostnames })], services: [service('web')] }),
  );
  t.deepEqual(
    part.routes.map(({ listener, host }) => [listener, host]),
    [
      ['web/gate/l0', 'very.specific.example'],
      ['web/gate/l1', 'a.wild.example'],
      ['web/gate/l1', '*.b.wild.example'],
    ],
  );
});

test('the older of two BackendTLSPolicies for a Service wins, and its ConfigMap must contain a CA certificate', (t) => {
  const authority = { caCertificateRefs: [{ group: '', kind: 'ConfigMap', name: 'ca' }] };
  const objects: Objects = {
    routes: [httpRoute('r', to(web))],
    services: [service('web')],
    policies: [tlsPolicy('old', 'web', authority), tlsPolicy('new', 'web', { wellKnownCACertificates: 'System' })],
  };
  const told = (configMaps: NonNullable<Objects['configMaps']>): string[] => {
    const { policies, part } = buildGatewayRoutingTable(factsOf({ ...objects, configMaps }));
    const [ancestors, younger] = policies.map((one) =>
      buildTlsPolicyStatus(one, NOW).map(({ conditions }) => brief(conditions)),
    );
    const trust = part.pools[part.routes[0]?.backends[0]?.pool ?? '']?.trust;
    return [...(ancestors ?? []), ...(younger ?? []), trust?.serverName ?? 'refused'];
  };
  const conflicted = 'Accepted-Conflicted ResolvedRefs';
  t.deepEqual(told({ 'web/ca': { 'ca.crt': PEM('CERTIFICATE') } }), [OK, conflicted, 'pod.example']);
  t.deepEqual(told({ 'web/ca': { 'ca.crt': '' } }), [
    'Accepted-NoValidCACertificate ResolvedRefs-InvalidCACertificateRef',
    conflicted,
    'refused',
  ]);
});

test('a route timeout beyond the maximum timer delay is clamped instead of firing at once', (t) => {
  const timeouts = { request: '1000h', backendRequest: '99999h' };
  const route = httpRoute('r', { rules: [{ timeouts, backendRefs: [{ name: 'web', port: 80 }] }] });
  const { part } = buildGatewayRoutingTable(factsOf({ routes: [route], services: [service('web')] }));
  const longestMs = 2 ** 31 - 1;
  t.like(part.routes[0]?.handling, { requestTimeoutMs: longestMs, tryTimeoutMs: longestMs });
});

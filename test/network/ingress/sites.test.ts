/**
 * Tests that the incrementally updated routing table equals the table built from all Ingresses at once, however they
 * are created, changed and deleted.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { RoutingTableChangeTracker } from '#src/network/ingress/pending-changes.ts';
import {
  applyRoutingEntryChanges,
  emptyKeyedRoutingTable,
  flattenRoutingTable,
  type KeyedRoutingTable,
  ROUTING_ENTRY_KINDS,
} from '#src/network/ingress/parts.ts';
import { ingressKeyOf, IngressRouteIndex, type IngressProblemReport } from '#src/network/ingress/sites.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { equal } from '#test/support/equal.ts';
import { factsOf, gateway, httpRoute, service } from '#test/support/gateways.ts';

const NGINX = 'nginx.ingress.kubernetes.io/';
const services = (_: string, name: string): Service | undefined =>
  name === 'gone' ? undefined : { metadata: { name }, spec: { ports: [{ port: 80 }] } };
const slices = (_: string, name: string): EndpointSlice[] => [
  { metadata: { name }, addressType: 'IPv4', endpoints: [{ addresses: ['192.0.2.1'] }], ports: [{ port: 8080 }] },
];
const secret = (_: string, name: string) => ({
  metadata: { name },
  data: { 'tls.crt': 'YQ==', 'tls.key': 'Yg==', 'ca.crt': btoa('-----BEGIN CERTIFICATE-----') },
});

const ingresses = fc.record({
  name: fc.constantFrom('a', 'b', 'c', 'd'),
  host: fc.constantFrom('x.example', 'www.x.example', '*.example', ''),
  path: fc.constantFrom('/', '/a', '/a/b'),
  pathType: fc.constantFrom('Prefix', 'Exact'),
  backend: fc.constantFrom('one', 'two', 'gone'),
  annotation: fc.constantFrom(
    '',
    'canary',
    'from-to-www-redirect',
    'auth-tls-secret',
    'ssl-passthrough',
    'server-alias',
  ),
  className: fc.constantFrom('kontiki', 'kontiki', 'internal'),
  isExclusive: fc.constantFrom(false, false, true),
  hasTls: fc.boolean(),
  hasDefault: fc.boolean(),
  isGone: fc.boolean(),
});
type Step = typeof ingresses extends fc.Arbitrary<infer T> ? T : never;

const PLAIN: Step = {
  name: 'a',
  host: 'x.example',
  path: '/',
  pathType: 'Prefix',
  backend: 'one',
  annotation: '',
  className: 'kontiki',
  isExclusive: false,
  hasTls: false,
  hasDefault: false,
  isGone: false,
};
const REDIRECT_THEN_PASSTHROUGH: Step[] = [
  { ...PLAIN, name: 'd', host: 'www.x.example', annotation: 'from-to-www-redirect' },
  { ...PLAIN, annotation: 'ssl-passthrough' },
];

const VALUES: Record<string, string> = { 'auth-tls-secret': 'ca', 'server-alias': 'www.x.example' };
const classes = [
  {
    metadata: { name: 'internal', annotations: { 'kontiki/listen-ports': '81,444' } },
    spec: { controller: 'kontiki/ingress' },
  },
];

const backendOf = (name: string) => ({ service: { name, port: { number: 80 } } });
const ingressOf = ({
  name,
  host,
  path,
  pathType,
  backend,
  annotation,
  hasTls,
  hasDefault,
  isExclusive,
  className,
}: Step): Ingress => ({
  metadata: {
    name,
    namespace: name < 'c' ? 'default' : 'other',
    creationTimestamp: `2026-01-01T00:00:0${'dbca'.indexOf(name)}Z`,
    annotations: {
      'kontiki/exclusive-hosts': String(isExclusive),
      ...(annotation === '' ? {} : { [NGINX + annotation]: VALUES[annotation] ?? 'true' }),
    },
  },
  spec: {
    ingressClassName: className,
    ...(hasTls ? { tls: [{ hosts: [host], secretName: 'tls' }] } : {}),
    ...(hasDefault ? { defaultBackend: backendOf('two') } : {}),
    rules: [{ host, http: { paths: [{ path, pathType, backend: backendOf(backend) }] } }],
  },
});

/** Applies the ledger's pending changes to `held`, as a proxy that receives every change would. */
function follow(ledger: RoutingTableChangeTracker, held: KeyedRoutingTable): void {
  const change = ledger.take(false) ?? {};
  applyRoutingEntryChanges(held.routes, change.routes);
  applyRoutingEntryChanges(held.pools, change.pools);
  applyRoutingEntryChanges(held.certificates, change.certificates);
  applyRoutingEntryChanges(held.listeners, change.listeners);
  applyRoutingEntryChanges(held.clientTrusts, change.clientTrusts);
}

test('adding, changing and deleting Ingresses one by one gives the same table and reports as building from all at once', async (t) => {
  await fc.assert(
    fc.property(fc.array(ingresses, { maxLength: 12 }), (steps) => {
      const ledger = new RoutingTableChangeTracker();
      const referred = { service: services, slices, secret };
      const sites = new IngressRouteIndex({ ...referred, classes: () => classes }, (kind, key, part) =>
        ledger.put('ingresses', kind, key, part),
      );
      const held = emptyKeyedRoutingTable();
      const now = new Map<string, Ingress>();
      const told = new Map<string, IngressProblemReport>();
      for (const step of steps) {
        const one = ingressOf(step);
        if (step.isGone) now.delete(ingressKeyOf(one));
        else now.set(ingressKeyOf(one), one);
        if (step.isGone) sites.drop(ingressKeyOf(one));
        else sites.put(one);
        for (const [key, what] of sites.settle())
          if (what === null) told.delete(key);
          else told.set(key, what);
        follow(ledger, held);
        const whole = buildRoutingTable({ ...referred, ingresses: [...now.values()], classes });
        const { listeners, ...table } = flattenRoutingTable(held);
        t.is(listeners.length, [...now.values()].some(({ spec }) => spec?.ingressClassName === 'internal') ? 2 : 0);
        equal(t, table, whole.table);
        const sayings = (all: Iterable<IngressProblemReport>): string[] =>
          [...all]
            .map(({ ingress, problems }) => `${ingressKeyOf(ingress)} ${problems.map((p) => p.message).join()}`)
            .toSorted();
        equal(t, sayings(told.values()), sayings(whole.reports));
      }
    }),
    { numRuns: runs(2400), examples: [[REDIRECT_THEN_PASSTHROUGH]] },
  );
});

test('adding, changing and deleting Gateway routes one by one gives the same table as building from all at once', async (t) => {
  const steps = fc.record({
    name: fc.constantFrom('a', 'b', 'c'),
    host: fc.constantFrom('x.example', '*.example'),
    path: fc.constantFrom('/', '/a'),
    backend: fc.constantFrom('one', 'two', 'gone'),
    isGone: fc.boolean(),
  });
  const all = [service('one'), service('two', { pods: [2, 3] })];
  const gateways = [gateway('gate')];
  await fc.assert(
    fc.property(fc.array(steps, { maxLength: 10 }), (taken) => {
      const table = buildGatewayRoutingTable(factsOf({ gateways, services: all }));
      const now = new Map<string, ReturnType<typeof httpRoute>>();
      const ledger = new RoutingTableChangeTracker();
      const held = emptyKeyedRoutingTable();
      ledger.replace('gateways', table.held);
      for (const { name, host, path, backend, isGone } of taken) {
        const route = httpRoute(name, {
          hostnames: [host],
          rules: [{ matches: [{ path: { value: path } }], backendRefs: [{ name: backend, port: 80 }] }],
        });
        route.metadata.creationTimestamp = '2026-01-01T00:00:00Z';
        if (isGone) now.delete(name);
        else now.set(name, route);
        table.change(route, isGone);
        for (const [kind, key] of table.news()) ledger.put('gateways', kind, key, table.held[kind].get(key));
        follow(ledger, held);
        const whole = buildGatewayRoutingTable(factsOf({ gateways, services: all, routes: [...now.values()] }));
        const sorted = (parts: ReadonlyMap<string, unknown>) => [...parts].toSorted(([a], [b]) => (a < b ? -1 : 1));
        for (const kind of ROUTING_ENTRY_KINDS) equal(t, sorted(held[kind]), sorted(whole.held[kind]));
        t.is(table.gateways[0]?.listeners[0]?.routes.size, now.size);
      }
    }),
  );
});

/** Tests the Endpoints of a Service without a selector against the real registry, in virtual time. */
import test from 'ava';
import { MIRRORED_ADDRESSES_MAX, planEndpointsMirror } from '#actors/mirrored-endpoints/plan.ts';
import type { Endpoints, EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, ENDPOINTS, EVENTS, SERVICES } from '#src/api/resources.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };
const service: Service = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'database', ...place },
  spec: { ports: [{ port: 5432 }] },
};
const endpoints = (subsets: Endpoints['subsets'], metadata: object = {}): Endpoints => ({
  apiVersion: 'v1',
  kind: 'Endpoints',
  metadata: { name: 'database', ...place, ...metadata },
  ...(subsets === undefined ? {} : { subsets }),
});
const subset = (ips: string[], notReady: string[] = []) => ({
  addresses: ips.map((ip) => ({ ip })),
  notReadyAddresses: notReady.map((ip) => ({ ip })),
  ports: [{ port: 5432 }],
});
const slices = async (plane: ControlPlane) =>
  (await plane.run(plane.admin.list<EndpointSlice>(ENDPOINT_SLICES, place))).items.filter(
    ({ metadata }) => metadata.labels?.['kubernetes.io/service-name'] === 'database',
  );
const addressesOf = (found: EndpointSlice[]) =>
  Object.fromEntries(
    found.map((slice) => [slice.addressType, slice.endpoints?.flatMap(({ addresses }) => addresses).toSorted()]),
  );

async function running(): Promise<ControlPlane> {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await plane.pass(500);
  return plane;
}

test('the Endpoints of a Service without a selector are mirrored to one EndpointSlice per IP family, which track its changes', async (t) => {
  const plane = await running();
  const { admin } = plane;
  const annotations = { note: 'kept', 'endpoints.kubernetes.io/last-change-trigger-time': '2026-01-01T00:00:00Z' };
  const made = endpoints([subset(['10.0.0.1', 'fd00::1'], ['10.0.0.2'])], { labels: { tier: 'data' }, annotations });
  await plane.run(admin.create(ENDPOINTS, made));
  await plane.pass(1_000);
  t.deepEqual(await slices(plane), [], 'no Service, no slices');
  await plane.run(admin.create(SERVICES, service));
  await plane.pass(1_000);
  const first = await slices(plane);
  t.deepEqual(addressesOf(first), { IPv4: ['10.0.0.1', '10.0.0.2'], IPv6: ['fd00::1'] });
  const four = first.find(({ addressType }) => addressType === 'IPv4');
  t.deepEqual(
    four?.endpoints?.map(({ conditions }) => conditions?.ready),
    [true, false],
  );
  t.like(four, {
    metadata: {
      labels: { tier: 'data', 'endpointslice.kubernetes.io/managed-by': 'endpointslicemirroring-controller.k8s.io' },
      annotations: { note: 'kept' },
      ownerReferences: [{ kind: 'Endpoints', name: 'database' }],
    },
    ports: [{ name: '', port: 5432, protocol: 'TCP' }],
  });
  t.false('endpoints.kubernetes.io/last-change-trigger-time' in (four?.metadata.annotations ?? {}));

  await plane.run(admin.update(ENDPOINTS, endpoints([subset(['10.0.0.9'])])));
  await plane.pass(1_000);
  const second = await slices(plane);
  t.deepEqual(addressesOf(second), { IPv4: ['10.0.0.9'] });
  t.is(second[0]?.metadata.uid, four?.metadata.uid, 'changed in place');

  const skip = { metadata: { labels: { 'endpointslice.kubernetes.io/skip-mirror': 'true' } } };
  await plane.run(admin.patch(ENDPOINTS, 'database', { type: 'merge', body: skip }, place));
  await plane.pass(1_000);
  t.deepEqual(await slices(plane), []);
  await plane.run(admin.update(ENDPOINTS, endpoints([subset(['10.0.0.9'])])));
  await plane.pass(1_000);
  t.is((await slices(plane)).length, 1);
  await plane.run(admin.delete(ENDPOINTS, 'database', place));
  await plane.pass(2_000);
  t.deepEqual(await slices(plane), []);
  t.deepEqual(plane.controllers.listActors(), []);
});

test('Endpoints are not mirrored if another controller manages their EndpointSlices or they are a leader election lock', async (t) => {
  const plane = await running();
  const selected = { ...service, spec: { ...service.spec, selector: { app: 'web' } } };
  await plane.run(plane.admin.create(SERVICES, selected));
  await plane.pass(1_000);
  const managers = (await slices(plane)).map(
    ({ metadata }) => metadata.labels?.['endpointslice.kubernetes.io/managed-by'],
  );
  t.deepEqual(managers, ['endpointslice-controller.k8s.io']);
  const lock = { annotations: { 'control-plane.alpha.kubernetes.io/leader': '{}' } };
  t.false(planEndpointsMirror({ endpoints: endpoints([subset(['10.0.0.1'])], lock), service, slices: [] }).isMirrored);
});

test('at most 1000 addresses of an Endpoints subset are mirrored, and an Event reports how many were skipped', async (t) => {
  const plane = await running();
  const ips = Array.from({ length: MIRRORED_ADDRESSES_MAX + 5 }, (_, at) => `10.1.${at >> 8}.${at & 255}`);
  await plane.run(plane.admin.create(SERVICES, service));
  await plane.run(plane.admin.create(ENDPOINTS, endpoints([subset(ips)])));
  await plane.pass(2_000);
  const found = await slices(plane);
  t.deepEqual(
    found.map((slice) => slice.endpoints?.length),
    [MIRRORED_ADDRESSES_MAX],
  );
  const events = (await plane.run(plane.admin.list(EVENTS, place))).items as { reason?: string; message?: string }[];
  t.regex(
    events.find(({ reason }) => reason === 'TooManyAddressesToMirror')?.message ?? '',
    / 5 addresses were skipped$/,
  );
});

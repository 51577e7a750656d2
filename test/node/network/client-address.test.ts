import test from 'ava';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, SERVICES } from '#src/api/resources.ts';
import { desiredApiEndpointSlices } from '#src/node/leader/api-endpoints.ts';
import { reconcileSharedApiAddress } from '#src/node/network/client-address.ts';
import { objectsFixture } from '#test/support/objects-fixture.ts';

const place = (node: string, ip: string, port: number) => ({ node, ip, port, isReady: true });

test("the Service and EndpointSlices of the API's client address follow the servers' ports, and are deleted when the address is unset", async (t) => {
  const { admin, run, replica } = objectsFixture();
  replica.setTerm(1);
  const keep = (port: number | undefined, places: ReturnType<typeof place>[]): Promise<void> => {
    const address = port === undefined ? undefined : { ip: '192.0.2.100', port };
    return run(reconcileSharedApiAddress(admin, { address, servers: desiredApiEndpointSlices(places) }, 1));
  };
  const slices = async (): Promise<string[]> => {
    const { items } = await run(admin.list<EndpointSlice>(ENDPOINT_SLICES, { namespace: 'kube-system' }));
    return items.map(
      ({ endpoints, ports }) => `${endpoints?.map((one) => one.addresses[0]).join()} ${ports?.[0]?.port}`,
    );
  };
  const services = async (): Promise<(number | undefined)[]> => {
    const { items } = await run(admin.list<Service>(SERVICES, { namespace: 'kube-system' }));
    return items.map(({ spec }) => spec?.ports?.[0]?.port);
  };
  await keep(6443, [place('a', '192.0.2.1', 6443), place('b', '192.0.2.2', 6443), place('c', '192.0.2.3', 8443)]);
  t.deepEqual(await slices(), ['192.0.2.1,192.0.2.2 6443', '192.0.2.3 8443']);
  await keep(8443, [place('a', '192.0.2.1', 8443), place('b', '192.0.2.2', 8443), place('c', '192.0.2.3', 8443)]);
  t.deepEqual(await slices(), ['192.0.2.1,192.0.2.2,192.0.2.3 8443']);
  t.deepEqual(await services(), [8443]);
  await keep(undefined, []);
  t.deepEqual([await slices(), await services()], [[], []]);
});

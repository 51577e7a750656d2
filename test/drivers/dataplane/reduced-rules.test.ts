import test from 'ava';
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import {
  findNftTableReduction,
  applyNftTableReduction,
  type NftTableAcceptanceCheck,
} from '#src/drivers/dataplane/reduced-rules.ts';

const serviceOf = (id: string, more: Partial<DataplaneServicePort> = {}): DataplaneServicePort => ({
  id,
  protocol: 'TCP',
  clusterIps: ['10.96.0.9'],
  port: 80,
  sessionAffinity: false,
  endpoints: [{ ip: '10.42.0.2', port: 80 }],
  ...more,
});
const many = (count: number, more?: Partial<DataplaneServicePort>): DataplaneServicePort[] =>
  Array.from({ length: count }, (_, i) => serviceOf(`s${i}`, more));
const refusing =
  (isRefused: (service: DataplaneServicePort) => boolean): NftTableAcceptanceCheck =>
  (services) =>
    Promise.resolve(!services.some(isRefused));

test('when nft rejects one Service among thousands, only that Service is left out of the table', async (t) => {
  const services = many(10_000);
  const left = applyNftTableReduction(
    services,
    (await findNftTableReduction(
      services,
      refusing(({ id }) => id === 's7777'),
    ))!,
  );
  t.deepEqual(left, services.toSpliced(7777, 1));
});

for (const count of [1, 500])
  test(`${count} Services whose session affinity rules are rejected are served without affinity`, async (t) => {
    const services = [serviceOf('plain'), ...many(count, { sessionAffinity: true })];
    const left = applyNftTableReduction(
      services,
      (await findNftTableReduction(
        services,
        refusing(({ sessionAffinity }) => sessionAffinity),
      ))!,
    );
    t.is(left.length, services.length);
    t.false(left.some(({ sessionAffinity }) => sessionAffinity));
  });

test('when source range rules are rejected, the restricted address is closed rather than opened to everyone', async (t) => {
  const restricted = { ips: ['192.0.2.1'], ranges: ['198.51.100.0/24'] };
  const services = [serviceOf('a', { externalIps: ['192.0.2.1', '192.0.2.2'], restricted })];
  const reduction = await findNftTableReduction(services, (_, form) => Promise.resolve(form === 'basic'));
  t.deepEqual(applyNftTableReduction(services, reduction!), [serviceOf('a', { externalIps: ['192.0.2.2'] })]);
});

test('the search for Services that nft rejects stops when no table is accepted, or after a bounded number of checks', async (t) => {
  t.is(await findNftTableReduction(many(3), () => Promise.resolve(false)), undefined);
  t.is(
    await findNftTableReduction(
      many(3),
      refusing(() => true),
    ),
    undefined,
    'a table without Services is of no use',
  );
  let checks = 0;
  t.is(
    await findNftTableReduction(many(1000), (services) => Promise.resolve(((checks += 1), services.length === 0))),
    undefined,
  );
  t.true(checks < 400, `${checks} checks`);
});

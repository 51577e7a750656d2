/** Tests of dual-stack Services: which IP families and addresses they get, and what is rejected. */
import test from 'ava';
import type { Service, ServiceSpec } from '#src/api/objects/service.ts';
import { ipv6AddressFor, ipv6PodRangeFor, ipv6RangeErrorMessage } from '#src/api/dual-stack.ts';
import { formatIpv6, ipv6ToBigInt } from '#src/base/ip-numbers.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';

const SERVICES = { group: '', version: 'v1', resource: 'services' };
const BOTH = ['IPv4', 'IPv6'];

const service = (name: string, spec: ServiceSpec): Service => ({
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name, namespace: 'default' },
  spec: { selector: { app: 'web' }, ports: [{ port: 80 }], ...spec },
});

const dual = (): Promise<ApiFixture> => apiFixture({}, { secondServiceCidr: 'fd00:65::/112' });

async function made(f: ApiFixture, name: string, spec: ServiceSpec): Promise<ServiceSpec> {
  return (await f.run(f.admin.create<Service>(SERVICES, service(name, spec)))).spec ?? {};
}

for (const [title, given, ipFamilies, ips] of [
  ['one IPv4 address by default', {}, ['IPv4'], /^10\.96\.\d+\.\d+$/],
  ['both families with PreferDualStack', { ipFamilyPolicy: 'PreferDualStack' }, BOTH, /^10\.96\.\S+,fd00:65::\w+$/],
  ['both families with RequireDualStack', { ipFamilyPolicy: 'RequireDualStack' }, BOTH, /^10\.96\.\S+,fd00:65::\w+$/],
  ['IPv6 alone', { ipFamilies: ['IPv6'] }, ['IPv6'], /^fd00:65::\w+$/],
  [
    'IPv6 first',
    { ipFamilyPolicy: 'PreferDualStack', ipFamilies: ['IPv6'] },
    ['IPv6', 'IPv4'],
    /^fd00:65::\w+,10\.96\.\S+$/,
  ],
  ['the family of its requested clusterIP', { clusterIP: 'fd00:65::9' }, ['IPv6'], /^fd00:65::9$/],
  [
    'both families when it is headless with RequireDualStack',
    { clusterIP: 'None', ipFamilyPolicy: 'RequireDualStack' },
    BOTH,
    /^None$/,
  ],
  ['both families when it is headless without a selector', { clusterIP: 'None', selector: {} }, BOTH, /^None$/],
] as const) {
  test(`in a dual-stack cluster, a Service gets ${title}`, async (t) => {
    const spec = await made(await dual(), 'a', given as ServiceSpec);
    t.deepEqual(spec.ipFamilies, [...ipFamilies]);
    t.regex((spec.clusterIPs ?? []).join(), ips);
    t.is(spec.clusterIP, spec.clusterIPs?.[0]);
  });
}

test("changing a Service's ipFamilyPolicy allocates or releases the address of its second family", async (t) => {
  const f = await dual();
  const before = await made(f, 'a', {});
  const update = async (spec: ServiceSpec): Promise<ServiceSpec> =>
    (await f.run(f.admin.update<Service>(SERVICES, service('a', spec)))).spec ?? {};
  const both = await update({ ipFamilyPolicy: 'PreferDualStack' });
  t.is(both.clusterIP, before.clusterIP);
  const second = both.clusterIPs?.[1] ?? '';
  t.regex(second, /^fd00:65::/);
  t.deepEqual(
    (await update({ clusterIP: before.clusterIP ?? '' })).clusterIPs,
    both.clusterIPs,
    'who knows the older field',
  );
  await t.throwsAsync(f.run(f.admin.create(SERVICES, service('b', { clusterIP: second }))), {
    message: /already allocated/,
  });
  const { ipFamilies, clusterIPs } = await update({ ...both, ipFamilyPolicy: 'SingleStack' });
  t.deepEqual([ipFamilies, clusterIPs], [['IPv4'], [before.clusterIP]]);
  t.is((await made(f, 'b', { clusterIP: second })).clusterIP, second, 'it is free again');
});

test('in a single-stack cluster, PreferDualStack gives one family and RequireDualStack is rejected', async (t) => {
  const f = await apiFixture();
  const preferred = await made(f, 'a', { ipFamilyPolicy: 'PreferDualStack' });
  t.deepEqual(preferred.ipFamilies, ['IPv4']);
  await t.throwsAsync(made(f, 'b', { ipFamilyPolicy: 'RequireDualStack' }), {
    message: /not configured for dual-stack/,
  });
});

for (const [spec, why] of [
  [{ ipFamilies: BOTH }, /ipFamilyPolicy: .*"SingleStack": must be 'RequireDualStack' or 'PreferDualStack'/],
  [{ ipFamilyPolicy: 'PreferDualStack', ipFamilies: ['IPv6', 'IPv6'] }, /ipFamilies\[1\]: Duplicate value/],
  [{ ipFamilies: ['IPv4'], clusterIP: 'fd00:65::9' }, /clusterIPs\[0\]: .*expected an IPv4 value/],
  [{ ipFamilies: ['IPv5'] }, /ipFamilies\[0\]: Unsupported value: "IPv5"/],
  [{ clusterIP: 'fd00:66::9' }, /not in the valid range.*fd00:65::\/112/],
] as const)
  test(`in a dual-stack cluster, a Service with ${JSON.stringify(spec)} is rejected`, async (t) => {
    await t.throwsAsync(made(await dual(), 'a', spec as ServiceSpec), { message: why });
  });

test('each IPv4 Pod address maps to one IPv6 address, formatted in canonical form', (t) => {
  t.is(ipv6AddressFor('fd00:10:64::/64', '10.64.0.7'), 'fd00:10:64::a40:7');
  t.is(ipv6PodRangeFor('fd00:10:64::/64', '10.64.3.0/24'), 'fd00:10:64::a40:300/120');
  for (const text of ['::', '::1', 'fd00:0:0:1::1', '2001:db8:1:2:3:4:5:6', 'fd00:0:1::1:0:0', '1:0:2:3:4:5:6:7'])
    t.is(formatIpv6(ipv6ToBigInt(text)), text);
  t.is(ipv6RangeErrorMessage('pods', 'fd00::/64'), undefined);
  for (const wrong of ['10.0.0.0/8', 'fd00::/112', 'fe80::/64', 'fd00::', 7])
    t.regex(ipv6RangeErrorMessage('pods', wrong) ?? '', /IPv6 range/);
});

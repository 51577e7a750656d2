import test from 'ava';
import { readSiteAddressFlag } from '#src/cli/machine/site-address-flag.ts';

const read = (address: string): string | undefined =>
  readSiteAddressFlag({ values: { 'address-for-sites': address }, positionals: [] }, '192.0.2.1', () => [
    '192.0.2.1/25',
    '198.51.100.0/31',
    '2001:db8::1/64',
  ]);

test("--address-for-sites refuses the first and last address of the machine's subnets, and no other", (t) => {
  for (const address of ['192.0.2.0', '192.0.2.127'])
    t.throws(() => read(address), { message: /network or broadcast address of 192\.0\.2\.1\/25/ });
  for (const address of ['192.0.2.126', '192.0.2.255', '198.51.100.1', 'none']) t.is(read(address), address);
});

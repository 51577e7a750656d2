/**
 * Tests `localAddressRangeOf`, the pure function that classifies user-supplied addresses as loopback, link-local, multicast or
 * metadata addresses.
 */
import test from 'ava';
import { localAddressRangeOf } from '#src/base/local-addresses.ts';

for (const [what, addresses] of [
  ['unspecified', '0.0.0.0 0.1.2.3 :: ::ffff:0.0.0.0'],
  ['in the loopback range', '127.0.0.1 127.255.255.254 ::1 0:0:0:0:0:0:0:1 ::ffff:127.0.0.1 ::FFFF:7f00:1'],
  ['in the link-local range', '169.254.169.254 ::ffff:a9fe:a9fe fe80::1 fe80::1%eth0 febf::1'],
  ['in the link-local multicast range', '224.0.0.1 ff02::1'],
  ['a multicast address', '239.1.1.1 ff05::1'],
  ['the metadata address of a provider', '100.100.100.200 168.63.129.16 fd00:ec2::254'],
  [
    undefined,
    '1.0.0.0 10.0.0.1 126.255.255.255 128.0.0.0 100.100.100.201 ::ffff:10.0.0.1 ::2 fd00::1 2001:db8::7f00:1',
  ],
] as const)
  test(`localAddressRangeOf classifies ${addresses} as ${what ?? 'not local'}`, (t) => {
    for (const ip of addresses.split(' ')) t.is(localAddressRangeOf(ip), what, ip);
  });

import test from 'ava';
import { parseResolverAddress } from '#src/node/settings/resolvers.ts';

for (const [text, host, port] of [
  ['10.0.0.2', '10.0.0.2', 53],
  ['10.0.0.2:5353', '10.0.0.2', 5353],
  ['fd00::2', 'fd00::2', 53],
  ['[fd00::2]:5353', 'fd00::2', 5353],
  ['fe80::1%eth0', 'fe80::1%eth0', 53],
  ['[fe80::1%eth0]:5353', 'fe80::1%eth0', 5353],
] as const)
  test(`serverAt parses the DNS server address ${text}`, (t) =>
    t.deepEqual(parseResolverAddress(text), { host, port }));

for (const text of ['', 'ns.example.com', '10.0.0.2:0', 'fd00::2%eth0', 'fe80::1%', '[10.0.0.2]:53'])
  test(`serverAt rejects the DNS server address '${text}'`, (t) => t.is(parseResolverAddress(text), undefined));

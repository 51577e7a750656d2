/** Declares the node setting `ingress`, which configures how this node accepts external traffic. Pure. */
import { parseCidr } from '#src/base/cidr.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import { localAddressRangeOf } from '#src/base/local-addresses.ts';
import {
  booleanValidator,
  integerRangeValidator,
  invalidFieldError,
  listValidator,
  parsingValidator,
  textValidator,
} from '#src/base/validators.ts';
import { INGRESS_CONNECTIONS_PER_CLIENT_DEFAULT, type IngressSettings } from '#src/network/ingress/messages.ts';
import { sectionOrFalse, settingSection } from './setting-row.ts';

/** A single address counts as a range too. */
const BALANCER_RANGES = listValidator(
  parsingValidator((text) => {
    const range = text.includes('/') ? text : `${text}/${text.includes(':') ? 128 : 32}`;
    return parseCidr(range) === undefined ? undefined : range;
  }, 'the address or range of a balancer, such as 192.0.2.10 or 192.0.2.64/28'),
);

/** IPv6 addresses get their canonical form, which the kernel and the API use. */
const canonicalAddress = parsingValidator((text) => {
  if (isIpv6(text)) return URL.parse(`http://[${text}]`)?.hostname.slice(1, -1);
  return isIpv4(text) ? text : undefined;
}, 'an address of this machine, such as 198.51.100.7 or 2001:db8::7');

function visitorAddress(value: unknown, field: string): string {
  const address = canonicalAddress(value, field);
  if (address === '0.0.0.0' || address === '::')
    throw invalidFieldError(field, value, 'one address, which Ingresses can show in their status');
  const range = address === '255.255.255.255' ? 'the broadcast address' : localAddressRangeOf(address);
  // A tunnel or balancer on the same machine may connect to a loopback address.
  if (range !== undefined && !range.includes('loopback'))
    throw invalidFieldError(field, value, `an address that visitors can connect to, and this one is ${range}`);
  return address;
}

const STRICT_TRANSPORT_HEADER = settingSection(
  {
    maxAgeSeconds: { check: integerRangeValidator(0), default: 31_536_000, doc: 'its `max-age`' },
    includeSubDomains: { check: booleanValidator, default: true, doc: 'whether it covers subdomains' },
    preload: {
      check: booleanValidator,
      default: false,
      doc: 'whether browsers may put the host on their preload list',
    },
  },
  ({ maxAgeSeconds, includeSubDomains, preload }) =>
    `max-age=${maxAgeSeconds}${includeSubDomains ? '; includeSubDomains' : ''}${preload ? '; preload' : ''}`,
);

export const INGRESS_SECTION = settingSection(
  {
    addresses: {
      check: listValidator(visitorAddress),
      defaultText: "the node's address",
      doc: '[addresses for visitors](../ingress.md#where-it-listens), IPv4 and IPv6',
    },
    proxyProtocolFrom: {
      check: BALANCER_RANGES,
      doc: '[load balancers](../ingress.md#behind-a-balancer) that send the PROXY protocol',
    },
    forwardedFrom: { check: BALANCER_RANGES, doc: 'load balancers and CDNs whose `X-Forwarded-*` headers are trusted' },
    defaultCertificate: {
      check: textValidator(/^[a-z0-9-]+\/[a-z0-9.-]+$/, 'NAMESPACE/NAME of a Secret'),
      doc: '`NAMESPACE/NAME` of the [fallback certificate](../ingress.md#tls)',
    },
    strictTransport: {
      check: sectionOrFalse(STRICT_TRANSPORT_HEADER),
      defaultText: 'on',
      doc: 'the `Strict-Transport-Security` header; `false` for none',
    },
    legacyCiphers: {
      check: booleanValidator,
      default: false,
      doc: 'whether TLS 1.2 also offers [CBC and the RSA key exchange](ingress.md#ciphers-client-certificates-and-passthrough)',
    },
    connectionsPerClient: {
      check: integerRangeValidator(2),
      default: INGRESS_CONNECTIONS_PER_CLIENT_DEFAULT,
      doc: '[connections and HTTP/2 requests](ingress.md#slow-and-greedy-clients) of one address in one worker',
    },
    workers: {
      check: integerRangeValidator(1, 64),
      defaultText: '1; from 8 cores, one per 4 cores, at most 4',
      doc: '[proxy processes](ingress.md#processes-of-the-proxy)',
    },
  },
  ({ addresses, strictTransport, ...others }): IngressSettings => ({
    ...others,
    ...(addresses && { addresses: [...new Set(addresses)] }),
    ...(strictTransport !== undefined && { strictTransport: strictTransport || '' }),
  }),
);

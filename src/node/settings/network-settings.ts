/** Declares the node settings `api`, `peer`, `ranges`, `network` and `dns`. Pure. */
import { isInAddressPool, parseAddressRange } from '#src/api/address-pool.ts';
import { ipv6RangeErrorMessage, type Ipv6Ranges } from '#src/api/dual-stack.ts';
import { dns1123SubdomainErrors } from '#src/api/names.ts';
import { cidrsOverlap } from '#src/base/cidr.ts';
import { isIpv4, isIpv6, parseIpv4 } from '#src/base/ip-numbers.ts';
import {
  enumValidator,
  integerRangeValidator,
  invalidFieldError,
  listValidator,
  mapValidator,
  parsingValidator,
  portValidator,
  textValidator,
  type Validator,
} from '#src/base/validators.ts';
import { isHostNameOrIpv4, WILDCARD_LISTEN_ADDRESS } from './addresses.ts';
import { parseResolverAddress } from './resolvers.ts';
import { settingSection } from './setting-row.ts';

const HOST = textValidator(isHostNameOrIpv4, 'the name or IPv4 address of this host');

/** 0.0.0.0 is refused, because the nodes that dial it would connect to themselves. */
export function isPeerAddress(text: string): boolean {
  const [, host, port] = /^(.*):(\d{1,5})$/.exec(text) ?? [];
  return isHostNameOrIpv4(host) && host !== WILDCARD_LISTEN_ADDRESS && Number(port) >= 1 && Number(port) <= 65_535;
}

const ADVERTISED = textValidator(isPeerAddress, 'HOST:PORT at which the other nodes reach this one');

const normalizeDnsName = (text: string): string => text.toLowerCase().replace(/\.$/, '');

function parseCertificateName(text: string): string | undefined {
  const name = normalizeDnsName(text);
  const isDnsName = /[^\d.]/.test(name) && dns1123SubdomainErrors(name.replace(/^\*\./, '')).length === 0;
  return isDnsName || isIpv4(name) || isIpv6(name) ? name : undefined;
}

export const API_SECTION = settingSection({
  host: {
    check: HOST,
    default: '127.0.0.1',
    flag: {
      name: 'host',
      value: 'HOST',
      default: '127.0.0.1',
      meaning: 'name or IPv4 address at which the other nodes reach this one',
    },
    doc: 'the address at which the API listens',
  },
  port: {
    check: portValidator,
    required: true,
    flag: { name: 'port', value: 'PORT', default: '6443', meaning: 'the API port' },
    doc: "this node's own API port",
  },
  sharedPort: {
    check: integerRangeValidator(0, 65_535),
    default: 0,
    flag: {
      name: 'shared-port',
      value: 'PORT',
      default: '0',
      meaning: 'an extra API port that all nodes on this host share; 0 for none',
    },
    doc: 'a port that all nodes on this host share; 0 for none',
  },
  names: {
    check: listValidator(
      parsingValidator(parseCertificateName, 'a DNS name or an IP address, without https:// and without a port'),
      { max: 100 },
    ),
    doc: "extra names and addresses for the API's certificate; set on each server",
  },
  workers: {
    // Each worker holds a copy of the state.
    check: integerRangeValidator(0, 16),
    defaultText: '0; with at least 3 cores and 4 GB, one per 4 cores (1 to 4); 0 if nodes share the machine',
    doc: '[API worker processes](api-server.md#workers)',
  },
});

export const PEER_SECTION = settingSection(
  {
    host: { check: HOST, default: '127.0.0.1', doc: 'the address at which this node listens for other nodes' },
    port: {
      check: portValidator,
      required: true,
      flag: {
        name: 'peer-port',
        value: 'PORT',
        meaning: 'the port for links from other nodes (default: --port + 1000)',
      },
      doc: 'the port for links from other nodes',
    },
    advertise: {
      // A key without a value gets the default, which depends on the other rows.
      check: (value: unknown, field: string) => (value === null ? undefined : ADVERTISED(value, field)),
      defaultText: '`peer.host` and `peer.port`',
      doc: 'the `HOST:PORT` that other nodes dial',
    },
  },
  ({ host, port, advertise }) => ({
    host,
    port,
    advertise: advertise ?? ADVERTISED(`${host}:${port}`, 'peer.advertise'),
  }),
);

/** A new cluster's ranges must also pass range-conflicts.ts. */
const CLUSTER_RANGE = textValidator((text) => {
  const [, address = '', bits] = /^(.*)\/(\d{1,2})$/.exec(text) ?? [];
  return parseIpv4(address) !== undefined && Number(bits) >= 8 && Number(bits) <= 24;
}, 'an IPv4 range such as 10.64.0.0/16, from /8 to /24');

export const RANGES_SECTION = settingSection({
  pods: {
    check: CLUSTER_RANGE,
    defaultText: 'an unused /16',
    flag: {
      name: 'pod-range',
      value: 'CIDR',
      meaning: 'for the first start: the addresses of Pods, a /24 for each node (default: an unused /16)',
    },
    doc: 'the IPv4 range of Pods, /8 to /24; read when the cluster is created',
  },
  services: {
    check: CLUSTER_RANGE,
    defaultText: 'an unused /16',
    flag: {
      name: 'service-range',
      value: 'CIDR',
      meaning: 'for the first start: the addresses of Services (default: an unused /16)',
    },
    doc: 'the same for Services',
  },
});

const ipv6Range =
  (name: keyof Ipv6Ranges): Validator<string> =>
  (value, field) => {
    const want = ipv6RangeErrorMessage(name, value);
    if (want !== undefined) throw invalidFieldError(field, value, want);
    return value as string;
  };

const IPV6_SECTION = settingSection(
  {
    pods: { check: ipv6Range('pods'), required: true, doc: 'the IPv6 range of Pods' },
    services: { check: ipv6Range('services'), required: true, doc: 'the IPv6 range of Services' },
  },
  ({ pods, services }) => {
    if (cidrsOverlap(pods, services))
      throw invalidFieldError('network.ipv6.services', services, `outside the range of the Pods, ${pods}`);
    return { pods, services };
  },
);

export const SITE_ADDRESS_WANTED = "a free IPv4 address that visitors can reach, such as 192.0.2.100, or 'none'";

export const isSiteAddressSetting = (text: string): boolean =>
  text === 'none' || (isIpv4(text) && parseAddressRange(text) !== undefined && Number.parseInt(text, 10) < 224);

function commandWords(value: unknown, field: string): string[] {
  const isWords = Array.isArray(value) && value.every((word): word is string => typeof word === 'string');
  if (isWords && value[0]?.startsWith('/') === true) return value;
  throw invalidFieldError(
    field,
    value,
    "a list of strings that begins with an absolute path, such as [/etc/kontiki/take-address, '4711']",
  );
}

const FREE_ADDRESS = 'a free IPv4 address in the network of the servers, outside network.loadBalancer';

export const NETWORK_SECTION = settingSection(
  {
    tunnel: {
      check: enumValidator(['auto', 'always', 'wireguard']),
      default: 'auto',
      doc: 'when Pod traffic [between machines](../network.md#between-machines) is tunnelled, and whether it is encrypted',
    },
    wireguardPort: { check: portValidator, defaultText: '51820', doc: 'UDP port, shared by the nodes of a machine' },
    ipv6: {
      check: IPV6_SECTION,
      doc: 'gives Pods and Services an [IPv6](network.md#ipv6) address too; the same on each node',
    },
    loadBalancer: {
      check: listValidator(
        textValidator(
          (text) => parseAddressRange(text) !== undefined,
          'an IPv4 address, or a range such as 192.0.2.10-192.0.2.20 or 192.0.2.64/28',
        ),
      ),
      default: [],
      doc: 'IPv4 addresses and ranges for LoadBalancer Services; the same on each node',
    },
    clientAddress: {
      check: textValidator(isIpv4, FREE_ADDRESS),
      defaultText: 'learned when joining',
      flag: {
        name: 'address-for-clients',
        value: 'ADDRESS',
        meaning: 'with --host: a virtual IP for kubectl; a free IPv4 address in this network',
      },
      doc: 'a [shared IPv4 address for the API](../operations.md#one-address-for-kubectl); set on each server',
    },
    siteAddress: {
      check: textValidator(isSiteAddressSetting, SITE_ADDRESS_WANTED),
      defaultText: 'learned when joining',
      flag: {
        name: 'address-for-sites',
        value: 'ADDRESS',
        meaning:
          'with --host: a virtual IP for Ingresses and Gateways; a free IPv4 address, which moves to a healthy server',
      },
      doc: '[the virtual IP of the sites](../site-address.md), or `none`; the same on each server',
    },
    siteAddressCommand: {
      check: commandWords,
      doc: 'the program and arguments that [route it to this machine](../site-address.md#rented-machines)',
    },
    siteAddressCommandTimeoutMs: {
      check: integerRangeValidator(100, 600_000),
      defaultText: '150000',
      doc: 'the time after which that command is killed',
    },
  },
  (network) => {
    const pool = network.loadBalancer.flatMap((range) => parseAddressRange(range) ?? []);
    if (network.clientAddress !== undefined && isInAddressPool(pool, network.clientAddress))
      throw invalidFieldError('network.clientAddress', network.clientAddress, FREE_ADDRESS);
    const { siteAddress } = network;
    if (siteAddress !== undefined && (siteAddress === network.clientAddress || isInAddressPool(pool, siteAddress)))
      throw invalidFieldError(
        'network.siteAddress',
        siteAddress,
        'an address other than network.clientAddress and those of network.loadBalancer',
      );
    return network;
  },
);

const RESOLVERS = listValidator(
  textValidator(
    (text) => parseResolverAddress(text) !== undefined,
    'the address of a DNS server, with a port if it is not 53: 10.0.0.2, [fd00::2]:5353',
  ),
);

function stubDomains(value: unknown, field: string): Record<string, string[]> {
  const entries = Object.entries(mapValidator(RESOLVERS)(value, field)).map(([name, servers]) => {
    const domain = normalizeDnsName(name);
    if (dns1123SubdomainErrors(domain).length > 0)
      throw invalidFieldError(field, name, 'domains with a list of DNS servers each');
    return [domain, servers] as const;
  });
  return Object.fromEntries(entries);
}

export const DNS_SECTION = settingSection({
  upstream: {
    check: RESOLVERS,
    defaultText: "the host's",
    doc: 'resolvers for external names: `[192.0.2.53, 192.0.2.54:5353]`',
  },
  stubDomains: {
    check: stubDomains,
    default: {},
    doc: 'resolvers for single domains: `{ corp.example: [192.0.2.55] }`',
  },
});

/** The ClusterIPs of a Service, one for each IP family: chosen by the user, or drawn from the ranges of the cluster. */
import type { ApiError, StatusCause } from '#src/api/api-error.ts';
import { ipAddressErrors } from '#src/api/names.ts';
import type { Service } from '#src/api/objects/service.ts';
import { cidrBaseAddress, parseCidr } from '#src/base/cidr.ts';
import { formatIpv4, formatIpv6 } from '#src/base/ip-numbers.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { StoreKey } from '#src/base/store/command.ts';
import type { RegistryCore } from '../core.ts';
import { serviceIpKey } from '../keys.ts';

/** The number of addresses tried before a range counts as full. */
const PROBES_MAX = 65_536;
/** The number of addresses in an IPv6 range that are assigned automatically; users may choose those above them. */
const DRAWN_MAX = 2 ** 20;

interface Range {
  text: string;
  base: bigint;
  size: bigint;
  write: (address: bigint) => string;
}

type Place = Pick<RegistryCore, 'config' | 'random'>;
type Taken = (key: StoreKey) => boolean;
type Refuse = (cause: StatusCause) => ApiError;

function rangeOf({ config }: Place, family: string): Range | undefined {
  const text = family === 'IPv6' ? config.secondServiceCidr : config.serviceCidr;
  const cidr = parseCidr(text);
  if (!cidr) return undefined;
  const size = 1n << BigInt((cidr.family === 6 ? 128 : 32) - cidr.prefix);
  const write = cidr.family === 6 ? formatIpv6 : (address: bigint) => formatIpv4(Number(address));
  return { text, base: cidrBaseAddress(cidr), size, write };
}

/** Returns the store key of an address, which is the same however the address is spelled. */
export function clusterIpKey(ip: string): StoreKey {
  const cidr = ip.includes(':') ? parseCidr(`${ip}/128`) : undefined;
  return serviceIpKey(cidr ? formatIpv6(cidr.address) : ip);
}

/**
 * Fills in missing addresses and validates new ones. `before` are the Service's current addresses. @throws ApiError
 * 422.
 */
export function fillClusterIps(
  place: Place,
  service: Service,
  { taken, refuse, before }: { taken: Taken; refuse: Refuse; before: readonly string[] },
): void {
  const { spec } = service;
  if (spec === undefined) return;
  const { clusterIP = '', clusterIPs = [] } = spec;
  // `clusterIP` overrides the first entry of `clusterIPs`, because a client that changes only one of the two changes
  // the older field, `clusterIP`. Validation decides whether the change is allowed.
  const given = clusterIP === '' ? clusterIPs : [clusterIP, ...clusterIPs.slice(1)];
  if (given[0] === 'None') {
    spec.clusterIP = 'None';
    spec.clusterIPs = ['None'];
    return;
  }
  const all = (spec.ipFamilies ?? ['IPv4']).map((family, i) => {
    const ip = given[i] ?? '';
    if (ip === '') return pickIp(place, family, taken, refuse);
    // Changes to an immutable address, and strings that are not addresses, are left to validation, which rejects them.
    if (before[i] === undefined && ipAddressErrors(ip).length === 0) checkIp(place, ip, taken, refuse);
    return ip;
  });
  spec.clusterIPs = all;
  spec.clusterIP = all[0] ?? '';
}

function checkIp(place: Place, ip: string, taken: Taken, refuse: Refuse): void {
  const isSixth = ip.includes(':');
  const range = rangeOf(place, isSixth ? 'IPv6' : 'IPv4');
  const address = parseCidr(`${ip}/${isSixth ? 128 : 32}`)?.address;
  const failed = (why: string): ApiError =>
    refuse({
      reason: 'FieldValueInvalid',
      field: 'spec.clusterIPs',
      message: `Invalid value: ${JSON.stringify([ip])}: failed to allocate IP ${ip}: ${why}`,
    });
  const isInside =
    range !== undefined &&
    address !== undefined &&
    address > range.base &&
    // The last address of an IPv4 range is the broadcast address.
    address < range.base + range.size - (isSixth ? 0n : 1n);
  if (!isInside)
    throw failed(`the provided IP (${ip}) is not in the valid range. The range of valid IPs is ${range?.text}`);
  if (taken(clusterIpKey(ip))) throw failed('provided IP is already allocated');
}

/**
 * Draws from the upper part of the range first, so that the lower part stays free for addresses that users choose (KEP-3070).
 * The lower part is as large as in Kubernetes: a sixteenth of the range, at least 16 and at most 256 addresses.
 */
function pickIp(place: Place, family: string, taken: Taken, refuse: Refuse): string {
  const range = rangeOf(place, family);
  const full: StatusCause = {
    reason: 'FieldValueInvalid',
    field: 'spec.clusterIPs',
    message: `Invalid value: []: failed to allocate a serviceIP: range ${range?.text} is full`,
  };
  if (range === undefined) throw refuse(full);
  const size = Number(range.size);
  const last = Math.min(size, family === 'IPv6' ? DRAWN_MAX : size) - 2;
  const band = size <= 32 ? 1 : Math.min(Math.max(16, Math.floor(size / 16)), 256);
  const at = (offset: number): string => range.write(range.base + BigInt(offset));
  const free = (offset: number): boolean => !taken(serviceIpKey(at(offset)));
  const found =
    pickFreeNumber(place.random, band, last, free) ?? pickFreeNumber(place.random, 2, Math.min(band - 1, last), free);
  if (found === undefined) throw refuse(full);
  return at(found);
}

/** Returns a free number in [from, to]: the next free one after a random start. */
export function pickFreeNumber(
  random: Random,
  from: number,
  to: number,
  free: (n: number) => boolean,
): number | undefined {
  const count = to - from + 1;
  if (count <= 0) return undefined;
  const start = random.below(count);
  for (let i = 0; i < Math.min(count, PROBES_MAX); i += 1) {
    const candidate = from + ((start + i) % count);
    if (free(candidate)) return candidate;
  }
  return undefined;
}

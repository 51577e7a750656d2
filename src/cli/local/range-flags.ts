/** The flags of `kontiki up` for the address ranges of a new cluster. They become the settings `ranges.pods` and `ranges.services`. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { addressRangesOverlap, splitCidr } from '#src/base/cidr.ts';
import { isLoopbackRange, nodePodRangeCount, parseIpv4AddressRange } from '#src/cluster/address-ranges.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { addressRangeMistake } from '#src/node/settings/range-conflicts.ts';
import { type ParsedFlags, readTextFlag, UsageError } from '../usage.ts';

const FLAG_OF = { pods: 'pod-range', services: 'service-range' } as const;
const NAMES = ['pods', 'services'] as const;

export type GivenAddressRanges = Partial<StoredNodeIdentity['ranges']>;

/**
 * Converts the range flags into the `ranges` setting; the result is empty without them. `data` is the first node's
 * directory, whose existing cluster cannot change its ranges.
 * @throws UsageError.
 */
export function addressRangeSettings(
  flags: ParsedFlags,
  { nodes, data }: { nodes: number; data?: string },
): { ranges?: GivenAddressRanges } {
  const ranges: GivenAddressRanges = {};
  for (const name of NAMES)
    if (flags.values[FLAG_OF[name]] !== undefined) ranges[name] = rangeFlag(flags, FLAG_OF[name]);
  const { pods, services } = ranges;
  if (pods === undefined && services === undefined) return {};
  if (
    pods !== undefined &&
    services !== undefined &&
    addressRangesOverlap(parseIpv4AddressRange(pods), parseIpv4AddressRange(services))
  )
    throw new UsageError(`--pod-range ${pods} and --service-range ${services} overlap; choose two separate ranges`);
  if (pods !== undefined && nodePodRangeCount(parseIpv4AddressRange(pods)) < nodes)
    throw new UsageError(`--pod-range is ${pods}, but each of the ${nodes} nodes needs a /24; give a larger range`);
  if (data !== undefined) requireKept(ranges, join(data, 'identity.json'));
  return { ranges };
}

/**
 * Checks that the ranges suit the network mode. Without a routed network, Pods and the Service proxy listen on the
 * machine's loopback addresses.
 * @throws UsageError.
 */
export function requireUsableAddressRanges(ranges: GivenAddressRanges, { isRouted }: { isRouted: boolean }): void {
  for (const name of NAMES) {
    const range = ranges[name];
    if (range === undefined || isLoopbackRange(range) !== isRouted) continue;
    const need = isRouted
      ? 'Pods have their own network here, so it must be outside 127.0.0.0/8'
      : 'without root and the network tools it must be within 127.0.0.0/8, such as 127.64.0.0/16';
    throw new UsageError(`--${FLAG_OF[name]} is ${range}; ${need}`);
  }
}

/**
 * Checks that the Pod and Service ranges do not overlap the nodes' subnets, because the first node rejects a range that
 * contains its own address. Each subnet is given as the node's address with a prefix length.
 * @throws UsageError.
 */
export function requireNoSubnetOverlap(ranges: GivenAddressRanges, subnets: readonly string[]): void {
  for (const name of NAMES) {
    const range = ranges[name];
    if (range === undefined) continue;
    const subnet = subnets.find((one) =>
      addressRangesOverlap(parseIpv4AddressRange(range), parseIpv4AddressRange(`${splitCidr(one).address}/32`)),
    );
    if (subnet !== undefined)
      throw new UsageError(
        `--${FLAG_OF[name]} is ${range}, which overlaps the nodes' network ${subnet}; choose an unused range`,
      );
  }
}

/** Like `addressRangeSettings`, with additional checks for nodes that run directly on this machine. */
export async function addressRangeSettingsOnHost(
  ...args: Parameters<typeof addressRangeSettings>
): Promise<{ ranges?: GivenAddressRanges }> {
  const settings = addressRangeSettings(...args);
  if (settings.ranges === undefined) return settings;
  const { routedModeUnavailableReason } = await import('#src/drivers/dataplane/dataplane.ts');
  requireUsableAddressRanges(settings.ranges, { isRouted: (await routedModeUnavailableReason()) === '' });
  return settings;
}

function rangeFlag(flags: ParsedFlags, flag: string): string {
  const text = readTextFlag(flags, flag, '');
  const mistake = addressRangeMistake(text);
  if (mistake !== undefined) throw new UsageError(`--${flag} is ${mistake}`);
  return text;
}

function requireKept(ranges: GivenAddressRanges, identityFile: string): void {
  if (!existsSync(identityFile)) return;
  const { ranges: kept } = JSON.parse(readFileSync(identityFile, 'utf8')) as StoredNodeIdentity;
  for (const name of NAMES)
    if (ranges[name] !== undefined && ranges[name] !== kept[name])
      throw new UsageError(
        `--${FLAG_OF[name]} is ${ranges[name]}, but this cluster has ${kept[name]}, and only a new cluster can have another; leave the flag out`,
      );
}

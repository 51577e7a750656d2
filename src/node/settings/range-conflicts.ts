/** The rules for the address ranges of a new cluster, for flags, `config check` and the first start alike. Pure. */
import { addressRangesOverlap, formatIpv4AddressRange, splitCidr } from '#src/base/cidr.ts';
import { isIpv4 } from '#src/base/ip-numbers.ts';
import { parseIpv4AddressRange } from '#src/cluster/address-ranges.ts';

export interface ClusterAddressRanges {
  pods: string;
  services: string;
}

const FREE = 'such as 10.64.0.0/16 and 10.65.0.0/16';
const REACHED = 'other machines there would not be reached';

/** Reserved IPv4 ranges: "this network", link-local, and multicast with everything above it. */
const RESERVED = ['0.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3'];

/** Returns why a new cluster cannot have this range, as the end of the sentence "NAME is …"; undefined if it can. */
export function addressRangeMistake(text: string): string | undefined {
  const [, address = ''] = /^(.*)\/(?:[89]|1\d|2[0-4])$/.exec(text) ?? [];
  if (!isIpv4(address)) return `'${text}'; it must be an IPv4 range from /8 to /24, such as 10.64.0.0/16`;
  const range = parseIpv4AddressRange(text);
  const aligned = formatIpv4AddressRange(range);
  if (aligned !== text) return `${text}, which does not begin at the start of a range; use ${aligned}`;
  const reserved = RESERVED.find((one) => addressRangesOverlap(parseIpv4AddressRange(one), range));
  return reserved && `${text}, which overlaps the reserved ${reserved}; choose a private range`;
}

/** Returns the mistakes in the setting `ranges`. A node whose cluster exists ignores that setting, and so is not held to them. */
export function addressRangeSettingMistakes(
  ranges: Partial<ClusterAddressRanges> = {},
): { field: string; message: string }[] {
  const { pods, services } = ranges;
  const mistakes = Object.entries(ranges).flatMap(([name, text]) => {
    const mistake = addressRangeMistake(text);
    return mistake === undefined
      ? []
      : { field: `ranges.${name}`, message: `the setting 'ranges.${name}' is ${mistake}` };
  });
  if (mistakes.length > 0 || pods === undefined || services === undefined) return mistakes;
  return addressRangeConflicts({ pods, services }, []).wrong.map((message) => ({ field: 'ranges', message }));
}

/**
 * Returns the conflicts between address ranges, each as a sentence that names the settings and the fix. `subnets` are
 * this machine's, each written with the machine's address. `wrong` ranges cannot work; `doubtful` ones work as long as
 * no other machine uses the addresses.
 */
export function addressRangeConflicts(
  { pods, services }: ClusterAddressRanges,
  subnets: readonly string[],
): { wrong: string[]; doubtful: string[] } {
  const wrong: string[] = [];
  const doubtful: string[] = [];
  if (addressRangesOverlap(parseIpv4AddressRange(pods), parseIpv4AddressRange(services)))
    wrong.push(
      `the settings 'ranges.pods' (${pods}) and 'ranges.services' (${services}) overlap, so that Services would get addresses of Pods; choose two that do not overlap, ${FREE}`,
    );
  for (const [name, range] of Object.entries({ pods, services }))
    for (const subnet of subnets) {
      if (!addressRangesOverlap(parseIpv4AddressRange(range), parseIpv4AddressRange(subnet))) continue;
      const isOwn = addressRangesOverlap(
        parseIpv4AddressRange(range),
        parseIpv4AddressRange(`${splitCidr(subnet).address}/32`),
      );
      (isOwn ? wrong : doubtful).push(
        `the setting 'ranges.${name}' (${range}) overlaps the network of this machine (${subnet}): ${REACHED}; choose an unused range`,
      );
    }
  return { wrong, doubtful };
}

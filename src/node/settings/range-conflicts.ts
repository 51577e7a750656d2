/** Detects cluster address ranges that overlap each other or the machine's own network. Pure. */
import { addressRangesOverlap, parseIpv4AddressRange } from '#src/cluster/address-ranges.ts';

export interface ClusterAddressRanges {
  pods: string;
  services: string;
}

const FREE = 'such as 10.64.0.0/16 and 10.65.0.0/16';
const REACHED = 'other machines there would not be reached';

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
        parseIpv4AddressRange(`${subnet.split('/')[0]}/32`),
      );
      (isOwn ? wrong : doubtful).push(
        `the setting 'ranges.${name}' (${range}) overlaps the network of this machine (${subnet}): ${REACHED}; choose an unused range`,
      );
    }
  return { wrong, doubtful };
}

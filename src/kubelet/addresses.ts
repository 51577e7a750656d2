/** Allocates the Pod addresses of one node from its range, except .0 and .1 (the node). Pure. */
import { splitCidr, ipv4RangeSize, ipv4AtOffset } from '#src/base/cidr.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { formatIpv4, ipv4ToNumber } from '#src/base/ip-numbers.ts';

export interface PodIpAllocator {
  /** Allocates an address; the same Pod always gets the same one. @throws KUBELET_NO_ADDRESS. */
  take(podUid: string): string;
  /** Takes over the address of a sandbox that kept running across a restart. */
  adopt(podUid: string, ip: string): void;
  release(podUid: string): void;
}

/** The node's own address in its range. */
export function nodeIpInPodCidr(podCidr: string): string {
  return ipv4AtOffset(podCidr, 1);
}

export function createPodIpAllocator(podCidr: string): PodIpAllocator {
  const { address: first, prefix } = splitCidr(podCidr);
  const base = ipv4ToNumber(first);
  const size = ipv4RangeSize(prefix);
  assert(size >= 4, `the Pod range ${podCidr} is too small`);
  const byPod = new Map<string, number>();
  const taken = new Set<number>();
  /**
   * Addresses are assigned round-robin, so that a new Pod seldom gets an address that other hosts still have cached.
   */
  let cursor = 2;
  return {
    take(podUid) {
      const known = byPod.get(podUid);
      if (known !== undefined) return formatIpv4(base + known);
      for (let tried = 0; tried < size; tried += 1) {
        const offset = cursor;
        cursor = cursor + 1 >= size - 1 ? 2 : cursor + 1;
        if (taken.has(offset)) continue;
        taken.add(offset);
        byPod.set(podUid, offset);
        return formatIpv4(base + offset);
      }
      throw new KontikiError('KUBELET_NO_ADDRESS', `all ${size - 3} Pod addresses of ${podCidr} are in use`, 'later');
    },
    adopt(podUid, address) {
      const offset = ipv4ToNumber(address) - base;
      if (offset < 2 || offset >= size) return;
      taken.add(offset);
      byPod.set(podUid, offset);
    },
    release(podUid) {
      const offset = byPod.get(podUid);
      if (offset === undefined) return;
      byPod.delete(podUid);
      taken.delete(offset);
    },
  };
}

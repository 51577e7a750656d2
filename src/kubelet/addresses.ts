/** Allocates the Pod addresses of one node from its range, except .0 and .1 (the node). Pure. */
import { assert, Fault } from '#src/base/fault.ts';

export interface PodIpAllocator {
  /** Allocates an address; the same Pod always gets the same one. Faults: KUBELET_NO_ADDRESS. */
  take(podUid: string): string;
  /** Takes over the address of a sandbox that kept running across a restart. */
  adopt(podUid: string, ip: string): void;
  release(podUid: string): void;
}

function parse(ip: string): number {
  return ip.split('.').reduce((value, part) => value * 256 + Number(part), 0);
}

function format(value: number): string {
  return [24, 16, 8, 0].map((shift) => Math.floor(value / 2 ** shift) % 256).join('.');
}

/** The node's own address in its range. */
export function nodeIpInPodCidr(podCidr: string): string {
  return format(parse(podCidr.split('/')[0] ?? '') + 1);
}

export function createPodIpAllocator(podCidr: string): PodIpAllocator {
  const [ip = '', bits = ''] = podCidr.split('/');
  const base = parse(ip);
  const size = 2 ** (32 - Number(bits));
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
      if (known !== undefined) return format(base + known);
      for (let tried = 0; tried < size; tried += 1) {
        const offset = cursor;
        cursor = cursor + 1 >= size - 1 ? 2 : cursor + 1;
        if (taken.has(offset)) continue;
        taken.add(offset);
        byPod.set(podUid, offset);
        return format(base + offset);
      }
      throw new Fault('KUBELET_NO_ADDRESS', `all ${size - 3} Pod addresses of ${podCidr} are in use`, 'later');
    },
    adopt(podUid, address) {
      const offset = parse(address) - base;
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

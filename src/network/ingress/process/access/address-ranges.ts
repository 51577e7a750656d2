/** Tests addresses against the ranges of the routing table: address lists, and the entrances of classes. */
import { BlockList, isIPv6 } from 'node:net';
import type { IngressEntrance } from '#src/network/ingress/route.ts';
import type { ConnectionOrigin } from '../downstream.ts';
import { addCidrsToBlockList } from '../forwarded.ts';
import { answersAtSiteAddress } from '#src/network/ingress/class/site-entrance.ts';

const lists = new WeakMap<readonly string[], BlockList>();

export function isAddressInRanges(ranges: readonly string[], address: string): boolean {
  let list = lists.get(ranges);
  if (list === undefined) {
    addCidrsToBlockList((list = new BlockList()), ranges);
    lists.set(ranges, list);
  }
  return list.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');
}

/** An agent reaches a server at its private address, so for its clients the agent's own address counts. */
export function isAtEntrance(entrance: IngressEntrance, origin: ConnectionOrigin): boolean {
  const { addresses, ports } = entrance;
  if (origin.isAtSiteAddress === true && !answersAtSiteAddress(entrance, origin.localAddress)) return false;
  if (ports !== undefined && origin.listenPort !== ports.http && origin.listenPort !== ports.https) return false;
  if (addresses === undefined) return true;
  return origin.isClientHidden !== true && isAddressInRanges(addresses, origin.agentAddress ?? origin.localAddress);
}

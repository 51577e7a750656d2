/**
 * What the annotations, labels and addresses of a load balancer say about who reached it. An annotation that is in no list here may have
 * kept visitors out. Pure.
 */
import { isIpInRange } from '../announce.ts';
import { PRIVATE_NAME, PUBLIC_NAME } from '../class/entrance.ts';
import type { Reach } from './reach.ts';

/** The patterns of both lists match `KEY=VALUE`. */
const INTERNAL = [
  /^service\.beta\.kubernetes\.io\/(?:(?:aws|azure|oci)-load-balancer-internal|openstack-internal-load-balancer)=true$/,
  /^service\.beta\.kubernetes\.io\/(?:aws-load-balancer-scheme|do-loadbalancer-network)=internal$/i,
  /^(?:networking\.gke\.io|cloud\.google\.com)\/load-balancer-type=internal$/i,
  /^load-balancer\.hetzner\.cloud\/disable-public-network=true$/,
];

const WITHOUT_EFFECT_ON_REACH = [
  /^(?:kubectl\.kubernetes\.io|(?:meta\.)?helm\.sh|argocd\.argoproj\.io|[\w.]+\.(?:cattle|fluxcd)\.io|prometheus\.io)\//,
  /^(?:external-dns\.alpha\.kubernetes\.io|tailscale\.com)\//,
  /^(?:metallb\.io|metallb\.universe\.tf|kube-vip\.io|lbipam\.cilium\.io)\//,
  /^load-balancer\.hetzner\.cloud\/(?:name|location|network-zone|type|hostname|use-private-ip|disable-private-ingress)=/,
  /^service\.beta\.kubernetes\.io\/aws-load-balancer-scheme=internet-facing$/,
];

export function reachOfBalancerAnnotations(annotations: Readonly<Record<string, string>> = {}): Reach {
  const all = Object.entries(annotations);
  const isIn = (list: readonly RegExp[], pair: string[]): boolean => list.some((one) => one.test(pair.join('=')));
  if (all.some((pair) => isIn(INTERNAL, pair))) return 'private';
  const hasPrivatePool = all.some(([key, value]) => key.endsWith('pool') && PRIVATE_NAME.test(value));
  return !hasPrivatePool && all.every((pair) => isIn(WITHOUT_EFFECT_ON_REACH, pair)) ? 'public' : 'unclear';
}

/** A pool, such as k3s's `lbpool`, limits a balancer to some nodes or addresses. */
export const doBalancerLabelsSeemPrivate = (labels: Readonly<Record<string, string>> = {}): boolean =>
  Object.entries(labels).some(
    ([key, value]) =>
      PRIVATE_NAME.test(`${key.split('/').at(-1)}=${value}`) || (key.endsWith('pool') && !PUBLIC_NAME.test(value)),
  );

/**
 * Tailnets, and addresses that no router forwards to. The ranges of LANs are not among them: most small clusters serve the public from
 * such an address, behind a router's port forwarding.
 */
const UNFORWARDED_RANGES = ['100.64.0.0/10', 'fd7a:115c:a1e0::/48', '127.0.0.0/8', '169.254.0.0/16'];

/** `addresses` are the IP addresses and host names that a balancer has asked for or got. */
export const doBalancerAddressesSeemPrivate = (addresses: readonly string[]): boolean =>
  addresses.some((one) => PRIVATE_NAME.test(one) || one.endsWith('.ts.net')) ||
  (addresses.length > 0 && addresses.every((one) => UNFORWARDED_RANGES.some((range) => isIpInRange(one, range))));

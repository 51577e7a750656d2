/** What the annotations of a load balancer say about who reached it. One that is in no list here may have kept visitors out. Pure. */
import { PRIVATE_NAME } from '../class/entrance.ts';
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

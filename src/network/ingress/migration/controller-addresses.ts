/**
 * The addresses at which visitors reached an old controller: its Services, and the ports of its nodes. Pure.
 * Read next: traefik-reach.ts (addresses that lead to different sites).
 */
import type { Container } from '#src/api/objects/container.ts';
import type { Service } from '#src/api/objects/service.ts';
import { PRIVATE_NAME } from '../class/entrance.ts';
import {
  doBalancerAddressesSeemPrivate,
  doBalancerLabelsSeemPrivate,
  reachOfBalancerAnnotations,
} from './balancer-annotations.ts';
import { commaListOf } from './export.ts';
import type { Reach } from './reach.ts';

export interface ControllerAddress {
  /** As `--public` and `--private` name it: `service/NAME`, `host` or `host/IP`. */
  name: string;
  /** What its object suggests. Only a plain load balancer, or a port at all addresses of the nodes, suggests `public`. */
  seems: Reach;
  /** A Service of type ClusterIP. Visitors need a tunnel or another proxy, whose rules are not read. */
  isInCluster: boolean;
  ports: { port: number; containerPort: number }[];
  /** The clients that it admits; empty for all. */
  sourceRanges: string[];
}

const SOURCE_RANGES_ANNOTATION = 'service.beta.kubernetes.io/load-balancer-source-ranges';
/** The annotations with which MetalLB, kube-vip and Cilium replace `loadBalancerIP`. */
const ASKS_FOR_ADDRESSES = /\/(?:loadbalancer)?ips$/i;

export const HOST_ADDRESS_NAME = 'host';
export const isWebPort = (port: number | undefined): boolean => port === 80 || port === 443;

/** The classes of load balancers that give an ordinary address, unless an annotation asks for an internal one. */
const PLAIN_BALANCER_CLASS = /metallb|kube-vip|^io\.cilium\//;

export function findControllerAddresses(
  { ports = [] }: Container,
  services: readonly Service[],
  isOnHostNetwork: boolean,
): ControllerAddress[] {
  const onHost = ports.filter(
    ({ hostPort = 0, protocol = 'TCP' }) => protocol === 'TCP' && (isOnHostNetwork || hostPort > 0),
  );
  const ofHosts = Array.from(
    Map.groupBy(onHost, ({ hostIP = '' }) => (['0.0.0.0', '::'].includes(hostIP) ? '' : hostIP)),
    ([ip, those]): ControllerAddress => ({
      name: ip === '' ? HOST_ADDRESS_NAME : `${HOST_ADDRESS_NAME}/${ip}`,
      seems: ip === '' ? 'public' : 'unclear',
      isInCluster: false,
      ports: those.map(({ containerPort, hostPort }) => ({ containerPort, port: hostPort || containerPort })),
      sourceRanges: [],
    }),
  );
  const ofServices = services.map((service): ControllerAddress => {
    const { metadata, spec = {} } = service;
    const seems = apparentReachOf(service);
    const ranges = spec.loadBalancerSourceRanges?.length
      ? spec.loadBalancerSourceRanges
      : commaListOf(metadata.annotations?.[SOURCE_RANGES_ANNOTATION]);
    return {
      name: `service/${metadata.name}`,
      seems,
      isInCluster: (spec.type ?? 'ClusterIP') === 'ClusterIP' && !spec.externalIPs?.length && seems !== 'private',
      ports: (spec.ports ?? []).flatMap(({ port, targetPort, protocol = 'TCP' }) => {
        const containerPort =
          typeof targetPort === 'string'
            ? ports.find(({ name }) => name === targetPort)?.containerPort
            : targetPort || port;
        return containerPort === undefined || protocol !== 'TCP' ? [] : [{ port, containerPort }];
      }),
      sourceRanges: ranges.includes('0.0.0.0/0') ? [] : ranges.toSorted(),
    };
  });
  return [...ofHosts, ...ofServices].filter((one) => one.ports.length > 0);
}

function apparentReachOf({ metadata: { name = '', annotations = {}, labels }, spec = {}, status }: Service): Reach {
  const { type, loadBalancerClass } = spec;
  const { [SOURCE_RANGES_ANNOTATION]: _readAsSourceRanges, ...others } = annotations;
  const annotated = reachOfBalancerAnnotations(others);
  // Tailscale adds a way in, and takes none away.
  const isOnlyInTailnet =
    annotations['tailscale.com/expose'] === 'true' &&
    (type ?? 'ClusterIP') === 'ClusterIP' &&
    !spec.externalIPs?.length;
  if (annotated === 'private' || isOnlyInTailnet || PRIVATE_NAME.test(loadBalancerClass ?? '')) return 'private';
  const isPlain =
    type === 'LoadBalancer' && (loadBalancerClass === undefined || PLAIN_BALANCER_CLASS.test(loadBalancerClass));
  const addresses = [
    spec.loadBalancerIP,
    ...Object.entries(annotations).flatMap(([key, value]) => (ASKS_FOR_ADDRESSES.test(key) ? commaListOf(value) : [])),
    ...(status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => [ip, hostname]),
  ].flatMap((one) => one || []);
  const hasHint =
    PRIVATE_NAME.test(name) || doBalancerLabelsSeemPrivate(labels) || doBalancerAddressesSeemPrivate(addresses);
  return isPlain && !hasHint ? annotated : 'unclear';
}

/** Leaves out the Services for webhooks and metrics: one inside the cluster counts only if there is no other way in. */
export function visitorAddressesAmong(all: readonly ControllerAddress[]): readonly ControllerAddress[] {
  const forWeb = all.filter(({ ports }) => ports.some(({ port }) => isWebPort(port)));
  const candidates = forWeb.length > 0 ? forWeb : all;
  const outer = candidates.filter(({ isInCluster }) => !isInCluster);
  return outer.length > 0 ? outer : candidates;
}

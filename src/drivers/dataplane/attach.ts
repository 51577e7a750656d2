/**
 * Connects one Pod with a routed point-to-point veth pair.
 *
 *   Pod: IP/32 on eth0, default via 169.254.1.1, permanent neighbour = host end
 *   Host: route IP dev kt… scope link src <node's Pod-side address>, permanent neighbour = Pod end
 *
 * All commands run in one shell script, because each spawn copies the page tables of the large node process and blocks
 * its event loop.
 */
import type { NodeNetwork, PodNetworkAttachment } from '#src/base/ports/dataplane.ts';
import { runSystemCommand } from '../system/commands.ts';

const GATEWAY = '169.254.1.1';
const GATEWAY_V6 = 'fe80::1';
const HOST_MAC = 'ee:ee:ee:ee:ee:ee';
const NO_LOCALNET = 'no-localnet';

interface Programs {
  ip: string;
  nsenter: string;
}

function podMac(ip: string): string {
  const octets = ip.split('.').map((part) => Number(part).toString(16).padStart(2, '0'));
  return `0a:58:${octets.join(':')}`;
}

const setting = (family: 'ipv4' | 'ipv6', device: string, name: string): string =>
  `/proc/sys/net/${family}/conf/${device}/${name}`;

/**
 * The commands for a Pod's IPv6 address. If the Pod has none, IPv6 is disabled, because its link-local address would
 * bypass all NetworkPolicies.
 */
function secondFamily(
  { ip, ip6 }: PodNetworkAttachment,
  { device, network }: HostSide,
): { inside: string[]; outside: string[] } {
  const { ipv6 } = network;
  if (ip6 === undefined || !ipv6) return { inside: [], outside: [] };
  return {
    inside: [
      `address replace ${ip6}/128 dev eth0 nodad`,
      `route replace ${GATEWAY_V6} dev eth0`,
      `neighbour replace ${GATEWAY_V6} lladdr ${HOST_MAC} dev eth0 nud permanent`,
      `route replace ::/0 via ${GATEWAY_V6} dev eth0`,
    ],
    outside: [
      `route replace ${ip6}/128 dev ${device} src ${ipv6.nodeIp}`,
      `neighbour replace ${ip6} lladdr ${podMac(ip)} dev ${device} nud permanent`,
    ],
  };
}

type HostSide = Pick<PodLinkSpec, 'device' | 'network'>;

const hostSideIpv4 = ({ ip }: PodNetworkAttachment, { device, network }: HostSide): string[] => [
  `link set dev ${device} up`,
  `route replace ${ip}/32 dev ${device} scope link src ${network.nodeIp}`,
  `neighbour replace ${ip} lladdr ${podMac(ip)} dev ${device} nud permanent`,
];

/** The `ip` commands that configure the host end of an existing link. Pure. */
export const hostVethSetupCommands = (pod: PodNetworkAttachment, link: HostSide): string[] => [
  ...hostSideIpv4(pod, link),
  ...secondFamily(pod, link).outside,
];

const batch = (program: string, lines: readonly string[]): string =>
  lines.length === 0 ? '' : `${program} -batch - <<'END'\n${lines.join('\n')}\nEND\n`;

export interface PodLinkSpec {
  device: string;
  mtu: number;
  network: NodeNetwork;
  /** True if a link of this name exists. It is kept if it belongs to this Pod. */
  isThere: boolean;
  /** True if a link of this name leads to an earlier network namespace of the Pod. */
  isStale?: boolean;
  /**
   * True if the Pod still has an IPv6 address from before IPv6 was disabled. Clients that try that address first would
   * wait in vain.
   */
  losesIpv6?: boolean;
}

/** Builds the shell script that connects a Pod, or repairs its existing link. Pure. */
export function buildPodNetworkAttachScript(programs: Programs, pod: PodNetworkAttachment, link: PodLinkSpec): string {
  const { ip, nsenter } = programs;
  const { device, mtu } = link;
  const pid = /^\/proc\/(\d+)\/ns\/net$/.exec(pod.netnsPath)?.[1] ?? '';
  const second = secondFamily(pod, link);
  const hasSecond = second.inside.length > 0;
  const mac = podMac(pod.ip);
  const entered = `${nsenter} --net=${pod.netnsPath}`;
  const make = `link add ${device} mtu ${mtu} address ${HOST_MAC} type veth peer name eth0 mtu ${mtu} address ${mac} netns ${pid}`;
  const outside = hostSideIpv4(pod, link);
  const inside = [
    'link set dev lo up',
    'link set dev eth0 up',
    `route replace ${GATEWAY} dev eth0 scope link`,
    `neighbour replace ${GATEWAY} lladdr ${HOST_MAC} dev eth0 nud permanent`,
  ];
  // The address and the default route are added last: programs that wait for the network start when the route exists,
  // and a Pod that has its address is fully configured. A node that was killed before that point connects the Pod
  // again.
  const last = [`address replace ${pod.ip}/32 dev eth0`, `route replace default via ${GATEWAY} dev eth0`];
  const has = (address: string): string =>
    `${entered} ${ip} -o address show dev eth0 2>/dev/null | grep -qF ' ${address} '`;
  // A Pod that kept running may have added routes of its own, as VPN clients do. They are left in place.
  const unlessThere = (address: string, lines: readonly string[]): string =>
    lines.length === 0 ? '' : `${has(address)} || ${batch(`${entered} ${ip}`, lines)}`;
  return [
    'set -e\n',
    link.isStale ? `${ip} link del dev ${device} 2>/dev/null || true\n` : '',
    link.isThere ? `${has(`${pod.ip}/32`)} || { ${ip} link del dev ${device}; ${ip} ${make}; }\n` : '',
    batch(ip, link.isThere ? outside : [make, ...outside]),
    // Configure IPv6 on the link before its other end is up, so that the link never gets an automatic address.
    `echo ${hasSecond ? 0 : 1} 2>/dev/null > ${setting('ipv6', device, 'disable_ipv6')} || true\n`,
    // Lets connections to a node port on 127.0.0.1 be routed out of the host's network. The nftables rules block such
    // traffic from outside.
    `echo 1 2>/dev/null > ${setting('ipv4', device, 'route_localnet')} || echo ${NO_LOCALNET}\n`,
    // Container engines disable IPv6 in networks that they do not manage.
    hasSecond || link.losesIpv6
      ? `${entered} sh -c 'echo ${hasSecond ? 0 : 1} > ${setting('ipv6', 'eth0', 'disable_ipv6')}'\n`
      : '',
    ...(link.isThere
      ? [
          unlessThere(`${pod.ip}/32`, [...inside, ...last]),
          unlessThere(`${pod.ip6 ?? ''}/128`, second.inside),
          batch(ip, second.outside),
        ]
      : hasSecond
        ? [
            batch(`${entered} ${ip}`, [...inside, ...second.inside]),
            batch(ip, second.outside),
            batch(`${entered} ${ip}`, last),
          ]
        : [batch(`${entered} ${ip}`, [...inside, ...last])]),
  ].join('');
}

/** Connects a Pod. Returns true if node ports also answer on 127.0.0.1. */
export async function attachPodLink(
  programs: Programs,
  pod: PodNetworkAttachment,
  link: PodLinkSpec,
): Promise<boolean> {
  return !(await runSystemCommand('/bin/sh', ['-s'], buildPodNetworkAttachScript(programs, pod, link))).includes(
    NO_LOCALNET,
  );
}

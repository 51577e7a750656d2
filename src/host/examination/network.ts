/** Checks the requirements of the Pod network on this machine, and whether the machine reaches the other members. */
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import type { DiagnosedPeer, DiagnosticFinding } from '#src/cluster/findings.ts';
import { createNetworkPathFinder } from '#src/drivers/dataplane/paths.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { setPauseTolerantTimeout } from '#src/drivers/system/fair-wait.ts';
import { INSTALL_PING_COMMAND } from './link.ts';

export const DIAGNOSIS_CONNECT_TIMEOUT_MS = 1500;

/**
 * Checks the Pod network. `limited` is the data plane's reason why Pods have no network of their own; empty if they
 * have one.
 */
export function diagnosePodNetwork(limited: string, tunnel: string, has = findProgram): DiagnosticFinding {
  const check = 'pod-network';
  if (limited !== '')
    return {
      check,
      level: 'warning',
      measured: limited,
      effect: 'NetworkPolicies are not enforced, and servers do not see the address of their clients',
      remedy: "run the node as root, after 'apt install iproute2 nftables util-linux conntrack'",
    };
  if (tunnel === 'wireguard' && has('wg') === undefined)
    return {
      check,
      level: 'error',
      measured: "the program wg is missing, and network.tunnel is 'wireguard'",
      effect: 'Pods do not reach those of other machines',
      remedy: 'apt install wireguard-tools',
    };
  if (has('conntrack') === undefined)
    return {
      check,
      level: 'warning',
      measured: 'the program conntrack is missing',
      effect: 'a UDP client that keeps its socket does not reach the next Pod of a Service',
      remedy: 'apt install conntrack',
    };
  return { check, level: 'ok', measured: 'nftables and network namespaces can be used, conntrack is there' };
}

/** Checks that a member's ports are reachable, by connecting once to each without sending anything. */
export async function diagnosePeerReachability({ name, peer, api }: DiagnosedPeer): Promise<DiagnosticFinding> {
  const places = [
    { address: peer, use: 'links between nodes' },
    ...(api === undefined ? [] : [{ address: api, use: 'API' }]),
  ];
  const tried = await Promise.all(
    places.map(async (place) => ({ ...place, why: await troubleTowards(place.address) })),
  );
  const blocked = tried.filter(({ why }) => why !== undefined);
  const check = `ports of ${name}`;
  if (blocked.length === 0)
    return { check, level: 'ok', measured: `${tried.map(({ address }) => address).join(' and ')} can be reached` };
  return {
    check,
    level: 'error',
    measured: blocked.map(({ address, use, why }) => `${address} (${use}): ${why}`).join('; '),
    effect: `this node does not reach ${name}`,
    remedy: blocked.some(({ why }) => why === REFUSED)
      ? `on that machine: see whether the node runs ('systemctl status kontiki'), and start it`
      : `on that machine: ${firewallOpenCommands(blocked.map(({ address }) => address))}`,
  };
}

const REFUSED = 'nothing listens there';

/** The firewall commands that open these ports, to be run on the machine that has them. */
export function firewallOpenCommands(addresses: readonly string[]): string {
  const ports = addresses.map((address) => address.slice(address.lastIndexOf(':') + 1));
  const ufw = ports.map((port) => `ufw allow ${port}/tcp`).join(' && ');
  const firewalld = `firewall-cmd --permanent ${ports.map((port) => `--add-port=${port}/tcp`).join(' ')} && firewall-cmd --reload`;
  return `open port ${ports.join(' and ')} in the firewall: '${ufw}', or '${firewalld}'; in a cloud also in the security group`;
}

const SILENT = `no answer within ${(2 * DIAGNOSIS_CONNECT_TIMEOUT_MS) / 1000} s, as behind a firewall`;

/**
 * The reason why an address is unreachable, or undefined. It tries twice, because on a lossy link one attempt may get
 * no response.
 */
async function troubleTowards(address: string): Promise<string | undefined> {
  const why = await connectOnce(address);
  return why === SILENT ? await connectOnce(address) : why;
}

async function connectOnce(address: string): Promise<string | undefined> {
  const at = address.lastIndexOf(':');
  return await new Promise((resolve) => {
    const socket = connect({ host: address.slice(0, at), port: Number(address.slice(at + 1)) });
    const end = (why?: string): void => {
      stopWaiting();
      socket.destroy();
      resolve(why);
    };
    const stopWaiting = setPauseTolerantTimeout(DIAGNOSIS_CONNECT_TIMEOUT_MS, () => end(SILENT));
    socket.once('connect', () => end());
    socket.once('error', (error: NodeJS.ErrnoException) =>
      end(error.code === 'ECONNREFUSED' ? REFUSED : (error.code ?? error.message)),
    );
  });
}

/** Checks the path MTU to another machine; undefined for a member on this machine, or if it cannot be determined. */
export async function diagnosePathMtu({ name, peer }: DiagnosedPeer): Promise<DiagnosticFinding | undefined> {
  const ip = findProgram('ip');
  const path =
    ip === undefined ? undefined : await createNetworkPathFinder(ip).to(peer.slice(0, peer.lastIndexOf(':')));
  if (path === undefined) return undefined;
  const own = Number(readFileSync(`/sys/class/net/${path.device}/mtu`, 'utf8'));
  return evaluatePathMtu(name, { ...path, own, isMeasured: findProgram('ping') !== undefined });
}

/** Evaluates a path MTU. `own` is the MTU of the device, and `mtu` the largest size that gets through. */
export function evaluatePathMtu(
  name: string,
  { device, mtu, own, isMeasured }: { device: string; mtu: number; own: number; isMeasured: boolean },
): DiagnosticFinding {
  const check = `packets to ${name}`;
  if (mtu >= own)
    return isMeasured
      ? { check, level: 'ok', measured: `up to ${mtu} bytes` }
      : {
          check,
          level: 'unknown',
          measured: `not measured: the device says up to ${mtu} bytes, and the program ping is missing`,
          remedy: INSTALL_PING_COMMAND,
        };
  return {
    check,
    level: 'warning',
    measured: `up to ${mtu} bytes pass, and ${device} sends up to ${own}`,
    effect: 'connections may hang on large transfers; Pod traffic respects the limit',
    remedy: `ip link set dev ${device} mtu ${mtu}, and the same in the settings of the network`,
  };
}

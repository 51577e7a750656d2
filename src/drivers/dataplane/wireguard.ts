/**
 * Encrypted links between machines, using kernel WireGuard or the userspace `wireguard-go`. Each machine generates its
 * own private key, which never leaves the device; other machines read the public key from its Node objects. WireGuard
 * also binds Pod ranges to machines: packets with other source addresses are dropped.
 */
import { readFileSync } from 'node:fs';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { enableDeviceIpv6, wireguardDeviceName } from './devices.ts';

/** The default WireGuard port; the setting network.wireguardPort overrides it. */
export const WIREGUARD_PORT = 51_820;
/** The WireGuard overhead: the IPv6, UDP and WireGuard headers, plus the padding of the last block. */
export const WIREGUARD_OVERHEAD_BYTES = 80;

/** Another machine, at the far end of an encrypted link. */
export interface WireguardPeer {
  publicKey: string;
  via: string;
  port: number;
  ranges: string[];
}

export interface Wireguard {
  /** Creates this machine's end of the encrypted links. It never rejects; `trouble` says what is missing. */
  prepare: (network: NodeNetwork) => Promise<void>;
  apply: (network: NodeNetwork, peers: readonly WireguardPeer[], mtu: number) => Promise<void>;
  /** Returns true if the device was deleted, and the key with it. Absent if it cannot be deleted. */
  isLost?: () => boolean;
  publicKey: () => Promise<string | undefined>;
  /** The port on which the device currently listens, shared by the nodes of a machine. Undefined if unknown. */
  port?: () => Promise<number | undefined>;
  trouble: () => string | undefined;
}

const hasDevice = (name: string): boolean => readFileSync('/proc/self/net/dev', 'utf8').includes(`${name}:`);

export function createWireguard(ip: string): Wireguard {
  const wg = findProgram('wg');
  const inUserSpace = findProgram('wireguard-go');
  let device = '';
  let failure: string | undefined;

  async function makeDevice(): Promise<void> {
    if (hasDevice(device)) return;
    try {
      await runSystemCommand(ip, ['link', 'add', 'dev', device, 'type', 'wireguard']);
    } catch (error) {
      if (hasDevice(device)) return; // Another node on this host has created the device first.
      if (inUserSpace === undefined)
        throw new Error(
          `this kernel has no WireGuard, and the program wireguard-go is missing (Debian: wireguard-go)`,
          {
            cause: error,
          },
        );
      await runSystemCommand(inUserSpace, [device]).catch((reason: unknown) => {
        if (!hasDevice(device))
          throw new Error(`wireguard-go cannot start: ${errorMessageOf(reason)}`, { cause: reason });
      });
    }
  }

  const portOf = async (program: string): Promise<number> =>
    Number(await runSystemCommand(program, ['show', device, 'listen-port']));

  async function makeKey(program: string, port: number): Promise<void> {
    const key = (await runSystemCommand(program, ['show', device, 'private-key'])).trim();
    if (key !== '(none)') {
      if ((await portOf(program)) !== port)
        await runSystemCommand(program, ['set', device, 'listen-port', String(port)]);
      return;
    }
    // The key is piped by a shell and bypasses this process, because wg opens the named file, which cannot be a socket.
    const set = `"$1" genkey | "$1" set "$2" listen-port ${port} private-key /dev/stdin`;
    await runSystemCommand('/bin/sh', ['-c', set, 'sh', program, device]);
  }

  async function prepare({ clusterId, wireguardPort = WIREGUARD_PORT }: NodeNetwork): Promise<void> {
    device = wireguardDeviceName(clusterId);
    try {
      if (wg === undefined) throw new Error('the program wg is missing (Debian: wireguard-tools)');
      await makeDevice();
      await makeKey(wg, wireguardPort);
      failure = undefined;
    } catch (error) {
      failure = `Pods of other machines cannot be reached (setting network.tunnel is wireguard): ${errorMessageOf(error)}`;
    }
  }

  return {
    prepare,
    async apply(network, peers, mtu) {
      if (failure !== undefined || !hasDevice(device)) await prepare(network);
      if (failure !== undefined || wg === undefined) throw new Error(failure);
      const { nodeIp, ipv6 } = network;
      if (ipv6) enableDeviceIpv6(device);
      const lines = [
        `link set dev ${device} mtu ${mtu} up`,
        `address replace ${nodeIp}/32 dev ${device}`,
        ...(ipv6 ? [`address replace ${ipv6.nodeIp}/128 dev ${device} nodad`] : []),
      ];
      await runSystemCommand(ip, ['-batch', '-'], `${lines.join('\n')}\n`);
      const known = (await runSystemCommand(wg, ['show', device, 'peers'])).split('\n').filter((key) => key !== '');
      const gone = known.filter((key) => !peers.some(({ publicKey }) => publicKey === key));
      const args = [
        ...gone.flatMap((key) => ['peer', key, 'remove']),
        ...peers.flatMap(({ publicKey, via, port, ranges }) => {
          return ['peer', publicKey, 'endpoint', `${via}:${port}`, 'allowed-ips', ranges.join()];
        }),
      ];
      if (args.length > 0) await runSystemCommand(wg, ['set', device, ...args]);
    },
    isLost: () => failure === undefined && device !== '' && !hasDevice(device),
    async publicKey() {
      if (failure !== undefined || wg === undefined || device === '') return undefined;
      const key = (await runSystemCommand(wg, ['show', device, 'public-key']).catch(() => '')).trim(); // A missing device is recreated when the routes are next applied.
      return key === '' || key === '(none)' ? undefined : key;
    },
    async port() {
      if (failure !== undefined || wg === undefined || device === '') return undefined;
      return (await portOf(wg).catch(() => 0)) || undefined; // A missing device is recreated when the routes are next applied.
    },
    trouble: () => failure,
  };
}

/**
 * Collects the information about the machine and the process that a node is given: system, addresses, routes and
 * memory.
 */
import { lookup } from 'node:dns/promises';
import { readdirSync, readFileSync } from 'node:fs';
import { arch, type NetworkInterfaceInfo, networkInterfaces, release } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { eventLoopLagSeconds } from '#src/drivers/clock.ts';
import { WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import type { NodeProcessStats } from '#src/health/metrics.ts';
import type { HostInfo } from '#src/node/node.ts';
import { nodeContainerName } from '#src/drivers/system/node-container.ts';

/** An engine answers for its own names at once. Without a network, other resolvers take many seconds to fail. */
const COMPUTER_LOOKUP_MS = 1000;

/** Converts an address of /proc/net/route, which is hexadecimal with its last byte first. */
const routeAddressOf = (hex: string): string =>
  (hex.match(/../g) ?? [])
    .toReversed()
    .map((byte) => parseInt(byte, 16))
    .join('.');

/**
 * Returns the address at which the nodes' container reaches the user's computer; undefined outside of that container. An
 * engine in a virtual machine has a name for the computer. Otherwise the computer is the container's gateway.
 */
export async function findComputerIpFromContainer(): Promise<string | undefined> {
  if (nodeContainerName() === undefined) return undefined;
  const named = await Promise.race([
    lookup('host.docker.internal', { family: 4 }).catch(() => undefined), // This engine has no such name.
    sleep(COMPUTER_LOOKUP_MS, undefined, { ref: false }),
  ]);
  const [, gateway] = /^\S+\t00000000\t([\dA-F]{8})\t/m.exec(firstLine('/proc/net/route')) ?? [];
  return named?.address ?? (gateway && routeAddressOf(gateway));
}

/** The ranges that the host already routes, so that the cluster can choose others. */
export function hostRoutes(): string[] {
  try {
    const lines = readFileSync('/proc/net/route', 'utf8').trim().split('\n').slice(1);
    return lines.flatMap((line) => {
      const [, destination = '', , , , , , mask = ''] = line.split('\t');
      const bits = [...parseInt(mask, 16).toString(2)].filter((bit) => bit === '1').length;
      return bits === 0 ? [] : [`${routeAddressOf(destination)}/${bits}`];
    });
  } catch {
    return []; // This system is not Linux, so its routes cannot be read.
  }
}

/** The cached open file limit; 0 if there is no limit or the system is not Linux. */
let openFilesMax: number | undefined;

export function readProcessStats(): NodeProcessStats {
  const { rss, heapUsed, heapTotal } = process.memoryUsage();
  const { user, system } = process.cpuUsage();
  let openFiles: number | undefined;
  try {
    openFiles = readdirSync('/proc/self/fd').length;
  } catch {
    openFiles = undefined; // This system is not Linux.
  }
  const virtualKb = /^VmSize:\s+(\d+) kB$/m.exec(firstLine('/proc/self/status'))?.[1];
  // The limit is read once, because Node raises it at startup and it does not change afterwards.
  openFilesMax ??= Number(/^Max open files\s+(\d+)/m.exec(firstLine('/proc/self/limits'))?.[1] ?? 0);
  return {
    cpuSeconds: (user + system) / 1e6,
    residentBytes: rss,
    ...(virtualKb === undefined ? {} : { virtualBytes: Number(virtualKb) * 1024 }),
    ...(openFiles === undefined ? {} : { openFiles }),
    ...(openFilesMax > 0 && { openFilesMax }),
    startTimeSeconds: performance.timeOrigin / 1000,
    heapUsedBytes: heapUsed,
    heapTotalBytes: heapTotal,
    loopLagSeconds: eventLoopLagSeconds(),
  };
}

function firstLine(path: string): string {
  try {
    return readFileSync(path, 'utf8').trim();
  } catch {
    return ''; // This system has no such file.
  }
}

export function readSystemInfo(): {
  os: string;
  architecture: string;
  kernel: string;
  image: string;
  machineId: string;
  bootId: string;
} {
  const image = /^PRETTY_NAME="(.*)"$/m.exec(firstLine('/etc/os-release'))?.[1] ?? process.platform;
  return {
    os: process.platform,
    architecture: arch() === 'x64' ? 'amd64' : arch(),
    kernel: release(),
    image,
    machineId: firstLine('/etc/machine-id'),
    bootId: firstLine('/proc/sys/kernel/random/boot_id'),
  };
}

/** The IPv4 address of this node. Services route to addresses, so a host name is resolved here. @throws CONFIG_INVALID. */
export async function resolveNodeHostIp({ api, peer }: NodeConfig): Promise<string> {
  const isEverywhere = api.host === WILDCARD_LISTEN_ADDRESS;
  const host = isEverywhere ? peer.advertise.slice(0, peer.advertise.lastIndexOf(':')) : api.host;
  try {
    return (await lookup(host, { family: 4 })).address;
  } catch (error) {
    const setting = isEverywhere ? 'peer.advertise' : 'api.host';
    const message = `setting '${setting}' names "${host}", which has no IPv4 address here (${errorMessageOf(error)})`;
    throw new KontikiError('CONFIG_INVALID', `${message}; correct it, or give the address itself`, 'never', error);
  }
}

/**
 * This machine's addresses for Pods in the container engine's own network: its address on the engine's first bridge,
 * and its external address.
 */
export function hostIpsForEngineNetwork(): Pick<HostInfo, 'engineIp' | 'outsideIp'> {
  const { docker0 = [], ...others } = networkInterfaces();
  const first = (all: readonly NetworkInterfaceInfo[]): string | undefined =>
    all.find(({ family, internal }) => family === 'IPv4' && !internal)?.address;
  const engineIp = first(docker0);
  const outsideIp = first(Object.values(others).flatMap((all) => all ?? []));
  return { ...(engineIp === undefined ? {} : { engineIp }), ...(outsideIp === undefined ? {} : { outsideIp }) };
}

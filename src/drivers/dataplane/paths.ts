/**
 * Finds the network path from this machine to others: direct if both share a subnet, or through a gateway, which has no
 * routes for Pods. It also finds the path MTU from the device, the route and, where `ping` is installed, probes that
 * may not be fragmented.
 */
import { isIP } from 'node:net';
import { isKontikiError } from '#src/base/errors.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';

/** A path is measured again after this time, since uplinks, gateways and their MTUs change. */
const FRESH_MS = 300_000;
/** How long the uplink MTU is cached, so that Pods that start together share one lookup. */
const UPLINK_FRESH_MS = 30_000;
/** The smallest MTU that is probed. Every current link supports it. */
const MTU_MIN = 1280;
const DEFAULT_MTU = 1500;
/** The combined size of the IPv4 and ICMP headers. */
const PING_HEADERS = 28;

export interface NetworkPath {
  device: string;
  /** True if packets for Pods can be sent directly to the other machine, without a gateway. */
  isDirect: boolean;
  mtu: number;
}

export interface NetworkPathFinder {
  /** The path to an address; undefined if the address belongs to this machine or has no route. */
  to: (ip: string) => Promise<NetworkPath | undefined>;
  /** The paths to all given addresses that have one, found with a single `ip` process. */
  toAll: (ips: readonly string[]) => Promise<Map<string, NetworkPath>>;
  /** Clears the cached paths, which may be out of date. */
  forget: () => void;
  /** The MTU of the machine's uplink, which Pod links should use too. */
  uplinkMtu: () => Promise<number>;
}

interface RouteAnswer {
  dst?: string;
  type?: string;
  gateway?: string;
  dev?: string;
  metrics?: { mtu?: number }[];
}

export function createNetworkPathFinder(ip: string, nowMs: () => number = () => performance.now()): NetworkPathFinder {
  const known = new Map<string, { path: NetworkPath; atMs: number }>();
  const deviceMtus = new Map<string, { mtu: number; atMs: number }>();
  let uplink: { mtu: Promise<number>; atMs: number } | undefined;
  const ping = findProgram('ping');

  async function mtuOf(device: string): Promise<number> {
    const [link] = JSON.parse(await runSystemCommand(ip, ['-j', 'link', 'show', 'dev', device])) as { mtu?: number }[];
    return link?.mtu ?? DEFAULT_MTU;
  }

  async function askUplink(): Promise<number> {
    const [route] = JSON.parse(await runSystemCommand(ip, ['-j', 'route', 'show', 'default'])) as { dev?: string }[];
    return route?.dev === undefined ? DEFAULT_MTU : await mtuOf(route.dev);
  }

  async function keptMtuOf(device: string): Promise<number> {
    let last = deviceMtus.get(device);
    if (last === undefined || nowMs() - last.atMs >= UPLINK_FRESH_MS)
      last = { mtu: await mtuOf(device), atMs: nowMs() };
    deviceMtus.set(device, last);
    return last.mtu;
  }

  async function routesTo(addresses: readonly string[]): Promise<RouteAnswer[]> {
    try {
      const answers = await runSystemCommand(
        ip,
        ['-j', '-batch', '-'],
        addresses.map((to) => `route get ${to}\n`).join(''),
      );
      return answers.split('\n').flatMap((line) => JSON.parse(line || '[]') as RouteAnswer[]);
    } catch (error) {
      if (!isKontikiError(error, 'DATAPLANE_COMMAND')) throw error;
    }
    // "Network is unreachable" for one address fails the batch.
    if (addresses.length === 1) return [];
    const half = addresses.length >> 1;
    return [...(await routesTo(addresses.slice(0, half))), ...(await routesTo(addresses.slice(half)))];
  }

  async function toAll(addresses: readonly string[]): Promise<Map<string, NetworkPath>> {
    const atMs = nowMs();
    for (const [address, last] of known) if (atMs - last.atMs >= FRESH_MS) known.delete(address);
    // A missing route is not cached, since one may appear at any moment. The addresses are validated because they come
    // from Node objects and become lines of an `ip` batch.
    const open = addresses.filter((address) => !known.has(address) && isIP(address) !== 0);
    for (const { dst, dev, type, gateway, metrics } of open.length === 0 ? [] : await routesTo(open)) {
      if (!dst || !dev || type === 'local') continue;
      const upperBound = Math.min(await keptMtuOf(dev), metrics?.[0]?.mtu ?? Infinity);
      const mtu = ping === undefined ? upperBound : await probePathMtu(upperBound, (size) => passes(ping, dst, size));
      known.set(dst, { path: { device: dev, isDirect: gateway === undefined, mtu }, atMs: nowMs() });
    }
    const found = new Map<string, NetworkPath>();
    for (const address of addresses) if (known.has(address)) found.set(address, known.get(address)!.path);
    return found;
  }

  return {
    to: async (address) => (await toAll([address])).get(address),
    toAll,
    forget() {
      known.clear();
      deviceMtus.clear();
    },
    uplinkMtu() {
      if (uplink && nowMs() - uplink.atMs < UPLINK_FRESH_MS) return uplink.mtu;
      const mtu = askUplink();
      uplink = { mtu, atMs: nowMs() };
      mtu.catch(() => (uplink = undefined)); // The caller gets the error.
      return mtu;
    },
  };
}

/**
 * Returns true if a packet of this size gets through. One reply to several pings is enough, so that a packet lost on a
 * bad link is not mistaken for a packet that was too large.
 */
async function passes(ping: string, to: string, size: number): Promise<boolean> {
  const interval = process.getuid?.() === 0 ? '0.01' : '0.2'; // The shortest interval that every version of ping allows.
  const several = ['-c', '3', '-i', interval, '-W', '1'];
  const args = ['-n', '-q', ...several, '-M', 'do', '-s', String(size - PING_HEADERS), to];
  return await runSystemCommand(ping, args).then(
    () => true,
    () => false, // The packet was too large, lost, or not answered; a probe with the smallest size distinguishes these cases.
  );
}

/**
 * Finds the largest packet size up to `upperBound` that gets through. Returns `upperBound` if even the smallest probe
 * gets no reply, since that is inconclusive.
 */
export async function probePathMtu(upperBound: number, passesAt: (size: number) => Promise<boolean>): Promise<number> {
  if (upperBound <= MTU_MIN || (await passesAt(upperBound)) || !(await passesAt(MTU_MIN))) return upperBound;
  let good = MTU_MIN;
  let bad = upperBound;
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    if (await passesAt(middle)) good = middle;
    else bad = middle;
  }
  return good;
}

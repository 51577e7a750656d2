/**
 * Finds the path from this machine to others: direct, when both share a subnet, or over a gateway, which knows nothing of Pods.
 * It also finds the largest packet for the path, from the device, the route and (where `ping` is installed) a packet that may
 * not be fragmented.
 */
import { isIP } from 'node:net';
import { isFault } from '#src/base/fault.ts';
import { findProgram, run } from '../system/commands.ts';

/** A path is measured again after this time, since uplinks and gateways change, and so does their MTU. */
const FRESH_MS = 300_000;
/** Pods that start together ask once. */
const UPLINK_FRESH_MS = 30_000;
/** Nearly the size that IPv4 guarantees; every link of today carries it. */
const MTU_MIN = 1280;
const DEFAULT_MTU = 1500;
/** Headers of IPv4 and ICMP. */
const PING_HEADERS = 28;

export interface Path {
  device: string;
  /** A packet for a Pod can be given to the other machine itself. */
  isDirect: boolean;
  mtu: number;
}

export interface Paths {
  /** The path to an address; undefined for one of this machine, or one without a route. */
  to: (ip: string) => Promise<Path | undefined>;
  /** The paths to those of the addresses that have one. It starts `ip` once for all. */
  toAll: (ips: readonly string[]) => Promise<Map<string, Path>>;
  /** Forget what was found out: it may be wrong now. */
  forget: () => void;
  /** The MTU of the link to the rest of the world, which a Pod's own link should have, too. */
  uplinkMtu: () => Promise<number>;
}

interface RouteAnswer {
  dst?: string;
  type?: string;
  gateway?: string;
  dev?: string;
  metrics?: { mtu?: number }[];
}

export function createPaths(ip: string, nowMs: () => number = () => performance.now()): Paths {
  const known = new Map<string, { path: Path; atMs: number }>();
  const deviceMtus = new Map<string, { mtu: number; atMs: number }>();
  let uplink: { mtu: Promise<number>; atMs: number } | undefined;
  const ping = findProgram('ping');

  async function mtuOf(device: string): Promise<number> {
    const [link] = JSON.parse(await run(ip, ['-j', 'link', 'show', 'dev', device])) as { mtu?: number }[];
    return link?.mtu ?? DEFAULT_MTU;
  }

  async function askUplink(): Promise<number> {
    const [route] = JSON.parse(await run(ip, ['-j', 'route', 'show', 'default'])) as { dev?: string }[];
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
      const answers = await run(ip, ['-j', '-batch', '-'], addresses.map((to) => `route get ${to}\n`).join(''));
      return answers.split('\n').flatMap((line) => JSON.parse(line || '[]') as RouteAnswer[]);
    } catch (error) {
      if (!isFault(error, 'DATAPLANE_COMMAND')) throw error;
    }
    // "Network is unreachable" for one address fails the batch.
    if (addresses.length === 1) return [];
    const half = addresses.length >> 1;
    return [...(await routesTo(addresses.slice(0, half))), ...(await routesTo(addresses.slice(half)))];
  }

  async function toAll(addresses: readonly string[]): Promise<Map<string, Path>> {
    const atMs = nowMs();
    for (const [address, last] of known) if (atMs - last.atMs >= FRESH_MS) known.delete(address);
    // A machine without a route to it may have one in a moment. Addresses come from Node objects, and become lines of a
    // batch.
    const open = addresses.filter((address) => !known.has(address) && isIP(address) !== 0);
    for (const { dst, dev, type, gateway, metrics } of open.length === 0 ? [] : await routesTo(open)) {
      if (!dst || !dev || type === 'local') continue;
      const upperBound = Math.min(await keptMtuOf(dev), metrics?.[0]?.mtu ?? Infinity);
      const mtu = ping === undefined ? upperBound : await largest(upperBound, (size) => passes(ping, dst, size));
      known.set(dst, { path: { device: dev, isDirect: gateway === undefined, mtu }, atMs: nowMs() });
    }
    const found = new Map<string, Path>();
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

/** One of several packets is enough: on a bad link a lost one must not look like one that was too large. */
async function passes(ping: string, to: string, size: number): Promise<boolean> {
  const interval = process.getuid?.() === 0 ? '0.01' : '0.2'; // The shortest that every version allows.
  const several = ['-c', '3', '-i', interval, '-W', '1'];
  const args = ['-n', '-q', ...several, '-M', 'do', '-s', String(size - PING_HEADERS), to];
  return await run(ping, args).then(
    () => true,
    () => false, // Too large, lost, or not answered: the smallest size tells which.
  );
}

/** The largest size up to `upperBound` that passes; `upperBound` where not even the smallest one is answered, which says nothing. */
export async function largest(upperBound: number, passesAt: (size: number) => Promise<boolean>): Promise<number> {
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

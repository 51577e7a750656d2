/**
 * Finds the path from this machine to others: direct, when both share a subnet, or over a gateway, which knows nothing of Pods.
 * It also finds the largest packet for the path, from the device, the route and (where `ping` is installed) a packet that may
 * not be fragmented.
 */
import { isFault } from '#src/base/fault.ts';
import { findProgram, run } from '../system/commands.ts';

/** A path is looked at again after this time: uplinks and gateways change, and so does what they carry. */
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
  /** Forget what was found out: it may be wrong now. */
  forget: () => void;
  /** The MTU of the link to the rest of the world, which a Pod's own link should have, too. */
  uplinkMtu: () => Promise<number>;
}

interface RouteAnswer {
  type?: string;
  gateway?: string;
  dev?: string;
  metrics?: { mtu?: number }[];
}

export function createPaths(ip: string, nowMs: () => number = () => performance.now()): Paths {
  const known = new Map<string, { path: Path | undefined; atMs: number }>();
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

  async function ask(to: string): Promise<Path | undefined> {
    let answer: RouteAnswer | undefined;
    try {
      [answer] = JSON.parse(await run(ip, ['-j', 'route', 'get', to])) as RouteAnswer[];
    } catch (error) {
      if (isFault(error, 'DATAPLANE_COMMAND')) return undefined; // Network is unreachable.
      throw error;
    }
    if (!answer?.dev || answer.type === 'local') return undefined;
    const upperBound = Math.min(await mtuOf(answer.dev), answer.metrics?.[0]?.mtu ?? Infinity);
    const mtu = ping === undefined ? upperBound : await largest(upperBound, (size) => passes(ping, to, size));
    return { device: answer.dev, isDirect: answer.gateway === undefined, mtu };
  }

  return {
    async to(address) {
      const last = known.get(address);
      if (last && nowMs() - last.atMs < FRESH_MS) return last.path;
      const path = await ask(address);
      // A machine without a way to it now may have one in a moment.
      if (path) known.set(address, { path, atMs: nowMs() });
      else known.delete(address);
      return path;
    },
    forget: () => known.clear(),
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
  let [good, bad] = [MTU_MIN, upperBound];
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    if (await passesAt(middle)) good = middle;
    else bad = middle;
  }
  return good;
}

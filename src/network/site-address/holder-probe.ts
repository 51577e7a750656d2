/**
 * Connects to the sites' address while another server holds it. The holder cannot find out by itself that a router or a firewall
 * closes the address, since its own connections never leave the machine.
 */
import type { Node } from '#src/api/objects/node.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { SiteAddressAnnouncer } from '#src/base/ports/dataplane.ts';
import { hostAddressOfNode, nodeApiAddressOf } from '../node-facts.ts';
import { SITE_PORTS, type SiteAddressServer } from './claims.ts';

const PROBE_MS = 2000;
const CONNECT_MS = 2000;
/** How long connections must fail on a local network, where the holder repeats its ARP announcement within that time. */
export const FAILING_MS_ON_LINK = 5000;
/** A provider may route the address some time after its API has answered. */
export const FAILING_MS_WITH_COMMAND = 30_000;

export interface HolderProbeOptions {
  ip: string;
  clock: Clock;
  failingMs: number;
  connect: SiteAddressAnnouncer['connect'];
  /** Undefined if no other server holds the address. */
  holder: () => SiteAddressServer | undefined;
  /** Called for each probe that has a result. */
  found: (holder: string, closedPorts: number[]) => void;
}

export function createHolderProbe({ ip, clock, failingMs, connect, holder, found }: HolderProbeOptions): PeriodicLoop {
  let failing: { key: string; sinceMs: number } | undefined;

  /** Returns the closed ports, or undefined if the probe says nothing. */
  async function probe(node: Node): Promise<number[] | undefined> {
    const results = await Promise.all(SITE_PORTS.map((port) => connect({ ip, port }, CONNECT_MS)));
    if (results.includes('local')) return undefined;
    const closed = SITE_PORTS.filter((_, at) => results[at] === 'failed');
    if (closed.length === 0) return closed;
    // The control: if the holder's API port fails too, one of the two machines is off or cut off. That says nothing about the
    // address, and a result would count against the server long after its return.
    const host = hostAddressOfNode(node);
    const port = nodeApiAddressOf(node)?.port;
    if (host === undefined || port === undefined) return undefined;
    return (await connect({ ip: host, port }, CONNECT_MS)) === 'connected' ? closed : undefined;
  }

  async function run(): Promise<void> {
    const asked = holder();
    const closed = asked && (await probe(asked.node));
    if (asked === undefined || closed === undefined || holder()?.epoch !== asked.epoch) {
      failing = undefined;
      return;
    }
    const key = `${asked.epoch} ${closed.join()}`;
    if (failing?.key !== key) failing = { key, sinceMs: clock.monotonicMs() };
    if (closed.length === 0 || clock.monotonicMs() - failing.sinceMs >= failingMs) found(asked.name, closed);
  }

  return createLoop({ clock, pauseMs: PROBE_MS, run });
}

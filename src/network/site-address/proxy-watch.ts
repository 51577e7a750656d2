/** Asks this node's Ingress proxy twice a second which ports it has open on the virtual IP of the sites. */
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { SiteAddressPorts } from '#src/base/ports/dataplane.ts';
import { boundedListCheck, isPortNumber } from '#src/base/shape.ts';
import { SLOW_HOLDER_MS_MAX } from '../announcements.ts';
import { parseLackingPorts, SITE_PORTS, type SiteAddressClaim } from './claims.ts';

const POLL_MS = 500;
const REPLY_MS = 1000;
/**
 * A proxy that has died is known at once. One that is late may only wait for a processor, and so may this process. Replies are
 * counted rather than timed, since after a stall the timers fire before anything that has arrived is read.
 */
const LATE_REPLIES_MAX = SLOW_HOLDER_MS_MAX / REPLY_MS;
const isPortList = boundedListCheck(isPortNumber, 65_535);

export type ProxyPortsAtSiteAddress = SiteAddressPorts & Pick<SiteAddressClaim, 'lacking'>;

export interface ProxyWatch extends PeriodicLoop {
  /** Undefined while the proxy is dead, hangs, or lacks one of `SITE_PORTS`. */
  ports(): ProxyPortsAtSiteAddress | undefined;
}

export function createProxyWatch(options: {
  clock: Clock;
  ask: (timeoutMs: number) => Promise<unknown>;
  changed: () => void;
}): ProxyWatch {
  let ports: ProxyPortsAtSiteAddress | undefined;
  let lateReplies = 0;
  async function run(): Promise<number | undefined> {
    const before = JSON.stringify(ports);
    try {
      ports = parsePorts(await options.ask(REPLY_MS));
      lateReplies = 0;
    } catch {
      // The only failure is a timeout.
      lateReplies += 1;
      if (lateReplies < LATE_REPLIES_MAX) return 0;
      ports = undefined;
    }
    if (JSON.stringify(ports) !== before) options.changed();
    return undefined;
  }
  return { ...createLoop({ clock: options.clock, pauseMs: POLL_MS, run }), ports: () => ports };
}

/** The ports go into firewall rules, and the proxy may have been taken over. */
function parsePorts(reply: unknown): ProxyPortsAtSiteAddress | undefined {
  const { tcp, udp, lacking } = (reply ?? {}) as ProxyPortsAtSiteAddress;
  return isPortList(tcp) && isPortList(udp) && SITE_PORTS.every((port) => tcp.includes(port))
    ? { tcp, udp, ...parseLackingPorts(lacking) }
    : undefined;
}

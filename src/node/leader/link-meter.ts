/**
 * Measures the packet loss from this server to other machines, as evidence for their verdicts (link-verdict.ts).
 *
 * A late ping cannot tell a lost packet from a process that waits for a processor. A connection attempt can, because the
 * other kernel answers it. So late pings only start the probes, and healthy links cost nothing.
 */
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import { isLoopbackAddress } from '#src/cluster/reach.ts';
import {
  LINK_HISTORY_MS,
  type LinkGap,
  type LinkReport,
  LOSS_WINDOW_MS,
  OUTAGE_MS,
} from '#src/cluster/link-verdict.ts';
import { knockAt, type MachinePeer } from './machine-probes.ts';

const PROBE_EVERY_MS = 200;
/** The kernel repeats a lost attempt after a second, which would hide the loss. */
const CONNECT_MS = 800;
/** Pings come each second. */
const SILENT_MS = 1500;
/** How long the probes go on after a late ping, and after a gap. A longer silence is a matter for machine-probes.ts. */
const AFTER_LATE_MS = 10_000;
const AFTER_GAP_MS = 60_000;
const PROBED_LINKS_MAX = 6;
/** At 20 % loss in each direction, so many probes are all answered once in a thousand times. */
const BURST_PROBES = 16;

interface Link {
  address: string;
  latePings: number;
  probedUntilMs: number;
  /** The probes of the gap that has not ended. */
  failures: number;
  /** Whether that gap is an outage. It stays set after the probes have ended, until the peer is heard again. */
  isBroken: boolean;
  gaps: { endMs: number; lastedMs: number }[];
  /** Puts the outcomes in the order of the probes, since a failure is known later than a success. */
  noted: Promise<void>;
}

export class LinkMeter {
  readonly #ports: { clock: Clock; prober: Prober };
  readonly #links = new Map<string, Link>();
  readonly #loop: PeriodicLoop;

  constructor(ports: { clock: Clock; prober: Prober }) {
    this.#ports = ports;
    this.#loop = createLoop({ clock: ports.clock, run: () => this.#probe(), pauseMs: PROBE_EVERY_MS });
  }

  /** Call this about once a second, with the servers first. */
  observe(peers: readonly MachinePeer[]): void {
    const nowMs = this.#ports.clock.monotonicMs();
    const known = new Map(this.#links);
    this.#links.clear();
    for (const { name, address, latePings = 0, heardAgoMs = 0, isHeard } of peers) {
      if (address === undefined || isLoopbackAddress(address)) continue;
      const before = known.get(name);
      const link: Link =
        before?.address === address
          ? before
          : {
              address,
              latePings,
              probedUntilMs: -Infinity,
              failures: 0,
              isBroken: false,
              gaps: [],
              noted: Promise.resolve(),
            };
      this.#links.set(name, link);
      const isSuspect = latePings > link.latePings || (heardAgoMs > SILENT_MS && heardAgoMs < AFTER_GAP_MS);
      link.latePings = latePings;
      link.gaps = link.gaps.filter(
        ({ endMs, lastedMs }) => nowMs - endMs <= (lastedMs < OUTAGE_MS ? LOSS_WINDOW_MS : LINK_HISTORY_MS),
      );
      if (nowMs > link.probedUntilMs + CONNECT_MS) link.failures = 0;
      if (isHeard) link.isBroken = false;
      if (!isSuspect) continue;
      link.probedUntilMs = Math.max(link.probedUntilMs, nowMs + AFTER_LATE_MS);
      this.#loop.start(1);
    }
  }

  report(): LinkReport {
    const nowMs = this.#ports.clock.monotonicMs();
    const gapsOf = ({ gaps }: Link): LinkGap[] =>
      gaps.map(({ endMs, lastedMs }) => ({ agoMs: nowMs - endMs, lastedMs }));
    return [...this.#links].flatMap(([to, link]) => {
      if (link.isBroken) return { to, gaps: gapsOf(link), isBroken: true as const };
      return link.gaps.length === 0 ? [] : { to, gaps: gapsOf(link) };
    });
  }

  /**
   * Whether packets to several machines are being lost, which points to this machine's own link. In its first seconds a fault
   * has left no gaps yet, so the links are also probed now. If any link is good, that takes only a round trip.
   */
  async isOwnLinkFailing(): Promise<boolean> {
    const links = [...this.#links.values()];
    if (links.length < 2) return false;
    const sinceMs = this.#ports.clock.monotonicMs() - LOSS_WINDOW_MS;
    const failing = links.filter(({ failures, gaps }) => failures > 0 || gaps.some(({ endMs }) => endMs > sinceMs));
    if (failing.length >= 2) return true;
    const bursts = links.slice(0, PROBED_LINKS_MAX).map(async ({ address }) => {
      const probes = Array.from({ length: BURST_PROBES }, () => knockAt(this.#ports.prober, address, CONNECT_MS));
      if ((await Promise.all(probes)).includes('unanswered')) throw new Error(`packets to ${address} are lost`);
    });
    return await Promise.any(bursts).then(
      () => false,
      () => true,
    );
  }

  stop(): void {
    this.#loop.stop();
  }

  #probe(): number {
    const { clock, prober } = this.#ports;
    const nowMs = clock.monotonicMs();
    const due = [...this.#links.values()].filter(({ probedUntilMs }) => nowMs <= probedUntilMs);
    if (due.length === 0) this.#loop.stop();
    for (const link of due.slice(0, PROBED_LINKS_MAX)) {
      const outcome = knockAt(prober, link.address, CONNECT_MS);
      link.noted = link.noted.then(async () => noteProbe(link, await outcome, nowMs));
    }
    return PROBE_EVERY_MS;
  }
}

function noteProbe(link: Link, outcome: Awaited<ReturnType<typeof knockAt>>, sentMs: number): void {
  if (outcome === 'unanswered') {
    link.failures += 1;
    link.isBroken ||= link.failures * PROBE_EVERY_MS >= OUTAGE_MS;
    return;
  }
  // A machine whose node does not listen yet was away for a boot, which is no fault of its link.
  if (outcome === 'accepted' && link.failures > 0) {
    link.gaps.push({ endMs: sentMs, lastedMs: link.failures * PROBE_EVERY_MS });
    link.probedUntilMs = sentMs + AFTER_GAP_MS;
  }
  link.failures = 0;
  link.isBroken = false;
}

/** The results of diagnostic checks of a node, for `kontiki doctor` and for the checks before a first start. Pure. */
import { clockSkewAlarm } from './clocks.ts';
import { nodeNameOfMember } from './member-names.ts';
import { isLoopbackAddress } from './reach.ts';
import { formatMemberList } from './voters.ts';

export interface DiagnosticFinding {
  /** The stable name of the check, such as `disk-sync` or `clock`. */
  check: string;
  /**
   * The severity. `error`: the node cannot work like this. `warning`: it works, with the stated effect. `unknown`: the
   * check could not be measured.
   */
  level: 'ok' | 'warning' | 'error' | 'unknown';
  /** The measured value, with its unit. */
  measured: string;
  /** The consequence for the cluster. */
  effect?: string;
  /** The command or setting that fixes the problem. */
  remedy?: string;
}

/** Another cluster member, with the addresses at which the examined node must reach it. */
export interface DiagnosedPeer {
  name: string;
  /** The member's peer address, as HOST:PORT. */
  peer: string;
  /** The member's API address, as HOST:PORT. */
  api?: string;
  /** The examined node's measurements of its link to this member. */
  link?: LinkPingStats;
}

/**
 * The statistics that a node collects for a link by sending one ping per second (PeerState in
 * src/base/ports/transport.ts).
 */
export interface LinkPingStats {
  rttMs?: number;
  answers?: number;
  late?: number;
}

/** The minimum number of ping responses needed to judge a link. */
const ANSWERS_MIN = 20;
/**
 * The share of late responses above which a link counts as poor. On a link that loses 1% of packets in each direction,
 * one response in fifty is late.
 */
const LATE_PART = 1 / 20;

/**
 * Whether so many ping responses are late that the link must be losing packets or one of the machines is overloaded.
 * Returns undefined if there are too few responses.
 */
export function isLossyPeerLink({ answers = 0, late = 0 }: LinkPingStats): boolean | undefined {
  return answers < ANSWERS_MIN ? undefined : late > answers * LATE_PART;
}

/**
 * Returns a sentence for each node with poor links. The node with the most poor links comes first, since the cause is
 * probably there. Late responses from a leader that reports being busy are not blamed on its links.
 */
export function describeLossyPeerLinks(
  nodes: readonly {
    name: string;
    problems?: readonly { part: string }[] | undefined;
    peers?: readonly (LinkPingStats & { name: string; address: string; connected: boolean })[];
  }[],
): string[] {
  const busy = nodes.filter(({ problems }) => problems?.some(({ part }) => part === 'busy-leader'));
  const pairs = nodes.flatMap(({ name, peers = [] }) =>
    peers
      .filter((peer) => peer.connected && !isLoopbackAddress(peer.address) && isLossyPeerLink(peer) === true)
      .filter((peer) => !busy.some((one) => one.name === nodeNameOfMember(peer.name)))
      .map((peer) => [name, nodeNameOfMember(peer.name)] as const),
  );
  const lines: string[] = [];
  let left = pairs;
  while (left.length > 0) {
    const names = [...new Set(left.flat())].toSorted();
    const others = (name: string): string[] =>
      [...new Set(left.filter((pair) => pair.includes(name)).map(([a, b]) => (a === name ? b : a)))].toSorted();
    const [worst = ''] = names.toSorted((a, b) => others(b).length - others(a).length);
    lines.push(
      `${worst} has a poor link to ${formatMemberList(others(worst))}: answers come late, as when packets are lost or a machine is too busy; 'kontiki doctor' says what helps`,
    );
    left = left.filter((pair) => !pair.includes(worst));
  }
  return lines;
}

/**
 * Builds the diagnostic result for a node's clock. `aheadMs` is how far it is ahead of most other clocks, or undefined
 * if no other clock was measured.
 */
export function diagnoseClockSkew(aheadMs: number | undefined): DiagnosticFinding {
  if (aheadMs === undefined) return { check: 'clock', level: 'unknown', measured: 'no other clock to compare with' };
  const measured = `${Math.round(Math.abs(aheadMs))} ms ${aheadMs < 0 ? 'behind' : 'ahead of'} the other members`;
  const alarm = clockSkewAlarm(aheadMs);
  if (alarm === undefined) return { check: 'clock', level: 'ok', measured };
  return {
    check: 'clock',
    level: 'error',
    measured,
    effect: 'tokens and certificates that one machine makes may be refused by the others',
    remedy: "timedatectl set-ntp true, on every machine; 'timedatectl' shows whether it is synchronized",
  };
}

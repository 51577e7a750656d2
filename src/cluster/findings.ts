/** What an examination finds out about a node, for `kontiki doctor` and before a first start. Pure. */
import { clockAlarm } from './clocks.ts';
import { nodeOf } from './member-names.ts';
import { isLoopbackAddress } from './reach.ts';
import { listOf } from './voters.ts';

export interface Finding {
  /** A stable name: `disk-sync`, `clock`. */
  check: string;
  /** `error`: the node cannot work like this. `warning`: it works, with the stated effect. `unknown`: it was not measured. */
  level: 'ok' | 'warning' | 'error' | 'unknown';
  /** What was measured, with its unit. */
  measured: string;
  /** What that means for the cluster. */
  effect?: string;
  /** The command or setting that changes it. */
  remedy?: string;
}

/** Another member, as the examined node has to reach it. */
export interface Neighbour {
  name: string;
  /** HOST:PORT of its links to other nodes. */
  peer: string;
  /** HOST:PORT of its API. */
  api?: string;
  /** What the examined node knows of its link to it. */
  link?: LinkFacts;
}

/** What a node measures of a link with a ping each second (PeerState in src/base/ports/transport.ts). */
export interface LinkFacts {
  rttMs?: number;
  answers?: number;
  late?: number;
}

/** Fewer responses are inconclusive. */
const ANSWERS_MIN = 20;
/** Of a link that loses one packet in a hundred each way, one answer in fifty is late. */
const LATE_PART = 1 / 20;

/**
 * Whether too many answers over a link are late that it loses packets, or one of the machines is too busy; undefined: too
 * few.
 */
export function isPoorLink({ answers = 0, late = 0 }: LinkFacts): boolean | undefined {
  return answers < ANSWERS_MIN ? undefined : late > answers * LATE_PART;
}

/**
 * A sentence for each node with poor links, beginning with the one that has most: the fault is probably there. The late answers of
 * a leader that reports being busy say nothing about its links.
 */
export function poorLinksOf(
  nodes: readonly {
    name: string;
    problems?: readonly { part: string }[] | undefined;
    peers?: readonly (LinkFacts & { name: string; address: string; connected: boolean })[];
  }[],
): string[] {
  const busy = nodes.filter(({ problems }) => problems?.some(({ part }) => part === 'busy-leader'));
  const pairs = nodes.flatMap(({ name, peers = [] }) =>
    peers
      .filter((peer) => peer.connected && !isLoopbackAddress(peer.address) && isPoorLink(peer) === true)
      .filter((peer) => !busy.some((one) => one.name === nodeOf(peer.name)))
      .map((peer) => [name, nodeOf(peer.name)] as const),
  );
  const lines: string[] = [];
  let left = pairs;
  while (left.length > 0) {
    const names = [...new Set(left.flat())].toSorted();
    const others = (name: string): string[] =>
      [...new Set(left.filter((pair) => pair.includes(name)).map(([a, b]) => (a === name ? b : a)))].toSorted();
    const [worst = ''] = names.toSorted((a, b) => others(b).length - others(a).length);
    lines.push(
      `${worst} has a poor link to ${listOf(others(worst))}: answers come late, as when packets are lost or a machine is too busy; 'kontiki doctor' says what helps`,
    );
    left = left.filter((pair) => !pair.includes(worst));
  }
  return lines;
}

/** `aheadMs`: by how much the clock is ahead of most others; undefined: no other was measured. */
export function clockFinding(aheadMs: number | undefined): Finding {
  if (aheadMs === undefined) return { check: 'clock', level: 'unknown', measured: 'no other clock to compare with' };
  const measured = `${Math.round(Math.abs(aheadMs))} ms ${aheadMs < 0 ? 'behind' : 'ahead of'} the other members`;
  const alarm = clockAlarm(aheadMs);
  if (alarm === undefined) return { check: 'clock', level: 'ok', measured };
  return {
    check: 'clock',
    level: 'error',
    measured,
    effect: 'tokens and certificates that one machine makes may be refused by the others',
    remedy: "timedatectl set-ntp true, on every machine; 'timedatectl' shows whether it is synchronized",
  };
}

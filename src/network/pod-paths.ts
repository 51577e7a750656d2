/**
 * Chooses between the direct route and the tunnel for two machines in one subnet. Many clouds drop packets with Pod
 * addresses, and nothing on the machine reveals that. Pure.
 *
 * The two sides agree through annotations on their Nodes, which list machine addresses:
 *
 * 1. A node whose self-test gets no reply lists the other machine as `unreached`. That alone changes nothing, since the
 *    other node may only be restarting.
 * 2. While both list each other, they also test the alternative path, using dedicated addresses. Pod traffic stays on
 *    its current path.
 * 3. If the alternative path works while the Pods' path does not, a node adds the machine to `tunnel-to`, or removes
 *    it. Both sides use the tunnel as long as one lists the other.
 *
 * So Pod traffic only ever moves to a path that was just seen to work, and the choice survives restarts. Nodes of
 * earlier releases list nothing, and keep their routes.
 * Read next: health/machines-probe.ts (runs the rounds), drivers/dataplane/crossing.ts (the packets).
 */
import type { Node } from '#src/api/objects/node.ts';
import type { PodRoute, PodRouteTestResult } from '#src/base/ports/dataplane.ts';
import { hostAddressOfNode } from './node-facts.ts';

export const UNREACHABLE_HOSTS_ANNOTATION = 'kontiki/unreached';
export const TUNNELLED_HOSTS_ANNOTATION = 'kontiki/tunnel-to';

/** The number of consecutive test rounds in which only the alternative path must work before traffic switches to it. */
const ROUNDS_TO_CHANGE = 2;
/**
 * The number of network self-test rounds in which both paths must fail before the test fails. The other node needs a
 * moment to set up its routes.
 */
const ROUNDS_TO_FAIL = 4;
/** The number of network self-test rounds after which the other node is no longer expected to confirm a failure. */
const ROUNDS_TO_GIVE_UP = 6;
/**
 * The minimum time between path changes. Until both sides have applied a change, the results of the two paths appear
 * swapped, and that must not undo the change.
 */
const HOLD_MS = 30_000;

export const hostAddressesInAnnotation = (node: Node | undefined, annotation: string): string[] =>
  (node?.metadata.annotations?.[annotation] ?? '').split(',').filter((machine) => machine !== '');

export type PodNetworkPathChoice = Pick<PodRoute, 'isTunnelled' | 'triesOtherWay'>;

/**
 * Returns a function that gives the path from the machine `own` to another machine. The path is the same in both
 * directions.
 */
export function podNetworkPathsFrom(own: string, nodes: readonly Node[]): (other: string) => PodNetworkPathChoice {
  const listing = nodes.filter(
    ({ metadata }) =>
      metadata.annotations?.[UNREACHABLE_HOSTS_ANNOTATION] || metadata.annotations?.[TUNNELLED_HOSTS_ANNOTATION],
  );
  const byMachine = Map.groupBy(listing, hostAddressOfNode);
  const lists = (machine: string, annotation: string, listed: string): boolean =>
    byMachine.get(machine)?.some((node) => hostAddressesInAnnotation(node, annotation).includes(listed)) === true;
  return (other) => ({
    ...((lists(own, TUNNELLED_HOSTS_ANNOTATION, other) || lists(other, TUNNELLED_HOSTS_ANNOTATION, own)) && {
      isTunnelled: true,
    }),
    ...(lists(own, UNREACHABLE_HOSTS_ANNOTATION, other) &&
      lists(other, UNREACHABLE_HOSTS_ANNOTATION, own) && { triesOtherWay: true }),
  });
}

/** A node's recent test results for the path to one machine. */
export interface NetworkPathTestHistory {
  isTunnelled: boolean;
  /** The monotonic time at which this node last saw the path change. */
  changedMs: number;
  /**
   * The number of consecutive failed self-test rounds. The next two fields also count the latest consecutive rounds.
   */
  failures: number;
  bothWaysFailed: number;
  otherWayPassed: number;
}

/**
 * The outcome of a path test. `change`: Pod traffic should switch to the alternative path. `unconfirmed`: the other
 * node does not take part in the test.
 */
export type NetworkPathVerdict = 'passed' | 'pending' | 'change' | 'failed' | 'unconfirmed';

export function evaluateNetworkPathTest(
  before: NetworkPathTestHistory | undefined,
  {
    way,
    crossing,
    nowMs,
  }: { way: PodNetworkPathChoice; crossing: Pick<PodRouteTestResult, 'echo' | 'otherWay'>; nowMs: number },
): { history: NetworkPathTestHistory; verdict: NetworkPathVerdict } {
  const isTunnelled = way.isTunnelled === true;
  const isSameWay = before?.isTunnelled === isTunnelled;
  const changedMs = before === undefined ? -Infinity : isSameWay ? before.changedMs : nowMs;
  const fresh: NetworkPathTestHistory = { isTunnelled, changedMs, failures: 0, bothWaysFailed: 0, otherWayPassed: 0 };
  if (crossing.echo === 'full') return { history: fresh, verdict: 'passed' };
  const last = isSameWay ? before : fresh;
  const { otherWay } = crossing;
  const history: NetworkPathTestHistory = {
    ...fresh,
    failures: last.failures + 1,
    bothWaysFailed: otherWay === undefined || otherWay === 'full' ? 0 : last.bothWaysFailed + 1,
    otherWayPassed: otherWay === 'full' ? last.otherWayPassed + 1 : 0,
  };
  if (history.otherWayPassed >= ROUNDS_TO_CHANGE && nowMs - changedMs >= HOLD_MS) return { history, verdict: 'change' };
  if (history.bothWaysFailed >= ROUNDS_TO_FAIL) return { history, verdict: 'failed' };
  const isAlone = otherWay === undefined && history.failures >= ROUNDS_TO_GIVE_UP;
  return { history, verdict: isAlone ? 'unconfirmed' : 'pending' };
}

export const TUNNEL_REASON_MESSAGE = "direct routes do not carry the Pods' packets";
const NAMES_SHOWN = 5;

export function formatTruncatedNames(names: readonly string[]): string {
  const more = names.length - NAMES_SHOWN;
  return names.slice(0, NAMES_SHOWN).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/**
 * Returns a sentence about tunnelled nodes for `kontiki status`, or an empty list if no nodes have switched to the
 * tunnel.
 */
export function describeTunnels(nodes: readonly Node[]): string[] {
  const machines = new Set(nodes.map(hostAddressOfNode));
  const ends = new Set(
    nodes.flatMap((node) => {
      const others = hostAddressesInAnnotation(node, TUNNELLED_HOSTS_ANNOTATION).filter((machine) =>
        machines.has(machine),
      );
      return others.length === 0 ? [] : [hostAddressOfNode(node), ...others];
    }),
  );
  const names = nodes.flatMap((node) => (ends.has(hostAddressOfNode(node)) ? (node.metadata.name ?? '') : []));
  return names.length === 0
    ? []
    : [`${formatTruncatedNames(names)} use the tunnel (VXLAN) for Pod traffic: ${TUNNEL_REASON_MESSAGE}`];
}

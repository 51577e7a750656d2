/**
 * Chooses between the direct route and the tunnel for two machines of one subnet. Many clouds drop packets with the addresses of
 * Pods, and nothing on the machine shows that. Pure.
 *
 * The two sides agree through annotations of their Nodes, which list addresses of machines:
 *
 * 1. A node whose self-test gets no answer lists the other machine as `unreached`. That alone changes nothing, since the other node
 *    may only be restarting.
 * 2. While both list each other, they also test the other way, on addresses of their own. Pod traffic stays where it is.
 * 3. If the other way answers while the route of Pods does not, a node adds the machine to `tunnel-to`, or removes it. Both sides
 *    use the tunnel as long as one lists the other.
 *
 * So Pod traffic only ever moves to a way that was just seen to work, and the choice survives restarts. Nodes of earlier releases
 * list nothing, and keep their routes.
 * Read next: node/health/machines-probe.ts (runs the rounds), drivers/dataplane/crossing.ts (the packets).
 */
import type { Node } from '#src/api/objects/node.ts';
import type { Crossing, PodRoute } from '#src/base/ports/dataplane.ts';
import { machineOf } from './node-facts.ts';

export const UNREACHED = 'kontiki/unreached';
export const TUNNEL_TO = 'kontiki/tunnel-to';

/** Rounds in a row in which only the other way answered. */
const ROUNDS_TO_CHANGE = 2;
/** Rounds in which both ways were tested in vain. The other side needs a moment to set up its routes. */
const ROUNDS_TO_FAIL = 4;
/** Rounds after which the other node is no longer expected to confirm a failure. */
const ROUNDS_TO_GIVE_UP = 6;
/** Until both sides have applied a change, the two ways are the reverse of what they seem, which must not undo the change. */
const HOLD_MS = 30_000;

export const machinesIn = (node: Node | undefined, annotation: string): string[] =>
  (node?.metadata.annotations?.[annotation] ?? '').split(',').filter((machine) => machine !== '');

export type Way = Pick<PodRoute, 'isTunnelled' | 'triesOtherWay'>;

/** The way from the machine `own` to another one. It is the same in both directions. */
export function waysFrom(own: string, nodes: readonly Node[]): (other: string) => Way {
  const listing = nodes.filter(
    ({ metadata }) => metadata.annotations?.[UNREACHED] || metadata.annotations?.[TUNNEL_TO],
  );
  const byMachine = Map.groupBy(listing, machineOf);
  const lists = (machine: string, annotation: string, listed: string): boolean =>
    byMachine.get(machine)?.some((node) => machinesIn(node, annotation).includes(listed)) === true;
  return (other) => ({
    ...((lists(own, TUNNEL_TO, other) || lists(other, TUNNEL_TO, own)) && { isTunnelled: true }),
    ...(lists(own, UNREACHED, other) && lists(other, UNREACHED, own) && { triesOtherWay: true }),
  });
}

/** What a node remembers of its tests of one machine. */
export interface PathHistory {
  isTunnelled: boolean;
  /** Monotonic time of the last change of the way that this node saw. */
  changedMs: number;
  /** The three counts are of the latest rounds in a row. */
  failures: number;
  bothWaysFailed: number;
  otherWayPassed: number;
}

/** `change`: Pod traffic should take the other way. `unconfirmed`: the other node does not take part in the test. */
export type PathVerdict = 'passed' | 'pending' | 'change' | 'failed' | 'unconfirmed';

export function judgePath(
  before: PathHistory | undefined,
  { way, crossing, nowMs }: { way: Way; crossing: Pick<Crossing, 'echo' | 'otherWay'>; nowMs: number },
): { history: PathHistory; verdict: PathVerdict } {
  const isTunnelled = way.isTunnelled === true;
  const isSameWay = before?.isTunnelled === isTunnelled;
  const changedMs = before === undefined ? -Infinity : isSameWay ? before.changedMs : nowMs;
  const fresh: PathHistory = { isTunnelled, changedMs, failures: 0, bothWaysFailed: 0, otherWayPassed: 0 };
  if (crossing.echo === 'full') return { history: fresh, verdict: 'passed' };
  const last = isSameWay ? before : fresh;
  const { otherWay } = crossing;
  const history: PathHistory = {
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

export const WHY_TUNNELLED = "direct routes do not carry the Pods' packets";
const NAMES_SHOWN = 5;

export function someNames(names: readonly string[]): string {
  const more = names.length - NAMES_SHOWN;
  return names.slice(0, NAMES_SHOWN).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

/** A sentence for `kontiki status`; none if no two nodes have changed to the tunnel. */
export function describeTunnels(nodes: readonly Node[]): string[] {
  const machines = new Set(nodes.map(machineOf));
  const ends = new Set(
    nodes.flatMap((node) => {
      const others = machinesIn(node, TUNNEL_TO).filter((machine) => machines.has(machine));
      return others.length === 0 ? [] : [machineOf(node), ...others];
    }),
  );
  const names = nodes.flatMap((node) => (ends.has(machineOf(node)) ? (node.metadata.name ?? '') : []));
  return names.length === 0 ? [] : [`${someNames(names)} use the tunnel (VXLAN) for Pod traffic: ${WHY_TUNNELLED}`];
}

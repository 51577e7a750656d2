/**
 * Coordinates evictions between nodes that share a machine, and so come under pressure together. They agree on a single
 * Pod to evict, instead of each node evicting one of its own.
 */
import { fanOut } from '#src/base/fan-out.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { findInvalidField, isBooleanValue, boundedStringCheck, objectShapeCheck, oneOfCheck } from '#src/base/shape.ts';
import { compareEvictionRanks, type EvictionRank, PRESSURE_RESOURCES, type PressureResource } from './pressure.ts';

const METHOD = 'kubelet.shortage';
const QUESTION = { bootId: boundedStringCheck(256), shortage: oneOfCheck(...PRESSURE_RESOURCES) };
const ANSWER_MS = 2000;
/**
 * The number of checks after which a node stops waiting for another node that should have evicted a Pod but did not.
 */
const YIELDS_MAX = 2;
/**
 * The number of checks after which a node stops waiting for another node that keeps reporting an eviction. The limit is
 * needed because any agent can claim to be on this machine.
 */
const WAITS_MAX = 6;
const isNumber = (value: unknown): boolean => typeof value === 'number';
const isRank = objectShapeCheck({ isOver: isBooleanValue, priority: isNumber, excess: isNumber });
const isBid = objectShapeCheck({ rank: (value) => value === null || isRank(value), hasEvicted: isBooleanValue });

/** A node's response to another node on the same machine about a resource shortage that affects both. */
export interface NodeEvictionProposal {
  /** The rank of the Pod that the node would evict first; null if it may evict none. */
  rank: EvictionRank | null;
  /** True if the node has just evicted a Pod, which may be enough. */
  hasEvicted: boolean;
}

interface EvictionCoordinator {
  /** Returns true if the Pod with this rank is the first to be evicted on the whole machine. */
  isTurnOf(rank: EvictionRank, shortage: PressureResource): Promise<boolean>;
}

/**
 * Creates the coordinator of evictions between the nodes of one machine. `bootId` identifies the machine, or is '' if
 * unknown. `bid` returns undefined if this node is not under pressure.
 */
export function createEvictionCoordinator(options: {
  peers: Peers;
  bootId: string;
  bid: (shortage: PressureResource) => Promise<NodeEvictionProposal | undefined>;
}): EvictionCoordinator {
  const { peers, bootId, bid } = options;
  let yields = 0;
  let waits = 0;

  peers.onRequest(METHOD, async (_from, payload) => {
    if (findInvalidField(payload, QUESTION) !== undefined) return null;
    const asked = payload as { bootId: string; shortage: PressureResource };
    return asked.bootId === bootId ? ((await bid(asked.shortage)) ?? null) : null;
  });

  return {
    async isTurnOf(rank, shortage) {
      if (bootId === '') return true;
      const others = peers.states().filter(({ name, connected }) => connected && name !== peers.self);
      // Nodes that do not respond are ignored; they are unreachable, or run a release that does not know this request.
      const { answers } = await fanOut(
        others.map(({ name }) => name),
        (name) => peers.request(name, METHOD, { bootId, shortage }, { timeoutMs: ANSWER_MS }),
      );
      const bids = answers.flatMap(({ node, answer }) =>
        isBid(answer) ? [{ ...(answer as NodeEvictionProposal), name: node }] : [],
      );
      const isBefore = (other: NodeEvictionProposal & { name: string }): boolean => {
        const order = other.rank === null ? -1 : compareEvictionRanks(rank, other.rank);
        return order < 0 || (order === 0 && peers.self < other.name);
      };
      const isTurn = bids.every((other) => !other.hasEvicted && isBefore(other));
      yields = isTurn || bids.some(({ hasEvicted }) => hasEvicted) ? 0 : yields + 1;
      waits = isTurn ? 0 : waits + 1;
      if (yields <= YIELDS_MAX && waits <= WAITS_MAX) return isTurn;
      [yields, waits] = [0, 0];
      return true;
    },
  };
}

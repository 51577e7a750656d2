/**
 * Nodes of one machine run short together. They agree on the one Pod of the machine that goes, where each by itself would
 * evict one of its own.
 */
import { askEach } from '#src/base/ask-each.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { isFlag, isOneOf, isShaped, isText, misfit } from '#src/base/shape.ts';
import { compareRanks, type Rank, type Shortage, SHORTAGES } from './pressure.ts';

const METHOD = 'kubelet.shortage';
const QUESTION = { bootId: isText(256), shortage: isOneOf(...SHORTAGES) };
const ANSWER_MS = 2000;
/** A node that was to evict a Pod and did not is no longer waited for after this many turns. */
const YIELDS_MAX = 2;
/** Nor is one that keeps saying that it has evicted a Pod: any agent can claim to be on this machine. */
const WAITS_MAX = 6;
const isNumber = (value: unknown): boolean => typeof value === 'number';
const isRank = isShaped({ isOver: isFlag, priority: isNumber, excess: isNumber });
const isBid = isShaped({ rank: (value) => value === null || isRank(value), hasEvicted: isFlag });

/** The answer of a node about a shortage that it sees, too. */
export interface Bid {
  /** The rank of its Pod that would be evicted first; null: none may be. */
  rank: Rank | null;
  /** A Pod of it has just been evicted, and that may be enough. */
  hasEvicted: boolean;
}

interface MachineMates {
  /** Returns true if the Pod of this rank is the first of the whole machine to be evicted. */
  isTurnOf(rank: Rank, shortage: Shortage): Promise<boolean>;
}

/** `bootId` distinguishes machines; '' is none. `bid`: undefined when this node is not under pressure. */
export function createMachineMates(options: {
  peers: Peers;
  bootId: string;
  bid: (shortage: Shortage) => Promise<Bid | undefined>;
}): MachineMates {
  const { peers, bootId, bid } = options;
  let yields = 0;
  let waits = 0;

  peers.onRequest(METHOD, async (_from, payload) => {
    if (misfit(payload, QUESTION) !== undefined) return null;
    const asked = payload as { bootId: string; shortage: Shortage };
    return asked.bootId === bootId ? ((await bid(asked.shortage)) ?? null) : null;
  });

  return {
    async isTurnOf(rank, shortage) {
      if (bootId === '') return true;
      const others = peers.states().filter(({ name, connected }) => connected && name !== peers.self);
      // The others are away, or of a release that does not know the question.
      const { answers } = await askEach(
        others.map(({ name }) => name),
        (name) => peers.request(name, METHOD, { bootId, shortage }, { timeoutMs: ANSWER_MS }),
      );
      const bids = answers.flatMap(({ node, answer }) => (isBid(answer) ? [{ ...(answer as Bid), name: node }] : []));
      const isBefore = (other: Bid & { name: string }): boolean => {
        const order = other.rank === null ? -1 : compareRanks(rank, other.rank);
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

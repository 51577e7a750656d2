/** Draws the next fault and its victims from the run's seed and knobs. */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Prng } from '../random.ts';
import { pickWeightedKind, type RecordedSimFault } from '../engine.ts';
import type { SimRaftGroup } from './group.ts';

const leaderChance = 0.5;
/** The chance that only one node is stopped. */
const aloneChance = 0.7;
/** After a lost write, the other machines sometimes boot later than the victim, even by more than it waits for them. */
const lateBootChance = 0.3;
const maxLateBootMs = 60_000;
const maxSlowSyncMs = 400;
const maxLooksToStall = 40;
/** The longest background work before an event-loop turn of an overloaded node. */
const maxWorkMs = 50;
const maxWallJumpMs = 20_000;
const maxDriftPpm = 100_000;
const maxSpaceBytes = 200_000;
const maxCallsToCrash = 60;
const membersMax = 9;
/** The limit for the number of nodes in a run. */
const nodesMax = 40;
/** The message types that the `filter` fault can drop, indexed by the fault's `amount`. */
export const filterableMessageTypes = [
  'append',
  'appendReply',
  'heartbeat',
  'heartbeatReply',
  'vote',
  'voteReply',
  'readIndex',
  'timeoutNow',
];

export class RaftGroupFaultGenerator {
  readonly #group: SimRaftGroup;
  readonly #prng: Prng;

  constructor(group: SimRaftGroup, prng = group.prng.fork('faults')) {
    this.#group = group;
    this.#prng = prng;
  }

  /** The time until the next fault. */
  waitMs(): number {
    return 5 + this.#prng.below(this.#group.knobs.faultEveryMs);
  }

  /** Draws the next fault; undefined if it has no possible victim. */
  draw(atMs: number): RecordedSimFault | undefined {
    const { knobs } = this.#group;
    const kind = pickWeightedKind(this.#prng, knobs.weights);
    const nodes = kind === undefined ? [] : this.#victims(kind);
    if (kind === undefined || nodes.length === 0) return undefined;
    return {
      atMs,
      kind,
      nodes,
      lastsMs: 20 + this.#prng.below(knobs.faultLastsMs),
      amount: this.#amount(kind),
    };
  }

  #amount(kind: InjectedFaultKind): number {
    const prng = this.#prng;
    switch (kind) {
      case 'crash-in-call':
        return 1 + prng.below(maxCallsToCrash);
      case 'one-way':
        return prng.below(2);
      case 'filter':
        return prng.below(filterableMessageTypes.length);
      case 'stall':
        return 1 + prng.below(maxLooksToStall);
      case 'loaded':
        return 1 + prng.below(maxWorkMs);
      case 'drift':
        return prng.below(2 * maxDriftPpm) - maxDriftPpm;
      case 'clock-jump':
        return prng.below(2 * maxWallJumpMs) - maxWallJumpMs;
      case 'slow-disk':
      case 'late-power':
        return prng.below(maxSlowSyncMs);
      case 'little-space':
        return prng.below(maxSpaceBytes);
      case 'bit-flip':
      case 'misdirected':
        return prng.below(2 ** 30);
      case 'lost-write':
        return prng.chance(lateBootChance) ? prng.below(maxLateBootMs) : 0;
      case 'set-address':
        return 2 + prng.below(5);
      case 'set-version':
        return 1 + prng.below(2);
      case 'broken-sync':
      case 'failed-write':
        return 1;
      default:
        return 0;
    }
  }

  /** Chooses the nodes of a fault. The first is the victim; the others are also involved. */
  #victims(kind: InjectedFaultKind): NodeId[] {
    const group = this.#group;
    const { knobs } = group;
    const prng = this.#prng;
    const running = [...group.running()].map(({ id }) => id);
    const leader = group.leader();
    const shuffled = shuffle(running, prng);
    const any = leader && prng.chance(leaderChance) ? leader.id : shuffled[0];
    if (any === undefined) return [];
    const rest = shuffled.filter((id) => id !== any);
    const configuration = leader?.process.replica.raft.configuration;
    switch (kind) {
      case 'cut':
      case 'broken-link':
        return rest.length > 0 ? [any, rest[0]!] : [];
      case 'lying-sync':
        return knobs.liar === undefined ? [] : [knobs.liar];
      case 'bit-flip':
      case 'misdirected':
        return knobs.rotten === undefined ? [] : [knobs.rotten];
      case 'rot-memory':
      case 'wrong-value':
        return knobs.forgetful === undefined ? [] : [knobs.forgetful];
      case 'split':
        return [any, ...rest.slice(0, prng.below(Math.max(1, rest.length)))];
      case 'stop':
        return prng.chance(aloneChance) ? [any] : [any, ...rest.slice(0, prng.below(rest.length + 1))];
      case 'lost-write':
        return prng.chance(0.5) ? [any] : [any, ...rest];
      case 'power-all':
      case 'bridge':
      case 'swizzle':
        return [any, ...rest];
      case 'join':
        return this.#newcomer(configuration);
      case 'set-voters': {
        const members = shuffle([...(configuration?.voters ?? []), ...(configuration?.learners ?? [])], prng);
        return members.slice(0, 1 + prng.below(Math.max(1, members.length)));
      }
      case 'promote':
        return choose(configuration?.learners ?? [], prng);
      case 'remove':
      case 'return':
        return choose([...(configuration?.voters ?? []), ...(configuration?.learners ?? [])], prng);
      case 'remove-while-down': {
        const members = [...(configuration?.voters ?? []), ...(configuration?.learners ?? [])];
        return choose(
          members.filter((id) => group.nodes.get(id)?.process === undefined || id !== leader?.id),
          prng,
        );
      }
      default:
        return [any];
    }
  }

  /** Returns the name for a new node, or an empty list if no node can be added. */
  #newcomer(configuration: { voters: NodeId[]; learners: NodeId[] } | undefined): NodeId[] {
    const { nodes } = this.#group;
    if (configuration === undefined || configuration.voters.length + configuration.learners.length >= membersMax)
      return [];
    if (nodes.size >= nodesMax) return [];
    return [`n${nodes.size + 1}`];
  }
}

function shuffle<T>(values: T[], prng: Prng): T[] {
  for (let i = values.length - 1; i > 0; i -= 1) {
    const j = prng.below(i + 1);
    [values[i], values[j]] = [values[j]!, values[i]!];
  }
  return values;
}

function choose(ids: readonly NodeId[], prng: Prng): NodeId[] {
  return ids.length > 0 ? [ids[prng.below(ids.length)]!] : [];
}

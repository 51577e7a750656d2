/**
 * The in-flight messages of a simulated network in which the search decides which message arrives next. Each may arrive
 * late, twice, out of order, or never.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Prng } from '#src/sim/random.ts';

export interface SimMessageEnvelope<Message = unknown> {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly type: string;
  /** A hash of the content. */
  readonly id: number;
  readonly message: Message;
}

/**
 * The step that delivers a message. It identifies the message by content, so that it keeps its meaning when other steps
 * are removed.
 */
export interface DeliverMessageStep {
  do: 'deliver';
  on: NodeId;
  from: NodeId;
  type: string;
  id: number;
}

/** The maximum number of messages in flight. Beyond it, the oldest are lost. */
const LETTERS_MAX = 96;

export const deliveryStepFor = ({ from, to, type, id }: SimMessageEnvelope): DeliverMessageStep => ({
  do: 'deliver',
  on: to,
  from,
  type,
  id,
});

export class InFlightMessages<Message> {
  /** Messages that have not arrived yet, the oldest first. */
  readonly pending: SimMessageEnvelope<Message>[] = [];
  /** Messages that have arrived, and may do so again. */
  readonly #arrived: SimMessageEnvelope<Message>[] = [];

  post(letter: SimMessageEnvelope<Message>): void {
    const { id, from, to, type } = letter;
    if (this.pending.some((other) => other.id === id && other.to === to && other.from === from && other.type === type))
      return;
    if (this.pending.push(letter) > LETTERS_MAX) this.pending.shift();
  }

  /**
   * Removes and returns the message that the step names. If it no longer exists because the run was shrunk, the newest
   * message of that type on that link is used instead.
   */
  take({ on, from, type, id }: DeliverMessageStep): SimMessageEnvelope<Message> | undefined {
    const isAlike = (letter: SimMessageEnvelope): boolean =>
      letter.to === on && letter.from === from && letter.type === type;
    const isSame = (letter: SimMessageEnvelope): boolean => letter.id === id && isAlike(letter);
    let at = this.pending.findIndex(isSame);
    const again = at < 0 ? this.#arrived.find(isSame) : undefined;
    if (again !== undefined) return again;
    if (at < 0) at = this.pending.findLastIndex(isAlike);
    if (at < 0) return undefined;
    const [letter] = this.pending.splice(at, 1) as [SimMessageEnvelope<Message>];
    if (this.#arrived.push(letter) > LETTERS_MAX) this.#arrived.shift();
    return letter;
  }

  /** Draws a message that the current network conditions let through. */
  draw(weather: RandomWalkNetworkConditions, prng: Prng): DeliverMessageStep | undefined {
    const isAgain = prng.chance(weather.repeats);
    const passing = (isAgain ? this.#arrived : this.pending).filter((letter) => weather.passes(letter));
    if (passing.length === 0) return undefined;
    const reach = isAgain || prng.chance(0.1) ? passing.length : Math.min(passing.length, weather.reach);
    const at = prng.below(reach);
    return deliveryStepFor(passing[weather.isNewestFirst ? passing.length - 1 - at : at]!);
  }
}

/** Which members and links work for a part of a walk. Messages that cannot pass wait. */
export class RandomWalkNetworkConditions {
  /** The members that take steps. */
  readonly awake: NodeId[];
  /** The probability that a message is delivered again. */
  readonly repeats: number;
  /** The next message is usually drawn from this many messages at one end of the queue. */
  readonly reach: number;
  readonly isNewestFirst: boolean;
  /** The message types that are held back on every link. */
  readonly #held: readonly string[];
  /** The members that each sender can reach, keyed by sender. */
  readonly #links = new Map<NodeId, NodeId[]>();

  /**
   * Draws the network conditions for part of a random walk. `holdable` lists groups of message types, one of which is
   * sometimes held back.
   */
  constructor(ids: readonly NodeId[], prng: Prng, holdable: readonly (readonly string[])[]) {
    const pick = <T>(values: readonly T[]): T => values[prng.below(values.length)]!;
    const majority = (ids.length >> 1) + 1;
    const count = pick([2, majority, majority, majority, ids.length - 1, ids.length, ids.length]);
    this.awake = [...ids];
    while (this.awake.length > Math.max(1, count)) this.awake.splice(prng.below(this.awake.length), 1);
    const cutChance = pick([0, 0, 0.25]);
    const hearsSleepers = prng.chance(0.4);
    for (const from of hearsSleepers ? ids : this.awake)
      this.#links.set(
        from,
        this.awake.filter(() => !prng.chance(cutChance)),
      );
    this.repeats = pick([0, 0.02, 0.1]);
    this.reach = pick([1, 3, 8]);
    this.isNewestFirst = prng.chance(0.6);
    this.#held = prng.chance(0.35) ? pick(holdable) : [];
  }

  passes({ from, to, type }: SimMessageEnvelope): boolean {
    return !this.#held.includes(type) && this.#links.get(from)?.includes(to) === true;
  }
}

/**
 * The network links of a simulated measurement: the configured delays and losses, and the faults that add to them.
 * Pure.
 */
import { createLinkConditions, linkEndIndexOf, linkIndexOf, type SeededLinkConditions } from './chance.ts';
import { CLIENTS, type ExperimentWorld } from './experiment.ts';

/** The time after which TCP repeats a lost packet on Linux, and how often it does so here before the packet passes. */
const RETRANSMIT_MS = 200;
const RETRANSMITS_MAX = 25;

export class ExperimentLinks implements SeededLinkConditions {
  readonly #conditions: SeededLinkConditions;
  /** A number in [0, 1) for each link and moment, which decides the losses of `lossy-link`. */
  readonly #dice: SeededLinkConditions;
  /** What faults add to each direction of a link. */
  readonly #added = { 'slow-link': new Map<number, number>(), 'lossy-link': new Map<number, number>() };
  readonly #givenLinks: ReadonlySet<string>;

  constructor({ network }: Pick<ExperimentWorld, 'network'>, seed: number) {
    this.#conditions = createLinkConditions({ network }, seed);
    this.#dice = createLinkConditions({ network: { delayMs: 0, jitterMs: 1, loss: 0 } }, seed + 2);
    this.#givenLinks = new Set(network.links?.map(({ from, to }) => `${from} ${to}`));
  }

  setFault(kind: 'slow-link' | 'lossy-link', { from, to }: { from: string; to: string }, amount: number): void {
    this.#added[kind].set(linkIndexOf(linkEndIndexOf(from), linkEndIndexOf(to)), amount);
  }

  /** Returns the delay of a message in the tier `consensus`. As on real nodes, TCP repeats what `lossy-link` loses. */
  delayMs(from: number, to: number, nowMs: number): number {
    return this.#delayMs(from, to, nowMs, (atMs) => this.#isLostByFault(from, to, atMs));
  }

  isLost(from: number, to: number, nowMs: number): boolean {
    return this.#conditions.isLost(from, to, nowMs) || this.#added['lossy-link'].get(linkIndexOf(from, to)) === 1;
  }

  isPacketLost(from: string, to: string, nowMs: number): boolean {
    const near = linkEndIndexOf(from);
    const far = linkEndIndexOf(to);
    return this.#conditions.isLost(near, far, nowMs) || this.#isLostByFault(near, far, nowMs);
  }

  /** True if a fault lets nothing pass. */
  isDead(from: string, to: string): boolean {
    return this.#added['lossy-link'].get(linkIndexOf(linkEndIndexOf(from), linkEndIndexOf(to))) === 1;
  }

  /** Returns the delay on a connection, which repeats what is lost: a loss only makes it longer. */
  connectionDelayMs(from: string, to: string, nowMs: number): number {
    return this.#delayMs(linkEndIndexOf(from), linkEndIndexOf(to), nowMs, (atMs) => this.isPacketLost(from, to, atMs));
  }

  /** Returns the delay between the clients and a member. Clients without a place or a link are beside every member. */
  clientDelayMs(
    { member, end = CLIENTS }: { member: string; end?: string | undefined },
    way: 'request' | 'answer',
    nowMs: number,
  ): number {
    const [from, to] = way === 'request' ? [end, member] : [member, end];
    if (!this.#givenLinks.has(`${from} ${to}`)) return 0;
    return this.#conditions.delayMs(linkEndIndexOf(from), linkEndIndexOf(to), nowMs);
  }

  #delayMs(from: number, to: number, nowMs: number, isLostAt: (atMs: number) => boolean): number {
    let losses = 0;
    while (losses < RETRANSMITS_MAX && isLostAt(nowMs + losses * RETRANSMIT_MS)) losses += 1;
    const addedMs = this.#added['slow-link'].get(linkIndexOf(from, to)) ?? 0;
    return losses * RETRANSMIT_MS + (this.#conditions.delayMs(from, to, nowMs) + addedMs);
  }

  #isLostByFault(from: number, to: number, nowMs: number): boolean {
    const loss = this.#added['lossy-link'].get(linkIndexOf(from, to)) ?? 0;
    return loss > 0 && this.#dice.delayMs(from, to, nowMs) < loss;
  }
}

/**
 * Slices for work of which clients can start any amount, such as lists. With a slice each in every turn of the event loop, a hundred
 * lists would keep consensus waiting for half a second. So only a few go on in one turn, and the others wait in line.
 */
import type { Clock } from './ports/clock.ts';
import { SLICE_MS } from './slices.ts';
import { Turns } from './turns.ts';

const SLICES_PER_TURN = 4;
/** Work that has not waited in line gets this long. A small request ends within it. */
const FIRST_SLICE_MS = 1;

/** A clock stands for a thread. A line is bounded by the requests that the API has admitted. */
const lines = new WeakMap<Clock, Turns>();

/** Resolves in a later turn of the event loop, for a few callers in each. */
export function waitInLine(clock: Clock): Promise<void> {
  const line = lines.get(clock) ?? new Turns(clock, SLICES_PER_TURN);
  lines.set(clock, line);
  return new Promise((resolve) => clock.soon(() => line.take(resolve)));
}

/** Used like `Slices`. */
export class SharedSlices {
  readonly #clock: Clock;
  readonly #unitsMax: number;
  #units = 0;
  #endsMs: number;

  constructor(clock: Clock, unitsMax: number) {
    this.#clock = clock;
    this.#unitsMax = unitsMax;
    this.#endsMs = clock.monotonicMs() + FIRST_SLICE_MS;
  }

  isOver(units: number): boolean {
    this.#units += units;
    return this.#units >= this.#unitsMax || this.#clock.monotonicMs() >= this.#endsMs;
  }

  async next(): Promise<void> {
    await waitInLine(this.#clock);
    this.restart();
  }

  /** Begins a whole slice after `waitInLine`. */
  restart(): void {
    this.#units = 0;
    this.#endsMs = this.#clock.monotonicMs() + SLICE_MS;
  }
}

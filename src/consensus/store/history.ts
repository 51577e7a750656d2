/**
 * The retained events in revision order. Every revision is exactly one event, so an event's position is found by
 * subtraction. Compaction removes events from the front, a few at a time.
 */
import { assert } from '#src/base/errors.ts';
import type { KeyVersionEvent } from './version.ts';

/** The array is shifted down once at least this many slots at its front are empty and they make up most of it. */
const EMPTY_PLACES_MAX = 4096;

export class StoreEventHistory {
  #events: (KeyVersionEvent | undefined)[] = [];
  /** The number of empty slots at the front of the array. */
  #head = 0;
  #first: number;

  constructor(first = 1) {
    this.#first = first;
  }

  /** The revision of the oldest retained event, or of the next event if there is none. */
  get first(): number {
    return this.#first;
  }

  /** The revision the next event will have. */
  get next(): number {
    return this.#first + this.#events.length - this.#head;
  }

  push(event: KeyVersionEvent): void {
    assert(event.revision === this.next, 'event has revision %, the next is %', event.revision, this.next);
    this.#events.push(event);
  }

  /** Undo the last push. */
  pop(): KeyVersionEvent {
    const event = this.#events.length > this.#head ? this.#events.pop() : undefined;
    assert(event !== undefined, 'pop from an empty history');
    return event;
  }

  at(revision: number): KeyVersionEvent | undefined {
    return revision < this.#first ? undefined : this.#events[this.#head + revision - this.#first];
  }

  shift(): KeyVersionEvent {
    const event = this.#events[this.#head];
    assert(event !== undefined, 'shift from an empty history');
    this.#events[this.#head++] = undefined;
    this.#first++;
    if (this.#head > EMPTY_PLACES_MAX && this.#head * 2 > this.#events.length) {
      this.#events = this.#events.slice(this.#head);
      this.#head = 0;
    }
    return event;
  }
}

/**
 * A reader of one watch in the `store` world, which uses the model to determine what it must receive. It may be
 * arbitrarily slow.
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { StoreEvent } from '#src/base/store/command.ts';
import type { StoreWatch } from '#src/base/store/view.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { storeEventMemoryBytes } from '#src/consensus/store/version.ts';
import { assertGuarantee } from '../../modelled.ts';
import type { StoreModel, StoreModelEvent } from './model.ts';
import { storeValueText } from './reads.ts';
import type { SimKeyRange } from './transactions.ts';

const RULE = 'Watches';
const EVENT_OVERHEAD_BYTES = storeEventMemoryBytes({ key: '', value: { bytes: [] } } as unknown as StoreEvent);

export const modelEventBytes = (events: readonly StoreModelEvent[]): number =>
  events.reduce((sum, { key, text }) => sum + key.length + text.length + EVENT_OVERHEAD_BYTES, 0);

/** Returns the events of a key range with revisions after `after`, up to and including `through`. */
export const modelEventsInRange = (
  model: StoreModel,
  { from, to }: SimKeyRange,
  after: number,
  through = model.revision,
): StoreModelEvent[] => model.events.slice(after, through).filter(({ key }) => key >= from && key < to);

type Answer = { events: StoreEvent[] | undefined } | { error: unknown };

export class CheckedStoreWatcher {
  isEnded = false;
  readonly store: KeyValueStore;
  readonly #model: StoreModel;
  readonly #options: Parameters<KeyValueStore['watch']>[0];
  readonly #watch: StoreWatch;
  /** Every event up to this revision has been read. */
  #through: number;
  #isWaiting = false;
  #isCancelled = false;
  #answer: Answer | undefined;
  /** True if the store's state was replaced by one that does not continue its history. */
  #isDoubted = false;

  constructor(store: KeyValueStore, model: StoreModel, options: Parameters<KeyValueStore['watch']>[0]) {
    this.store = store;
    this.#model = model;
    this.#options = options;
    this.#watch = store.watch(options);
    this.#through = options.afterRevision;
  }

  read(): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    this.#watch.next().then(
      (events) => (this.#answer = { events }),
      (error: unknown) => (this.#answer = { error }),
    );
  }

  cancel(): void {
    this.read();
    this.#isCancelled = true;
    this.#watch.cancel();
  }

  doubt(): void {
    this.#isDoubted = true;
    this.read();
  }

  /** Checks the watch's latest result. Call this when the promises of a step have settled. */
  check(): void {
    const answer = this.#answer;
    this.#answer = undefined;
    if (answer !== undefined) {
      this.#isWaiting = false;
      if ('error' in answer) this.#failed(answer.error);
      else if (answer.events !== undefined) this.#take(answer.events);
      else assertGuarantee(this.#isCancelled, RULE, 'a watch ends without a reason');
    }
    if (this.#isCancelled || this.#isDoubted) {
      assertGuarantee(!this.#isWaiting, RULE, 'the reader of a watch that has ended still waits');
      this.isEnded = true;
    }
    const claimed = this.#isWaiting ? this.store.revision : this.#watch.progress();
    const [missed] = modelEventsInRange(this.#model, this.#options, this.#through, claimed);
    assertGuarantee(
      missed === undefined,
      RULE,
      `a watch has come to revision ${claimed} without that of ${missed?.revision}`,
    );
    if (this.#isWaiting)
      assertGuarantee(this.#watch.progress() === claimed, RULE, `a waiting watch is behind ${claimed}`);
  }

  #take(events: readonly StoreEvent[]): void {
    assertGuarantee(events.length > 0, RULE, 'a watch delivers no event');
    const last = events.at(-1)!.revision;
    let end = last;
    while (end < this.#model.revision && !this.#model.ends.has(end)) end += 1;
    const wanted = modelEventsInRange(this.#model, this.#options, this.#through, end);
    const isSame = ({ type, key, revision, text, previous }: StoreModelEvent, event: StoreEvent): boolean =>
      event.type === type &&
      event.key === key &&
      event.revision === revision &&
      storeValueText(event.value) === text &&
      (event.previous && storeValueText(event.previous)) === previous;
    assertGuarantee(
      wanted.length === events.length && wanted.every((one, at) => isSame(one, events[at]!)),
      RULE,
      () =>
        `after revision ${this.#through} a watch gets ${revisionsOf(events)}, not the events ${revisionsOf(wanted)}`,
    );
    this.#through = last;
  }

  #failed(error: unknown): void {
    this.isEnded = true;
    const { revision, compactedRevision } = this.store;
    const unread = modelEventsInRange(this.#model, this.#options, this.#through, revision);
    const isJustified = isKontikiError(error, 'STORE_COMPACTED')
      ? this.#isDoubted || this.#watch.progress() < compactedRevision
      : isKontikiError(error, 'STORE_WATCH_OVERFLOW') && modelEventBytes(unread) > this.#options.queueBytesMax;
    assertGuarantee(isJustified, RULE, `a watch fails without need: ${errorMessageOf(error)}`);
  }
}

const revisionsOf = (events: readonly { revision: number }[]): string => events.map(({ revision }) => revision).join();

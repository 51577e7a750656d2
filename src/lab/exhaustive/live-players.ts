/**
 * Parallelizes the model checker's runs of a stateful reconciler, if it would mostly wait for the reconciler's process,
 * as for one that sleeps or starts slowly.
 */
import type { StoryModel } from '#src/search/model-checker/model.ts';
import type { Player } from '#src/search/model-checker/whole-runs/whole-runs.ts';

/** Each further model plays the calm runs again, and has its own processes and its own copy of all objects. */
const FURTHER_MODELS = 3;
const WORTHWHILE_WAIT_MS = 120_000;

export class LivePlayers {
  readonly #first: StoryModel;
  readonly #createModel: () => Promise<StoryModel>;
  readonly #waitedBeforeMs: number;
  #calmRunWaitMs: number | undefined;
  #others: StoryModel[] = [];

  /** Create it before the calm run is played. */
  constructor(first: StoryModel, createModel: () => Promise<StoryModel>) {
    this.#first = first;
    this.#createModel = createModel;
    this.#waitedBeforeMs = first.reconcilerWaitMs;
  }

  async forLevel(runCount: number): Promise<Player[]> {
    const waitedMs = this.#first.reconcilerWaitMs - this.#waitedBeforeMs;
    if (waitedMs > 0) this.#calmRunWaitMs ??= waitedMs;
    if (this.#others.length === 0 && runCount * (this.#calmRunWaitMs ?? 0) > WORTHWHILE_WAIT_MS)
      this.#others = await Promise.all(Array.from({ length: FURTHER_MODELS }, this.#createModel));
    return this.#others.map((model) => () => model.restart());
  }

  /** Leaves the work of all models in their common tally. */
  addUp(): void {
    const all = [this.#first, ...this.#others].map((model) => model.reconcilerWork!);
    this.#first.tally.reconciler = {
      ...all[0]!,
      runCount: all.reduce((sum, { runCount }) => sum + runCount, 0),
      writtenKinds: [...new Set(all.flatMap(({ writtenKinds }) => writtenKinds))],
    };
  }
}

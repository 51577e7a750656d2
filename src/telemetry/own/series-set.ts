/** Series that Kontiki produces directly, without parsing scraped text. Their labels are built only once. */
import { type MetricSample, type SeriesLabels, STALE_MARKER } from '../series/series.ts';

interface Known {
  sample: MetricSample;
  round: number;
}

const SEPARATOR = '\u0000';

/** A set of series. A series that gets no new value in a collection cycle is marked stale. */
export class SeriesSet {
  readonly common: SeriesLabels;
  readonly #begun: (name: string) => void;
  readonly #known = new Map<string, Known>();
  #samples: MetricSample[] = [];
  #round = 0;

  /**
   * `common` has labels for all series. A series' own label of the same name wins, even if it is empty. `begun` is called for each new series.
   */
  constructor(common: SeriesLabels, begun: (name: string) => void = () => undefined) {
    this.common = common;
    this.#begun = begun;
  }

  /** Adds a sample; an undefined value was not measured and is left out. */
  add(name: string, labels: SeriesLabels, value: number | undefined): void {
    if (value === undefined || !Number.isFinite(value)) return;
    let key = name;
    for (const label in labels) key += SEPARATOR + labels[label];
    let known = this.#known.get(key);
    if (known === undefined) {
      const all = Object.entries({ ...this.common, ...labels, __name__: name }).filter(([, text]) => text !== '');
      known = { sample: { labels: Object.fromEntries(all), value }, round: -1 };
      this.#known.set(key, known);
      this.#begun(name);
    }
    if (known.round === this.#round) return;
    known.round = this.#round;
    known.sample.value = value;
    this.#samples.push(known.sample);
  }

  /** Returns all samples since the last call, and staleness markers for the series that had none. */
  take(): MetricSample[] {
    const samples = this.#samples;
    if (samples.length < this.#known.size)
      for (const [key, { sample, round }] of this.#known) {
        if (round === this.#round) continue;
        this.#known.delete(key);
        sample.value = STALE_MARKER;
        samples.push(sample);
      }
    this.#samples = [];
    this.#round += 1;
    return samples;
  }
}

/** The type, unit and help text of each metric on one node. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { MetricMetadata } from '../scrape/exposition.ts';

/**
 * The maximum number of metadata entries from targets and senders. The cache always keeps the most recent entries that
 * fit into half of each of its limits.
 */
const REPORTED_MAX = 20_000;
const REPORTED_BYTES_MAX = 16 * MIB;
const UNKNOWN: MetricMetadata = { type: 'unknown', help: '', unit: '' };

export class MetricMetadataTable {
  /** Kontiki's own metrics are a fixed set, and are described only once. */
  readonly #own = new Map<string, MetricMetadata>();
  /**
   * The metadata reported by scrape targets and senders. They repeat it regularly, so entries of metrics that no longer
   * exist can be evicted for new ones.
   */
  readonly #reported: BoundedCache<string, [name: string, MetricMetadata]>;

  /** An entry that was not repeated for `idleMs` may be dropped. */
  constructor(clock: Pick<Clock, 'monotonicMs'>, idleMs: number) {
    const idle = { clock, ms: idleMs };
    this.#reported = new BoundedCache({ bytesMax: REPORTED_BYTES_MAX, entriesMax: REPORTED_MAX, idle });
  }

  readonly setOwn = (name: string, change: Partial<MetricMetadata>): void => {
    this.#own.set(name, { ...(this.#own.get(name) ?? UNKNOWN), ...change });
  };

  readonly setReported = (name: string, change: Partial<MetricMetadata>): void => {
    const known = this.#reported.get(name)?.[1];
    const { type, help, unit } = { ...(known ?? UNKNOWN), ...change };
    if (type === known?.type && help === known.help && unit === known.unit) return;
    // The strings are cloned because they are slices of a scraped page and would keep the entire page in memory.
    this.#reported.set(name, structuredClone([name, { type, help, unit }]));
  };

  all(): Map<string, MetricMetadata> {
    const all = new Map<string, MetricMetadata>();
    this.#reported.visit(([name, metadata]) => all.set(name, metadata));
    for (const [name, metadata] of this.#own) all.set(name, metadata);
    return all;
  }
}

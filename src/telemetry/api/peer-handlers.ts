/** Handles requests from other nodes for this node's series. all-nodes-source.ts sends these requests. */
import type { QueryWindowEdges, SeriesLabelMatcher, SeriesStore } from '../series/series.ts';
import { runWithYields } from '../series/time-slices.ts';
import { packJson, packResponseBatch, packSeriesStepwise } from './pack.ts';

/** The maximum number of samples that a node returns to another node for one selector. */
const SAMPLES_MAX = 7_000_000;

export interface SeriesSelectRequest {
  matchers: SeriesLabelMatcher[];
  fromMs: number;
  toMs: number;
  /**
   * Allows the node to return only the first and the last sample of each query window. Nodes of earlier releases
   * neither send nor read this field, and return all samples.
   */
  edges?: QueryWindowEdges | undefined;
  /** The label whose values are requested. */
  name?: string;
}

/** The maximum size of a batched response. Selections that do not fit are requested again separately. */
const TOGETHER_BYTES_MAX = 16 << 20;

/** Creates the handlers for series requests from other nodes. */
export function createSeriesRequestHandlers(store: SeriesStore): Record<string, (body: unknown) => Promise<unknown>> {
  async function select({ matchers, fromMs, toMs, edges }: SeriesSelectRequest): Promise<Uint8Array> {
    const { series } = await store.select(matchers, fromMs, toMs, edges);
    const samples = series.reduce((sum, { times }) => sum + times.length, 0);
    if (samples > SAMPLES_MAX)
      throw new Error(`a selector finds ${samples} samples here, more than ${SAMPLES_MAX}; ask for less`);
    return await runWithYields(packSeriesStepwise(series));
  }

  return {
    'metrics.select': (body) => select(body as SeriesSelectRequest),
    /** Evaluates a batch of selectors. `unpackResponseBatch` decodes the response. */
    async 'metrics.selects'(body) {
      const each: (Uint8Array | undefined)[] = [];
      let bytes = 0;
      for (const asked of body as SeriesSelectRequest[]) {
        // The error is dropped here. The caller receives it when it repeats the selection separately.
        const answer = bytes < TOGETHER_BYTES_MAX ? await select(asked).catch(() => undefined) : undefined;
        bytes += answer?.length ?? 0;
        each.push(answer);
      }
      return packResponseBatch(each);
    },
    async 'metrics.names'(body) {
      const { matchers, fromMs, toMs } = body as SeriesSelectRequest;
      return packJson(await store.labelNames(matchers, fromMs, toMs));
    },
    async 'metrics.values'(body) {
      const { matchers, fromMs, toMs, name = '' } = body as SeriesSelectRequest;
      return packJson(await store.labelValues(name, matchers, fromMs, toMs));
    },
    async 'metrics.series'(body) {
      const { matchers, fromMs, toMs } = body as SeriesSelectRequest;
      return packJson(await store.seriesOf(matchers, fromMs, toMs));
    },
  };
}

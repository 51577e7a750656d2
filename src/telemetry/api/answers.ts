/** The answers of a node about its own series to the questions of other nodes, which all-nodes-source.ts asks. */
import type { Edges, Matcher, SeriesStore } from '../series/series.ts';
import { inTurns } from '../series/time-slices.ts';
import { packEach, packing, packJson } from './pack.ts';

/** The most samples that one node gives to another for one selector. */
const SAMPLES_MAX = 7_000_000;

export interface Selected {
  matchers: Matcher[];
  fromMs: number;
  toMs: number;
  /** Nodes of earlier releases neither ask for them nor read them, and give all samples. */
  edges?: Edges | undefined;
  /** The label whose values are wanted. */
  name?: string;
}

/** The most bytes of answers that are given together. Whatever is beyond them is asked for again by itself. */
const TOGETHER_BYTES_MAX = 16 << 20;

/** The answers of this node to the questions of others. */
export function answersToOthers(store: SeriesStore): Record<string, (body: unknown) => Promise<unknown>> {
  async function select({ matchers, fromMs, toMs, edges }: Selected): Promise<Uint8Array> {
    const { series } = await store.select(matchers, fromMs, toMs, edges);
    const samples = series.reduce((sum, { times }) => sum + times.length, 0);
    if (samples > SAMPLES_MAX)
      throw new Error(`a selector finds ${samples} samples here, more than ${SAMPLES_MAX}; ask for less`);
    return await inTurns(packing(series));
  }

  return {
    'metrics.select': (body) => select(body as Selected),
    /** Many selectors at once; see unpackEach. */
    async 'metrics.selects'(body) {
      const each: (Uint8Array | undefined)[] = [];
      let bytes = 0;
      for (const asked of body as Selected[]) {
        // A direct caller gets the error.
        const answer = bytes < TOGETHER_BYTES_MAX ? await select(asked).catch(() => undefined) : undefined;
        bytes += answer?.length ?? 0;
        each.push(answer);
      }
      return packEach(each);
    },
    async 'metrics.names'(body) {
      const { matchers, fromMs, toMs } = body as Selected;
      return packJson(await store.labelNames(matchers, fromMs, toMs));
    },
    async 'metrics.values'(body) {
      const { matchers, fromMs, toMs, name = '' } = body as Selected;
      return packJson(await store.labelValues(name, matchers, fromMs, toMs));
    },
    async 'metrics.series'(body) {
      const { matchers, fromMs, toMs } = body as Selected;
      return packJson(await store.seriesOf(matchers, fromMs, toMs));
    },
  };
}

/** Converts query results into the elements that rules and alert templates work with. */
import type { GoTemplateQuerySample } from '#src/base/go-template/go.ts';
import { GoTemplateError } from '#src/base/go-template/values.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PromqlResult } from '../promql/promql.ts';
import { parseSampleValue } from '../scrape/exposition.ts';
import type { PrometheusRuleSample } from './alerts.ts';

/** Converts a vector or scalar result into elements. @throws Error for a range or string result. */
export function toPrometheusRuleSamples(answer: PromqlResult): PrometheusRuleSample[] {
  if (answer.resultType === 'scalar') return [{ labels: {}, value: parseSampleValue(answer.result[1]) ?? Number.NaN }];
  if (answer.resultType !== 'vector') throw new Error('a rule needs a vector or a scalar');
  return answer.result.map(({ metric, value }) => ({
    labels: metric,
    value: parseSampleValue(value[1]) ?? Number.NaN,
  }));
}

/** The maximum number of distinct template queries in one evaluation of a rule, which may have one for each alert. */
const QUERIES_MAX = 200;

interface TextQueries {
  /** Returns the cached result of a query. @throws GoTemplateError if the query is invalid or has not run yet. */
  query: (text: string) => readonly GoTemplateQuerySample[];
  /** Runs the queries that templates requested during rendering. Returns false if there were none. */
  answer: () => Promise<boolean>;
}

/**
 * Resolves the queries in alert templates. Templates are rendered synchronously, so a query without a result is
 * recorded and run afterwards, and the templates are rendered again.
 */
export function createAlertTemplateQueries(
  ask: (text: string) => Promise<readonly PrometheusRuleSample[]>,
): TextQueries {
  const known = new Map<string, readonly GoTemplateQuerySample[] | GoTemplateError>();
  const noted = new Set<string>();
  return {
    query(text) {
      const found = known.get(text);
      if (found instanceof GoTemplateError) throw found;
      if (found !== undefined) return found;
      if (known.size + noted.size >= QUERIES_MAX)
        throw new GoTemplateError(`the texts of one rule have at most ${QUERIES_MAX} different queries`);
      noted.add(text);
      throw new GoTemplateError('the query has no answer yet');
    },
    async answer() {
      const texts = [...noted];
      noted.clear();
      for (const text of texts)
        try {
          known.set(text, await ask(text));
        } catch (error) {
          known.set(text, new GoTemplateError(errorMessageOf(error)));
        }
      return texts.length > 0;
    },
  };
}

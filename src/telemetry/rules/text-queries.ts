/** Reads the answer to a query as the elements that rules and texts of alerts work with. */
import type { Found } from '#src/base/go-template/go.ts';
import { TemplateProblem } from '#src/base/go-template/values.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Answer } from '../promql/promql.ts';
import { valueOf } from '../scrape/exposition.ts';
import type { Element } from './alerts.ts';

/** @throws Error for a range or a text. */
export function elementsOf(answer: Answer): Element[] {
  if (answer.resultType === 'scalar') return [{ labels: {}, value: valueOf(answer.result[1]) ?? Number.NaN }];
  if (answer.resultType !== 'vector') throw new Error('a rule needs a vector or a scalar');
  return answer.result.map(({ metric, value }) => ({ labels: metric, value: valueOf(value[1]) ?? Number.NaN }));
}

/** The most different queries of one rule at one time, such as one for each of its alerts. */
const QUERIES_MAX = 200;

interface TextQueries {
  /** Returns what is known. @throws TemplateProblem when the query is wrong, or not yet answered. */
  query: (text: string) => readonly Found[];
  /** Answers the noted queries. The result is false when there were none. */
  answer: () => Promise<boolean>;
}

/**
 * The queries in the texts of alerts. Texts are filled in without waiting: a query without an answer is noted, answered afterwards, and the texts
 * are filled in again.
 */
export function createTextQueries(ask: (text: string) => Promise<readonly Element[]>): TextQueries {
  const known = new Map<string, readonly Found[] | TemplateProblem>();
  const noted = new Set<string>();
  return {
    query(text) {
      const found = known.get(text);
      if (found instanceof TemplateProblem) throw found;
      if (found !== undefined) return found;
      if (known.size + noted.size >= QUERIES_MAX)
        throw new TemplateProblem(`the texts of one rule have at most ${QUERIES_MAX} different queries`);
      noted.add(text);
      throw new TemplateProblem('the query has no answer yet');
    },
    async answer() {
      const texts = [...noted];
      noted.clear();
      for (const text of texts)
        try {
          known.set(text, await ask(text));
        } catch (error) {
          known.set(text, new TemplateProblem(messageOf(error)));
        }
      return texts.length > 0;
    },
  };
}

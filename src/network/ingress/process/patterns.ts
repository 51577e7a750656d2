/** Compiles the regular expressions of the table. The engine is loaded with the first route that has one. */
import type { Regexp } from '#src/base/re2.ts';
import type { Pattern } from '#src/network/ingress/match.ts';
import type { Route } from '#src/network/ingress/route.ts';

/** How many compiled expressions are cached. Those of deleted routes stay until the limit is reached. */
const COMPILED_MAX = 10_000;

interface Patterns {
  /** Must be called with new routes before requests take them. */
  prepare(routes: Iterable<Route | null>): Promise<void>;
  compile: (pattern: string) => Pattern;
}

export function createPatterns(): Patterns {
  const known = new Map<string, Pattern>();
  let tryRegexp: ((pattern: string) => Regexp | undefined) | undefined;
  return {
    async prepare(routes) {
      if (tryRegexp !== undefined) return;
      for (const route of routes)
        if (route !== null && hasPattern(route)) {
          ({ tryRegexp } = await import('#src/base/re2.ts'));
          return;
        }
    },
    compile(pattern) {
      const found = known.get(pattern);
      if (found !== undefined) return found;
      const regexp = tryRegexp?.(`(?i)${pattern}`);
      const made: Pattern = (text) => {
        try {
          return regexp?.groups(text);
        } catch {
          return undefined; // The search would take too long, so the text counts as no match.
        }
      };
      if (known.size >= COMPILED_MAX) known.clear();
      known.set(pattern, made);
      return made;
    },
  };
}

const hasPattern = ({ path, conditions, handling }: Route): boolean =>
  path.type === 'regex' ||
  handling.rewrite !== undefined ||
  handling.closedPaths !== undefined ||
  conditions?.some(({ type }) => type === 'regex') === true;

/** Compiles the regular expressions of the routing table. The regex engine is loaded when the first route needs it. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Regexp } from '#src/base/re2.ts';
import type { CompiledRoutePattern } from '#src/network/ingress/match.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';

/** An estimate of the memory of a compiled expression. */
const compiledBytes = (pattern: string): number => 2048 + 128 * pattern.length;

interface Patterns {
  /** Prepares the patterns of new routes. Must be called before requests are matched against those routes. */
  prepare(routes: Iterable<IngressRoute | null>): Promise<void>;
  compile: (pattern: string) => CompiledRoutePattern;
}

export function createRoutePatterns(): Patterns {
  const known = new BoundedCache<string, CompiledRoutePattern>({ bytesMax: 128 * MIB, entriesMax: 20_000 });
  let parsePattern: ((pattern: string) => Regexp | undefined) | undefined;
  return {
    async prepare(routes) {
      if (parsePattern !== undefined) return;
      for (const route of routes)
        if (route !== null && hasPattern(route)) {
          parsePattern = (await import('#src/base/re2.ts')).tryCompileRegexp;
          return;
        }
    },
    compile(pattern) {
      const found = known.get(pattern);
      if (found !== undefined) return found;
      const regexp = parsePattern?.(`(?i)${pattern}`);
      const made: CompiledRoutePattern = (text) => {
        try {
          return regexp?.groups(text);
        } catch {
          return undefined; // If matching the regular expression would take too long, the text is treated as not matching.
        }
      };
      known.set(pattern, made, compiledBytes(pattern));
      return made;
    },
  };
}

const hasPattern = ({ path, conditions, handling }: IngressRoute): boolean =>
  path.type === 'regex' ||
  handling.rewrite !== undefined ||
  handling.closedPaths !== undefined ||
  conditions?.some(({ type }) => type === 'regex') === true;

/** The `pattern` of a schema: a Go regular expression, which may match anywhere in the text unless it has anchors. */
import { type Regexp, RegexpError, tryCompileRegexp } from '#src/base/re2.ts';

/** Caches the compiled regular expressions of a schema's `pattern` keywords. */
export class SchemaPatternCache {
  readonly #compiled = new Map<string, Regexp | undefined>();

  /** Returns true if the text matches the pattern. A match attempt that would take too long is treated as no match. */
  matches(pattern: string, text: string): boolean {
    if (!this.#compiled.has(pattern)) this.#compiled.set(pattern, tryCompileRegexp(pattern));
    try {
      return this.#compiled.get(pattern)?.test(text) ?? false;
    } catch (error) {
      if (error instanceof RegexpError) return false;
      throw error;
    }
  }
}

/** The base-2 logarithm of the number of index terms. With fewer terms, each would occur in almost every block. */
const TERM_BITS = 18;
const HASH = 0x9e3779b1;

/** Maps each byte to its ASCII lower case, so that searches are case-insensitive. */
const FOLDED = Uint8Array.from({ length: 256 }, (_, byte) => (byte >= 65 && byte <= 90 ? byte + 32 : byte));

export interface TrigramIndexer {
  /** Returns the distinct terms of a text, formatted as an FTS5 document. */
  document(text: Uint8Array): string;
  /**
   * Returns the FTS5 query for a text, or undefined if the text is too short for the index, so that any block may
   * contain it.
   */
  query(text: string): string | undefined;
}

/**
 * A trigram index for substrings: a search for `timeout` finds `readTimeout=3`, as grep does. Every three consecutive bytes
 * become a term, and FTS5 finds the blocks that have all terms of the search text. The text itself is checked afterwards, so
 * a term may stand for several trigrams.
 */
export function createTrigramIndexer(): TrigramIndexer {
  const names: string[] = [];
  const isSeen = new Uint8Array(1 << TERM_BITS);

  function termsOf(text: Uint8Array): string[] {
    const terms: string[] = [];
    const seen: number[] = [];
    let first = FOLDED[text[0] ?? 0] ?? 0;
    let second = FOLDED[text[1] ?? 0] ?? 0;
    for (let at = 2; at < text.length; at += 1) {
      const third = FOLDED[text[at] ?? 0] ?? 0;
      const term = Math.imul(first | (second << 8) | (third << 16), HASH) >>> (32 - TERM_BITS);
      first = second;
      second = third;
      if (isSeen[term] === 1) continue;
      isSeen[term] = 1;
      seen.push(term);
      terms.push((names[term] ??= term.toString(36)));
    }
    for (const term of seen) isSeen[term] = 0;
    return terms;
  }

  return {
    document: (text) => termsOf(text).join(' '),
    query(text) {
      // Only the ASCII parts are used, because upper and lower case are not folded outside ASCII.
      const terms = text.split(/[^\0-\x7f]+/).flatMap((part) => termsOf(Buffer.from(part)));
      return terms.length === 0 ? undefined : [...new Set(terms)].map((term) => `"${term}"`).join(' AND ');
    },
  };
}

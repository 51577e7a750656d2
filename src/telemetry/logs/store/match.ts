/** The number of terms as a power of two. With fewer terms, each would be in almost every block. */
const TERM_BITS = 18;
const HASH = 0x9e3779b1;

/** The small letter of each byte: capital letters count as small ones. */
const FOLDED = Uint8Array.from({ length: 256 }, (_, byte) => (byte >= 65 && byte <= 90 ? byte + 32 : byte));

export interface Grams {
  /** The terms of a text, each once, in the form in which FTS5 takes a document. */
  document(text: Uint8Array): string;
  /** A query of FTS5; undefined when the text is too short for the index, so that every block may have it. */
  query(text: string): string | undefined;
}

/**
 * A trigram index for substrings: a search for `timeout` finds `readTimeout=3`, as grep does. Every three consecutive bytes
 * become a term, and FTS5 finds the blocks that have all terms of the search text. The text itself is checked afterwards, so
 * a term may stand for several trigrams.
 */
export function createGrams(): Grams {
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
      // Only the ASCII parts are used: outside of ASCII, small and capital letters have different bytes.
      const terms = text.split(/[^\0-\x7f]+/).flatMap((part) => termsOf(Buffer.from(part)));
      return terms.length === 0 ? undefined : [...new Set(terms)].map((term) => `"${term}"`).join(' AND ');
    },
  };
}

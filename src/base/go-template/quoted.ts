/** Quoted string literals, as Go and PromQL write them. */

const ESCAPES: Record<string, number> = { a: 7, b: 8, f: 12, n: 10, r: 13, t: 9, v: 11, '\\': 92, "'": 39, '"': 34 };
const ESCAPE = /\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-7]{3})|([abfnrtv\\'"]))/y;

/** Returns the text between quotes, or undefined when the quotes do not match or an escape is unknown. */
export function unquoteGoString(literal: string): string | undefined {
  const quote = literal[0] ?? '';
  if (literal.length < 2 || !literal.endsWith(quote)) return undefined;
  const inner = literal.slice(1, -1);
  if (quote === '`') return inner;
  if (inner.includes('\n')) return undefined;
  if (!inner.includes('\\')) return inner;
  const bytes: number[] = [];
  const encoder = new TextEncoder();
  for (let at = 0; at < inner.length;) {
    if (inner[at] !== '\\') {
      const end = inner.indexOf('\\', at);
      const plain = inner.slice(at, end < 0 ? inner.length : end);
      for (const byte of encoder.encode(plain)) bytes.push(byte);
      at += plain.length;
      continue;
    }
    ESCAPE.lastIndex = at;
    const [whole, hex, short, long, octal, letter] = ESCAPE.exec(inner) ?? [];
    // The escape is invalid, for example because a backslash escapes the closing quote.
    if (whole === undefined) return undefined;
    const point = short ?? long;
    if (point !== undefined) {
      const code = parseInt(point, 16);
      if (code > 0x10ffff) return undefined;
      bytes.push(...encoder.encode(String.fromCodePoint(code)));
    } else if (letter !== undefined) bytes.push(ESCAPES[letter] ?? 0);
    else bytes.push(hex === undefined ? parseInt(octal ?? '0', 8) & 255 : parseInt(hex, 16));
    at += whole.length;
  }
  return new TextDecoder().decode(new Uint8Array(bytes));
}

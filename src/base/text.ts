/** Decodes text files in the encodings that editors use, and detects numbers whose meaning depends on the locale. */

/** Thrown when bytes are not text in a supported encoding. The message names the cause and the fix. */
export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

/**
 * Decodes UTF-8 or UTF-16, with or without a byte order mark, and converts all line endings to LF.
 * @throws EncodingError for other encodings, because an 8-bit encoding could only be guessed.
 */
export function decodeText(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes).replaceAll(/\r\n?/g, '\n');
  } catch (error) {
    const message =
      encoding === 'utf-8'
        ? `line ${lineOfDamage(bytes)}: the text is not UTF-8 and has no byte order mark; it may be Windows-1252 or Latin-1: save it as UTF-8`
        : `the text is not valid ${encoding.toUpperCase()}`;
    throw new EncodingError(message, { cause: error });
  }
}

/**
 * Detects the encoding. The file's first character is ASCII, so without a byte order mark the position of zero bytes
 * reveals the encoding (YAML 1.2 §5.2).
 */
function encodingOf([a, b, c, d]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  const isWide = (a === 0 && b === 0) || (c === 0 && d === 0 && (b === 0 || (a === 0xff && b === 0xfe)));
  if (isWide) throw new EncodingError('the text is UTF-32; save it as UTF-8');
  if ((a === 0xff && b === 0xfe) || (a !== undefined && a !== 0 && b === 0)) return 'utf-16le';
  return (a === 0xfe && b === 0xff) || (a === 0 && b !== undefined) ? 'utf-16be' : 'utf-8';
}

function lineOfDamage(bytes: Uint8Array): number {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  let line = 1;
  let from = 0;
  for (;;) {
    const end = bytes.indexOf(0x0a, from);
    try {
      decoder.decode(bytes.subarray(from, end < 0 ? bytes.length : end));
    } catch {
      return line; // The encoding error is on this line.
    }
    if (end < 0) return line;
    from = end + 1;
    line += 1;
  }
}

/**
 * Returns both interpretations of a number such as `300.000` or `1.500`, where the dot is a thousands separator in many
 * locales; undefined for other text. Only a trailing zero, which a decimal fraction does not need, makes a number
 * ambiguous, so `1.125` is not.
 */
export function ambiguousNumberReadings(written: string): { decimal: number; grouped: number } | undefined {
  if (!/^[1-9]\d{0,2}\.\d\d0$/.test(written)) return undefined;
  return { decimal: Number(written), grouped: Number(written.replace('.', '')) };
}

/** Returns the end of an error message ("… is <result>") for an ambiguous number. */
export const describeAmbiguousNumber = (written: string, unit = ''): string =>
  `${written}${unit}, which may mean ${written.replace('.', '')}${unit} or ${Number(written)}${unit}; write the one that you mean`;

/**
 * Parses JSON by the rules of the API: duplicate keys are reported with their path, integers are exact (exact-integers.ts),
 * nesting is bounded, bytes must be UTF-8, and objects have no prototype, so that a key `__proto__` is only a key.
 */
import { parseExactInteger } from './exact-integers.ts';
import { errorMessageOf, KontikiError } from './errors.ts';

export interface ParsedJson {
  /** The parsed value. Objects have a null prototype, and the last of several duplicate keys wins. */
  value: unknown;
  /** Paths of repeated keys, each once: `spec.replicas`, `spec.containers[0].name`. At most JSON_DUPLICATES_MAX. */
  duplicates: string[];
}

/** The maximum nesting depth. No API object needs more than about thirty levels. */
export const JSON_DEPTH_MAX = 1000;
export const JSON_DUPLICATES_MAX = 100;

/**
 * Parses JSON text or UTF-8 bytes.
 * @throws JSON_SYNTAX, JSON_UTF8, JSON_DEPTH, and JSON_NUMBER_RANGE for a number that is not a finite double.
 */
export function parseStrictJson(input: Uint8Array | string): ParsedJson {
  const scanner = new Scanner(typeof input === 'string' ? input : decodeUtf8(input));
  return { value: scanner.document(), duplicates: scanner.duplicates };
}

/** The limits for JSON from a caller who is not known yet. */
export const ANONYMOUS_JSON_BYTES_MAX = 64 * 1024;
export const ANONYMOUS_JSON_DEPTH_MAX = 32;

/**
 * Parses JSON from a caller who is not known yet, such as a token before its signature is checked. No part of it is given to
 * `JSON.parse`: that is native code, in which a flaw corrupts memory.
 * @throws those of `parseStrictJson`, and JSON_SIZE.
 */
export function parseAnonymousJson(bytes: Uint8Array): unknown {
  if (bytes.length > ANONYMOUS_JSON_BYTES_MAX)
    throw new KontikiError('JSON_SIZE', `the JSON is longer than ${ANONYMOUS_JSON_BYTES_MAX} bytes`, 'never');
  return new Scanner(decodeUtf8(bytes), { depthMax: ANONYMOUS_JSON_DEPTH_MAX, partsMax: Infinity }).document();
}

/** Bounds the heap that a companion's JSON takes. Each value is a part, and so is each escape in a string. */
export const COMPANION_JSON_PARTS_MAX = 500_000;

/**
 * Parses JSON from a companion process, which may have been taken over. As in `parseAnonymousJson`, no part of it is given to
 * `JSON.parse`.
 * @throws those of `parseStrictJson`, and JSON_SIZE.
 */
export const parseCompanionJson = (bytes: Uint8Array): unknown =>
  new Scanner(decodeUtf8(bytes), { depthMax: ANONYMOUS_JSON_DEPTH_MAX, partsMax: COMPANION_JSON_PARTS_MAX }).document();

/** The limits for a text that is not trusted. */
interface UntrustedLimits {
  depthMax: number;
  partsMax: number;
}

function decodeUtf8(bytes: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch (error) {
    throw new KontikiError('JSON_UTF8', `the text is not valid UTF-8: ${errorMessageOf(error)}`, 'never', error);
  }
}

const SPACE = 0x20;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;

const NUMBER = /-?(?:0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?/y;
const HEX4 = /[0-9a-fA-F]{4}/y;
const ESCAPES: Record<string, string> = {
  '"': '"',
  '\\': '\\',
  '/': '/',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
};

class Scanner {
  readonly duplicates: string[] = [];
  readonly #text: string;
  #at = 0;
  /** Keys and indexes from the root to here; its length is the depth. */
  readonly #path: (string | number)[] = [];

  readonly #untrusted: UntrustedLimits | undefined;
  #parts = 0;

  constructor(text: string, untrusted?: UntrustedLimits) {
    this.#text = text;
    this.#untrusted = untrusted;
  }

  document(): unknown {
    const value = this.#value();
    this.#skipSpace();
    if (this.#at < this.#text.length) throw this.#syntax('after top-level value');
    return value;
  }

  #countPart({ partsMax }: UntrustedLimits): void {
    if (++this.#parts > partsMax)
      throw new KontikiError('JSON_SIZE', `the JSON has more than ${partsMax} values and escapes`, 'never');
  }

  #value(): unknown {
    if (this.#untrusted) this.#countPart(this.#untrusted);
    this.#skipSpace();
    const code = this.#text.charCodeAt(this.#at);
    if (code === QUOTE) return this.#string();
    if (code === OPEN_BRACE) return this.#object();
    if (code === OPEN_BRACKET) return this.#array();
    if (code === 0x74) return this.#word('true', true);
    if (code === 0x66) return this.#word('false', false);
    if (code === 0x6e) return this.#word('null', null);
    return this.#number();
  }

  #object(): Record<string, unknown> {
    const object = { __proto__: null } as unknown as Record<string, unknown>;
    this.#descend();
    this.#at++;
    this.#skipSpace();
    if (this.#text.charCodeAt(this.#at) === CLOSE_BRACE) {
      this.#at++;
      this.#path.pop();
      return object;
    }
    for (;;) {
      this.#skipSpace();
      if (this.#text.charCodeAt(this.#at) !== QUOTE) throw this.#syntax('looking for beginning of object key string');
      const key = this.#string();
      this.#path[this.#path.length - 1] = key;
      if (key in object) this.#noteDuplicate();
      this.#skipSpace();
      if (this.#text.charCodeAt(this.#at) !== COLON) throw this.#syntax('after object key');
      this.#at++;
      object[key] = this.#value();
      if (this.#endOfItem(CLOSE_BRACE, 'after object key:value pair')) return object;
    }
  }

  #array(): unknown[] {
    const array: unknown[] = [];
    this.#descend();
    this.#at++;
    this.#skipSpace();
    if (this.#text.charCodeAt(this.#at) === CLOSE_BRACKET) {
      this.#at++;
      this.#path.pop();
      return array;
    }
    for (;;) {
      this.#path[this.#path.length - 1] = array.length;
      array.push(this.#value());
      if (this.#endOfItem(CLOSE_BRACKET, 'after array element')) return array;
    }
  }

  /** Reads the separator after an item. Returns true for the closing character and false for a comma. */
  #endOfItem(close: number, expected: string): boolean {
    this.#skipSpace();
    const code = this.#text.charCodeAt(this.#at);
    if (code !== close && code !== COMMA) throw this.#syntax(expected);
    this.#at++;
    if (code === COMMA) return false;
    this.#path.pop();
    return true;
  }

  #descend(): void {
    const depthMax = this.#untrusted?.depthMax ?? JSON_DEPTH_MAX;
    if (this.#path.length >= depthMax) {
      throw new KontikiError('JSON_DEPTH', `the JSON is nested deeper than ${depthMax} levels`, 'never');
    }
    this.#path.push('');
  }

  #string(): string {
    // Kept in local variables for speed: a value of a megabyte takes a million steps.
    const text = this.#text;
    const start = this.#at + 1;
    for (let at = start; ; at++) {
      const code = text.charCodeAt(at);
      if (code === QUOTE) {
        this.#at = at + 1;
        return text.slice(start, at);
      }
      if (code === BACKSLASH) return this.#escapedString(start, at);
      if (code >= SPACE) continue;
      this.#at = at;
      throw this.#syntax('in string literal');
    }
  }

  /** Reads the string from its first backslash on; the part before it is already scanned. */
  #escapedString(start: number, firstEscape: number): string {
    if (this.#untrusted) return this.#escapedSlowly(start, firstEscape);
    const text = this.#text;
    let end = firstEscape;
    for (let code = BACKSLASH; code !== QUOTE; code = text.charCodeAt(end)) {
      if (!(code >= SPACE)) return this.#escapedSlowly(start, firstEscape);
      end += code === BACKSLASH ? 2 : 1;
    }
    let value: string;
    try {
      value = JSON.parse(text.slice(start - 1, end + 1)) as string;
    } catch {
      return this.#escapedSlowly(start, firstEscape); // Parse again with the slow path, which reports the error and its position.
    }
    this.#at = end + 1;
    // A lone surrogate cannot be written as UTF-8 again; Go reads it as U+FFFD too.
    return value.toWellFormed();
  }

  /** Reads the string escape by escape. */
  #escapedSlowly(start: number, firstEscape: number): string {
    this.#at = firstEscape;
    let result = '';
    // The text between escapes is added in one piece, because each `+` allocates.
    for (let plain = start; ;) {
      const code = this.#text.charCodeAt(this.#at);
      if (code === QUOTE) return (result + this.#text.slice(plain, this.#at++)).toWellFormed();
      if (!(code >= SPACE)) throw this.#syntax('in string literal');
      if (code === BACKSLASH) {
        if (this.#untrusted) this.#countPart(this.#untrusted);
        result += this.#text.slice(plain, this.#at) + this.#escape();
        plain = this.#at;
      } else this.#at++;
    }
  }

  #escape(): string {
    const letter = this.#text[this.#at + 1] ?? '';
    if (letter === 'u') {
      HEX4.lastIndex = this.#at + 2;
      const hex = HEX4.exec(this.#text)?.[0];
      if (hex === undefined) {
        this.#at += 2;
        while (/[0-9a-fA-F]/.test(this.#text[this.#at] ?? '')) this.#at++;
        throw this.#syntax('in \\u hexadecimal character escape');
      }
      this.#at += 6;
      return String.fromCharCode(Number.parseInt(hex, 16));
    }
    const escaped = ESCAPES[letter];
    if (escaped === undefined) {
      this.#at++;
      throw this.#syntax('in string escape code');
    }
    this.#at += 2;
    return escaped;
  }

  #number(): number | bigint {
    NUMBER.lastIndex = this.#at;
    const match = NUMBER.exec(this.#text);
    if (match === null) {
      throw this.#syntax('looking for beginning of value');
    }
    const text = match[0];
    const value = Number(text);
    const isInteger = match[1] === undefined && match[2] === undefined;
    if (!Number.isFinite(value)) {
      const where = this.#pathText() || 'the document';
      throw new KontikiError('JSON_NUMBER_RANGE', `${where}: the number ${text} cannot be kept exactly`, 'never');
    }
    this.#at += text.length;
    if (isInteger) return parseExactInteger(text);
    return value === 0 ? 0 : value;
  }

  #word<T>(word: string, value: T): T {
    for (const letter of word) {
      if (this.#text[this.#at] !== letter) throw this.#syntax(`in literal ${word} (expecting '${letter}')`);
      this.#at++;
    }
    return value;
  }

  #skipSpace(): void {
    for (;;) {
      const code = this.#text.charCodeAt(this.#at);
      if (code !== SPACE && code !== 0x0a && code !== 0x0d && code !== 0x09) return;
      this.#at++;
    }
  }

  #noteDuplicate(): void {
    if (this.#untrusted || this.duplicates.length >= JSON_DUPLICATES_MAX) return;
    const path = this.#pathText();
    if (!this.duplicates.includes(path)) this.duplicates.push(path);
  }

  #pathText(): string {
    let path = '';
    for (const step of this.#path) {
      if (typeof step === 'number') path += `[${step}]`;
      else path += path === '' ? step : `.${step}`;
    }
    return path;
  }

  /** Creates a syntax error worded like those of Go's JSON decoder, which users know from Kubernetes. */
  #syntax(where: string): KontikiError {
    const found = String.fromCodePoint(this.#text.codePointAt(this.#at) ?? 0);
    const quoted = found === "'" ? String.raw`'\''` : found === '"' ? `'"'` : `'${JSON.stringify(found).slice(1, -1)}'`;
    const isOver = this.#at >= this.#text.length;
    return new KontikiError(
      'JSON_SYNTAX',
      isOver ? 'unexpected end of JSON input' : `invalid character ${quoted} ${where}`,
      'never',
    );
  }
}

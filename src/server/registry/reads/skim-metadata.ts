/**
 * Reads the labels of a stored object without decoding the rest. The stored bytes begin `metadata` with the gap for the
 * revision (../bytes.ts), so that little precedes `labels`. A string is skipped by a search for its end.
 */
import type { StoredValue } from '#src/base/store/command.ts';

type Labels = Record<string, string>;

const decoder = new TextDecoder();
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
/** The bytes of `labels":`, to search for. */
const LABELS = new TextEncoder().encode('labels":');

/**
 * The labels read from stored bytes. `known: false` means that the bytes are not in the form that we write, and must be
 * decoded.
 */
export type ScannedLabels = { known: true; labels: Labels | undefined } | { known: false };

const UNKNOWN: ScannedLabels = { known: false };
const NONE: ScannedLabels = { known: true, labels: undefined };

/** False if the labels of a stored object certainly fail the test. It neither decodes nor decrypts the object. */
export function mayMatchLabelSelector(value: StoredValue, matches: (labels: Labels) => boolean): boolean {
  const outline = value.outline?.members as { metadata?: { labels?: Labels } } | undefined;
  const skimmed: ScannedLabels =
    outline === undefined ? scanStoredLabels(value) : { known: true, labels: outline.metadata?.labels };
  return !skimmed.known || matches(skimmed.labels ?? {});
}

export function scanStoredLabels({ bytes, revisionAt, revisionLength }: StoredValue): ScannedLabels {
  let at = revisionAt + revisionLength;
  if (bytes[at] !== QUOTE) return UNKNOWN;
  at += 1;
  while (bytes[at] === COMMA) {
    if (bytes[at + 1] !== QUOTE) return UNKNOWN;
    if (isLabels(bytes, at + 2)) {
      const from = at + 2 + LABELS.length;
      const end = jsonValueEnd(bytes, from);
      if (end < 0 || bytes[from] !== OPEN_BRACE) return UNKNOWN;
      return { known: true, labels: JSON.parse(decoder.decode(bytes.subarray(from, end))) as Labels };
    }
    const key = jsonStringEnd(bytes, at + 1);
    if (key < 0 || bytes[key] !== COLON) return UNKNOWN;
    at = jsonValueEnd(bytes, key + 1);
    if (at < 0) return UNKNOWN;
  }
  return bytes[at] === CLOSE_BRACE ? NONE : UNKNOWN;
}

/** The bytes with which stored metadata starts. */
const META_START = new TextEncoder().encode('{"resourceVersion":"');

/** Returns the bytes of `metadata`; undefined if the bytes are not in the form that we write. */
export function scanMetadataBytes({ bytes, revisionAt }: StoredValue): Uint8Array | undefined {
  const from = revisionAt - META_START.length;
  for (let i = 0; i < META_START.length; i += 1) if (bytes[from + i] !== META_START[i]) return undefined;
  const end = jsonValueEnd(bytes, from);
  return end < 0 ? undefined : bytes.subarray(from, end);
}

/** The pattern includes the opening bracket of the list, since a label may also be named managedFields. */
const MANAGED_FIELDS_KEY = new TextEncoder().encode(',"managedFields":[');
const { indexOf } = Buffer.prototype;

/**
 * Returns the byte range of `managedFields`, the last member of `metadata`, including the comma before it; undefined if
 * there are none.
 */
export function scanManagedFieldsRange({ bytes, revisionAt }: StoredValue): { from: number; to: number } | undefined {
  const from = indexOf.call(bytes, MANAGED_FIELDS_KEY, revisionAt);
  const to = from < 0 ? -1 : jsonValueEnd(bytes, from + MANAGED_FIELDS_KEY.length - 1);
  return to < 0 || bytes[to] !== CLOSE_BRACE ? undefined : { from, to };
}

function isLabels(bytes: Uint8Array, at: number): boolean {
  for (let i = 0; i < LABELS.length; i += 1) if (bytes[at + i] !== LABELS[i]) return false;
  return true;
}

/**
 * Strings up to this many bytes are scanned in a loop; for longer ones the native search is worth the cost of its call.
 */
const SHORT_STRING_BYTES = 40;

/** Returns the offset after the JSON string that starts at `at`; negative if the string is unterminated. */
export function jsonStringEnd(bytes: Uint8Array, at: number): number {
  let end = at + 1;
  for (const short = at + SHORT_STRING_BYTES; end < short;) {
    const code = bytes[end];
    if (code === QUOTE) return end + 1;
    end += code === BACKSLASH ? 2 : 1;
  }
  for (end -= 1; ;) {
    end = bytes.indexOf(QUOTE, end + 1);
    if (end < 0) return -1;
    let escapes = 0;
    while (bytes[end - 1 - escapes] === BACKSLASH) escapes += 1;
    if (escapes % 2 === 0) return end + 1;
  }
}

/**
 * Returns the offset after the value that starts at `at`, in JSON without spaces; negative if the value is
 * unterminated.
 */
export function jsonValueEnd(bytes: Uint8Array, at: number): number {
  if (bytes[at] === QUOTE) return jsonStringEnd(bytes, at);
  let depth = 0;
  for (let place = at; place < bytes.length;) {
    const code = bytes[place];
    if (code === QUOTE) {
      place = jsonStringEnd(bytes, place);
      if (place < 0) return -1;
      continue;
    }
    if (code === OPEN_BRACE || code === OPEN_BRACKET) depth += 1;
    else if (code === CLOSE_BRACE || code === CLOSE_BRACKET) {
      if (depth === 0) return place; // A number or literal ends where its enclosing value ends.
      depth -= 1;
      if (depth === 0) return place + 1;
    } else if (code === COMMA && depth === 0) return place;
    place += 1;
  }
  return -1;
}

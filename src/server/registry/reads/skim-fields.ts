/** Reads single members of stored bytes, and matches them with a field selector, without decoding the object. */
import type { KubeObject } from '#src/api/object.ts';
import {
  absentSelectorFieldValue,
  type FieldMatcher,
  type FieldSelectorTerm,
  selectorFieldPaths,
} from '#src/api/selectors.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { CORE_METADATA_FIELDS } from '#src/client/metadata-only.ts';
import { jsonStringEnd, jsonValueEnd } from './skim-metadata.ts';

const decoder = new TextDecoder();
const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/**
 * Matches a stored value against a field selector. Returns undefined if the bytes are not in the form that we write,
 * and must be decoded.
 */
export type RawBytesFieldMatcher = (value: StoredValue) => boolean | undefined;

/** Members to read; `true` means the whole value. */
type Wanted = Map<string, Wanted | true>;

/**
 * Creates a matcher that works on stored bytes. It first searches for the member as it would be written,
 * `"nodeName":"n1"`. Without that text the field cannot have the value, which settles most objects of a LIST. In the
 * remaining objects it walks to the members that the selector names and skips the rest. It works only for bytes in the
 * version that the selector refers to.
 */
export function createRawBytesFieldMatcher(fields: FieldMatcher): RawBytesFieldMatcher {
  const searches = fields.terms.map((term) => ({ equal: term.equal, texts: textsOf(term) }));
  const wanted: Wanted = new Map();
  const paths = fields.terms.flatMap(({ path }) => selectorFieldPaths(path));
  // Names that JSON or UTF-8 would escape cannot be found in the bytes.
  if (!paths.flat().every((step) => /^[\w-]+$/.test(step))) return () => undefined;
  for (const steps of paths) want(wanted, steps);
  return (value) => {
    const bytes = Buffer.from(value.bytes.buffer, value.bytes.byteOffset, value.bytes.length);
    let known = true;
    for (const { equal, texts } of searches) {
      if (texts !== undefined && !texts.some((text) => bytes.includes(text))) {
        if (equal) return false;
      } else known = false;
    }
    if (known) return true;
    const walk: Walk = { bytes, at: 0 };
    const found = project(walk, wanted);
    return found === undefined || walk.at !== bytes.length ? undefined : fields.matches(found as KubeObject);
  };
}

/** The selectable fields that `scanObjectSummary` reads. A Secret cannot be selected by any others. */
export const OBJECT_SUMMARY_FIELDS: readonly string[] = ['metadata.name', 'metadata.namespace', 'type'];
const OUTLINE: Wanted = new Map();
for (const path of [...OBJECT_SUMMARY_FIELDS, 'metadata.labels']) want(OUTLINE, path.split('.'));
for (const name of CORE_METADATA_FIELDS) want(OUTLINE, ['metadata', name]);

/**
 * Returns the object with only its labels, `OBJECT_SUMMARY_FIELDS` and `CORE_METADATA_FIELDS`; undefined if the bytes
 * are not in the form that we write.
 */
export function scanObjectSummary(bytes: Uint8Array): object | undefined {
  return project({ bytes: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length), at: 0 }, OUTLINE);
}

/**
 * Returns byte patterns of which every object with this field value contains at least one; undefined if there are no
 * such patterns.
 */
function textsOf({ path, value }: FieldSelectorTerm): Buffer[] | undefined {
  // There is no text to search for if the value is joined from a list's members, or if an absent field also matches.
  if (path === 'status.podIPs' || value === absentSelectorFieldValue(path) || value === '') return undefined;
  return selectorFieldPaths(path).flatMap((steps) => {
    const key = `${JSON.stringify(steps.at(-1))}:`;
    const texts = [Buffer.from(key + JSON.stringify(value))];
    // Numbers, booleans and structures have the same text in JSON as in the comparison, so the unquoted form is
    // searched too.
    if (/^[-\d{[tf]/.test(value)) texts.push(Buffer.from(key + value));
    return texts;
  });
}

function want(wanted: Wanted, [step = '', ...rest]: string[]): void {
  const known = wanted.get(step);
  if (known === true) return;
  if (rest.length === 0) {
    wanted.set(step, true);
    return;
  }
  const inner: Wanted = known ?? new Map();
  wanted.set(step, inner);
  want(inner, rest);
}

interface Walk {
  readonly bytes: Uint8Array;
  at: number;
}

/**
 * Reads the wanted members of the object that starts here; undefined if the bytes are not in the form that we write.
 */
function project(walk: Walk, wanted: Wanted): Record<string, unknown> | undefined {
  const { bytes } = walk;
  const found = Object.create(null) as Record<string, unknown>;
  if (bytes[walk.at] !== OPEN_BRACE) return undefined;
  walk.at += 1;
  if (bytes[walk.at] === CLOSE_BRACE) {
    walk.at += 1;
    return found;
  }
  for (;;) {
    if (bytes[walk.at] !== QUOTE) return undefined;
    const keyEnd = jsonStringEnd(bytes, walk.at);
    if (keyEnd < 0 || bytes[keyEnd] !== COLON) return undefined;
    const inner = wantedAt(wanted, bytes, walk.at, keyEnd);
    const from = keyEnd + 1;
    if (inner !== undefined && inner.want !== true && bytes[from] === OPEN_BRACE) {
      walk.at = from;
      const value = project(walk, inner.want);
      if (value === undefined) return undefined;
      found[inner.key] = value;
    } else {
      const end = jsonValueEnd(bytes, from);
      if (end < 0) return undefined;
      if (inner !== undefined) found[inner.key] = JSON.parse(decoder.decode(bytes.subarray(from, end)));
      walk.at = end;
    }
    const next = bytes[walk.at];
    walk.at += 1;
    if (next === CLOSE_BRACE) return found;
    if (next !== COMMA) return undefined;
  }
}

/** Finds the wanted member with this name. Names of fields are plain letters, which need no escapes. */
function wantedAt(
  wanted: Wanted,
  bytes: Uint8Array,
  from: number,
  end: number,
): { key: string; want: Wanted | true } | undefined {
  for (const [key, inner] of wanted) {
    if (key.length !== end - from - 2) continue;
    let same = true;
    for (let i = 0; same && i < key.length; i += 1) same = bytes[from + 1 + i] === key.charCodeAt(i);
    if (same) return { key, want: inner };
  }
  return undefined;
}

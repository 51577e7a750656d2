/** Applies the header changes that Gateway routes specify. Pure. */
import { type HttpHeaderField, isHopByHopField, trimFieldValue } from './head.ts';
import type { HeaderChange } from './route.ts';

/** A header change whose names and values are valid in a head. */
interface Prepared {
  set: readonly HttpHeaderField[];
  add: readonly HttpHeaderField[];
  /** The names of fields that `set` replaces or `remove` deletes. */
  gone: ReadonlySet<string>;
}

const prepared = new WeakMap<HeaderChange, Prepared>();
const NAME = /^[!#$%&'*+.^_`|~0-9A-Za-z-]+$/;

/**
 * Returns the fields after applying a change. They may include `Host`, which a caller that stores the host separately
 * must remove.
 */
export function applyHeaderChange(
  fields: readonly HttpHeaderField[],
  change: HeaderChange | undefined,
): readonly HttpHeaderField[] {
  if (change === undefined) return fields;
  let ready = prepared.get(change);
  if (ready === undefined) prepared.set(change, (ready = prepare(change)));
  const { set, add, gone } = ready;
  const changed = fields.filter(({ key }) => !gone.has(key));
  changed.push(...set);
  for (const field of add) {
    // Several cookies cannot be joined into one field (RFC 9110 §5.3).
    const at = field.key === 'set-cookie' ? -1 : changed.findLastIndex(({ key }) => key === field.key);
    const before = changed[at];
    if (before === undefined) changed.push(field);
    else changed[at] = { ...before, value: `${before.value},${field.value}` };
  }
  return changed;
}

function prepare({ set = [], add = [], remove = [] }: HeaderChange): Prepared {
  const ready = { set: set.flatMap(fieldOf), add: add.flatMap(fieldOf) };
  const removed = remove.map((name) => name.toLowerCase()).filter((key) => !isFramingField(key));
  return { ...ready, gone: new Set([...ready.set.map(({ key }) => key), ...removed]) };
}

function fieldOf({ name, value }: { name: string; value: string }): HttpHeaderField[] {
  const key = name.toLowerCase();
  if (!NAME.test(name) || isFramingField(key)) return [];
  // A line break in a value would begin another field.
  const bytes = Buffer.from(value).toString('latin1');
  return [{ name, key, value: trimFieldValue(bytes.replaceAll(/[^\t -~\x80-\xff]/g, ' ')) }];
}

/** Only the proxy writes the header fields that frame a message. */
export const isFramingField = (key: string): boolean => key !== 'host' && isHopByHopField(key);

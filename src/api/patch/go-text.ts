/** Prints decoded JSON like Go's %+v, which Kubernetes uses to show a refused patch. Pure. */

/** The maximum length of the patch text that an error shows. */
export const GO_VALUE_TEXT_LENGTH_MAX = 16 * 1024;

export function formatAsGoValue(value: unknown): string {
  const text = print(value);
  return text.length <= GO_VALUE_TEXT_LENGTH_MAX ? text : `${text.slice(0, GO_VALUE_TEXT_LENGTH_MAX)} …`;
}

function print(value: unknown): string {
  if (value === null || value === undefined) return '<nil>';
  if (Array.isArray(value)) return `[${value.map(print).join(' ')}]`;
  if (typeof value !== 'object') return String(value as string | number | bigint | boolean);
  const members = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `map[${members.map(([key, member]) => `${key}:${print(member)}`).join(' ')}]`;
}

/** The name that Go's reflection gives the type of a decoded value. */
function kindOf(value: unknown): string {
  if (Array.isArray(value)) return 'slice';
  if (typeof value === 'boolean') return 'bool';
  if (typeof value === 'bigint') return 'int64';
  if (typeof value === 'number') return Number.isInteger(value) ? 'int64' : 'float64';
  return typeof value === 'string' ? 'string' : 'map';
}

/**
 * Returns the message for a value that does not fit its field in a strategic merge patch. Kubernetes converts such a
 * patch instead of decoding it, which gives different messages.
 */
export function goConversionErrorMessage(value: unknown, wanted: string): string {
  const kind = kindOf(value);
  if (wanted.startsWith('map[')) return `cannot restore map from ${kind}`;
  if (wanted.startsWith('[]')) return `cannot restore slice from ${kind}`;
  if (!['string', 'bool', 'int32', 'int64', 'float64'].includes(wanted)) return `cannot restore struct from: ${kind}`;
  const isNumber = kind === 'int64' || kind === 'float64';
  const isConvertible = isNumber && wanted !== 'bool' && (kind === 'int64' || wanted !== 'string');
  return isConvertible ? `cannot convert ${kind} to ${wanted}` : `unrecognized type: ${wanted}`;
}

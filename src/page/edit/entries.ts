/** Treats the entries of a ConfigMap or Secret as text files and binary files. Pure. */
import type { DashboardKubeObject } from '../cluster/object.ts';

export interface ConfigDataEntry {
  name: string;
  /** The entry's text; undefined if it is binary. */
  text: string | undefined;
  bytes: number;
}

type Values = Record<string, string>;

const valuesOf = (object: DashboardKubeObject, field: 'data' | 'binaryData'): Values => (object[field] ?? {}) as Values;

const isSecret = ({ kind }: DashboardKubeObject): boolean => kind === 'Secret';

export function configDataEntriesOf(object: DashboardKubeObject): ConfigDataEntry[] {
  const encoded = (values: Values): ConfigDataEntry[] =>
    Object.entries(values).map(([name, value]) => ({ name, text: decodeBase64Text(value), bytes: bytesIn(value) }));
  const data = valuesOf(object, 'data');
  if (isSecret(object)) return encoded(data);
  const texts = Object.entries(data).map(([name, text]) => ({ name, text, bytes: new Blob([text]).size }));
  return [...texts, ...encoded(valuesOf(object, 'binaryData'))];
}

const bytesIn = (base64: string): number => (base64.length / 4) * 3 - (/=*$/.exec(base64)?.[0].length ?? 0);

export const decodeBase64Value = (base64: string): Uint8Array<ArrayBuffer> => Uint8Array.fromBase64(base64);

/** Decodes base64 as text. Returns undefined if the bytes are not editable text. */
export function decodeBase64Text(base64: string): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(decodeBase64Value(base64));
    return text.includes('\0') ? undefined : text;
  } catch {
    return undefined;
  }
}

export function configEntryBytes(object: DashboardKubeObject, name: string): Uint8Array<ArrayBuffer> {
  const own = valuesOf(object, 'data')[name];
  if (own === undefined) return decodeBase64Value(valuesOf(object, 'binaryData')[name] ?? '');
  return isSecret(object) ? decodeBase64Value(own) : new TextEncoder().encode(own);
}

/**
 * Returns the object with the entry set, or removed if `bytes` is undefined. A ConfigMap keeps text in `data` and
 * binary values in `binaryData`.
 */
export function withConfigEntry(
  object: DashboardKubeObject,
  name: string,
  bytes: Uint8Array<ArrayBuffer> | undefined,
): DashboardKubeObject {
  const { [name]: _text, ...data } = valuesOf(object, 'data');
  const { [name]: _binary, ...binaryData } = valuesOf(object, 'binaryData');
  const base64 = bytes?.toBase64();
  if (isSecret(object)) return { ...object, data: base64 === undefined ? data : { ...data, [name]: base64 } };
  const text = base64 === undefined ? undefined : decodeBase64Text(base64);
  const isBinary = base64 !== undefined && text === undefined;
  const rest = isBinary ? { ...binaryData, [name]: base64 } : binaryData;
  const { binaryData: _before, ...others } = object;
  return {
    ...others,
    data: text === undefined ? data : { ...data, [name]: text },
    ...(Object.keys(rest).length === 0 ? {} : { binaryData: rest }),
  };
}

/**
 * Restores CRLF line endings if the original text had them, because the browser's text fields normalize line endings.
 */
export const preserveLineEndings = (typed: string, before: string): string =>
  before.includes('\r\n') && !/(^|[^\r])\n/.test(before) ? typed.replaceAll('\n', '\r\n') : typed;

/** Returns why the cluster would reject this key; undefined if it is valid. */
export function validateConfigKey(name: string, entries: readonly ConfigDataEntry[]): string | undefined {
  if (entries.some((entry) => entry.name === name)) return `The key ${name} already exists.`;
  if (name.length > 253 || !/^[-._a-zA-Z0-9]+$/.test(name) || name === '.' || name.startsWith('..'))
    return 'A key can contain only letters, digits, -, _ and dots.';
  return undefined;
}

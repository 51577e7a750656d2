/**
 * JSON with a checksum of all its other fields, for small files of volumes and for the unencrypted parts of backups. Without
 * one, a changed digit could name another file. Each keeps the field and the checksum that earlier releases verify.
 */
import { isRecord } from './is-record.ts';

export interface CheckedJsonCodec {
  encode: (value: object) => string;
  /** Returns undefined for text that is not a JSON object, or differs from what was written. The first releases wrote no sum. */
  decode: (text: string) => object | undefined;
}

/** `field` is the name under which the checksum is stored. */
export const createCheckedJsonCodec = (field: string, sumOf: (text: string) => number): CheckedJsonCodec => ({
  encode: (value) => JSON.stringify({ ...value, [field]: sumOf(JSON.stringify(value)) }),
  decode(text) {
    let parsed: unknown;
    try {
      parsed = JSON.parse(text);
    } catch {
      return undefined; // The caller names the damaged file.
    }
    if (!isRecord(parsed)) return undefined;
    const { [field]: sum, ...value } = parsed;
    return sum === undefined || sum === sumOf(JSON.stringify(value)) ? value : undefined;
  },
});

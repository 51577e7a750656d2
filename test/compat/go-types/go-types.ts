/**
 * What the Go types of Kubernetes say of themselves, and a recording of that for the version that we serve, so that the
 * tests need no Go. Read next: ask.ts (asks Go), compare.ts (with our type tables), write-tables.ts.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import type { FieldSchema } from '#src/api/facts/facts.ts';

export interface GoField extends Pick<FieldSchema, 'name' | 'number' | 'type' | 'shape'> {
  omitEmpty?: true;
  omitZero?: true;
  pointer?: true;
  patchStrategy?: string;
  mergeKey?: string;
  /** The field's description, which often names its feature gate. It is not recorded. */
  doc?: string;
}

export interface GoKind {
  apiVersion: string;
  kind: string;
  /** The full name of the kind's type. */
  type: string;
  /** An object with every field set, as Go writes it in JSON, and in protobuf (base64). */
  json: Record<string, unknown>;
  protobuf: string;
}

export interface GoTypes {
  /** The version of Kubernetes, such as `1.37`. */
  version: string;
  kinds: GoKind[];
  /** The fields of each struct, by its full name. */
  structs: Record<string, GoField[]>;
}

const RECORDING = new URL('recording.json.br', import.meta.url);

export const readRecordedGoTypes = (): GoTypes =>
  JSON.parse(brotliDecompressSync(readFileSync(RECORDING)).toString()) as GoTypes;

export function recordGoTypes(types: GoTypes): void {
  writeFileSync(RECORDING, brotliCompressSync(JSON.stringify(withoutDescriptions(types))));
}

export function withoutDescriptions(types: GoTypes): GoTypes {
  const structs = Object.entries(types.structs).map(
    ([name, fields]) => [name, fields.map(({ doc: _doc, ...field }) => field)] as const,
  );
  return { ...types, structs: Object.fromEntries(structs) };
}

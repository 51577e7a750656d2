/** Builds test objects of served kinds, in the form in which the registry passes them to validation. */
import { decodeObject } from '#src/api/decode.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import { findKindByName, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';

export type Json = Record<string, unknown>;

export function kindNamed(apiVersion: string, kind: string): ApiKind {
  const found = findKindByName(apiVersion, kind);
  if (found === undefined) throw new Error(`${apiVersion} ${kind} is not served`);
  return found;
}

/**
 * Builds an object that is strictly decoded and defaulted. It is named `x` and, if its kind is namespaced, is in
 * `default`.
 */
export function makeObject(kind: ApiKind, fields: Json): KubeObject {
  const metadata = { name: 'x', ...(kind.namespaced ? { namespace: 'default' } : {}), ...(fields['metadata'] as Json) };
  const given = { apiVersion: kind.apiVersion, kind: kind.kind, ...fields, metadata };
  const object = decodeObject(given, kind.typeName, { fieldValidation: 'Strict' }).object as KubeObject;
  applyDefaults(kind, object);
  return object;
}

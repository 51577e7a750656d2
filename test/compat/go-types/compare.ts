/** Compares our type tables and served kinds with the Go types of a version of Kubernetes. Pure. */
import { type FieldSchema, findTypeSchema } from '#src/api/facts/facts.ts';
import { findKindByName } from '#src/api/kinds.ts';
import type { GoField, GoKind, GoTypes } from './go-types.ts';

export type TypeDifference =
  | { is: 'kind'; kind: GoKind }
  | { is: 'type'; type: string; fields: readonly GoField[] }
  /** `after` is the field before it in Go; undefined for the first. */
  | { is: 'field'; type: string; field: GoField; after: GoField | undefined }
  | { is: 'changed'; type: string; field: GoField; changes: readonly string[] }
  /** Kubernetes has removed the field. We keep it, since stored objects may have it. */
  | { is: 'removed'; type: string; name: string };

/** The differences that are meant, by the beginning of their description, each with its reason. */
export const EXPLAINED_DIFFERENCES: Readonly<Record<string, string>> = {
  'changed  apiextensions.v1.JSONSchemaProps.items:': 'a schema or a list of them; src/api/decode.ts reads both',
  'removed  core.v1.PodStatus.nodeAllocatableResourceClaimStatuses': 'an alpha field of 1.36, which objects may have',
  'removed  core.v1.PodStatus.volumeHealth': 'an alpha field of 1.37, which its clients may send',
  'removed  resource.v1.Device.nodeAllocatableResourceMappings': 'an alpha field of 1.36, which objects may have',
};

export const unexplainedDifferences = (types: GoTypes): TypeDifference[] =>
  compareWithGoTypes(types).filter(
    (one) => !Object.keys(EXPLAINED_DIFFERENCES).some((start) => describeDifference(one).startsWith(start)),
  );

export function compareWithGoTypes({ kinds, structs }: GoTypes): TypeDifference[] {
  const listed = new Set(kinds.map(({ type }) => type));
  // What has no list is the body of a subresource or a request. It is compared only if our tables have it.
  const resources = kinds.filter(({ type }) => listed.has(`${type}List`));
  const unserved = resources.filter(({ apiVersion, kind }) => findKindByName(apiVersion, kind) === undefined);
  const types = new Set([
    ...Object.keys(structs).filter((type) => findTypeSchema(type) !== undefined),
    ...resources.flatMap(({ type }) => [type, `${type}List`]),
  ]);
  const differences: TypeDifference[] = unserved.map((kind) => ({ is: 'kind', kind }));
  // The iteration includes the types that are added during it.
  for (const type of types) {
    const fields = structs[type] ?? [];
    for (const field of fields) if (field.type in structs) types.add(field.type);
    differences.push(...differencesOfType(type, fields));
  }
  return differences;
}

/** An inlined struct has no name, and is known by its type. */
export const fieldKey = ({ name, type }: Pick<GoField, 'name' | 'type'>): string =>
  name === '' ? `+${type.split('.').at(-1)}` : name;

function differencesOfType(type: string, fields: readonly GoField[]): TypeDifference[] {
  const declared = findTypeSchema(type)?.declared;
  if (declared === undefined) return [{ is: 'type', type, fields }];
  const ours = new Map(declared.map((field) => [fieldKey(field), field]));
  const differences: TypeDifference[] = [];
  for (const [at, field] of fields.entries()) {
    const own = ours.get(fieldKey(field));
    ours.delete(fieldKey(field));
    const changes = own === undefined ? [] : changesOf(own, field);
    if (own === undefined) differences.push({ is: 'field', type, field, after: fields[at - 1] });
    else if (changes.length > 0) differences.push({ is: 'changed', type, field, changes });
  }
  for (const name of ours.keys()) differences.push({ is: 'removed', type, name });
  return differences;
}

export const PRIMITIVES: ReadonlySet<string> = new Set(['string', 'boolean', 'int32', 'int64', 'double']);

function changesOf(own: FieldSchema, field: GoField): string[] {
  const pairs: Record<string, [ours: unknown, theirs: unknown]> = {
    number: [own.number, field.number],
    type: [own.type, field.type],
    shape: [own.shape, field.shape],
    patchStrategy: [own.patchStrategy, field.patchStrategy],
    mergeKey: [own.mergeKey, field.mergeKey],
  };
  if (!own.inline) pairs['omitEmpty'] = [own.omitEmpty, field.omitEmpty === true];
  // Only here does a pointer change what is stored: its zero is kept.
  if (field.omitEmpty && PRIMITIVES.has(field.type)) pairs['pointer'] = [own.pointer, field.pointer === true];
  return Object.entries(pairs)
    .filter(([, [ours, theirs]]) => ours !== theirs)
    .map(([name, [ours, theirs]]) => `${name} is ${String(theirs)}, not ${String(ours)}`);
}

const shortName = (type: string): string => type.split('.').slice(-3).join('.');

export function describeDifference(difference: TypeDifference): string {
  switch (difference.is) {
    case 'kind':
      return `kind     ${difference.kind.apiVersion} ${difference.kind.kind}`;
    case 'type':
      return `type     ${shortName(difference.type)}: ${difference.fields.map(fieldKey).join(' ')}`;
    case 'field': {
      const { number, mergeKey, doc = '' } = difference.field;
      const gate = /\b([A-Z]\w+[A-Z]\w*)[`'"]? feature[ -](?:gate|flag)/.exec(doc)?.[1];
      const notes = [mergeKey && `patch key ${mergeKey}`, /\balpha\b/i.test(doc) && 'alpha', gate && `gate ${gate}`];
      const name = `${shortName(difference.type)}.${fieldKey(difference.field)}`;
      return `field    ${[`${name} #${number}`, ...notes.filter(Boolean)].join(', ')}`;
    }
    case 'changed':
      return `changed  ${shortName(difference.type)}.${fieldKey(difference.field)}: ${difference.changes.join('; ')}`;
    case 'removed':
      return `removed  ${shortName(difference.type)}.${difference.name}`;
  }
}

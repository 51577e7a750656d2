/**
 * Generates cases for each field of a kind: wrong values on create, and changed values on update.
 * Owns: which values are tried for which type. The fields come from the real server's OpenAPI document, the objects
 * from objects.ts.
 */
import type { Case, Json } from './case.ts';
import type { KINDS } from './objects.ts';

interface Field {
  /** The field's path without list indexes. */
  key: string;
  path: (string | number)[];
  type: string;
  value: Json;
}

const LONG = 'x'.repeat(300);
const WRONG: Record<string, unknown[]> = {
  string: ['', 'Not Valid!', LONG, 5],
  integer: [-1, 0, 70_000, 4_294_967_295, 1.5, '8'],
  boolean: [true, false, 'yes'],
  number: [-1, 'a'],
  array: [[], {}, [null]],
  object: [{}, 'text'],
  map: [{}, 'text', { 'Not Valid!': 'x' }, { a: 5 }],
  quantity: ['-1', 'much', '1.5', '1e3', 0],
  'int-or-string': [-1, 0, 70_000, '150%', '-5%', 'x y', LONG],
  'date-time': ['yesterday', 5, '2026-01-02T03:04:05Z'],
  byte: ['not base64!', 5],
};
/**
 * Types that have their own kind. Inside another kind only their direct fields are tried, since the validation rules
 * are the same.
 */
const OWN_KIND: Record<string, string> = {
  PodSpec: 'Pod',
  PersistentVolumeSpec: 'PersistentVolume',
  PersistentVolumeClaimSpec: 'PersistentVolumeClaim',
  DeviceClaim: 'ResourceClaim',
  ObjectMeta: '',
};
const UNTRIED = new Set(['apiVersion', 'kind', 'metadata', 'status']);
const STEPS_OF_A_CASE = 200;

const last = (type: string) => type.split('.').pop()!;

/**
 * Lists the fields that an object has or that its nested structures could have. Each comes with the first path at which
 * it exists, or else with its parent's path. Fields of absent structures are skipped, because both servers would reject
 * the structure whatever the field holds.
 */
function fieldsOf(definitions: Json, name: string, object: Json) {
  const found = new Map<string, Field>();
  const walk = (typeName: string, value: Json, path: Field['path'], types: string[]) => {
    const { properties = {} } = definitions[typeName];
    for (const [field, property] of Object.entries<Json>(properties)) {
      if (path.length === 0 && UNTRIED.has(field)) continue;
      const reference = (property.$ref ?? property.items?.$ref)?.split('/').pop();
      const here = [...path, field];
      const key = here.filter((part) => typeof part === 'string').join('.');
      const part = value[field];
      if (found.get(key)?.value === undefined && (part !== undefined || !found.has(key)))
        found.set(key, { key, path: here, type: typeOf(property, definitions), value: part });
      if (part === undefined || !reference || !definitions[reference].properties || types.includes(reference)) continue;
      if (types.slice(1).some((type) => (OWN_KIND[last(type)] ?? last(name)) !== last(name))) continue;
      if (property.type !== 'array') walk(reference, part, here, [...types, reference]);
      else for (const [index, item] of part.entries()) walk(reference, item, [...here, index], [...types, reference]);
    }
  };
  walk(name, object, [], [name]);
  return [...found.values()];
}

function typeOf(property: Json, definitions: Json) {
  const schema = property.$ref ? definitions[property.$ref.split('/').pop()] : property;
  if (property.$ref?.endsWith('Quantity')) return 'quantity';
  if (['int-or-string', 'date-time', 'byte'].includes(schema.format)) return schema.format;
  return schema.additionalProperties ? 'map' : (schema.type ?? 'object');
}

function changed(object: Json, path: Field['path'], value: Json) {
  const copy = structuredClone(object);
  const parent = path.slice(0, -1).reduce((part, key) => part[key], copy);
  if (value === undefined) delete parent[path.at(-1)!];
  else parent[path.at(-1)!] = value;
  return copy;
}

const hash = (text: string) =>
  [...text].reduce((sum, letter) => Math.imul(sum ^ letter.charCodeAt(0), 16_777_619) >>> 0, 2_166_136_261);
/** Returns a filter that selects about the fraction `part` of all names. A different salt selects different names. */
export const share =
  (part: number, salt = '') =>
  (name: string) =>
    hash(salt + name) / 2 ** 32 < part;
const shown = (value: Json) => (value === undefined ? 'missing' : JSON.stringify(value).slice(0, 40));

function definitionOf({ definitions }: Json, { apiVersion, kind }: Json) {
  const [group, version] = apiVersion.includes('/') ? apiVersion.split('/') : ['', apiVersion];
  const isIt = (type: Json) => type.group === group && type.version === version && type.kind === kind;
  return Object.keys(definitions).find(
    (name) =>
      definitions[name]['x-kubernetes-group-version-kind']?.length === 1 &&
      isIt(definitions[name]['x-kubernetes-group-version-kind'][0]),
  )!;
}

/** Returns the wrong values to try for a field: omitted, each wrong value of its type, or its first item duplicated. */
function wrongFor({ type, value }: Field) {
  return [
    ...(value === undefined ? [] : [undefined]),
    ...WRONG[type]!,
    ...(Array.isArray(value) && value.length > 0 ? [[...value, value[0]]] : []),
  ];
}

/** Builds cases that try to create each object with one field set to a wrong value. */
export function wrongValues(openapi: Json, kinds: typeof KINDS): Case[] {
  return kinds.flatMap((kind) => {
    const create = (body: Json) => ({ request: `POST ${kind.path}?dryRun=All`, body });
    const steps = fieldsOf(openapi.definitions, definitionOf(openapi, kind), kind.many).flatMap((field) =>
      wrongFor(field).map((value) => ({
        name: `with ${field.key} ${shown(value)}`,
        ...create(changed(kind.many, field.path, value)),
      })),
    );
    const parts = Array.from({ length: Math.ceil(steps.length / STEPS_OF_A_CASE) }, (_, index) =>
      steps.slice(index * STEPS_OF_A_CASE, (index + 1) * STEPS_OF_A_CASE),
    );
    return parts.map((part) => ({ name: kind.name, variations: true, steps: [create(kind.many), ...part] }));
  });
}

/** Returns the updates to try for an existing field: the next value, and removal. */
function nextFor({ value }: Field) {
  const makers: Record<string, () => unknown> = {
    number: () => value + 1,
    boolean: () => !value,
    string: () => `${value}1`,
  };
  const next = makers[typeof value];
  return value === undefined ? [] : [...(next ? [next()] : []), undefined];
}

/** Builds cases that create each object and then change one field at a time, to find the immutable fields. */
export function changes(openapi: Json, kinds: typeof KINDS): Case[] {
  return kinds
    .filter(({ path }) => !/review/.test(path))
    .map((kind) => {
      const request = `PATCH ${kind.path}/${kind.many.metadata.name}?dryRun=All`;
      // Controllers write these fields, at a different time in each cluster.
      const ignore = ['body.status', 'generation', 'metadata.finalizers', 'metadata.annotations'];
      const change = ({ key, path }: Field, value: Json) => {
        const operation = value === undefined ? { op: 'remove' } : { op: 'add', value };
        return {
          name: `${key} becomes ${shown(value)}`,
          request,
          type: 'json',
          body: [{ ...operation, path: `/${path.join('/')}` }],
          ignore,
        };
      };
      const steps = fieldsOf(openapi.definitions, definitionOf(openapi, kind), kind.many).flatMap((field) =>
        nextFor(field).map((value) => change(field, value)),
      );
      return {
        name: `changes of ${kind.name}:`,
        variations: true,
        steps: [{ request: `POST ${kind.path}`, body: kind.many, ignore }, ...steps],
      };
    });
}

/** Values that have the right type but may still be invalid in a status. */
const ODD: Record<string, unknown[]> = {
  string: ['Not Valid!'],
  integer: [-1],
  quantity: ['-1'],
  map: [{ 'Not Valid!': '-1' }],
  array: [['Not Valid!']],
};
/** Valid values for the required fields next to the field under test. */
const PLAIN: Record<string, unknown> = { string: 'a', integer: 1, boolean: true, 'date-time': '2026-01-02T03:04:05Z' };

/**
 * Returns partial objects that each have one unusual value, in a field of the type or of its nested types down to
 * `depth` levels.
 */
function oddParts(definitions: Json, typeName: string, depth: number): { name: string; part: object }[] {
  const { properties = {}, required = [] } = definitions[typeName];
  const plain = Object.fromEntries(
    required.map((field: string) => [
      field,
      field === 'status' ? 'True' : PLAIN[typeOf(properties[field], definitions)],
    ]),
  );
  return Object.entries<Json>(properties).flatMap(([field, property]) => {
    const inner = (property.$ref ?? property.items?.$ref)?.split('/').pop();
    const at = (name: string, value: unknown) => ({ name, part: { ...plain, [field]: value } });
    if (definitions[inner]?.properties === undefined)
      return (ODD[typeOf(property, definitions)] ?? []).map((value) => at(`${field} ${shown(value)}`, value));
    const parts = [{ name: '{}', part: {} }, ...(depth > 1 ? oddParts(definitions, inner, depth - 1) : [])];
    return parts.map(({ name, part }) => at(`${field}.${name}`, property.type === 'array' ? [part] : part));
  });
}

/** Builds cases that create an object of each kind with a status and try to write each status field. */
export function wrongStatuses(openapi: Json, kinds: typeof KINDS): Case[] {
  return kinds.flatMap((kind) => {
    const type = openapi.definitions[definitionOf(openapi, kind)].properties.status?.$ref.split('/').pop();
    const isFirst = kinds.find(({ path }) => path === kind.path) === kind;
    if (type === undefined || !isFirst || /review/.test(kind.path)) return [];
    const request = `PATCH ${kind.path}/${kind.many.metadata.name}/status?dryRun=All`;
    // The Job controller may or may not have written this yet, and other fields are checked against it.
    const settled = kind.path.endsWith('/jobs') ? { ready: 0 } : {};
    const steps = oddParts(openapi.definitions, type, 2).map(({ name, part }) => ({
      name,
      request,
      type: 'merge',
      body: { status: { ...settled, ...part } },
      only: ['kind'],
    }));
    const create = { request: `POST ${kind.path}`, body: kind.many, only: ['kind'] };
    return [{ name: `wrong status of ${kind.name}:`, variations: true, steps: [create, ...steps] }];
  });
}

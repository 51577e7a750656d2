/** Completes field names from the cluster's OpenAPI document, which is loaded when the first name is typed. */
import type { CompletionContext, CompletionResult, CompletionSource } from '@codemirror/autocomplete';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import { fetchClusterJson } from '../cluster/request.ts';

interface Schema {
  $ref?: string;
  allOf?: Schema[];
  type?: string;
  description?: string;
  enum?: string[];
  properties?: Record<string, Schema>;
  items?: Schema;
  additionalProperties?: Schema;
  'x-kubernetes-group-version-kind'?: { group: string; version: string; kind: string }[];
}

type Schemas = Record<string, Schema>;

const REFERENCE = '#/components/schemas/';
const NAME = /^(\s*(?:- )*)([\w.-]*)$/;

/** Creates the completion source for field names. `kindAt` finds the kind of the object at the cursor. */
export function createFieldCompletion(
  kindAt: (context: CompletionContext) => DiscoveredKind | undefined,
): CompletionSource {
  const schemas = new Map<string, Promise<Schemas>>();
  return async (context) => {
    const kind = kindAt(context);
    if (kind === undefined) return null;
    const line = context.state.doc.lineAt(context.pos);
    const before = line.text.slice(0, context.pos - line.from);
    const [, indent = '', word = ''] = NAME.exec(before) ?? [];
    if (!NAME.test(before) || (word === '' && !context.explicit)) return null;
    const version = `${kind.group}/${kind.version}`;
    const read = schemas.get(version) ?? readSchemas(kind);
    schemas.set(version, read);
    const all = await read.catch((): Schemas => ({}));
    const schema = schemaAt(all, kind, pathAt(context, indent.length));
    return completion(all, schema, context.pos - word.length);
  };
}

async function readSchemas({ group, version }: DiscoveredKind): Promise<Schemas> {
  const path = group === '' ? `/openapi/v3/api/${version}` : `/openapi/v3/apis/${group}/${version}`;
  return (await fetchClusterJson<{ components?: { schemas?: Schemas } }>(path)).components?.schemas ?? {};
}

/** Returns the names of the fields that contain the line of the cursor, the outermost first. */
function pathAt({ state, pos }: CompletionContext, column: number): string[] {
  const path: string[] = [];
  let limit = column;
  for (let number = state.doc.lineAt(pos).number - 1; number > 0 && limit > 0; number -= 1) {
    const { text } = state.doc.line(number);
    if (text.startsWith('---')) break;
    const [, dashes = '', name] = /^(\s*(?:- )*)([\w./-]+):/.exec(text) ?? [];
    if (name === undefined || dashes.length >= limit) continue;
    path.unshift(name);
    limit = dashes.length;
  }
  return path;
}

/** Follows references, and the items of lists, to the schema with the fields. */
function resolved(all: Schemas, schema: Schema | undefined): Schema | undefined {
  let current = schema;
  while (current !== undefined) {
    const next: Schema | undefined = current.allOf?.[0] ?? current.items;
    if (current.$ref !== undefined) current = all[current.$ref.slice(REFERENCE.length)];
    else if (next !== undefined) current = next;
    else return current;
  }
  return undefined;
}

function schemaAt(all: Schemas, { group, version, kind }: DiscoveredKind, path: readonly string[]): Schema | undefined {
  const isKind = (schema: Schema): boolean =>
    schema['x-kubernetes-group-version-kind']?.some(
      (one) => one.group === group && one.version === version && one.kind === kind,
    ) === true;
  const root = Object.values(all).find(isKind);
  return path.reduce<Schema | undefined>((schema, name) => {
    const own = resolved(all, schema);
    return own?.properties?.[name] ?? own?.additionalProperties;
  }, root);
}

function completion(all: Schemas, schema: Schema | undefined, from: number): CompletionResult | null {
  const properties = Object.entries(resolved(all, schema)?.properties ?? {});
  if (properties.length === 0) return null;
  return {
    from,
    validFor: /^[\w.-]*$/,
    options: properties.map(([name, field]) => ({
      label: name,
      apply: `${name}: `,
      type: 'property',
      detail: resolved(all, field)?.type ?? '',
      info: field.description ?? '',
    })),
  };
}

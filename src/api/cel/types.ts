/** The types of the checker and of overloads, and their short notation: `list<string>`, `map<string, A>`. */

export type CelType =
  /** Any type; checked at evaluation. */
  | 'dyn'
  | 'int'
  | 'uint'
  | 'double'
  | 'bool'
  | 'string'
  | 'bytes'
  | 'null_type'
  | 'type'
  | 'google.protobuf.Duration'
  | 'google.protobuf.Timestamp'
  | { readonly list: CelType }
  | { readonly map: readonly [CelType, CelType] }
  | { readonly optional: CelType }
  /** A type of a library (`kubernetes.Quantity`), or a type parameter of an overload (`A`). */
  | { readonly named: string }
  | CelObjectType;

/** An object type with declared fields. Expressions cannot access any other field. */
export interface CelObjectType {
  readonly typeName: string;
  /** The fields by their names in expressions; `property` is the name in JSON. */
  readonly fields: ReadonlyMap<string, { readonly type: CelType; readonly property: string }>;
}

const SHORT: Record<string, CelType> = {
  dyn: 'dyn',
  int: 'int',
  uint: 'uint',
  double: 'double',
  bool: 'bool',
  string: 'string',
  bytes: 'bytes',
  null: 'null_type',
  type: 'type',
  duration: 'google.protobuf.Duration',
  timestamp: 'google.protobuf.Timestamp',
};

/** Parses a type in the short notation. Only Kontiki's own code uses that notation, so invalid text throws. */
export function parseCelType(text: string): CelType {
  const { type, rest } = readType(text.trim());
  if (rest !== '') throw new Error(`${text} is no type`);
  return type;
}

/** Parses a comma-separated list of types. */
export function parseCelTypeList(text: string): CelType[] {
  const types: CelType[] = [];
  for (let rest = text.trim(); rest !== '';) {
    const read = readType(rest);
    types.push(read.type);
    rest = read.rest.replace(/^,\s*/, '');
  }
  return types;
}

function readType(text: string): { type: CelType; rest: string } {
  const match = /^([A-Za-z_][A-Za-z0-9_.]*)(<?)/.exec(text);
  if (match === null) throw new Error(`${text} is no type`);
  const name = match[1] as string;
  let rest = text.slice(match[0].length);
  if (match[2] === '') return { type: SHORT[name] ?? { named: name }, rest: rest.trimStart() };
  const args: CelType[] = [];
  for (;;) {
    const read = readType(rest.trimStart());
    args.push(read.type);
    rest = read.rest.slice(1).trimStart();
    if (read.rest.startsWith('>')) break;
  }
  const [first = 'dyn', second = 'dyn'] = args;
  if (name === 'list') return { type: { list: first }, rest };
  if (name === 'map') return { type: { map: [first, second] }, rest };
  return { type: { optional: first }, rest };
}

/**
 * Returns the name of a type without its parameters, such as `list` or `map`, as `celKindOf` does for values. A type
 * parameter gives `dyn`.
 */
export function outerCelKind(type: CelType): string {
  if (typeof type === 'string') return type;
  if ('list' in type) return 'list';
  if ('map' in type || 'fields' in type) return 'map';
  if ('optional' in type) return 'optional_type';
  return /^[A-Z]$/.test(type.named) ? 'dyn' : type.named;
}

/** The type in the notation of cel-go. */
export function formatCelType(type: CelType): string {
  if (typeof type === 'string') {
    if (type === 'null_type') return 'null';
    return type;
  }
  if ('list' in type) return `list(${formatCelType(type.list)})`;
  if ('map' in type) return `map(${formatCelType(type.map[0])}, ${formatCelType(type.map[1])})`;
  if ('optional' in type) return `optional_type(${formatCelType(type.optional)})`;
  return 'fields' in type ? type.typeName : type.named;
}

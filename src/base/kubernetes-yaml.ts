/**
 * The only reader for YAML that describes Kubernetes objects or Helm values. It reads as kubectl does: with the
 * booleans and numbers of YAML 1.1 as Go's library interprets them (`no` is false, `0400` is octal), merge keys, and
 * numeric keys. The parser returns strings, and this file assigns their types. It also runs in browsers.
 */
import { Document, isAlias, isMap, isScalar, isSeq, parseAllDocuments, visit, type Node } from 'yaml';
import { parseExactInteger } from './exact-integers.ts';
import { JSON_DEPTH_MAX, JSON_DUPLICATES_MAX, type ParsedJson } from './strict-json.ts';

/** Thrown for YAML that cannot be parsed. The caller decides how to report it. */
export class YamlParseError extends Error {
  override readonly name = 'YamlProblem';
}

/** Limits on the number of values that aliases may create, and on their share of all values, as in Go's library. */
const ALIASED_NODES_MAX = 400_000;
const ALIASED_NODES_FREE = 1000;
const ALIASED_PART_MAX = 0.99;

/** Options with which the parser leaves every scalar a string, as `readYamlDocument` expects. */
export const UNTYPED_YAML_OPTIONS = { schema: 'failsafe', uniqueKeys: false, logLevel: 'silent' } as const;

/**
 * Returns the value of a document that was parsed with `UNTYPED_YAML_OPTIONS`. Integers above 2^53 are bigints. @throws
 * YamlParseError.
 */
export const readYamlDocument = (document: Document.Parsed): ParsedJson => new Reader(document).read();

/** Returns the value of each document in a text; null for an empty document. @throws YamlParseError. */
export function readYamlDocuments(text: string): unknown[] {
  return [...parseAllDocuments(text, UNTYPED_YAML_OPTIONS)].map((document) => {
    const [error] = document.errors;
    if (error !== undefined) throw new YamlParseError(`yaml: ${error.message.split('\n')[0]?.replace(/:$/, '')}`);
    return readYamlDocument(document).value;
  });
}

/** Serializes a value as YAML that reads back unchanged. Strings such as `no`, `0400` and `1_000` are quoted. */
export function writeYamlDocument(value: unknown): string {
  const document = new Document(value, { aliasDuplicateObjects: false });
  visit(document, {
    Scalar(_, scalar) {
      if (typeof scalar.value === 'string' && !isPlainYamlString(scalar.value)) scalar.type = 'QUOTE_DOUBLE';
    },
  });
  return document.toString({ lineWidth: 0 });
}

/** Returns true if the text is still read as a string when it is written without quotes. */
export function isPlainYamlString(text: string): boolean {
  try {
    return text !== '<<' && meaningOf(text) === text;
  } catch (error) {
    // The text is a number that JSON cannot represent.
    if (error instanceof YamlParseError) return false;
    throw error;
  }
}

export function isEmptyYamlNode(node: unknown): boolean {
  return node === null || node === undefined || (isScalar(node) && isPlain(node) && node.source === '');
}

function isPlain(node: { type?: string | null; tag?: string | undefined }): boolean {
  return node.type === 'PLAIN' && node.tag === undefined;
}

class Reader {
  readonly #document: Document.Parsed;
  readonly #duplicates: string[] = [];
  readonly #path: (string | number)[] = [];
  #nodes = 0;
  #aliased = 0;
  #inAlias = 0;

  constructor(document: Document.Parsed) {
    this.#document = document;
  }

  read(): ParsedJson {
    return { value: this.#value(this.#document.contents), duplicates: this.#duplicates };
  }

  #value(node: unknown): unknown {
    this.#count();
    if (isAlias(node)) return this.#throughAlias(node.source, (target) => this.#value(target));
    if (isScalar(node)) return scalarOf(node as Scalar);
    if (isSeq(node)) return node.items.map((item, index) => this.#below(index, () => this.#value(item)));
    if (isMap(node)) return this.#map(node.items);
    return null;
  }

  #count(): void {
    this.#nodes += 1;
    if (this.#inAlias === 0) return;
    this.#aliased += 1;
    const isMost = this.#nodes > ALIASED_NODES_FREE && this.#aliased / this.#nodes > ALIASED_PART_MAX;
    if (isMost || this.#aliased > ALIASED_NODES_MAX)
      throw new YamlParseError('yaml: document contains excessive aliasing');
  }

  #throughAlias<T>(name: string, read: (target: unknown) => T): T {
    const target = this.#anchors().get(name);
    if (target === undefined) throw new YamlParseError(`yaml: unknown anchor '${name}' referenced`);
    if (this.#inAlias > JSON_DEPTH_MAX) throw new YamlParseError(`yaml: anchor '${name}' value contains itself`);
    this.#inAlias += 1;
    const value = read(target);
    this.#inAlias -= 1;
    return value;
  }

  #known: Map<string, unknown> | undefined;

  /** Returns the document's anchors by name. If several anchors have the same name, the last is used. */
  #anchors(): Map<string, unknown> {
    if (this.#known !== undefined) return this.#known;
    const known = new Map<string, unknown>();
    const collectAnchors = (node: unknown): void => {
      const { anchor } = (node ?? {}) as { anchor?: string };
      if (anchor !== undefined) known.set(anchor, node);
      if (isSeq(node)) for (const item of node.items) collectAnchors(item);
      else if (isMap(node))
        for (const { key, value } of node.items) {
          collectAnchors(key);
          collectAnchors(value);
        }
    };
    collectAnchors(this.#document.contents);
    this.#known = known;
    return known;
  }

  #below<T>(step: string | number, read: () => T): T {
    if (this.#path.length >= JSON_DEPTH_MAX)
      throw new YamlParseError(`yaml: the text is nested deeper than ${JSON_DEPTH_MAX} levels`);
    this.#path.push(step);
    const value = read();
    this.#path.pop();
    return value;
  }

  #map(pairs: readonly { key: unknown; value: unknown }[]): Record<string, unknown> {
    const result = { __proto__: null } as unknown as Record<string, unknown>;
    const own = new Set<string>();
    for (const { key, value } of pairs) {
      if (isScalar(key) && isPlain(key) && key.source === '<<') {
        // Unlike the YAML specification, Go's library lets a merge replace the preceding entries.
        const merged = { __proto__: null } as unknown as Record<string, unknown>;
        this.#merge(merged, value);
        Object.assign(result, merged);
        continue;
      }
      const name = this.#key(key);
      if (own.has(name)) this.#noteDuplicate(name);
      own.add(name);
      result[name] = this.#below(name, () => this.#value(value));
    }
    return result;
  }

  #merge(into: Record<string, unknown>, node: unknown): void {
    this.#count();
    if (isAlias(node)) return this.#throughAlias(node.source, (target) => this.#merge(into, target));
    if (isSeq(node)) {
      for (const item of node.items) this.#merge(into, item);
      return;
    }
    if (!isMap(node)) throw new YamlParseError('yaml: map merge requires map or sequence of maps as the value');
    for (const [key, value] of Object.entries(this.#map(node.items))) if (!(key in into)) into[key] = value;
  }

  /** Converts a map key to a string. A number or boolean is written as JSON would write it. */
  #key(node: unknown): string {
    const value = isAlias(node) ? this.#throughAlias(node.source, (target) => this.#value(target)) : this.#value(node);
    if (typeof value === 'string') return value;
    if (typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean') return String(value);
    throw new YamlParseError('yaml: a key of a mapping must be text, a number or a boolean');
  }

  #noteDuplicate(name: string): void {
    const path = [...this.#path, name].reduce<string>(
      (text, step) => (typeof step === 'number' ? `${text}[${step}]` : text === '' ? step : `${text}.${step}`),
      '',
    );
    if (this.#duplicates.length < JSON_DUPLICATES_MAX && !this.#duplicates.includes(path)) this.#duplicates.push(path);
  }
}

type Scalar = Node & { value: unknown; source?: string; type?: string | null };

const TAG = 'tag:yaml.org,2002:';

function scalarOf(node: Scalar): unknown {
  const text = typeof node.value === 'string' ? node.value : (node.source ?? '');
  if (node.tag === undefined || node.tag === '!')
    return node.type === 'PLAIN' && node.tag === undefined ? meaningOf(text) : text;
  if (node.tag === `${TAG}binary`) return binaryText(text);
  const wanted = /^(?:int|float|bool|null)$/.exec(node.tag.slice(TAG.length))?.[0];
  if (wanted === undefined) return text;
  const value = meaningOf(text);
  const kinds: Record<string, boolean> = {
    int: typeof value === 'bigint' || Number.isInteger(value),
    float: typeof value === 'number' || typeof value === 'bigint',
    bool: typeof value === 'boolean',
    null: value === null,
  };
  if (kinds[wanted] !== true) throw new YamlParseError(`yaml: cannot decode !!str \`${text}\` as a !!${wanted}`);
  return value;
}

const TRUE = /^(?:[yY]|yes|Yes|YES|true|True|TRUE|on|On|ON)$/;
const FALSE = /^(?:[nN]|no|No|NO|false|False|FALSE|off|Off|OFF)$/;
const NULL = /^(?:|~|null|Null|NULL)$/;
const FLOAT = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:[eE][-+]?\d+)?$/;
const NOT_FINITE = /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/;
const INTEGER = /^([-+]?)(?:0[xX]([\da-fA-F]+)|0[bB]([01]+)|0[oO]?([0-7]+)|(0|[1-9]\d*))$/;

/** Tries the types of a plain scalar in the order of Go's library. */
function meaningOf(text: string): unknown {
  if (NULL.test(text)) return null;
  if (TRUE.test(text)) return true;
  if (FALSE.test(text)) return false;
  if (!/^[-+.\d]/.test(text)) return text;
  if (NOT_FINITE.test(text)) throw new YamlParseError(`yaml: ${text} has no form in JSON`);
  const digits = text.startsWith('.') ? text : text.replaceAll('_', '');
  const integer = INTEGER.exec(digits);
  if (integer !== null) {
    const [, sign = '', hex, binary, octal, decimal = '0'] = integer;
    const whole = hex ? `0x${hex}` : binary ? `0b${binary}` : octal ? `0o${octal}` : decimal;
    // A longer number cannot be an int64, and is read as a double, as in JSON.
    if (whole.length <= 66) return parseExactInteger(`${sign === '-' ? '-' : ''}${BigInt(whole)}`);
  }
  if (!FLOAT.test(digits)) return text;
  const value = Number(digits);
  if (!Number.isFinite(value)) throw new YamlParseError(`yaml: the number ${text} is out of range`);
  return value === 0 ? 0 : value;
}

function binaryText(base64: string): string {
  try {
    return new TextDecoder('utf-8', { ignoreBOM: true }).decode(Uint8Array.fromBase64(base64));
  } catch (error) {
    throw new YamlParseError('yaml: !!binary value contains invalid base64 data', { cause: error });
  }
}

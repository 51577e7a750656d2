/**
 * Reads YAML and reports all errors at once, each with its line, column and field. An invalid value is replaced by its
 * fallback, so that reading can continue.
 */
import {
  isMap,
  isScalar,
  isSeq,
  type LineCounter,
  type Node,
  type Pair,
  YAMLMap,
  YAMLSeq,
  type Document,
  isAlias,
} from 'yaml';
import { sumDurationMs } from '#src/base/durations.ts';
import { KontikiError } from '#src/base/errors.ts';
import { nearestNameHint } from '#src/base/nearest-name.ts';
import { ambiguousNumberReadings, describeAmbiguousNumber } from '#src/base/text.ts';
import { parseSingleYamlDocument } from '#src/base/yaml-document.ts';

/** The maximum size of a file. */
export const EXPERIMENT_CHARACTERS_MAX = 1024 * 1024;
const MISTAKES_TOLD = 20;

/** The names of a file's top-level fields, which tell its kind. None if the file is past a limit; its reader reports that. */
export function topLevelFieldNames(text: string): string[] {
  const { contents } = parseSingleYamlDocument(text, EXPERIMENT_CHARACTERS_MAX).document;
  return isMap(contents) ? contents.items.flatMap(({ key }) => (isScalar(key) ? [String(key.value)] : [])) : [];
}

export class YamlSource {
  readonly path: string;
  readonly text: string;
  readonly root: YamlField;
  readonly document: Document;
  /** A line for the verdict about each field that has no effect. */
  readonly idleNotes = new Set<string>();
  readonly #lines: LineCounter;
  /** A set, since a field may be read twice. */
  readonly #mistakes = new Set<string>();

  /** Parses the YAML text. @throws LAB_FILE if it is not valid YAML or is too long. */
  constructor(path: string, text: string) {
    this.path = path;
    this.text = text;
    if (text.length > EXPERIMENT_CHARACTERS_MAX)
      throw new KontikiError(
        'LAB_FILE',
        `${path} has ${text.length} characters; an experiment has at most ${EXPERIMENT_CHARACTERS_MAX}`,
        'never',
      );
    const { document, lines, errors } = parseSingleYamlDocument(text);
    this.#lines = lines;
    this.document = document;
    for (const { offset, message } of errors) this.fail(offset, '', message);
    this.end();
    this.root = new YamlField(this, '', document.contents as Node | null, 0);
  }

  fail(offset: number, field: string, message: string): void {
    const { line, col } = this.#lines.linePos(offset);
    const place = `${this.path}:${line}:${col}`;
    this.#mistakes.add(field === '' ? `${place}: ${message}` : `${place}: ${field}: ${message}`);
  }

  /** Reads something whose mistakes do not count, since it is incomplete by itself. */
  readLeniently<T>(read: () => T): T {
    const before = new Set(this.#mistakes);
    const result = read();
    for (const mistake of this.#mistakes.difference(before)) this.#mistakes.delete(mistake);
    return result;
  }

  lineOf(offset: number): number {
    return this.#lines.linePos(offset).line;
  }

  /** Throws all errors collected so far, if there are any. @throws LAB_FILE. */
  end(): void {
    if (this.#mistakes.size === 0) return;
    const more = this.#mistakes.size - MISTAKES_TOLD;
    const told = [...this.#mistakes.values().take(MISTAKES_TOLD), ...(more > 0 ? [`and ${more} more`] : [])];
    throw new KontikiError('LAB_FILE', told.join('\n'), 'never');
  }
}

export class YamlField {
  readonly source: YamlSource;
  /** The path of the field: `faults[2].for`. */
  readonly name: string;
  readonly node: Node | null | undefined;
  readonly #offset: number;
  /** Where the field's name begins in the text. */
  readonly #nameOffset: number;
  /** Fields that override those in the text. */
  readonly #replaced: ReadonlyMap<string, YamlField>;

  constructor(
    source: YamlSource,
    name: string,
    node: Node | null | undefined,
    offset: number,
    replaced: ReadonlyMap<string, YamlField> = new Map(),
  ) {
    this.#replaced = replaced;
    this.#nameOffset = offset;
    this.source = source;
    this.name = name;
    this.node = isAlias(node) ? (node.resolve(source.document) ?? node) : node;
    this.#offset = node?.range?.[0] ?? offset;
  }

  get isGiven(): boolean {
    return this.node !== null && this.node !== undefined && !(isScalar(this.node) && this.node.value === null);
  }

  /** Returns a copy of this map in which `name` is replaced by `field`. */
  with(name: string, field: YamlField): YamlField {
    return new YamlField(
      this.source,
      this.name,
      this.node,
      this.#nameOffset,
      new Map([...this.#replaced, [name, field]]),
    );
  }

  /** Returns a copy of this map that lacks the written field `name`. */
  without(name: string): YamlField {
    const node = new YAMLMap();
    node.items = isMap(this.node) ? this.node.items.filter(({ key }) => !isScalar(key) || key.value !== name) : [];
    return new YamlField(this.source, this.name, node, this.#nameOffset, this.#replaced);
  }

  /** Returns a copy with only some of its `items`. */
  keeping(isKept: (item: YamlField) => boolean): YamlField {
    const kept = this.items().filter(isKept);
    if (kept.length === this.items().length) return this;
    const list = Object.assign(new YAMLSeq(), { items: kept.map(({ node }) => node) });
    return new YamlField(this.source, this.name, list, this.#nameOffset);
  }

  get isList(): boolean {
    return isSeq(this.node);
  }

  get isMap(): boolean {
    return isMap(this.node);
  }

  /** True for a map, and for a value to which `with` has added a field. */
  get hasFields(): boolean {
    return this.isMap || this.#replaced.size > 0;
  }

  fail(message: string): void {
    this.source.fail(this.#offset, this.name, message);
  }

  /** Reports an error at the field's name, whatever its value is. */
  refuse(message: string): void {
    this.source.fail(this.#nameOffset, this.name, message);
  }

  /**
   * Names the field in the verdict as having no effect, if it is given. This is for what a release has accepted, and only
   * where the verdict stays true without the field. Anything else is refused.
   */
  noteIdle(why: string): void {
    if (this.isGiven)
      this.source.idleNotes.add(`! line ${this.source.lineOf(this.#nameOffset)} has no effect: ${this.name} ${why}`);
  }

  /** Says in the verdict that the file leaves something to a default, which may decide its figures. */
  noteDefault(what: string): void {
    this.source.idleNotes.add(`! ${what}`);
  }

  /** The value as a short name: `1s kill leader`. */
  get short(): string {
    const formatValue = (value: unknown): string => {
      if (Array.isArray(value))
        return value.map(formatValue).join(value.some((one) => typeof one === 'object') ? ', ' : ' ');
      if (typeof value !== 'object' || value === null) return String(value);
      return Object.entries(value)
        .map(([key, one]) => (key === 'at' ? formatValue(one) : `${key} ${formatValue(one)}`))
        .join(' ');
    };
    return formatValue(isScalar(this.node) ? this.node.value : this.node?.toJSON());
  }

  /** The value as text, for messages. */
  get told(): string {
    const value: unknown = isScalar(this.node) ? this.node.value : this.node?.toJSON();
    return typeof value === 'string' ? `'${value}'` : JSON.stringify(value);
  }

  /** Returns the fields of a map by name, and reports unknown fields as errors. */
  fields<K extends string>(known: readonly K[]): Record<K, YamlField> {
    const found = this.entries();
    for (const [name, field] of found)
      if (!(known as readonly string[]).includes(name))
        field.refuse(`is not known here${nearestNameHint(name, known)}; known are ${known.join(', ')}`);
    const missing = (name: string): YamlField =>
      new YamlField(this.source, this.#nameOf(name), undefined, this.#offset);
    return Object.fromEntries(known.map((name) => [name, found.get(name) ?? missing(name)])) as Record<K, YamlField>;
  }

  /** Returns fields of these names that are not given, for a reader that is to use its fallbacks. */
  absentFields<K extends string>(names: readonly K[]): Record<K, YamlField> {
    return new YamlField(this.source, this.name, undefined, this.#offset).fields(names);
  }

  entries(): Map<string, YamlField> {
    return new Map([...this.#written(), ...this.#replaced]);
  }

  #written(): Map<string, YamlField> {
    if (!this.isGiven) return new Map();
    if (!isMap(this.node)) {
      this.fail(`is ${this.told}; it must hold fields, each as 'name: value'`);
      return new Map();
    }
    return new Map(
      (this.node as YAMLMap).items.map((pair) => {
        const { key, value } = pair as Pair<Node, Node | null>;
        const name = String(isScalar(key) ? key.value : key);
        return [name, new YamlField(this.source, this.#nameOf(name), value, key.range?.[0] ?? this.#offset)];
      }),
    );
  }

  /** The items of a list. A single value counts as a list of one item. A field set by `with` applies to each item. */
  items(): YamlField[] {
    if (!this.isGiven) return [];
    if (!isSeq(this.node)) return [this];
    return this.node.items.map(
      (item, i) => new YamlField(this.source, `${this.name}[${i}]`, item as Node, this.#offset, this.#replaced),
    );
  }

  /** Reads names that are written as a list, `[n1, n2]`, or as one text, `n1 n2`. */
  words(): string[] {
    return this.items()
      .flatMap((one) => one.text('').split(/[\s,]+/))
      .filter(Boolean);
  }

  text(fallback: string): string {
    if (!this.isGiven) return fallback;
    const value: unknown = isScalar(this.node) ? this.node.value : undefined;
    if (typeof value === 'string' || typeof value === 'number') return String(value);
    this.fail(`is ${this.told}; it must be a text`);
    return fallback;
  }

  flag(fallback = false): boolean {
    if (!this.isGiven) return fallback;
    const value: unknown = isScalar(this.node) ? this.node.value : undefined;
    if (typeof value !== 'boolean') this.fail(`is ${this.told}; it must be true or false`);
    return value === true;
  }

  choice<T extends string>(choices: readonly T[], fallback: T): T {
    const value = this.text(fallback);
    if ((choices as readonly string[]).includes(value)) return value as T;
    this.fail(`is '${value}'${nearestNameHint(value, choices)}; it must be one of ${choices.join(', ')}`);
    return fallback;
  }

  number(fallback: number, { min, max, whole = false }: { min: number; max: number; whole?: boolean }): number {
    if (!this.isGiven) return fallback;
    const value: unknown = isScalar(this.node) ? this.node.value : undefined;
    const written = isScalar(this.node) && typeof value === 'number' ? (this.node.source ?? '') : '';
    if ((ambiguousNumberReadings(written)?.grouped ?? Infinity) <= max) {
      this.fail(`is ${describeAmbiguousNumber(written)}`);
      return fallback;
    }
    if (typeof value === 'number' && value >= min && value <= max && (!whole || Number.isInteger(value))) return value;
    this.fail(`is ${this.told}; it must be a ${whole ? 'whole ' : ''}number from ${min} to ${max}`);
    return fallback;
  }

  /** Reads '2s', '500ms' or '1m' as milliseconds. */
  duration(fallbackMs: number, { minMs = 0, maxMs }: { minMs?: number; maxMs: number }): number {
    if (!this.isGiven) return fallbackMs;
    const value: unknown = isScalar(this.node) ? this.node.value : undefined;
    const found = /^(\d+(?:\.\d+)?) ?(us|ms|s|m|h)$/.exec(String(value));
    const [, written = '', unit = ''] = found ?? [];
    // Check only us and ms for an ambiguous separator, because seconds are often written with three decimals: 1.500s.
    if (['us', 'ms'].includes(unit) && ambiguousNumberReadings(written) !== undefined) {
      this.fail(`is ${describeAmbiguousNumber(written, unit)}`);
      return fallbackMs;
    }
    const ms = value === 0 ? 0 : found === null ? NaN : sumDurationMs(found[0]);
    if (ms >= minMs && ms <= maxMs) return ms;
    const bounds = `from ${minMs}ms to ${maxMs}ms`;
    this.fail(`is ${this.told}; it must be a time with its unit, as 500ms or 2s, ${bounds}`);
    return fallbackMs;
  }

  #nameOf(name: string): string {
    return this.name === '' ? name : `${this.name}.${name}`;
  }
}

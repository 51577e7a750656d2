/** Finds given fields wherever their type occurs in an object. It enters only the fields that can lead to one. Pure. */
import { type FieldSchema, findTypeSchema } from '../facts/facts.ts';

export interface FoundField<T> {
  /** The path from the root, such as `spec.containers[0].name`. */
  readonly path: string;
  readonly parent: Record<string, unknown>;
  readonly name: string;
  /** The field's entry in the table that is searched for. */
  readonly entry: T;
}

interface Step<T> {
  readonly field: FieldSchema;
  /** Set if this is one of the fields searched for; otherwise the field only leads to one. */
  readonly entry: T | undefined;
}

const API_PREFIX = 'io.k8s.api.';

export class FieldSearch<T> {
  readonly #entries: Readonly<Record<string, T>>;
  readonly #steps = new Map<string, Step<T>[]>();

  /** The keys are a type and one of its fields, such as `core.v1.Container.name`. */
  constructor(entries: Readonly<Record<string, T>>) {
    this.#entries = entries;
  }

  /** Returns the fields that are present in a value of the named type. */
  find(typeName: string, value: object): FoundField<T>[] {
    const found: FoundField<T>[] = [];
    this.#visit(typeName, value, [], found);
    return found;
  }

  /** `path` is joined only for a field that is found, since most objects have none. */
  #visit(typeName: string, value: unknown, path: (string | number)[], found: FoundField<T>[]): void {
    if (typeof value !== 'object' || value === null) return;
    const parent = value as Record<string, unknown>;
    for (const { field, entry } of this.#stepsOf(typeName)) {
      const member = parent[field.name];
      if (member === undefined || member === null) continue;
      path.push(field.name);
      if (entry !== undefined) found.push({ path: formatPath(path), parent, name: field.name, entry });
      else if (field.shape === 'single') this.#visit(field.type, member, path, found);
      else if (Array.isArray(member))
        for (let at = 0; at < member.length; at += 1) {
          path.push(at);
          this.#visit(field.type, member[at], path, found);
          path.pop();
        }
      else
        for (const [key, item] of Object.entries(member)) {
          path.push(`[${key}]`);
          this.#visit(field.type, item, path, found);
          path.pop();
        }
      path.pop();
    }
  }

  #stepsOf(typeName: string): Step<T>[] {
    const known = this.#steps.get(typeName);
    if (known !== undefined) return known;
    const steps: Step<T>[] = [];
    this.#steps.set(typeName, steps);
    // Metadata and the schemas of CRDs are types of other packages.
    if (!typeName.startsWith(API_PREFIX)) return steps;
    for (const field of findTypeSchema(typeName)?.fields ?? []) {
      const entry = this.#entries[`${typeName.slice(API_PREFIX.length)}.${field.name}`];
      if (entry !== undefined || this.#stepsOf(field.type).length > 0) steps.push({ field, entry });
    }
    return steps;
  }
}

const formatPath = (path: readonly (string | number)[]): string =>
  path
    .map((step, at) => (typeof step === 'number' ? `[${step}]` : at === 0 || step.startsWith('[') ? step : `.${step}`))
    .join('');
